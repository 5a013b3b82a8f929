"""`votesync chaos` on the local engine: the three verdicts, and what it leaves behind."""

import gzip
import json
import re
import sys
from functools import partial
from subprocess import PIPE

import pytest

from tests.support.cli import votesync
from tests.support.terminal import Terminal
from tests.support.waiting import until


@pytest.mark.parametrize("seconds", [12, pytest.param(120, marks=pytest.mark.long)])
def test_a_run_passes_and_records_its_faults(make_cluster, seconds):
    cluster = make_cluster("chaos", 5)
    done = cluster.cli("chaos", "--engine", "local", "--seed", "11", "--for", f"{seconds}s")
    assert re.search(r"\nPASS: [\d,]+ messages and \d+ faults?;", done.stdout)
    assert "\nSeed 11, recorded in " in done.stdout
    (record,) = (cluster.directory / ".votesync" / "chaos").iterdir()
    planned = [json.loads(line) for line in (record / "schedule.jsonl").read_text().splitlines()]
    actions = [json.loads(line) for line in (record / "deeds.jsonl").read_text().splitlines()]
    assert sorted(action["step"] for action in actions) == [step["number"] for step in planned]
    assert "Seed 11: " in done.stderr
    verdict = json.loads((record / "verdict.jsonl").read_text().splitlines()[-1])
    assert (verdict["verdict"], verdict["reason"]) == ("PASS", "passed")
    assert "leads term" not in done.stderr
    report = json.loads(cluster.cli("report", "--json").stdout)
    assert len(report["stretches"]) == verdict["faults"]
    assert cluster.cli("fault", "list").stdout == "No active faults.\n"
    assert [cluster.seen(node.name).state for node in cluster.project.nodes] == ["running"] * 5


@pytest.mark.parametrize(("action", "change"), [("kill", "was killed"), ("stop", "was killed"), ("pause", "was paused")])
def test_a_node_that_something_else_ends_during_the_test_is_a_doubt(make_cluster, action, change):
    cluster = make_cluster("oom", 3)
    cluster.up("--messages", "1000000", "--rate", "20", "--faults")
    command = "chaos", "--kinds", "delay", "--for", "12s", "--drain", "5s", "--seed", "1", "--json"
    with cluster.begin(*command, stdout=PIPE) as chaos:
        until(lambda: list(cluster.directory.glob(".votesync/chaos/*/schedule.jsonl")), "the test has begun")
        getattr(cluster.engine, action)(cluster.project, "cluster_sync_1")
        result = json.loads(chaos.communicate()[0].splitlines()[-1])
    assert result["verdict"] == "INCONCLUSIVE"
    assert f"cluster_sync_1 {change}" in result["sentence"]
    assert action == "pause" or result["next_step"].splitlines()[1:3] == ["  votesync down", "  votesync up"]
    assert ("killed" in [finding["code"] for finding in result["findings"]]) is (action != "pause")


def test_a_terminal_shows_each_fault_once_and_what_it_did(make_cluster):
    cluster = make_cluster("shown", 3)
    cluster.up("--messages", "1000000", "--rate", "20", "--faults")
    command = [
        sys.executable,
        "-m",
        "votesync_cli",
        "chaos",
        "--seed",
        "234",
        "--for",
        "6s",
        "--kinds",
        "kill,dup,move,reorder",
    ]
    with Terminal(command, cluster.directory) as terminal:
        terminal.wait()
        lines = terminal.read().splitlines()
    timed = [match[1] for line in lines if (match := re.fullmatch(r" +\d+\.\d\d s  (.*)", line))]
    assert timed[0].startswith("kill node 0, node 1, node 2, for ")
    assert len([text for text in timed if not text.startswith(" ")]) == int(re.search(r"Seed \d+: (\d+)", "".join(lines))[1])
    started = [index for index, text in enumerate(timed) if " started with " in text]
    elected = [index for index, text in enumerate(timed) if " leads term " in text]
    assert started[1] < elected[0]
    assert "  output.txt has not grown for 1 s" in timed
    assert lines[-1].startswith("To see what each fault did: votesync report")


def test_a_lost_message_fails_the_run_with_a_timeline(make_cluster):
    cluster = make_cluster("liar", 3)
    cluster.up("--messages", "20", "--faults")
    cluster.await_clients()
    history = cluster.directory / "shared_data" / "history" / "client_9.jsonl"
    boot = json.loads((history.parent / "client_1.jsonl").read_text().splitlines()[0])["boot"]
    history.write_text(
        f'{{"event":"begin","session":"ghost","from":1,"to":1,"boot":"{boot}","ts":1.0,"mono":1}}\n'
        '{"event":"invoke","session":"ghost","seq":1,"time":1,"text":"boo","node":0,"mono":2}\n'
        '{"event":"ok","session":"ghost","seq":1,"round":1,"offset":0,"mono":3}\n'
    )
    done = cluster.cli("chaos", "--seed", "2", "--for", "4s", "--kinds", "kill,pause", code=1)
    assert "no-loss" in done.stdout
    assert "Timeline:" in done.stdout
    assert re.search(r"chaos +(kill|pause) node \d[^\n]* starts", done.stdout)
    assert "\nFAIL: " in done.stdout.partition("\nSeed 2, recorded in ")[2]


def test_without_load_the_verdict_is_inconclusive(make_cluster):
    cluster = make_cluster("idle", 3)
    cluster.up("--messages", "0", "--faults")
    done = cluster.cli("chaos", "--seed", "2", "--for", "3s", "--json", code=3)
    verdict = json.loads(done.stdout.splitlines()[-1])
    assert (verdict["verdict"], verdict["reason"]) == ("INCONCLUSIVE", "empty-file")
    assert any("no client sent anything" in finding["text"] for finding in verdict["findings"])


def test_a_dry_run_shows_the_schedule(tmp_path):
    assert "--kinds cannot be" in votesync(tmp_path, "chaos", "--kinds", "meteor", code=2).stderr
    (schedule,) = {votesync(tmp_path, "chaos", "--seed", "4", "--dry-run").stdout for _ in range(2)}
    assert schedule.startswith("Seed 4: ")


def test_no_file_of_a_packed_run_names_the_directory_of_the_project(make_cluster, tmp_path_factory):
    cluster = make_cluster("packed", 1)
    elsewhere = tmp_path_factory.mktemp("elsewhere")
    run = partial(votesync, elsewhere, "--file", str(cluster.directory / "compose.yml"))
    cluster.up("--clients", "0", "--faults")
    run("send", "paid 12")
    run("chaos", "--for", "1s", "--seed", "1", "--kinds", "skew", code=3)
    run("stop", "all")
    output = cluster.project.output
    output.write_bytes(output.read_bytes().replace(b"paid 12", b"paid 99"))
    run("verify", code=1)
    run("down")
    for _ in range(2):  # the second archive has the verdict on the recorded run
        run("runs", "pack", "--force", "-o", "run.tar.gz")
        content = gzip.decompress((elsewhere / "run.tar.gz").read_bytes())
        assert b'"cause": "changed"' in content
        assert b"Seed 1, recorded in" in content
        assert [line for line in content.splitlines() if bytes(elsewhere.parent) in line] == []
        run("verify", "--run", "latest", code=1)
