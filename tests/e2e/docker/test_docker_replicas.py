"""A command for a node with replicas reaches all of them, also if one has failed."""

import yaml

from tests.e2e.docker.docker_cluster import containers, docker, find_installed_compose
from tests.support.cli import votesync
from tests.support.waiting import until

NODE = "trap 'echo stopped >> /data/log; exit' TERM; echo started >> /data/log; while :; do sleep 600 & wait; done"
CRASHES_ON_REQUEST = """
import os, socket, time
print("started", file=open("/data/log", "a"), flush=True)
request = "/data/" + socket.gethostname()
while not os.path.exists(request):
    time.sleep(0.05)
os.remove(request)
raise KeyError("no such account")
"""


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


def test_verify_sees_the_restart_of_any_replica_also_after_down(make_cluster, base_image):
    cluster = make_cluster("restarted")
    data = cluster.directory / "data"
    data.mkdir(parents=True)
    node = {"image": base_image, "command": ["python3", "-c", CRASHES_ON_REQUEST], "volumes": ["./data:/data"], "scale": 2}
    services = {"peer": node | {"restart": "on-failure", "stop_signal": "SIGKILL"}}
    (cluster.directory / "compose.yml").write_text(yaml.safe_dump({"services": services}), "utf-8")
    (cluster.directory / ".env").write_text("VOTESYNC_OUTPUT=data/log\n", "utf-8")
    (data / "log").touch()
    cluster.compose("up", "-d", program=find_installed_compose())
    last = max(containers(cluster.name))
    (data / docker("inspect", "--format", "{{.Config.Hostname}}", last).strip()).touch()
    until(lambda: (data / "log").read_text("utf-8").count("started") == 3, "the last replica has started again")

    def run(*words, code):
        return votesync(cluster.directory, *words, code=code, quotes_errors=True, **cluster.variables).stdout

    assert "KeyError: 'no such account'" in run("verify", code=3)
    run("down", code=0)
    assert "KeyError: 'no such account'" in run("verify", "--run", "latest", code=3)
