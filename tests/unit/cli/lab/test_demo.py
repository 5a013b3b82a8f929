"""The scenarios of `votesync demo`: each command exists, each line fits, each pattern can be found."""

import re
import shlex

import pytest
from typer.testing import CliRunner

from votesync_cli.app import app
from votesync_cli.lab.demo.grep import grep
from votesync_cli.lab.demo.player import WIDTH, format_command
from votesync_cli.lab.demo.scenarios import DEMO_ROLES, DEMOS

NODE_BY_ROLE = {role: node for node, role in enumerate(DEMO_ROLES)}


def steps(name):
    whole = DEMOS[name].all_steps("docker", fresh=True), DEMOS[name].all_steps("local", is_up=True)
    return [step.with_node_ids(NODE_BY_ROLE) for some in whole for step in some]


@pytest.mark.parametrize("name", DEMOS)
def test_every_command_of_a_scenario_exists_with_its_options(name):
    for step in steps(name):
        program, *words = shlex.split(step.command)
        assert program in {"votesync", "grep"}
        if program == "votesync":
            done = CliRunner().invoke(app, [*words, "--help"])
            assert done.exit_code == 0, f"{step.command}: {done.output}"


@pytest.mark.parametrize("name", DEMOS)
def test_a_scenario_names_nodes_and_ends_with_the_proof(name):
    for step in steps(name):
        assert "$" not in step.narration + step.command + step.expectation
        re.compile(step.expected_pattern)
    assert steps(name)[-1].command == "votesync verify"


@pytest.mark.parametrize("name", DEMOS)
def test_a_command_is_shown_on_short_lines_and_can_be_pasted(name):
    for step in steps(name):
        lines = format_command(step.command)
        assert max(map(len, lines)) <= WIDTH
        pasted = "\n".join(lines).removeprefix("$ ").replace("\\\n", "")
        assert shlex.split(pasted) == shlex.split(step.command)


def test_the_grep_for_windows_counts_cuts_and_shows_the_line_before():
    text = "one\na big side\ntwo\na small side, aside\n"
    assert grep("-c", "side", text) == ["2"]
    assert grep("-o", "b.* side", text) == ["big side"]
    assert grep("-B", "big", text) == ["one\na big side"]
