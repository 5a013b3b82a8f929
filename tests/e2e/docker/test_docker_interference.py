"""A law: after any one thing that `docker` or Compose does to a project, `up` leads to a working cluster.

A majority that works keeps running meanwhile. Commands then act on the right container, and the user's own containers stay as
they are. The oracles are `docker inspect` and `docker events`.
"""

import json
import os
import subprocess

import pytest

from tests.e2e.docker.docker_cluster import LABEL, Cluster, count_fewest_running, docker, find_installed_compose, networks, wipe
from tests.support.long import long_except
from tests.support.waiting import until

NODES = ("cluster_sync_1", "cluster_sync_2", "cluster_sync_3")
OTHER_SETTING = json.dumps({"services": {node: {"pids_limit": 99} for node in NODES}})
# Shell commands. $NODE is the container of node 1, $ALL has those of all nodes, and $GUEST is a name for one of the user's.
RUN_GUEST = "docker run -d --init --no-healthcheck --name $GUEST"
INTERFERENCES = {
    "stop": "docker stop $NODE",
    "kill": "docker kill $NODE",
    "pause": "docker pause $NODE",
    "restart": "docker restart $NODE",
    "remove": "docker rm -f $NODE",
    "rename": "docker rename $NODE $PROJECT-renamed",
    "update": "docker stop $NODE && docker update --memory 8m --memory-swap 8m $NODE",
    "update all": "docker update --memory 600m --memory-swap 1200m $ALL",
    "disconnect": "docker network disconnect $NETWORK $NODE",
    "disconnect while stopped": "docker stop $NODE && docker network disconnect $NETWORK $NODE",
    "reconnect without its name": "docker network disconnect $NETWORK $NODE && docker network connect $NETWORK $NODE",
    "connect to another network": "docker network connect bridge $NODE",
    "remove the network": "docker stop $ALL && docker network rm $NETWORK",
    "replace the network": "docker stop $ALL && docker network rm $NETWORK"
    f" && docker network create --label {LABEL}=$PROJECT --label com.docker.compose.network=default $NETWORK",
    "join the network": f"{RUN_GUEST} --network $NETWORK $BASE sleep 900",
    "inherit labels of a build": f"{RUN_GUEST} -l {LABEL}=$PROJECT -l com.docker.compose.service=cluster_sync_2"
    " $BASE sleep 900",
    "inherit labels of a commit": f"docker commit $NODE $GUEST && {RUN_GUEST} $GUEST sleep 900",
    "scale a node": "$COMPOSE up -d --no-build --no-deps --no-recreate --scale cluster_sync_2=2 cluster_sync_2",
    "recreate a node": "$COMPOSE up -d --no-build --no-deps --force-recreate cluster_sync_2",
    "recreate all with another setting": f"echo '{OTHER_SETTING}' > other.yml"
    f" && $COMPOSE -f compose.yml -f other.yml up -d --no-build {' '.join(NODES)}",
    "create without starting": "docker rm -f $NODE && $COMPOSE up --no-start --no-build --no-deps cluster_sync_2",
    "run a one-off container": "$COMPOSE run -d --no-deps --name $GUEST cluster_sync_2 sleep 900",
    "down": "$COMPOSE down",
    "delete shared_data": "until rm -rf shared_data; do :; done",  # it fails if a node puts a file back meanwhile
    "replace shared_data": "mv shared_data old && cp -a old shared_data",
}
# After these, no majority works with the project's files. After any other, two of the three nodes run during all of `up`.
WITHOUT_MAJORITY = {"remove the network", "replace the network", "down", "delete shared_data", "replace shared_data"}
# These are left to `make long`, because a cheaper test shows the same.
REPEATED = {
    "kill",  # the tour of each engine
    "disconnect",  # the same tour
    "restart",  # it leaves nothing to do, as in test_a_second_up_finds_nothing_to_do_and_builds_nothing
    "down",  # it leaves no container, as before the first `up` of this module
}


def inspect(*names):
    return json.loads(docker("container", "inspect", *names)) if names else []


def list_containers(*filters):
    return inspect(*docker("ps", "-aq", *(f"--filter={each}" for each in filters)).split())


