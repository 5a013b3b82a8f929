"""The critical sections that nodes of your own print, and what `timeline` and `explain` make of their recorded runs."""

import json

import pytest

from node_runtime.protocol.blocks import SEPARATOR, native_block
from tests.support.cli import votesync
from tests.support.link_records import NOW, message_record, record
from votesync_cli.evidence.votelog.activity import label_message
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.command import render_recorded_page


@pytest.fixture
def run(tmp_path):
    """A recorded run: c0:1 is written twice by overlapping nodes, and c0:2 is acknowledged and lost. Times are milliseconds."""

    def event(kind, at, **fields):
        return json.dumps({"event": kind, "session": "c0", "mono": at * 1000, **fields})

    history = [
        event("begin", 0, ts=float(NOW), boot="b", to=None, **{"from": 1}),
        event("invoke", 10, seq=1, time=7, text="a", node=0),
        event("resend", 11, node=1, to=1, **{"from": 1}),
        event("ok", 45, seq=1, round=None, offset=None),
        event("invoke", 50, seq=2, time=8, text="b", node=0),
        event("ok", 60, seq=2, round=None, offset=None),
    ]
    files = {
        "history/client_0.jsonl": "\n".join(history),
        "votes/cluster_sync_1.log": f"ENTER {NOW}.020\nLEAVE {NOW}.040\nException in thread Thread-1:\nKeyError: 'b'",
        "votes/cluster_sync_2.log": f"ENTER {NOW}.030\nLEAVE {NOW}.050",
        "clients/links.log": "",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text + "\n", "utf-8")
    (tmp_path / "output.txt").write_bytes(b"".join(native_block(node, "c0", 7, "a") + SEPARATOR for node in (0, 1)))
    return tmp_path


def test_the_timeline_has_a_bar_for_each_section_and_marks_the_overlap(run):
    votesync(run, "timeline", "--run", ".", "--svg", "a.svg")
    assert "node 1 is in the critical section" in (run / "a.svg").read_text("utf-8")
    head, *rows = map(json.loads, votesync(run, "timeline", "--run", ".", "--json").stdout.splitlines())
    assert head["lanes"] == ["node 0", "node 1", "client c0"]
    assert head["notes"] == ["Node 0 printed KeyError: 'b'"]
    bars = [(row["lane"], row["start"], row["end"], row["round"]) for row in rows if row["is"] == "holds"]
    assert bars == [("node 0", 10_000, 30_000, 1), ("node 1", 20_000, 40_000, 2)]
    assert [(row["rule"], row["start"], row["end"]) for row in rows if row["is"] == "violation"] == [
        ("one-writer", 20_000, 30_000)
    ]


def test_the_timeline_can_be_limited_to_rounds_of_the_file(run):
    for choice in ("--last", "1"), ("--rounds", "2"):
        shown = votesync(run, "timeline", "--run", ".", *choice).stdout
        assert "node 1 is in the critical section for 20.0ms" in shown
        assert "node 0 is in" not in shown


def test_the_page_has_the_rounds_of_the_file_and_the_overlap(run):
    page = render_recorded_page(GlobalOptions(), run)
    assert "node 1 entered the critical section while node 0 was in it" in page
    assert '[4,1,"c0","a","7",40000,2,0,false]' in page


def test_explain_names_what_went_wrong_with_a_message(run):
    for question in "c0:1", "4", "r2":
        twice = votesync(run, "explain", question, "--run", ".").stdout
        assert "Message c0:1 is in the file 2 times, in lines 1, 4." in twice
        assert "node 1 entered the critical section while node 0 was in it" in twice
    lost = votesync(run, "explain", "c0:2", "--run", ".").stdout
    assert "Message c0:2 was acknowledged, but it is not in the file." in lost
    assert "Node 0 printed KeyError: 'b'" in lost
    assert "has no message or round r9" in votesync(run, "explain", "r9", "--run", ".", code=3).stderr


@pytest.mark.parametrize(
    ("text", "label"),
    [
        ('{"sender": "a", "kind": "request", "clock": 3}', "request"),
        ('{"term":1,"msgType":"AppendEntries","entries":[{"text":"cut off he', "AppendEntries"),
        ("{'type': 2, 'id': 1}", "2"),
        ('{"RequestVote": {"term": 4}}', "RequestVote"),
        ('["token", 4]', "token"),
        ("end of the round", "end of the round"),
        ("REQUEST 4 1 and much more", "REQUEST 4 1…"),
        ("\x1b[2Jand-a-very-long-word", "\\x1b[2Jand-a-very-l…"),
    ],
)
def test_a_message_is_labelled_with_its_type_or_its_first_words(text, label):
    assert label_message(text) == label


def test_the_timeline_shows_messages_what_faults_did_to_them_and_printed_lines(run):
    records = [
        message_record(12, '{"type":"ask"}\n'),
        message_record(13, "LOST 1\n", arrives=[], fate="dropped"),
        message_record(14, "SLOW\n", arrives=[19], fate="delayed"),
        message_record(15, "LATE\n", arrives=[], fate="held"),
        record(16, message=5, **{"from": 1}, to=0, sent=16_000, arrives=[16_000], size=2, hex="00ff"),
        record(17, printed="waiting \x1b[2J", service="cluster_sync_2"),
        message_record(18, "LATE\n", sent=15, fate="held"),
        record(19, unrecorded=7),
        message_record(19, "cut off")[:-20],
    ]
    (run / "clients/links.log").write_bytes(b"".join(records))
    shown = votesync(run, "timeline", "--run", ".", "--plain").stdout
    assert "7 messages or printed lines came too fast to be recorded." in shown
    assert [line for line in shown.splitlines() if line.startswith("at 0.00") and "c0:1" not in line] == [
        'at 0.002000 seconds: node 0: ask to node 1: {"type":"ask"}',
        "at 0.003000 seconds: node 0: LOST 1 to node 1, dropped",
        "at 0.004000 seconds: node 0: SLOW to node 1, delayed by 5.00 milliseconds",
        "at 0.005000 seconds: node 0: LATE to node 1, held by a cut",
        "at 0.006000 seconds: node 1: 2 bytes to node 0: 00 ff",
        "at 0.007000 seconds: node 1 prints: waiting \\x1b[2J",
        "at 0.008000 seconds: node 0: LATE to node 1, delivered after being held for 3.00 milliseconds",
    ]


def test_a_failure_is_shown_with_the_messages_before_it_on_the_clock_of_the_verdict(run):
    early = [message_record(at, f"early {at}") for at in range(-100, 0)]
    late = [message_record(at, f"late {at}") for at in range(100, 200)]
    (run / "clients/links.log").write_bytes(b"".join(early + late))
    (run / "verdict.jsonl").write_text(json.dumps({"verdict": "FAIL", "origin_mono": 10_000}), "utf-8")
    shown = votesync(run, "timeline", "--run", ".", "--plain", "--verdict", "verdict.jsonl").stdout
    assert "at 0.020000 seconds, round 2: violation of: one-writer" in shown
    assert [f"{text} to" in shown for text in ("early -41", "early -40", "late 110", "late 120")] == [False, True, True, False]


@pytest.mark.parametrize("target", ["1", "r1"])
def test_explain_speaks_of_messages_only_on_a_terminal(run, target):
    words = ("explain", target, "--run", ".")
    assert "block" not in votesync(run, *words, is_terminal=True).stdout
    assert "block" in votesync(run, *words).stdout
    assert "block" in " ".join(json.loads(votesync(run, *words, "--json", is_terminal=True).stdout)["why"])
