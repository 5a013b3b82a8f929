"""Bounds the requests of the commands. A list costs far more than an inspection, so a larger cluster must not need more."""

import os
import re
import shutil
from collections import Counter

import pytest
from docker.api.client import APIClient

from tests.compose.real import require_compose
from tests.e2e.docker.docker_cluster import docker
from tests.support.assignment import copy_quick_assignment
from tests.support.docker_assignment import UP, remove_images
from tests.support.waiting import until
from votesync_cli.errors import CommandFailed

LIST = re.compile(r"/(containers/json|images/json|networks)$")


@pytest.fixture
def list_requests(monkeypatch):
    """Runs a command, and returns the addresses of its requests to the engine."""
    urls = []
    send_request = APIClient.request

    def record_request(api, method, url, **options):
        urls.append(url)
        return send_request(api, method, url, **options)

    def run(cluster, *words):
        urls.clear()
        cluster.cli(*words)
        return list(urls)

    monkeypatch.setattr(APIClient, "request", record_request)
    return run


def count_lists(urls):
    return Counter(kind for url in urls for kind in LIST.findall(url))


def test_an_unchanged_up_and_down_through_compose_need_few_requests(
    make_cluster, list_requests, tmp_path, monkeypatch, request
):
    compose = require_compose()
    if len(compose) == 1:  # not the plugin, which would be found anyway
        (tmp_path / "docker-compose").symlink_to(shutil.which(compose[0]))
        monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    cluster = make_cluster("requests")
    copy_quick_assignment(cluster.directory)
    request.addfinalizer(lambda: remove_images(cluster))
    cluster.cli("up", *UP)
    assert cluster.project.paths.locate_container_record(cluster.name).exists(), "Compose has created the containers"

    unchanged = list_requests(cluster, "up", *UP)
    removal = list_requests(cluster, "down")
    last_lines = 5 * 5  # once the file has stopped, both commands record what each of the five nodes has printed
    assert len(unchanged) <= 42 + last_lines
    assert len([url for url in unchanged if "/images/" in url]) == 1  # the base image
    assert count_lists(unchanged)["containers/json"] <= 5
    assert len(removal) <= 55 + last_lines
    assert count_lists(removal)["containers/json"] <= 3


def test_nine_nodes_need_no_more_lists_than_three(make_cluster, list_requests):
    def count_for_each_command(nodes):
        cluster = make_cluster(f"lists{nodes}")
        options = "--engine", "docker", "--nodes", str(nodes), "--clients", "1", "--messages", "1", "--logs", "text"
        # While a node is silent, each poll observes the cluster, and the number of polls depends on the machine.
        counts = {"the first up": count_lists(list_requests(cluster, "up", "--no-wait", *options))}
        cluster.cli("wait", "--timeout", "180")
        until(lambda: all(row.get("healthy") for row in cluster.rows("status")), "all nodes answer")
        urls = {command: list_requests(cluster, command) for command in ("ps", "verify", "up", "down")}
        assert len(urls["down"]) <= 20 + 6 * (nodes + 1)
        return counts | {command: count_lists(urls[command]) for command in urls}

    counts = count_for_each_command(3)
    assert counts["ps"]["containers/json"] == 1
    assert 1 <= counts["down"]["containers/json"] <= 4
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

    engine.observe(project)
    docker("rm", replacement["Id"])
    cluster.cli("up", "--no-wait")
    engine.remove(project, observed.service)
    with pytest.raises(CommandFailed, match="does not exist"):
        engine.start(project, observed.service)
