"""`explain` and `timeline` as commands, on a recorded run: what they print, write and reject."""

import json
import os
import pty
import select
import signal
import subprocess
import sys
import termios
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from tests.support import cli
from tests.support.run_builders import FakeCluster, disordered_sample_run, sample_run, verdict_rows
from tests.support.waiting import LIMIT
from votesync_cli.evidence.runs import store


@pytest.fixture
def run(tmp_path, monkeypatch):
    """A recorded run outside any project."""
    monkeypatch.chdir(tmp_path)
    return sample_run().write_run(tmp_path / "run")


def votesync(*arguments: object, code: int = 0):
    return cli.votesync(".", *map(str, arguments), code=code)


def rounds_drawn(*arguments: object) -> set[int]:
    rows = map(json.loads, votesync("timeline", *arguments, "--json").stdout.splitlines())
    return {row.get("round") for row in rows} - {None}


@pytest.mark.parametrize("what", ["13", "L14", "3:2", "r4"])
def test_a_line_a_message_and_a_round_give_the_same_explanation(run, what):
    done = votesync("explain", what, "--run", run)
    assert "It waited longest for node 3, whose turn stalled: 250ms" in done.stdout


def test_json_is_one_object(run):
    row = json.loads(votesync("explain", "3:2", "--run", run, "--json").stdout)
    assert (row["round"], row["longest"]["stage"], row["message"]["outcome"]) == (4, "anew", "ok")
    assert [vote["node"] for vote in row["ballots"][0]["votes"]] == [1, 0, 2, 3, 4]


@pytest.mark.parametrize(
    ("what", "code", "says"),
    [
        ("99", 3, "no message or separator on line 99"),
        ("r99", 3, "rounds 2 to 6"),
        ("9:1", 3, "Message 1 of client 9"),
        ("x", 2, "is not a line, a round or a message"),
        ("0", 2, "is not a line"),
    ],
)
def test_a_missing_item_is_reported_with_the_available_ones(run, what, code, says):
    done = votesync("explain", what, "--run", run, code=code)
    assert says in done.stderr


def test_a_round_that_was_never_decided_is_told_and_not_its_neighbour(tmp_path):
    """Node 0 proposes three rounds that nobody hears; two leaders begin their terms in the place of the first two."""
    maker = FakeCluster()
    maker.round(1)
    maker.propose_lost_rounds(3, [maker.send(0), maker.send(2)])
    maker.elect(2)
    maker.elect(1)
    assert maker.round(3) == 5
    run = maker.write_run(tmp_path / "run")
    for index in (3, 4):
        row = json.loads(votesync("explain", f"r{index}", "--run", run, "--json").stdout)
        assert (row["round"], row["file"], row["turns"]) == (index, None, [])
        assert row["why"][0].startswith(f"Round {index} is not in the file. Node 0 proposed it with 2 messages in term 1")
        assert row["missing"] == []
    row = json.loads(votesync("explain", "r5", "--run", run, "--json").stdout)
    assert (row["file"]["first_line"], row["file"]["last_line"]) == (4, 6)
    assert "Another version of it, proposed in term 1, was never decided and got replaced." in row["why"]
    assert "begins its term is not logged" in votesync("explain", "r1", "--run", run, code=3).stderr


def test_without_vote_logs_the_position_and_the_missing_evidence_are_shown(run):
    for log in (run / "votes").iterdir():
        log.unlink()
    done = votesync("explain", "2:1", "--run", run)
    assert "There are no vote logs" in done.stdout
    votesync("timeline", "--run", run, code=3)


def test_logs_and_histories_can_be_given_separately(run):
    done = votesync("explain", "r4", "--votes", run / "votes", "--history", run / "history")
    assert "whose turn stalled" in done.stdout
    votesync("explain", "r4", "--run", run / "nowhere", code=2)


