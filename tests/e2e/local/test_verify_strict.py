"""`verify --strict` on the evidence that real nodes and clients leave."""

import json
import shutil

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.rules import PASSES_ALL, list_failed_rules, passes_all_but, rules_needing
from tests.support.waiting import until
from votesync_cli.verify.promises import HISTORIES


@pytest.mark.long
def test_a_real_run_is_fully_checked_until_its_last_round_is_cut(make_cluster):
    cluster = make_cluster("strict", 3)
    cluster.up("--messages", "10")
    cluster.await_clients()
    assert PASSES_ALL in cluster.cli("verify", "--strict").stdout

    cluster.cli("stop", "all")
    shutil.rmtree(cluster.directory / "shared_data" / "history")
    assert cluster.result(code=3)["reason"] == "cannot-write"
    assert passes_all_but(*rules_needing(HISTORIES)) in cluster.cli("verify", "--strict", code=3).stdout
    data = cluster.output.read_bytes()
    cluster.output.write_bytes(data[: data.rindex(SEPARATOR, 0, -1) + len(SEPARATOR)])
    assert "agreement" in list_failed_rules(cluster.cli("verify", code=1).stdout)

    cluster.cli("down")
    logs = list(cluster.directory.glob(".votesync/runs/latest/votes/*.log"))
    assert len(logs) == 3
    for log in logs:
        numbers = [json.loads(line)["line"] for line in log.read_bytes().splitlines() if line.startswith(b"{")]
        assert numbers == list(range(1, len(numbers) + 1))


def check_strictly(cluster, code):
    return json.loads(cluster.cli("--json", "verify", "--strict", code=code).stdout.splitlines()[-1])["reason"]


def test_a_restore_is_no_evidence_and_the_next_step_leads_to_a_pass(make_cluster, tmp_path):
    original = make_cluster("original", 1)
    original.up("--clients", "1", "--messages", "2")
    original.await_clients()
    original.cli("send", "before")
    original.cli("backup", str(tmp_path / "log.tar.gz"))
    original.cli("down")
    restored = make_cluster("restored", 1)
    restored.cli("restore", str(tmp_path / "log.tar.gz"), "-p", restored.directory.name)
    restored.cli("up")
    restored.await_clients()
    result = restored.rows("verify")[-1]
    assert result["verdict"] == "PASS"
    assert "no-invention" in result["not_checked"]
    assert "backup" not in result["sentence"]
    strict = json.loads(restored.cli("--json", "verify", "--strict", code=3).stdout.splitlines()[-1])
    assert strict["reason"] == "no-evidence"
    assert strict["next_step"].endswith(
        "\n  votesync down\n  votesync up --fresh\nThen check again:\n  votesync verify --strict"
    )
    restored.cli("down")
    restored.cli("up", "--fresh")
    restored.await_clients()
    assert check_strictly(restored, 0) == "passed"


def test_the_vote_logs_show_a_cut_of_which_killed_nodes_know_nothing(make_cluster):
    cluster = make_cluster("cut", 1)
    cluster.up("--clients", "0")
    cluster.cli("send", "one")
    cluster.cli("kill", "all")
    cluster.cli("start", "all")
    assert check_strictly(cluster, 0) == "passed"
    cluster.cli("send", "two")
    cluster.cli("kill", "all")
    data = cluster.data()
    cluster.output.write_bytes(data[: data.index(SEPARATOR) + len(SEPARATOR)])
    cluster.cli("start", "all")
    until(lambda: cluster.data() == data, "the file is repaired")
    assert check_strictly(cluster, 3) == "repaired"


def test_verify_passes_right_after_up(make_cluster):
    cluster = make_cluster("at-once", 1)
    cluster.up("--clients", "1")
    assert b"Mensagem" in cluster.data()
    assert cluster.rows("verify")[-1]["verdict"] == "PASS"
