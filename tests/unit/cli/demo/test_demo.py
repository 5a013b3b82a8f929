"""The scenarios of `votesync demo`: each command exists, and each line fits."""

import shlex

import pytest
from typer.testing import CliRunner

from votesync_cli.commands.app import app
from votesync_cli.demo.command import _interrupt_unless_ending
from votesync_cli.demo.grep import grep
from votesync_cli.demo.player import WIDTH, format_command, plan_start, shorten_verdict
from votesync_cli.demo.scenarios import VERIFY_STEP
from votesync_cli.demo.steps import Setup
from votesync_cli.errors import Interrupted
from votesync_cli.live.lesson import LESSONS


def commands(name):
    steps = [plan_start("docker", fresh=True), *LESSONS[name].plan(Setup("0", ["1", "2", "3", "4"])), VERIFY_STEP]
    return [command for step in steps for command in (*step.commands, step.terminal_view) if command]


@pytest.mark.parametrize("name", LESSONS)
def test_every_command_of_a_scenario_exists_with_its_options(name):
    for command in commands(name):
        program, *words = shlex.split(command.line)
        assert program in {"votesync", "grep"}
        assert bool(command.events) == bool(command.event_pattern)
        if program == "votesync":
            done = CliRunner().invoke(app, [*words, "--help"])
            assert done.exit_code == 0, f"{command.line}: {done.output}"


@pytest.mark.parametrize("name", LESSONS)
def test_a_command_is_shown_on_short_lines_and_can_be_pasted(name):
    for command in commands(name):
        lines = format_command(command.line)
        assert max(map(len, lines)) <= WIDTH
        pasted = "\n".join(lines).removeprefix("$ ").replace("\\\n", "")
        assert shlex.split(pasted) == shlex.split(command.line)


def test_a_shortened_verdict_keeps_every_rule_that_has_not_passed():
    passed = "order    \x1b[32mPASS\x1b[0m  7 blocks sorted\n               by time\ncomplete PASS  yes\n"
    kept = "no-loss  PASS  7 messages\nreal-time FAIL  1 violation\nagreement NOT CHECKED  needs\n               journals\n"
    assert shorten_verdict(passed + kept) == "…\n" + kept


def test_the_grep_for_windows_counts_cuts_and_shows_the_line_before():
    text = "one\na big side\ntwo\na small side, aside\n"
    assert grep("-c", "side", text) == ["2"]
    assert grep("-o", "b.* side", text) == ["big side"]
    assert grep("-B", "big", text) == ["one\na big side"]


@pytest.mark.parametrize("ending", [KeyboardInterrupt(), Interrupted("The demo was ended.", "")])
def test_only_the_first_ctrl_c_interrupts_a_demo(ending):
    def is_interrupted():
        try:
            _interrupt_unless_ending()
        except KeyboardInterrupt:
            return True
        return False

    assert is_interrupted()
    try:
        raise ending
    except type(ending):
        assert not is_interrupted()
