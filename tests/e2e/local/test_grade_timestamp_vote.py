"""`grade` agrees with what examples/nodes/timestamp_vote.py says that it survives."""

import shlex

import pytest

from tests.support.cli import ROOT
from tests.support.grading import graded

NODE = shlex.join(["python", f"{ROOT}/examples/nodes/timestamp_vote.py"])


def mark_long(*values):
    return pytest.param(*values, marks=pytest.mark.long)


@pytest.mark.parametrize(
    ("scenario", "promise"),
    [
        ("equal-times", "one-writer"),
        mark_long("one-client", "answered"),
        mark_long("twins", "no-duplicate"),
        mark_long("duplicates", "one-writer"),
        mark_long("reordering", "one-writer"),
    ],
)
def test_it_keeps_its_promises_while_no_node_and_no_message_is_lost(tmp_path, scenario, promise):
    grades, _, _ = graded(tmp_path, NODE, scenario, code=0)
    assert grades[promise] == "kept"


@pytest.mark.long
@pytest.mark.parametrize(("scenario", "promise"), [("late-node", "minority"), ("dead-node", "minority"), ("loss", "answered")])
def test_it_stops_without_a_node_or_a_message_but_loses_nothing(tmp_path, scenario, promise):
    grades, _, _ = graded(tmp_path, NODE, scenario, "--timeout", "3", code=1)
    assert grades[promise] == "broken"
    assert "broken" not in [grades[kept] for kept in ("no-loss", "no-duplicate", "one-writer", "prefix")]
