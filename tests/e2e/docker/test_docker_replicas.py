"""A command for a node with replicas reaches all of them, also if one has failed."""

import yaml

from tests.e2e.docker.docker_cluster import containers, docker, find_installed_compose
from tests.support.cli import votesync
from tests.support.waiting import until

NODE = "trap 'echo stopped >> /data/log; exit' TERM; echo started >> /data/log; while :; do sleep 600 & wait; done"


def test_a_failed_replica_of_compose_does_not_shield_the_others(make_cluster, base_image):
    cluster = make_cluster("replicas")
    log = cluster.directory / "data" / "log"
    log.parent.mkdir(parents=True)
    node = {"image": base_image, "command": ["sh", "-c", NODE], "volumes": ["./data:/data"], "scale": 3}
    (cluster.directory / "compose.yml").write_text(yaml.safe_dump({"services": {"peer": node}}), "utf-8")
    (cluster.directory / ".env").write_text("VOTESYNC_OUTPUT=data/log\n", "utf-8")
    cluster.compose("up", "-d", program=find_installed_compose())
    names = sorted(containers(cluster.name))
    ids = docker("inspect", "--format", "{{.Id}}", *names).split()

    def run(*words):
        votesync(cluster.directory, *words, **cluster.variables)
        return docker("inspect", "--format", "{{.State.Status}}", *ids).split()

    def fail_one_replica(starts):
        until(lambda: log.exists() and log.read_text("utf-8").count("started") == starts, "all replicas handle SIGTERM")
        docker("kill", ids[1])
        docker("wait", ids[1])

    fail_one_replica(3)
    assert run("pause", "peer") == ["paused", "exited", "paused"]
    assert run("stop", "peer") == ["exited"] * 3
    assert run("start", "peer") == ["running"] * 3
    docker("pause", ids[2])
    assert run("unpause", "peer") == ["running"] * 3
    until(lambda: log.read_text("utf-8").count("started") == 6, "all replicas handle SIGTERM")
    docker("stop", ids[2])
    assert run("start", "peer") == ["running"] * 3
    fail_one_replica(7)
    assert "Your nodes do not report" in votesync(cluster.directory, "status", code=1, **cluster.variables).stdout
    votesync(cluster.directory, "down", **cluster.variables)
    assert log.read_text("utf-8").count("stopped") == 5
