"""The entry point: commands in the docs exist, and exceptions become exit codes."""

import errno
import re
import shlex
from typing import Annotated

import pytest
import typer
from typer.testing import CliRunner

from tests.support.cli import ROOT
from votesync_cli.commands.app import COMMANDS, app, load_command, suggest_command
from votesync_cli.commands.typer_adapter import CommandApp
from votesync_cli.errors import TimedOut, UsageError
from votesync_cli.global_options import GlobalOptions


@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_has_help_with_examples_that_exist(command):
    help_ = CliRunner().invoke(app, [command, "-h"], prog_name="votesync").output
    assert help_.startswith(f"Usage: votesync {command} [OPTIONS]")
    examples = help_.partition("Examples:\n")[2].partition("\n\n")[0].splitlines()
    assert all(f"votesync {command}" in example for example in examples)
    assert examples or command in {"doctor", "fault", "runs"}, "the commands of a group have examples of their own"
    assert max(map(len, help_.splitlines())) <= 80
    for words in commands_in("\n".join(examples)):
        check_exists(words)


def test_the_help_explains_the_first_commands_and_names_all_others_in_40_lines():
    help_text = CliRunner().invoke(app, ["--help"], prog_name="votesync").output
    sections = dict(re.findall(r"(?m)^(\w.*):\n((?:  .*\n)+)", help_text))
    assert list(sections) == ["Main commands", "Next steps", "More commands", "Global options"]
    main, following = (re.findall(r"(?m)^  ([a-z]+) +\w", sections[title]) for title in ("Main commands", "Next steps"))
    others = [name for line in sections["More commands"].splitlines() for name in line.rpartition("  ")[2].split(", ")]
    assert main == ["up", "tail", "verify"]
    assert sorted([*main, *following, *others]) == sorted(COMMANDS)
    assert "--engine" in sections["Global options"]
    assert len(help_text.splitlines()) <= 40
    assert max(map(len, help_text.splitlines())) <= 80


def check_exists(words):
    """Check a command and its options, without running it."""
    place = words.index("--") if "--" in words else len(words)
    done = CliRunner().invoke(app, [*words[:place], "--help", *words[place:]])
    assert done.exit_code == 0, f"votesync {shlex.join(words)}: {done.output}"


def commands_in(text):
    """The words of every `votesync …` that begins a line, up to a comment, a description or the next command."""
    lines = re.findall(r"(?m)^ *(?:[$>] )?votesync (.*)$", text)
    return [shlex.split(re.split(r" {2,}|\t| [|&;<>#]", line)[0].replace("\\", "")) for line in lines]


@pytest.mark.parametrize("page", [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))], ids=lambda page: page.name)
def test_the_commands_in_the_docs_exist_with_their_options(page):
    blocks = re.findall(r"(?s)```.*?\n(.*?)```", page.read_text("utf-8"))
    for words in commands_in("".join(blocks)):
        check_exists(words)


def test_the_page_of_commands_names_each_command_and_each_kind_of_fault():
    tasks, _, faults = (ROOT / "docs/reference/commands.md").read_text("utf-8").partition("## Break and repair")
    commands = re.findall(r"`(\w+)`", " ".join(re.findall(r"(?m) \| (`.*`) \|$", tasks)))
    assert sorted(commands) == sorted(COMMANDS)
    examples = re.findall(r"`([^`]+)`", " ".join(re.findall(r"(?m)^\| (`.*`) \| ", faults)))
    assert sorted(example.split()[0] for example in examples) == sorted(load_command("fault").commands)
    for example in examples:
        check_exists(["fault", *shlex.split(example)])


def test_the_help_of_up_begins_with_the_common_options():
    help_text = CliRunner().invoke(app, ["up", "--help"]).output
    sections = dict(re.findall(r"(?m)^(\w.*):\n((?:  .*\n)+)", help_text))
    assert next(iter(sections.values())).startswith("  -N, --nodes")
    assert max(len(re.findall(r"(?m)^  -", text)) for text in sections.values()) <= 8
    assert "--json" in help_text.splitlines()[-1]


