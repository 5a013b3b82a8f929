"""A write breaks `one-writer` only if no node can have been in its section, whatever the nodes' clocks and output lack."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.grade_builders import SECOND, make_trial, round_bytes, sent_message
from votesync_cli.grading.grade.exclusion import explain_doubt, explain_weak_contest, find_outside_writes, measure_tick
from votesync_cli.grading.grade.judge import judge_trial
from votesync_cli.grading.grade.trial import SeenWrite, Trial
from votesync_cli.sections.reader import CriticalSection, read_sections

MS = 1000
SECTIONS = tuple(CriticalSection(100 * MS * turn, 100 * MS * turn + 77, turn % 3) for turn in range(6))
OUTSIDE = SeenWrite(120 * MS, 123 * MS, 4)
TRIAL = Trial(sections=SECTIONS, enter_words=len(SECTIONS), writes=(OUTSIDE,), peer_messages=9)


def test_a_write_between_two_sections_breaks_the_promise_and_is_shown(tmp_path):
    messages = sent_message("c0", 1, 0.0, 0.1), sent_message("c1", 1, 0.0, 0.2)
    blocks = make_trial(tmp_path, round_bytes(messages[0]) + round_bytes(messages[1], node=1), *messages).blocks
    shown = next(grade for grade in judge_trial(replace(TRIAL, blocks=blocks)) if grade.promise == "one-writer").counterexample
    assert shown.what == "line 5 of the file was written while no node was in the critical section"
    assert [f"{kind}: {text}" for kind, text in shown.lines[:-1]] == [
        "enter: 0.100000 s  node 1",
        "leave: 0.100077 s  node 1",
        "file: 0.120000 s  no node has it open for writing",
        "write: 0.123000 s  by now, a node has opened it and written line 5",
        "enter: 0.200000 s  node 2",
        "leave: 0.200077 s  node 2",
        "line 4: Container 1 ",
        "line 5: Mensagem: client c1 time: 1001 - message: 1",
    ]


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({"sections": (), "enter_words": 0}, id="no sections"),
        pytest.param({"enter_words": len(SECTIONS) + 1}, id="a garbled ENTER"),
        pytest.param({"sections": (SECTIONS[0]._replace(has_left=False), *SECTIONS[1:])}, id="a garbled LEAVE"),
        pytest.param({"nodes": 4}, id="a node that prints nothing"),
        pytest.param({"writes": (SeenWrite(320 * MS, 323 * MS, 4),)}, id="the output of node 0 may be buffered"),
        pytest.param({"writes": (SeenWrite(-50 * MS, -40 * MS, 4),)}, id="the nodes' clock is ahead"),
        pytest.param({"writes": (SeenWrite(105 * MS, 108 * MS, 4),)}, id="within the error of a clock"),
        pytest.param({"writes": (SeenWrite(120 * MS, 230 * MS, 4),)}, id="seen late"),
    ],
)
def test_a_write_that_may_have_been_inside_a_section_proves_nothing(changes):
    assert find_outside_writes(replace(TRIAL, **changes)) == []


DURATIONS = st.integers(1, 2 * SECOND)


@given(
    turns=st.lists(st.tuples(DURATIONS, DURATIONS, DURATIONS), min_size=6, max_size=20),
    tick=st.sampled_from([1, MS, 10 * MS, 100 * MS, SECOND]),
    is_rounded=st.booleans(),
    printed_turns=st.tuples(*[st.integers(0, 20)] * 3),
)
def test_a_correct_lock_is_never_accused_however_coarse_or_buffered_its_output_is(turns, tick, is_rounded, printed_turns):
    def format_time(moment):
        shown = (moment + is_rounded * (tick // 2)) // tick * tick
        return f"{shown // SECOND}.{shown % SECOND:06}"

    link_delay = 40 * MS
    now = 1_800_000_000 * SECOND
    lines = {node: [] for node in range(3)}
    writes = []
    for turn, (handover, before_write, after_write) in enumerate(turns):
        entered = now + link_delay + handover
        written = entered + before_write
        now = written + after_write
        writes.append(SeenWrite(written - 1, written + 1, turn))
        lines[turn % 3].append(f"ENTER {format_time(entered)} LEAVE {format_time(now)}")
    sections = tuple(read_sections((node, lines[node][: printed_turns[node]]) for node in lines).sections)
    trial = replace(TRIAL, sections=sections, enter_words=len(sections), writes=tuple(writes), link_delay=link_delay / SECOND)
    assert (find_outside_writes(trial), explain_doubt(trial)) == ([], "")


WHOLE_SECONDS = tuple(CriticalSection(turn * SECOND + 5, (turn + 1) * SECOND + 5, turn % 3) for turn in range(4))


def test_whole_seconds_raise_no_doubt_but_get_a_note():
    trial = replace(TRIAL, sections=WHOLE_SECONDS, enter_words=4, link_delay=0.04)
    assert (measure_tick(WHOLE_SECONDS), explain_doubt(trial)) == (SECOND, "")
    assert "Print milliseconds" in explain_weak_contest(trial, "linux")


def test_nodes_that_could_not_be_slowed_down_are_told_about_linux_only_elsewhere():
    trial = replace(TRIAL, writes=())
    assert explain_weak_contest(trial, "linux").endswith("needs nodes that open the file each time, between ENTER and LEAVE.")
    assert explain_weak_contest(trial, "darwin").endswith("needs Linux.")
    assert explain_weak_contest(TRIAL, "linux") == ""
