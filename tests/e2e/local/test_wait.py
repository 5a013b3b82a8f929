"""`votesync wait` on a real cluster: the default rate ends when somebody waits, a chosen one does not."""

import json

import pytest

from tests.support.files import find_files


def write_client_environment(cluster, variable):
    override = f"services:\n  client_1:\n    environment:\n      {variable}\n"
    (cluster.directory / "compose.override.yml").write_text(override)


def test_wait_lets_clients_with_the_default_rate_finish(make_cluster):
    cluster = make_cluster("default-rate", 1)
    write_client_environment(cluster, 'MESSAGES: "400"')  # more than six minutes at the default rate
    cluster.up()
    assert "1 of 1 clients finished" in cluster.cli("wait", "--timeout", "180").stdout
    assert cluster.data().count(b"Mensagem") == 400
    histories = find_files(cluster.directory, "shared_data/history/*")
    assert not any(path.suffix == ".full-speed" for path in histories), "the next batch can be watched again"
    (run,) = cluster.rows("runs", "show")
    assert run["settings"]["cluster"]["rate"] == 1


@pytest.mark.parametrize("chosen_with", ["option", "override"])
def test_wait_keeps_a_rate_that_the_user_chose(make_cluster, chosen_with):
    cluster = make_cluster("chosen-rate", 1)
    if chosen_with == "override":
        write_client_environment(cluster, 'RATE: "0.01"')
        cluster.up()
    else:
        cluster.up("--rate", "0.01")
    cluster.cli("wait", "--timeout", "4", code=124)
    assert cluster.data().count(b"Mensagem") < 50


def test_wait_and_verify_pass_without_clients_and_wait_for_an_election(make_cluster):
    cluster = make_cluster("no-clients", 3)
    cluster.up("--clients", "0", "--election-min", "1500", "--election-max", "2500")
    assert cluster.cli("wait").stdout == "There are no clients to wait for, and the cluster can write.\n"
    cluster.cli("send", "one")
    cluster.cli("kill", "leader")
    assert cluster.rows("verify")[-1]["reason"] == "passed"
    cluster.cli("wait", "--idle", "0.1")

    cluster.cli("pause", "leader")
    assert "cannot write now, with 1 of 3 nodes running" in cluster.cli("wait", "--idle", "0.1", code=3).stderr
    cluster.cli("wait", code=3)


@pytest.mark.long
def test_wait_and_verify_see_a_partition_without_clients(make_cluster):
    cluster = make_cluster("partition", 3)
    cluster.up("--clients", "0")
    cluster.cli("send", "one")
    cluster.cli("fault", "partition", "0/1/2")
    assert json.loads(cluster.cli("--json", "verify", code=3).stdout.splitlines()[-1])["reason"] == "cannot-write"
    assert "no leader is in contact with a majority" in cluster.cli("wait", "--idle", "0.1", code=3).stderr
    cluster.cli("wait", "--timeout", "0.5", code=124)
    cluster.cli("fault", "heal")
    cluster.cli("wait")
