"""What happens to a cluster on three hosts in longer and odder faults: one-way cuts, long cuts, managers without a majority."""

import contextlib
import shutil
import time
from itertools import permutations
from pathlib import Path

import pytest

from tests.e2e.workspace import Workspace
from tests.hosts.lab import Lab
from tests.support.files import find_files
from tests.support.waiting import until

pytestmark = [pytest.mark.xdist_group("hosts"), pytest.mark.long]

HOSTS = 1, 2, 3
ENOUGH = 5_000  # bytes, the messages of some seconds: more than was on its way when the fault began


@pytest.fixture
def lab(lab):
    lab.up()
    return lab


def test_it_writes_while_any_two_hosts_cannot_talk(three, lab):
    before = lab.nodes()
    for one, other in permutations(HOSTS, 2):
        deaf = "PREROUTING", "--source", f"10.77.0.{other}", "--jump", "DROP"
        three.run("exec", one, "iptables", "--table", "raw", "--insert", *deaf)
        lab.grows(f"while host {one} hears nothing of host {other}", ENOUGH)
        if one < other:  # and both ways
            back = "PREROUTING", "--source", f"10.77.0.{one}", "--jump", "DROP"
            three.run("exec", other, "iptables", "--table", "raw", "--insert", *back)
            lab.grows(f"while hosts {one} and {other} cannot talk", ENOUGH)
            three.run("exec", other, "iptables", "--table", "raw", "--delete", *back)
        three.run("exec", one, "iptables", "--table", "raw", "--delete", *deaf)
        until(lambda: all(map(lab.is_healthy, range(3))), "all nodes are healthy")
    assert {node: row["container"] for node, row in lab.nodes().items()} == {
        node: row["container"] for node, row in before.items()
    }, "nobody restarted a healthy node"
    lab.finish()


def test_a_cut_of_forty_seconds_restarts_no_node(three, lab):
    before = lab.nodes()[2]["container"]
    three.run("cut", 3)
    healed = time.monotonic() + 40  # the swarm's own patience is 15 s; this is its clock, not a condition
    until(lambda: lab.rows("status") and time.monotonic() > healed, "the cut has lasted long enough")
    three.run("heal", 3)
    until(lambda: lab.is_healthy(2), "node 2 is back")
    lab.grows("on three hosts again")
    assert lab.nodes()[2]["container"] == before
    lab.finish()


def test_the_nodes_can_be_watched_while_the_managers_have_no_majority(three, lab):
    lab.manager = 3
    lab.grows("on three hosts")
    for host in (1, 2):
        three.run("crash", host)
    until(lambda: sum(bool(row.get("reachable")) for row in lab.rows("status")) == 1, "one node still answers")
    for host in (1, 2):
        three.run("boot", host)
    until(lambda: all(map(lab.is_healthy, range(3))), "all nodes are back")
    lab.grows("on three hosts again")
    lab.finish()


@contextlib.contextmanager
def tail_in_file(machines, lab):
    """Run `tail --json` on the operator's machine, and yield the file that it writes."""
    path = lab.directory / "tail.jsonl"
    with machines.as_operator(), path.open("w") as output:
        tail = Workspace(lab.directory, DOCKER_HOST=machines.engine(lab.manager)).begin(
            "tail", "--json", stdout=output, stderr=None
        )
    try:
        yield path
    finally:
        tail.kill()
        tail.wait()


def test_members_come_and_go_while_clients_write(three, lab):
    before = lab.nodes()
    plan = {row["service"]: row["reason"] for row in lab.rows("up", "--nodes", "4", "--dry-run")}
    assert plan["cluster_sync_4"] == f"not created yet; hosts-{three.name}-1 has the fewest nodes"
    with tail_in_file(three, lab) as shown:
        until(shown.read_text, "tail shows the first rounds")
        lab.votesync("up", "--nodes", "4")
        lab.grows("with a fourth node")
        until(lambda: shown.read_text().count('"event": "start", "node": 3') == 1, "tail shows the fourth node")
        assert "not recorded" not in lab.run("up", "--nodes", "3").stderr
        lab.grows("with three nodes again")
        lab.votesync("up", "--nodes", "4")
        lab.grows("with another fourth node")
        until(lambda: shown.read_text().count('"event": "start", "node": 3') == 2, "tail shows the other fourth node")
    assert {node: lab.nodes()[node]["container"] for node in before} == {
        node: row["container"] for node, row in before.items()
    }, "nobody restarted the others"
    lab.finish()


def test_a_manager_is_lost_for_good(three, lab):
    lab.grows("on three hosts")
    three.run("crash", 1)
    lab.manager = 2
    lab.votesync("replace", "0")
    lab.grows("without the first manager")
    three.run("boot", 1)
    until(lab.is_whole, "the new node takes part, and the client of the lost host is back")
    lab.finish(lost_votes=True)


def test_what_is_left_of_a_lost_majority_can_be_saved(three, lab):
    lab.grows("on three hosts")
    for host in (1, 2):
        three.run("crash", host)
    lab.manager = 3
    saved = lab.votesync("file")
    assert saved.count("Container") > 1
    three.docker(3, "swarm", "init", "--force-new-cluster")
    three.run("crash", 3)  # its engine creates no network before it has been restarted
    three.run("boot", 3)
    lab.votesync("down")
    three.docker(3, "node", "rm", "--force", *(f"hosts-{three.name}-{host}" for host in (1, 2)))
    lab.votesync("up", "--fresh")
    lab.grows("on the host that is left")
    lab.finish()
    for host in (1, 2):  # they would go on as if nothing had happened
        three.run("boot", host)
        three.docker(host, "swarm", "leave", "--force")
    three.join_to(3, (1, 2))


def test_a_node_whose_volume_is_lost_does_not_vote_again(three, lab):
    lab.grows("on three hosts")
    three.run("crash", 2)
    volumes = Path(f"/var/lib/hosts-{three.name}/2/data/volumes")
    for lost in find_files(volumes, f"{lab.directory.name}_cluster_sync_2_*"):
        shutil.rmtree(lost / "_data")
        (lost / "_data").mkdir()
    three.run("boot", 2)
    until(lambda: "its journal is gone" in lab.nodes()[1]["problem"], "somebody notices")
    assert "votesync replace 1" in three.votesync(lab.directory, "start", "1", code=1).stderr
    lab.grows("on the two others")
    lab.votesync("replace", "1")
    until(lab.is_whole, "a new node takes part")
    lab.finish(lost_votes=True)


def test_doctor_names_a_port_that_is_closed(three, tmp_path):
    lab = Lab(three, tmp_path)

    def hosts():
        return {row["name"]: row["found"] for row in lab.rows("doctor", "--engine", "swarm") if row["name"].startswith("host ")}

    assert len(hosts()) == 3
    assert set(hosts().values()) == {"reached by this machine and by all hosts"}
    rule = "INPUT", "--protocol", "udp", "--dport", "4789", "--jump", "DROP"
    three.run("exec", 2, "iptables", "--insert", *rule)
    check = hosts()[f"host hosts-{three.name}-2"]
    three.run("exec", 2, "iptables", "--delete", *rule)
    assert "4789/udp" in check
    assert f"closed for hosts-{three.name}-1" in check