@pytest.fixture
def gone(tmp_path, monkeypatch):
    """A project whose cluster was removed, with two recorded runs; the second one continued the file of the first."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / ".env").write_text("COMPOSE_PROJECT_NAME=lab\n")
    votesync("generate", "--nodes", 5)
    maker, at = FakeCluster(), datetime(2026, 11, 24, tzinfo=UTC)
    continues, begins = "", 0
    for _ in range(2):
        maker.round(1, 0, 3)
        path = store.create_run_directory(tmp_path / ".votesync" / "runs", at)
        maker.write_run(path)
        run = store.Run(path, "lab", "local", 5, 5, at, kept=at, ended=at, size=len(maker.file), final=True)
        continues = store.write_run(replace(run, continues=continues, begins_at=begins)).name
        begins, at = len(maker.file), at + timedelta(hours=1)
        maker.logs = {node: [] for node in maker.logs}
    maker.write_run(tmp_path / "shared_data")
    return tmp_path


@pytest.mark.parametrize("line", [1, 9])
def test_after_down_the_recorded_runs_explain_each_line(gone, line):
    done = votesync("explain", line)
    assert "was proposed by node 0" in done.stdout
    assert "recorded run 2026-11-24T01-00-00Z" in done.stderr


def test_after_down_the_last_run_is_drawn(gone):
    assert rounds_drawn() == {3}
    votesync("report", "--markdown", "report.md")
    page = (gone / "report.md").read_text("utf-8")
    assert "no vote logs" not in page
    assert "The file was started in run 2026-11-24T00-00-00Z" in page


def test_torn_and_foreign_lines_are_skipped(run):
    def print_all() -> list[str]:
        explanation = votesync("explain", "3:2", "--run", run)
        timeline = votesync("timeline", "--run", run, "--clients", "--json")
        return [explanation.stdout, timeline.stdout]

    intact = print_all()
    assert "client 3 received the acknowledgement" in intact[0]
    assert "sends 3:2 to node 3" in intact[1]
    log = run / "votes" / "cluster_sync_1.log"
    log.write_text("Traceback (most recent call last):\n" + log.read_text("utf-8") + '{"ts": 1, "ev', "utf-8")
    history = run / "history" / "client_3.jsonl"
    history.write_text(history.read_text("utf-8") + '[1]\n{"event":"invoke","session":3}\nnonsense', "utf-8")
    assert print_all() == intact


def test_diagrams_are_written_atomically_and_reported_on_stderr(run, tmp_path):
    files = {kind: tmp_path / f"out.{kind}" for kind in ("svg", "html", "shiviz")}
    done = votesync("timeline", "--run", run, *(word for kind, path in files.items() for word in (f"--{kind}", path)))
    assert done.stdout == ""
    assert files["svg"].read_text("utf-8").endswith("</svg>\n")
    assert "http://" not in files["html"].read_text("utf-8")
    assert files["shiviz"].read_text("utf-8").startswith("(?<host>")


@pytest.mark.parametrize(
    ("rounds", "code", "says"),
    [("70-90", 3, "rounds 2 to 6"), ("5", 3, "cover rounds 5"), *((text, 2, "10..20") for text in ("x", "..", "", "4..x"))],
)
def test_rounds_that_are_not_there_are_no_empty_page(run, rounds, code, says):
    done = votesync("timeline", "--run", run, "--rounds", rounds, "--html", run / "page.html", code=code)
    assert says in done.stderr
    assert not (run / "page.html").exists()


@pytest.mark.parametrize(("rounds", "kept"), [("3..4", {3, 4}), ("4", {4}), ("4..", {4, 6}), ("..3", {2, 3})])
def test_a_range_of_rounds_can_be_selected(run, rounds, kept):
    assert rounds_drawn("--run", run, "--rounds", rounds) == kept


@pytest.mark.parametrize("words", [("timeline", "--svg"), ("timeline", "--html"), ("report", "--markdown")])
def test_a_directory_is_refused_as_the_file_to_write(run, words):
    assert ". is a directory" in votesync(*words, ".", "--run", run, code=2).stderr


def test_the_last_rounds_can_be_selected(run):
    assert rounds_drawn("--run", run, "-n", 2) == {4, 6}
    votesync("timeline", "--run", run, "-n", 0, code=2)


def test_the_last_rounds_of_a_busy_cluster_are_those_that_their_leader_tells_of(tmp_path):
    """The logs are read one after the other: that of a follower has votes on newer rounds."""
    maker = sample_run()
    for index in range(7, 20):
        maker.log_event(
            4, "vote", after=1, first=index, round=index, digest=f"new{index}", ok=True, reason="yes", persist_us=300
        )
    run = maker.write_run(tmp_path / "run")
    assert rounds_drawn("--run", run, "-n", 2) == {4, 6}


def test_no_color_and_plain_print_plain_text(run):
    assert "\x1b" not in votesync("timeline", "--run", run).stdout
    assert votesync("timeline", "--run", run, "--plain").stdout.isascii()


@pytest.mark.parametrize("text", ["{}\n", "[" * 100_000], ids=["other JSON", "deep nesting"])
def test_an_invalid_verdict_is_rejected(run, tmp_path, text):
    verdict = tmp_path / "verdict.jsonl"
    verdict.write_text(text, "utf-8")
    done = votesync("timeline", "--run", run, "--verdict", verdict, code=2)
    assert "votesync verify --json" in done.stderr


@pytest.mark.parametrize(("number", "code"), [(None, 0), (signal.SIGINT, 130), (signal.SIGTERM, -15), (signal.SIGHUP, -1)])
def test_a_terminal_gets_a_scrollable_view_and_is_restored_after_q_or_a_signal(run, number, code):
    leading, following = pty.openpty()
    before = termios.tcgetattr(following)
    environment = {**os.environ, "TERM": "xterm", "COLUMNS": "80", "LINES": "12", "NO_COLOR": "", "PYTHONPATH": str(cli.ROOT)}
    command = [sys.executable, "-m", "votesync_cli", "timeline", "--run", str(run)]
    process = subprocess.Popen(command, stdin=following, stdout=following, stderr=following, env=environment)
    try:
        assert b"\x1b[?1049h" in _read_until(leading, b"seconds")  # another screen, so that what was there before comes back
        assert termios.tcgetattr(following) != before
        os.write(leading, b"G")
        assert b"r6" in _read_until(leading, b"fully written, up to byte 772")
        process.send_signal(number) if number else os.write(leading, b"q")
        _read_until(leading, b"\x1b[?1049l")
        assert process.wait(LIMIT) == code
        assert termios.tcgetattr(following) == before
    finally:
        process.kill()
        process.wait()
        os.close(leading)
        os.close(following)


def _read_until(descriptor: int, wanted: bytes) -> bytes:
    out, limit = b"", time.monotonic() + LIMIT
    while wanted not in out:
        assert time.monotonic() < limit, out
        if select.select([descriptor], [], [], 0.5)[0]:
            out += os.read(descriptor, 65536)
    return out


def test_a_page_that_is_written_window_by_window_has_the_data_of_the_whole_run(tmp_path, monkeypatch):
    run = disordered_sample_run().write_run(tmp_path / "run")
    (tmp_path / "verdict.jsonl").write_text("".join(json.dumps(row) + "\n" for row in verdict_rows(8)), "utf-16")

    def write_page():
        cli.votesync(tmp_path, "timeline", "--run", str(run), "--verdict", "verdict.jsonl", "--html", "run.html")
        return (tmp_path / "run.html").read_text("utf-8")

    at_once = write_page()
    assert '"violations":[["order"' in at_once
    monkeypatch.setattr("votesync_cli.evidence.votelog.log_index.WINDOW_ROUNDS", 2)
    assert write_page() == at_once
