"""Suggested commands repeat the options that select the project, and stay in one piece on a narrow terminal."""

import shlex
import threading
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.posix import needs_posix_paths
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import ProjectFlags, add_project_flags, advise_for, format_command, format_command_line
from votesync_cli.output.wrapping import wrap_line

LAB = ProjectFlags("lab", Path("compose.yml"), "local")
OPTIONS = "-p lab --file compose.yml --engine local"


def test_a_command_has_the_options_only_inside_the_block():
    with advise_for(LAB):
        assert format_command("up") == f"`votesync up {OPTIONS}`"
        assert format_command("up", ProjectFlags()) == "`votesync up`"
    assert format_command("up") == "`votesync up`"


def test_an_option_among_the_words_wins():
    assert format_command_line("down --engine docker -p old", LAB) == "votesync down --engine docker -p old --file compose.yml"


def test_the_automatic_engine_is_not_repeated():
    assert format_command_line("up", GlobalOptions(engine="auto").project_flags) == "votesync up"


@needs_posix_paths
@given(st.text(st.characters(exclude_characters="\0"), min_size=1))
def test_a_shell_reads_any_path_back(name):
    line = format_command_line("up", ProjectFlags(file=Path(name)))
    assert shlex.split(line) == ["votesync", "up", "--file", str(Path(name))]


def test_a_thread_of_a_command_uses_its_options():
    made = []
    with advise_for(LAB):
        with advise_for(ProjectFlags()):  # equal to the default, which has to stay below LAB
            assert format_command_line("ps") == "votesync ps"
        thread = threading.Thread(target=lambda: made.append(format_command_line("ps")))
        thread.start()
        thread.join()
    assert made == [f"votesync ps {OPTIONS}"]


def test_the_commands_in_the_text_of_a_node_get_the_options_once():
    with advise_for(LAB):
        text = add_project_flags(add_project_flags("run `votesync replace 2`, or `git stash pop`"))
    assert text == f"run `votesync replace 2 {OPTIONS}`, or `git stash pop`"


def test_a_command_is_never_wrapped():
    command = f"votesync up {OPTIONS}"
    assert wrap_line(f"Start the nodes with `{command}`, and wait.", 30) == [
        "Start the nodes with",
        f"`{command}`,",
        "and wait.",
    ]
    assert wrap_line(f"Start one: {command}", 30) == ["Start one:", command]
    assert wrap_line(f"  {command}  starts them", 30) == [f"  {command}", "  starts them"]


@pytest.mark.parametrize(
    "lines",
    [
        pytest.param(["Run", "`docker pull python:3.15-slim`", "with network access."], id="in backticks"),
        pytest.param(["Join", "(sudo usermod -aG docker $USER,", "then log in again)."], id="in parentheses"),
        pytest.param(["Build:", "DOCKER_BUILDKIT=1 docker build . -t a"], id="with a variable"),
        pytest.param(["First:", "cd '/home/al/labs, old (2) and new'"], id="with a quoted path"),
        pytest.param(["Pull:", "docker pull python:3.15-slim.", "Then try again."], id="before another sentence"),
    ],
)
def test_a_command_of_another_program_stays_on_one_line(lines):
    assert wrap_line(" ".join(lines), 20) == lines
