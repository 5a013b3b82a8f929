"""One cluster on three hosts: it loses the network of one host and then another host for good, and its file is right."""

import json
import os
import subprocess
import sys

import pytest

from node_runtime.protocol.config import Address
from tests.e2e.docker.docker_cluster import MAKE_PYTHON_OLD
from tests.hosts.lab import Lab
from tests.released.versions import COMMITS, LAST_RELEASE, code_of
from tests.support.backups import read_saved_file
from tests.support.leaks import check_steps_after_a_leak
from tests.support.waiting import until
from votesync_cli.output.progress import redirect_progress

pytestmark = pytest.mark.xdist_group("hosts")  # one set of hosts for all of them


@pytest.fixture
def one_manager(three):
    """The three hosts with a single manager, which is never away, so that nobody waits for elections of managers."""
    three.demote((2, 3))
    yield three
    three.docker(1, "node", "promote", *(f"hosts-{three.name}-{host}" for host in (2, 3)))


def test_a_cluster_runs_on_three_hosts_and_gets_new_keys_after_a_leak(three, lab):
    lab.up("--clients", "1")
    assert len({row["host"] for row in lab.nodes().values()}) == 3, "a node on each host"
    lab.grows("on three hosts")

    def list_operator_ports():
        return [(Address.parse(row["client_address"]).host, 9000 + node) for node, row in lab.nodes().items()]

    variables = {"DOCKER_HOST": three.engine(1), "VOTESYNC_SWARM_HEARTBEAT": "120"}
    with three.as_operator():
        check_steps_after_a_leak(lab.directory, variables, "operator", list_operator_ports, b'{"op":"look"}\n')
        program = "import votesync\nwith votesync.open() as log: log.append('verify needs its history')"
        subprocess.run([sys.executable, "-c", program], cwd=lab.directory, env=os.environ | variables, check=True)
    lab.grows("with the new keys")
    written = lab.votesync("file").encode()
    archive = lab.rows("backup")[0]["archive"]
    assert read_saved_file(archive).startswith(written)
    lab.finish()
    assert "`votesync down -v" in Lab(three, lab.directory.parent / "new", lab.directory.name).fail("restore", archive)
    assert "no confirmed copy" in lab.back_up().fail("down", "-v")
    assert "gave up the journals" in lab.votesync("down", "-v")
    assert three.docker(1, "service", "ls", "--quiet") == ""


def test_a_project_of_this_machine_takes_its_messages_to_the_swarm(lab):
    lab.votesync("up", "--engine", "local", "--nodes", "1", "--clients", "0")
    lab.votesync("send", "before")
    lab.votesync("down")
    lab.votesync("up", "--engine", "swarm")
    assert lab.read_from_nodes() == ["before"]
    verdict = lab.rows("verify", "--strict")[-1]
    assert (verdict["verdict"], verdict["repairs"], verdict.get("may_be_stale")) == ("PASS", [], None)
    copy = lab.directory / "shared_data/node_0/output.txt"
    copy.write_bytes(copy.read_bytes().replace(b"before", b"others"))
    printed = lab.run("file", "--messages")
    assert printed.stdout == "before\n"
    assert "differs from the swarm's file" in printed.stderr
    lab.votesync("down")
    assert "No node of the swarm was reached" in lab.run("file").stderr
    stale = lab.run("verify", code=3)
    assert "No node of the swarm was reached" in stale.stderr
    assert "INCONCLUSIVE: this copy may be stale" in stale.stdout
    assert stale.stdout.splitlines()[-1] == "  votesync verify --run latest"
    assert "\nPASS: " in lab.votesync("verify", "--run", "latest")
    verdict = json.loads(lab.votesync("verify", "--json", code=3).splitlines()[-1])
    assert (verdict["reason"], verdict["may_be_stale"]) == ("stale-copy", True)
    assert "journals are on the swarm's hosts" in lab.fail("up", "--engine", "local")
    (lab.directory / ".votesync/data/cluster_sync_1/state").touch()  # 0.14.0 left one behind
    assert "journals are on the swarm's hosts" in lab.fail("up", "--engine", "local")


@pytest.mark.long
def test_a_cluster_survives_a_cut_and_replaces_the_node_of_a_lost_host(one_manager, lab):
    three = one_manager
    lab.up()
    before = lab.nodes()
    assert len({row["host"] for row in before.values()}) == 3, "a node on each host"
    lab.grows("on three hosts")

    three.run("cut", 3)
    until(lambda: lab.nodes()[2]["problem"], "the operator cannot reach node 2")
    lab.grows("while one host is cut off")
    three.run("heal", 3)
    until(lambda: lab.is_healthy(2), "node 2 is back")
    assert lab.nodes()[2]["container"] == before[2]["container"], "nobody restarted it"

    three.run("crash", 2)
    lab.grows("while one host is off")
    lab.votesync("replace", "1")
    assert lab.nodes()[1]["host"] in {before[0]["host"], before[2]["host"]}, "the node is on a host that is there"
    three.run("boot", 2)
    until(lab.is_whole, "the new node takes part, and the client of the lost host is back")
    lab.grows("with a new node in the place of the lost one")

    lab.finish(lost_votes=True)
    lab.votesync("verify", "--run", "latest")
    assert three.docker(1, "service", "ls", "--quiet") == ""


@pytest.mark.long
def test_a_cluster_of_the_previous_release_is_upgraded_while_clients_write(three, lab):
    recreated = []
    environment = os.environ | {"PYTHONPATH": str(code_of(COMMITS[LAST_RELEASE])), "DOCKER_HOST": three.engine(1)}
    up = "up", "--engine", "swarm", "--nodes", "3", "--messages", "1000000", "--rate", "5", "--timeout", "600"
    with three.as_operator():
        subprocess.run([sys.executable, "-m", "votesync_cli", *up], cwd=lab.directory, env=environment, check=True)

    def watch(line):
        if line.startswith("Recreating cluster_sync"):
            recreated.append(line)
            lab.grows(f"before: {line}")

    with redirect_progress(watch):
        lab.votesync("up")
    assert len(recreated) == 3
    until(lab.is_whole, "the recreated clients answer")
    lab.grows("after the upgrade")
    lab.finish()


@pytest.mark.long
def test_journals_are_compacted_on_three_hosts_and_their_copies_here_shrink_too(lab):
    lab.up("--keep", "recent")
    small = {f"cluster_sync_{number}": {"environment": {"CHECKPOINT_BYTES": "8192"}} for number in (1, 2, 3)}
    (lab.directory / "compose.override.yml").write_text(json.dumps({"services": small}))
    lab.votesync("up")
    lab.grows("past two checkpoints", 20_000)
    lab.votesync("verify")
    lab.votesync("replace", "1")
    lab.grows("past two more", 20_000)
    lab.finish(lost_votes=True)
    assert len(list(lab.directory.glob(".votesync/data/cluster_sync_1/journal/*.base"))) == 1


def test_an_old_python_is_refused_before_a_service_is_created(three, lab, base_image, tmp_path):
    (tmp_path / "base").mkdir()
    (tmp_path / "base" / "Dockerfile").write_text(f"FROM {base_image}\n{MAKE_PYTHON_OLD}\n", "utf-8")
    three.docker(1, "build", "--quiet", "--network", "none", "--tag", "old-python", str(tmp_path / "base"))
    assert "The image old-python has no Python 3.15" in lab.fail("up", "--engine", "swarm", "--base-image", "old-python")
    assert three.docker(1, "service", "ls", "--quiet", "--filter", f"name={lab.directory.name}") == ""
