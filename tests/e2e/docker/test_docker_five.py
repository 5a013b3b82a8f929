"""Five nodes in containers: how they are made, what the commands show of them, and what happens when one is harmed.

The tests share one cluster and leave every node running.
"""

import json
import signal
import socket
import subprocess
import time
from functools import partial

import pytest
from docker.api.client import APIClient

from tests.e2e.docker.docker_cluster import docker, find_installed_compose
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.docker.contexts import find_endpoint
from votesync_cli.cluster.engines.docker.execute import ask_directly, ask_through_exec
from votesync_cli.errors import CommandFailed, TimedOut


def test_a_container_is_hardened_as_configured(five):
    for service in five.project.services:
        seen = five.inspect(service.name)
        host = seen["HostConfig"]
        assert seen["Config"]["User"] == service.user
        assert host["ReadonlyRootfs"] is True
        assert host["CapDrop"] == ["ALL"]
        assert host["Privileged"] is False
        assert host["Init"] is True
        assert host["SecurityOpt"] == ["no-new-privileges:true", "label=disable"]
        assert host["PidsLimit"] == 128
        assert host["Memory"] == 512 << 20
        assert list(host["Tmpfs"]) == ["/tmp"]
        assert host["RestartPolicy"]["Name"] == "no"
        assert host["PortBindings"] == {}, "no port is published unless asked for"
        assert {mount["Type"] for mount in seen["Mounts"]} == {"bind"}
        assert seen["Config"]["StopTimeout"] == 5


def test_only_the_mounted_directories_are_writable_inside(five, engine):
    script = "id -u; grep -E '^(CapEff|NoNewPrivs)' /proc/self/status; touch /opt/votesync/x; touch /shared/x && rm /shared/x"
    done = engine.run_command(five.project, "cluster_sync_1", ["sh", "-c", script])
    words = done.stdout.decode().split()
    assert words[0] == five.project.services[0].user.partition(":")[0]
    assert words[2] == "0000000000000000"
    assert words[4] == "1"
    assert b"Read-only file system" in done.stderr
    assert done.code == 0


def test_a_container_has_the_labels_of_compose_and_votesync(five):
    node, client = five.inspect("cluster_sync_2"), five.inspect("client_2")
    labels = node["Config"]["Labels"]
    assert node["Name"] == f"/{five.name}-cluster_sync_2-1"
    assert labels["com.docker.compose.project"] == five.name
    assert labels["com.docker.compose.service"] == "cluster_sync_2"
    assert labels["com.docker.compose.container-number"] == "1"
    assert labels["com.docker.compose.oneoff"] == "False"
    assert labels["com.docker.compose.project.working_dir"] == str(five.directory)
    assert labels["com.docker.compose.project.config_files"] == str(five.directory / "compose.yml")
    assert labels["com.docker.compose.image"] == node["Image"]
    assert len(labels["com.docker.compose.config-hash"]) == 64
    assert (labels["io.votesync.role"], labels["io.votesync.id"]) == ("node", "1")
    assert client["Config"]["Labels"]["com.docker.compose.depends_on"] == "cluster_sync_2:service_healthy:false"
    network = json.loads(docker("network", "inspect", f"{five.name}_default"))[0]
    assert network["Labels"]["com.docker.compose.network"] == "default"
    assert network["Labels"]["com.docker.compose.project"] == five.name
    assert "cluster_sync_2" in node["NetworkSettings"]["Networks"][f"{five.name}_default"]["Aliases"]


def test_the_healthcheck_is_that_of_the_file(five):
    check = five.inspect("cluster_sync_1")["Config"]["Healthcheck"]
    assert check["Test"] == ["CMD", "python", "-m", "node_runtime", "ctl", "health"]
    assert (check["Interval"], check["Timeout"], check["StartPeriod"]) == (5_000_000_000, 5_000_000_000, 60_000_000_000)


