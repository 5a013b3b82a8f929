"""What a lesson marks, and which output it shows."""

import pytest

from votesync_cli.lab.demo.steps import Command, Focus, Setup
from votesync_cli.web.lesson import LESSONS, select_evidence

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