class Lab(Cluster):
    """A cluster of three nodes, and the container that its user may have started beside it."""

    def find_node(self, service):
        found = list_containers(f"label={LABEL}={self.name}", f"label=com.docker.compose.service={service}")
        [container] = [each for each in found if each["Name"] != f"/{self.name}-guest"]
        return container

    def describe_guest(self):
        return [(each["State"]["Status"], each["State"]["StartedAt"]) for each in list_containers(f"name={self.name}-guest")]

    def interfere(self, script):
        ids = [self.find_node(service)["Id"] for service in NODES]
        variables = {"NODE": ids[1], "ALL": " ".join(ids), "PROJECT": self.name, "NETWORK": f"{self.name}_default"}
        variables |= {"GUEST": f"{self.name}-guest", "BASE": self.environment["VOTESYNC_BASE_IMAGE"]}
        if "$COMPOSE" in script:
            variables["COMPOSE"] = " ".join(find_installed_compose())
        subprocess.run(["sh", "-c", script], cwd=self.directory, env=self.environment | variables, check=True, timeout=180)

    def remove_guest(self):
        if self.describe_guest():
            docker("rm", "-f", f"{self.name}-guest")
        if docker("images", "-q", f"{self.name}-guest"):
            docker("rmi", "--no-prune", f"{self.name}-guest")


@pytest.fixture(scope="module")
def shared_lab(base_image, tmp_path_factory):
    lab = Lab(tmp_path_factory.mktemp("docker") / "lab", f"vst{os.getpid()}-law", base_image)
    yield lab
    wipe(lab.name)


@pytest.fixture
def lab(shared_lab):
    shared_lab.cli("up", "--engine", "docker", "--nodes", "3", "--clients", "1", "--messages", "1")
    shared_lab.cli("wait", "--timeout", "120")
    yield shared_lab
    shared_lab.remove_guest()


@pytest.mark.parametrize("name", long_except(INTERFERENCES, *INTERFERENCES.keys() - REPEATED))
def test_up_leads_to_a_working_cluster(lab, name):
    output = lab.directory / "shared_data/output.txt"
    written_before = output.read_text()
    lab.interfere(INTERFERENCES[name])
    guest = lab.describe_guest()

    with count_fewest_running(lab, NODES) as fewest:
        lab.cli("up")
    assert fewest.count >= 2 or name in WITHOUT_MAJORITY
    for number, service in enumerate(NODES):
        container = lab.find_node(service)
        assert service in container["NetworkSettings"]["Networks"][f"{lab.name}_default"]["Aliases"]
        assert container["HostConfig"]["Memory"] == 512 * 2**20
        lab.cli("send", "--node", str(number), "--no-failover", f"{name} through {number}")
        assert f"{name} through {number}" in output.read_text()
    assert output.read_text().startswith(written_before)
    assert {step["kind"] for step in lab.rows("up", "--dry-run")} == {"nothing"}

    lab.cli("pause", "1")
    assert [lab.find_node(service)["State"]["Status"] for service in NODES] == ["running", "paused", "running"]
    assert lab.describe_guest() == guest


@pytest.mark.parametrize("name", ["join the network", "inherit labels of a build", "inherit labels of a commit"])
def test_down_leaves_the_container_of_the_user_and_a_network_that_it_uses(lab, name):
    lab.interfere(INTERFERENCES[name])
    guest = lab.describe_guest()
    notes = lab.cli("down").stderr
    assert lab.describe_guest() == guest != []
    assert not lab.rows("ps")
    assert bool(networks(lab.name)) == (f"used by {lab.name}-guest" in notes) == (name == "join the network")


def test_status_names_a_removed_network_and_start_repairs_it(lab):
    lab.interfere(INTERFERENCES["remove the network"])
    assert f"its network {lab.name}_default was removed" in " ".join(lab.cli("status", code=1).stdout.split())
    lab.cli("start", "all")
    lab.cli("start", "client_1")
    lab.cli("wait", "--timeout", "120")


def test_status_and_ps_name_a_lack_of_memory(lab):
    lab.interfere(INTERFERENCES["update"] + " && docker start $NODE")
    until(lambda: lab.find_node("cluster_sync_2")["State"]["Status"] == "exited", "the kernel kills the node")
    is_known = lab.find_node("cluster_sync_2")["State"]["OOMKilled"]  # on a busy machine, the engine can miss the event
    assert ("lack of memory" in lab.rows("status")[1]["problem"]) == is_known
    assert ("out of memory" in lab.cli("ps").stdout) == is_known