def test_ps_and_status_show_five_nodes_and_five_clients(five):
    rows = five.rows("ps")
    assert [row["service"] for row in rows] == [service.name for service in five.project.services]
    assert all(row["state"] == "running" for row in rows if row["role"] == "node")
    status = five.rows("status")
    assert sorted(row["role"] for row in status) == ["follower"] * 4 + ["leader"]
    assert len({row["leader"] for row in status}) == 1


@pytest.mark.smoke
def test_the_clients_messages_are_in_the_file_and_it_passes_verify(five):
    five.cli("wait", "--timeout", "60")
    data = five.output.read_text()
    assert data.count("Mensagem: ") >= 150
    assert "FAIL" not in five.cli("verify").stdout


def test_sent_lines_are_written_once(five):
    five.cli("send", "--node", "3", "hello from outside")
    with five.begin("send", stdin=subprocess.PIPE) as lines:
        lines.communicate("one line\nanother line\n", timeout=LIMIT)
    assert lines.returncode == 0
    data = five.output.read_text()
    for text in ("hello from outside", "one line", "another line"):
        assert data.count(f"message: {text}\n") == 1


@pytest.mark.smoke
def test_tail_shows_the_votes_of_finished_rounds(five):
    rows = five.rows("tail", "--no-follow")
    assert len(rows) > 10


@pytest.mark.long
def test_ctrl_c_stops_tail_but_not_the_cluster(five):
    tail = five.begin("tail", "--json", stdout=subprocess.PIPE)
    assert tail.stdout.readline(), "it shows something"
    tail.send_signal(signal.SIGINT)
    _, stderr = tail.communicate(timeout=LIMIT)
    assert "Traceback" not in stderr
    assert tail.returncode in {0, 130}
    assert all(row["state"] == "running" for row in five.rows("ps") if row["role"] == "node")


def test_the_engine_runs_commands_with_separate_outputs(five, engine):
    done = engine.run_command(five.project, "cluster_sync_1", ["sh", "-c", "head -c 300000 /dev/zero; echo said >&2; exit 3"])
    assert (done.code, done.stdout, done.stderr) == (3, bytes(300_000), b"said\n")


def ask_inside(cluster, name, request, timeout=LIMIT):
    with APIClient(find_endpoint().address or None) as api:
        return ask_through_exec(api, cluster.inspect(name)["Id"], name, request, timeout)


def test_the_admin_socket_works_from_outside_and_inside(five, engine):
    name = "cluster_sync_4"
    inside = ask_inside(five, name, {"op": "status"})
    direct = ask_directly(five.inspect(name)["State"]["Pid"], "/data", name, {"op": "status"}, 5.0)
    assert direct is not None, "on this machine's own kernel the socket can be reached"
    assert direct["node"] == inside["node"] == 3
    assert direct.keys() == inside.keys()


def test_from_inside_a_refusal_is_an_answer_and_silence_is_an_error(five, engine):
    """Otherwise `fault heal` would count a silent node as healed, and `start` as started."""
    name = f"cluster_sync_{(five.leader() + 1) % 5 + 1}"
    assert ask_inside(five, name, {"op": "unknown"})["ok"] is False
    engine.run_command(five.project, name, ["sh", "-c", "kill -STOP -1"])
    try:
        with pytest.raises(TimedOut, match=f"{name} did not respond within 0.1 seconds"):
            ask_inside(five, name, {"op": "heal"}, timeout=0.1)
    finally:
        engine.run_command(five.project, name, ["sh", "-c", "kill -CONT -1"])


def test_a_hanging_command_times_out(five, engine):
    with pytest.raises(TimedOut, match=r"did not finish within 0\.5 seconds"):
        engine.run_command(five.project, "cluster_sync_1", ["sleep", "600"], timeout=0.5)


def test_a_nodes_client_port_is_reachable_at_the_shown_address(five, engine):
    addresses = [seen.client_address for seen in engine.observe(five.project) if seen.role == "node"]
    assert len(set(addresses)) == 5
    assert all(address is not None and address.endswith(f":{5000 + node}") for node, address in enumerate(addresses))
    host, _, port = str(addresses[2]).rpartition(":")
    with socket.create_connection((host, int(port)), timeout=LIMIT) as link, link.makefile("rb") as replies:
        link.sendall(b'{"op":"status"}\n')
        assert json.loads(replies.readline())["node"] == 2


