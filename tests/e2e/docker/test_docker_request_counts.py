"""A list costs a Docker Engine far more than an inspection, so a larger cluster must not need more lists."""

import re
from collections import Counter

import pytest
from docker.api.client import APIClient

from tests.e2e.docker.docker_cluster import docker
from tests.support.waiting import until
from votesync_cli.errors import CommandFailed

LIST = re.compile(r"/(containers/json|images/json|networks)$")


@pytest.fixture
def count_lists(monkeypatch):
    """Runs a command, and returns how many lists of each kind it has asked the engine for."""
    lists = []
    send_request = APIClient.request

    def record_request(api, method, url, **options):
        lists.extend(LIST.findall(url))
        return send_request(api, method, url, **options)

    def count(cluster, *words):
        lists.clear()
        cluster.cli(*words)
        return Counter(lists)

    monkeypatch.setattr(APIClient, "request", record_request)
    return count


def test_nine_nodes_need_no_more_lists_than_three(make_cluster, count_lists):
    def count_for_each_command(nodes):
        cluster = make_cluster(f"lists{nodes}")
        options = "--engine", "docker", "--nodes", str(nodes), "--clients", "1", "--messages", "1", "--logs", "text"
        # While a node is silent, each poll observes the cluster, and the number of polls depends on the machine.
        counts = {"the first up": count_lists(cluster, "up", "--no-wait", *options)}
        cluster.cli("wait", "--timeout", "180")
        until(lambda: all(row.get("healthy") for row in cluster.rows("status")), "all nodes answer")
        return counts | {command: count_lists(cluster, command) for command in ("ps", "verify", "up", "down")}

    counts = count_for_each_command(3)
    assert counts["ps"]["containers/json"] == 1
    assert 1 <= counts["down"]["containers/json"] <= 5
    assert count_for_each_command(9) == counts


def test_an_action_finds_the_container_that_has_replaced_the_observed_one(make_cluster, engine):
    cluster = make_cluster("replaced")
    cluster.cli("up", "--engine", "docker", "--nodes", "1", "--clients", "0", "--no-wait")
    project = cluster.project
    (observed,) = engine.observe(project)
    with pytest.raises(CommandFailed, match="already exists"):
        engine.create(project, project.nodes[0])

    docker("rm", "--force", observed.container)
    cluster.cli("up", "--no-wait")
    engine.stop(project, observed.service)
    replacement = cluster.inspect(observed.service)
    assert replacement["State"]["Status"] == "exited"

    docker("rm", replacement["Id"])
    with pytest.raises(CommandFailed, match="does not exist"):
        engine.start(project, observed.service)
