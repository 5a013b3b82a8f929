"""What a lesson marks, and which output it shows."""

import re

import pytest

from votesync_cli.cluster.engines.node_report import NodeReport
from votesync_cli.demo.figure_8 import FIGURE_8
from votesync_cli.demo.steps import Command, Focus, Setup
from votesync_cli.live.lesson import LESSONS, select_evidence

OUTPUT = "round 4\n\n  node 1 wrote with a stale permission\nthe last line\n"


@pytest.mark.parametrize(
    ("command", "evidence"),
    [
        (Command("votesync explain 1:1", "stale permission", is_read_only=True), "node 1 wrote with a stale permission"),
        (Command("votesync verify", is_read_only=True), "the last line"),
        (Command("votesync kill 1"), ""),
        (Command('grep -B 2 "last" output.txt', "last"), "round 4\nnode 1 wrote with a stale permission\nthe last line"),
    ],
)
def test_only_the_output_that_shows_the_result_is_evidence(command, evidence):
    assert select_evidence(command, OUTPUT) == evidence


@pytest.mark.parametrize("name", LESSONS)
def test_each_step_marks_something_that_exists(name):
    steps = LESSONS[name].plan(Setup("7", ["1", "2", "4", "5"], tag="ab"))
    commands = " ".join(command.line for step in steps for command in step.commands)
    for step in steps:
        focus = step.focus
        assert focus != Focus(), step.intro
        assert {*focus.nodes, *focus.link, *focus.cells} <= {"leader", "7", "1", "2", "4", "5"}
        assert not focus.text or f'"{focus.text}"' in commands


@pytest.mark.parametrize("name", LESSONS)
def test_each_lesson_gets_a_message_written_so_that_verify_has_something_to_check(name):
    commands = [command for step in LESSONS[name].plan(Setup("0", ["1", "2", "3", "4"])) for command in step.commands]
    assert any(command.line.startswith("votesync send") and command.exit_code == 0 for command in commands)


@pytest.mark.parametrize("name", LESSONS)
def test_the_large_line_has_at_most_two_sentences(name):
    for step in LESSONS[name].plan(Setup("0", ["1", "2", "3", "4"])):
        for text in (step.intro, step.outcome):
            assert len(re.findall(r"[.?](?: |$)", text)) <= 2, text


@pytest.mark.parametrize(("size", "links"), [(3, "1<->2"), (4, "1<->2,3"), (5, "1,2<->3,4")])
def test_no_half_of_a_split_vote_is_a_majority(size, links):
    first, *_ = LESSONS["split-vote"].plan(Setup("0", [str(node) for node in range(1, size)]))
    assert f'"{links}"' in first.commands[1].line


def test_figure_8_asks_the_nodes_who_has_won_and_whether_the_cut_came_before_the_ballot():
    *_, timeout, partition = FIGURE_8.plan(Setup("0", ["1", "2", "3", "4"]))[2].commands
    assert (timeout.line, partition.line) == ("votesync fault timeout 4", "votesync fault partition 0,1/4")
    statuses = {str(node): NodeReport(role="follower") for node in range(5)}
    assert not timeout.status_check(statuses | {"4": NodeReport(role="candidate")})
    statuses["4"] = NodeReport(role="leader", leader=4)
    assert timeout.status_check(statuses)
    assert partition.status_check(statuses)
    assert not partition.status_check(statuses | {"2": NodeReport(role="follower", leader=4)})
