"""The law of `grade`: a correct node passes in whatever style it is written, and a bug is found in every style."""

import json
import shlex
import shutil
import threading

import pytest

from tests.e2e.local.raft_bugs import PROGRAM
from tests.support.cli import ROOT, votesync
from votesync_cli.grading.grade.play import play_scenario
from votesync_cli.grading.grade.setup import GradeSetup

# Each style, and whether the links can repeat its messages in a way that counts.
STYLES = {
    "lines redirect files": False,
    "indented": False,
    "pickle files": False,
    "connections no-op": False,
    "http redirect": False,
    "xml-rpc files": False,
    "udp redirect no-op": True,
}
OVERTAKING_STYLES = ("connections no-op", "xml-rpc files", "udp redirect no-op")

pytestmark = pytest.mark.long


def hand_in(folder):
    for path in PROGRAM, PROGRAM.with_name("styled_raft.py"), ROOT / "examples" / "nodes" / "raft.py":
        shutil.copy(path, folder)


@pytest.mark.parametrize("style", STYLES)
def test_a_correct_node_passes_every_scenario(tmp_path, style):
    hand_in(tmp_path)
    # An election timeout of this node lasts up to 1.6 s, so a shorter --timeout than the default ends after three split votes.
    done = votesync(tmp_path, "grade", f"python styled_raft.py none {style}", "--seed", "1", "--json", code=None)
    *rows, total = map(json.loads, done.stdout.splitlines())
    assert not (failures := [row for row in rows if "counterexample" in row]), json.dumps(failures, indent=1)
    assert total["verdict"] == "PASS"
    exercised = {row["scenario"] for row in rows if "scenario" in row and row["grade"] == "kept"}
    assert "resets" in exercised
    assert "old-messages" not in exercised or style in OVERTAKING_STYLES
    assert ("duplicates" in exercised) == STYLES[style]
    assert not [note for note in total["notes"] if note.startswith("Not counted")]
    assert len(list(tmp_path.iterdir())) == 3


@pytest.mark.parametrize("style", STYLES)
def test_a_leader_that_does_not_wait_for_a_majority_fails(tmp_path, monkeypatch, style):
    hand_in(tmp_path)
    monkeypatch.chdir(tmp_path)
    setup = GradeSetup(shlex.join(["python", "styled_raft.py", "acknowledges-early", *style.split()]), timeout=5)
    assert any(play_scenario(setup, "old-entries", seed, threading.Event()).broken for seed in range(1, 7))


@pytest.mark.parametrize("style", OVERTAKING_STYLES)
def test_a_follower_that_cuts_its_log_at_a_late_message_fails(tmp_path, monkeypatch, style):
    hand_in(tmp_path)
    monkeypatch.chdir(tmp_path)
    setup = GradeSetup(shlex.join(["python", "styled_raft.py", "cuts-log", *style.split()]))
    assert any(play_scenario(setup, "old-messages", seed, threading.Event()).broken for seed in range(1, 7))