def test_a_split_log_line_is_joined(five, engine):
    script = "head -c 100000 /dev/zero | tr '\\0' x >/proc/1/fd/1; echo >/proc/1/fd/1"
    done = engine.run_command(five.project, "cluster_sync_1", ["sh", "-c", script])
    assert done.code == 0, done.stderr

    def there():
        lines = engine.logs(five.project, ["cluster_sync_1"], follow=False, since=None)
        return any(line.line == "x" * 100_000 for line in lines)

    until(there, "the long line is in the log, unsplit")


@pytest.mark.smoke
def test_the_cluster_survives_the_kill_and_return_of_its_leader(five, engine):
    old = five.leader()
    five.cli("kill", str(old))
    assert five.inspect(f"cluster_sync_{old + 1}")["State"]["ExitCode"] == 137
    until(lambda: five.leader() != old, "another node leads")
    five.cli("send", "--node", str((old + 1) % 5), "after the leader died")
    assert "message: after the leader died\n" in five.output.read_text()
    five.cli("start", str(old))
    decided = five.status(engine, (old + 1) % 5)["decided"]
    until(lambda: five.status(engine, old).get("decided", 0) >= decided, "the killed node catches up")


def test_a_paused_node_is_reported_as_paused_and_continues_afterwards(five, engine):
    node = (five.leader() + 1) % 5
    name = f"cluster_sync_{node + 1}"
    five.cli("pause", str(node))
    assert five.inspect(name)["State"]["Status"] == "paused"
    with pytest.raises(CommandFailed, match="it is paused"):
        engine.admin_request(five.project, name, {"op": "status"})
    with pytest.raises(CommandFailed, match="it is paused"):
        engine.run_command(five.project, name, ["true"])
    five.cli("send", "--node", str((node + 1) % 5), "while one is paused")
    five.cli("unpause", str(node))
    assert "message: while one is paused\n" in five.output.read_text()
    until(lambda: five.status(engine, node).get("healthy"), "it is well again")


def test_following_continues_after_the_restart_of_a_node(five, engine):
    node = (five.leader() + 2) % 5
    name = f"cluster_sync_{node + 1}"
    lines = engine.logs(five.project, [name], follow=True, since=time.time() - 0.5)
    five.cli("restart", str(node))
    starts = 0
    for line in lines:
        starts += '"event":"start"' in line.line
        if starts and '"event":"follow"' in line.line:
            break
    lines.close()
    assert starts == 1
    assert five.inspect(name)["State"]["Running"] is True


@pytest.mark.long
def test_compose_lists_what_votesync_started_and_finds_nothing_to_change(five):
    compose = partial(five.compose, program=find_installed_compose())  # the one whose hash the containers have
    names = {service.name for service in five.project.services}
    assert set(compose("ps", "--all", "--services").split()) == names
    nodes = [node.name for node in five.project.nodes]
    until(lambda: all(five.inspect(name)["State"]["Health"]["Status"] == "healthy" for name in nodes), "the nodes are healthy")
    assert compose("ps").count("(healthy)") == 5
    before = {name: five.inspect(name)["Id"] for name in names}
    output = compose("up", "-d")
    assert output.count("is up-to-date") + output.count(" Running") == 5  # the words of Compose v1, and of later versions
    assert {name: five.inspect(name)["Id"] for name in names} == before, "no container was recreated"


def test_a_second_up_finds_nothing_to_do_and_builds_nothing(five):
    five.cli("wait", "--timeout", "60")
    done = five.cli("up")
    assert "Everything is up to date." in done.stdout, done.stderr
    assert "Building" not in done.stderr


def test_the_file_still_passes_verify(five):
    five.cli("wait", "--timeout", "60")
    assert "FAIL" not in five.cli("verify").stdout
