"""Each failure of a host names the command that ends it, and that command works when it is pasted (docs/guides/hosts.md)."""

import re

import pytest

from tests.support.cli import votesync
from tests.support.sshd import ssh_server
from tests.support.waiting import until

pytestmark = [pytest.mark.xdist_group("hosts"), pytest.mark.long]


@pytest.mark.parametrize("is_down", [False, True], ids=["while it runs", "while it is down"])
def test_a_node_has_lost_its_disk(lab, is_down):
    lab.up("--clients", "0")
    lab.lose_disk(1)
    assert "`votesync replace 1`" in lab.votesync("status")
    if is_down:
        lab.votesync("down")
    pasted = lab.paste(lab.fail("up").splitlines()[-1])
    assert pasted == ["votesync up --no-wait"] * is_down + ["votesync replace 1"]
    until(lab.is_whole, "a new node takes part")


def test_a_host_is_drained(three, lab):
    lab.up("--clients", "3")
    host = lab.nodes()[2]["host"]

    def drain():
        three.docker(1, "node", "update", "--availability", "drain", host)
        until(lambda: lab.nodes()[2]["state"] == "dead", "the swarm has stopped node 2")
        return lab.fail("up").splitlines()

    activate, _ = drain()
    assert lab.paste(activate) == [f"docker node update --availability active {host}"]
    until(lab.is_whole, "node 2 is back")

    _, replace = drain()
    (command,) = re.findall("`votesync (.*)`", replace)
    (warning,) = re.findall("warning: .* has 2 of the 3 nodes.*", lab.run(*command.split()).stderr)
    assert len({row["host"] for row in lab.nodes().values()}) == 2
    lab.paste(re.findall("warning: client_3 does not run: .*", lab.run("up").stderr)[0])
    assert lab.paste(warning) == ["votesync replace 2"]
    assert len({row["host"] for row in lab.nodes().values()}) == 3
    until(lab.is_whole, "all services run")


def test_a_host_with_a_node_and_a_client_is_removed(three, lab):
    lab.up("--clients", "3")
    lab.grows("on three hosts", 2000)
    lab.votesync("verify")
    history = (lab.directory / "shared_data" / "history" / "client_3.jsonl").read_bytes()
    three.demote([3])
    three.docker(3, "swarm", "leave", "--force")
    try:
        three.docker(1, "node", "rm", "--force", f"hosts-{three.name}-3")
        assert lab.paste(lab.fail("up")) == ["votesync replace 2"]
        lab.votesync("up")
        until(lab.is_whole, "the client runs on another host")
        until(lambda: lab.votesync("file").count("client 2 ") > history.count(b'"ack"') + 50, "it writes again")
        lab.votesync("stop", "clients")
        assert "FAIL" not in {row["status"] for row in lab.rows("verify") if "rule" in row}
        assert any(path.read_bytes().startswith(history) for path in lab.directory.glob("shared_data/history/client_3.*"))
    finally:
        three.join_to(1, [3])


def test_the_manager_in_docker_host_is_off(three, lab, tmp_path):
    lab.up("--clients", "0")
    three.run("crash", 1)
    try:
        error = lab.fail("status")
        assert "--engine local" not in error
        address, host = re.findall(r"`export DOCKER_HOST=(ssh://10\.77\.0\.([23]))`", error)[0]
        with three.as_operator(), ssh_server(tmp_path / "ssh", three.engine(host)) as server:  # stands for that host's
            environment = server.environment | {"DOCKER_HOST": address}
            until(lambda: votesync(lab.directory, "status", code=None, **environment).returncode == 0, "a majority answers")
            assert server.logins > 0
    finally:
        three.run("boot", 1)