@pytest.mark.parametrize(
    ("words", "parsed"),
    [
        (["- milk", "-n", "-1", "-> done", "---", "-"], (["- milk", "-> done", "---", "-"], "-1", False)),
        (["-vn", "-5", "-5"], (["-5"], "-5", True)),
        (["-nv", "-5"], (["-5"], "v", False)),
        (["--name=-", "a", "--", "-v", "--"], (["a", "-v", "--"], "-", False)),
        (["--name", "--", "a", "-v"], (["a"], "--", True)),
        (["a", "--name"], None),
        (["a", "--nome"], None),
    ],
)
def test_only_a_word_with_a_letter_after_its_dashes_is_an_option(words, parsed):
    app = CommandApp(context_settings={"obj": GlobalOptions()})
    calls = []

    @app.register()
    def say(
        common,
        texts: Annotated[list[str], typer.Argument(metavar="TEXT...")],
        name: Annotated[str, typer.Option("-n", "--name")] = "",
        verbose: Annotated[bool, typer.Option("-v")] = False,
    ):
        calls.append((texts, name, verbose))

    exit_code = CliRunner().invoke(app, words).exit_code
    assert (exit_code, calls) == ((0, [parsed]) if parsed else (2, []))


def code_of(error, context=None):
    """The exit code of a command that raises this."""
    app = CommandApp(context_settings={"obj": GlobalOptions()})
    error.__context__ = context

    @app.register()
    def fail(common):
        raise error

    @app.register()
    def another(common): ...

    return CliRunner().invoke(app, ["fail"]).exit_code


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (UsageError("a", "b"), 2),
        (TimedOut("a", "b"), 124),
        (KeyboardInterrupt(), 130),
        (OSError(errno.ENOSPC, "No space left on device"), 4),
    ],
    ids=["usage", "time", "Ctrl-C", "full"],
)
def test_an_error_becomes_its_exit_code(error, code):
    assert code_of(error) == code


def test_a_second_ctrl_c_is_not_reported_as_a_crash():
    """`Condition.wait` raises this when Ctrl-C comes twice: its lock is no longer held when it should be released."""
    assert code_of(RuntimeError("release unlocked lock"), KeyboardInterrupt()) == 130


@pytest.mark.parametrize(
    ("word", "command"),
    [
        ("dwon", "down"),
        ("UP", "up"),
        ("stat", "status"),
        ("statsu", "status"),
        ("heal", "fault heal"),
        ("partition", "fault partition"),
        ("partiton", "fault partition"),
        ("logs", "tail"),
        ("help", "--help"),
        ("tpo", "top"),
        ("reset", "up --fresh"),
        ("remove", "down"),
        ("repair", ""),
        ("frobnicate", ""),
    ],
)
def test_a_mistyped_command_suggests_the_right_one(word, command):
    assert suggest_command(word) == command


@pytest.mark.parametrize("command", ["up", "generate"])
def test_the_value_of_an_unknown_option_is_not_taken_for_a_number_of_nodes(command):
    said = CliRunner().invoke(app, [command, "--message", "10"]).output
    assert "--messages" in said
    assert "--nodes 10" not in said


@pytest.mark.parametrize(("command", "text"), [("up", "--messages N"), ("up", "output.txt"), ("verify", "verify --strict")])
def test_the_first_screen_of_the_help_has_what_a_newcomer_needs(command, text):
    assert text in "".join(CliRunner().invoke(app, [command, "--help"]).output.splitlines()[:20])


def test_the_help_of_verify_and_the_next_prompt_fit_on_a_screen_of_24_lines():
    assert len(CliRunner().invoke(app, ["verify", "--help"], prog_name="votesync").output.splitlines()) <= 23
