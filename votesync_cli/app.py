"""The command line: the table of verbs, the global options, and the entry point."""

from __future__ import annotations

import importlib
import os
from dataclasses import replace
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperCommand

from votesync_cli import completions
from votesync_cli.chaos.fault_words import FAULT_KINDS
from votesync_cli.common import Common
from votesync_cli.engines.choice import ENGINES
from votesync_cli.verbs import VerbGroup, Verbs

# The sections of `votesync --help`. Each command has the module that defines it and its summary.
COMMANDS_BY_TASK = {
    "Main commands": {
        "up": ("commands.up", "Create and start a cluster"),
        "tail": ("commands.tail", "Show votes as they happen"),
        "verify": ("commands.verify", "Check that the shared file follows the rules"),
    },
    "Manage a cluster": {
        "down": ("commands.down", "Stop and remove a cluster"),
        "status": ("commands.status", "Show the role, term and progress of each node"),
        "ps": ("commands.ps", "List services"),
        "wait": ("commands.wait", "Wait until all clients have finished"),
        "replace": ("commands.replace", "Replace a node whose journal is lost"),
        "recover": ("commands.recover", "Continue the file after a majority is gone for good"),
        "generate": ("commands.generate", "Write compose.yml without starting anything"),
    },
    "Write and read messages": {
        "send": ("commands.send", "Append lines to the shared file"),
        "file": ("commands.file", "Print the shared file, or its furthest copy"),
        "access": ("commands.access", "Print what a client on another machine needs"),
    },
    "Watch a cluster": {
        "top": ("commands.top", "Show the whole cluster on one live screen"),
        "live": ("live.verb", "Show the cluster in the browser, and act on it"),
        "who": ("commands.top", "Show which node may write and which ones are waiting"),
    },
    "Inject faults": {
        "kill": ("commands.nodes", "Kill nodes"),
        "stop": ("commands.nodes", "Stop nodes gracefully"),
        "start": ("commands.nodes", "Start nodes that were stopped or killed"),
        "restart": ("commands.nodes", "Restart nodes"),
        "pause": ("commands.nodes", "Suspend nodes"),
        "unpause": ("commands.nodes", "Resume paused nodes"),
        "fault": ("commands.fault", "Inject faults into links and clocks, list them, heal them"),
        "chaos": ("commands.chaos", "Inject random faults under load, then check the result"),
    },
    "Inspect a run": {
        "explain": ("commands.explain", "Explain how a block got its place in the file"),
        "timeline": ("commands.timeline", "Draw a run as a space-time diagram"),
        "report": ("commands.report", "Create a one-page report of a run"),
        "runs": ("commands.runs", "Manage recorded runs"),
    },
    "Teach, grade and measure": {
        "demo": ("lab.demo.verb", "Show a vote, a dead leader or a split brain, step by step"),
        "grade": ("lab.grade.verb", "Grade a node of your own: which promises it keeps"),
        "compare": ("lab.compare.verb", "Compare nodes of your own with votesync's"),
        "bench": ("commands.bench", "Measure throughput and latency"),
    },
    "Set up this machine": {
        "doctor": ("commands.doctor", "Check the requirements on this machine"),
        "completion": ("commands.completion", "Print a shell completion script"),
    },
}
VERBS = {name: entry for commands in COMMANDS_BY_TASK.values() for name, entry in commands.items()}

# What people type instead of a verb.
SYNONYMS = {
    "logs": "tail",
    "watch": "tail",
    "ls": "ps",
    "list": "ps",
    "rm": "down",
    "delete": "down",
    "create": "up",
    "run": "up",
    "init": "generate",
    "check": "verify",
    "help": "--help",
    "version": "--version",
    **{verb: f"fault {verb}" for verb in (*FAULT_KINDS, "heal")},
    **{verb: f"runs {verb}" for verb in ("show", "keep", "pack", "prune")},
}


def suggest_verb(word: str) -> str:
    """The verb that `word` probably stands for; empty if none is similar."""
    word = word.lower()
    if word in SYNONYMS or word in VERBS:
        return SYNONYMS.get(word, word)
    near = [*(verb for verb in VERBS if verb.startswith(word)), *get_close_matches(word, [*VERBS, *SYNONYMS], n=1)]
    return SYNONYMS.get(near[0], near[0]) if near else ""


class RootGroup(VerbGroup):
    """All verbs. Listing them needs only the table, so that --help and TAB are fast; a verb is imported when it is called."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.commands = {name: TyperCommand(name, short_help=summary) for name, (_, summary) in VERBS.items()}

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List the commands by task, with all summaries in one column."""
        width = max(map(len, VERBS))
        for task, commands in COMMANDS_BY_TASK.items():
            with formatter.section(task):
                formatter.write_dl([(name.ljust(width), summary) for name, (_, summary) in commands.items()])

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """List the commands first, then the global options."""
        self.format_commands(ctx, formatter)
        with formatter.section("Global options"):
            formatter.write_dl([option.get_help_record(ctx) for option in self.get_params(ctx)])

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Import the verb that is called, or suggest one."""
        if args[0] not in VERBS and not args[0].startswith("-") and not ctx.resilient_parsing:
            suggestion = f" Did you mean 'votesync {suggest_verb(args[0])}'?" if suggest_verb(args[0]) else ""
            ctx.fail(f"{args[0]!r} is not a votesync command.{suggestion}")
        name, command, rest = super().resolve_command(ctx, args)
        return name, command and load_verb(str(name)), rest


def load_verb(name: str) -> Any:
    """Import a verb."""
    verb = getattr(importlib.import_module(f"votesync_cli.{VERBS[name][0]}"), name)
    if not isinstance(verb, Verbs):
        single = Verbs()
        single.verb(name)(verb)
        verb = single
    return typer.main.get_command(verb)


app = Verbs(RootGroup, no_args_is_help=True, context_settings={"help_option_names": ["-h", "--help"], "obj": Common()})


_ENGINES = ("auto", *ENGINES)


def _note(ctx: typer.Context, param: typer.CallbackParam, value: Any) -> None:
    """Store a global option for the verb; the one closer to the verb's own options wins."""
    if value is not None:
        ctx.obj = replace(ctx.obj, **{str(param.name): value})


def _note_plain(ctx: typer.Context, param: typer.CallbackParam, value: Any) -> None:
    """`--plain`, or any value of VOTESYNC_PLAIN that does not say no."""
    wanted = os.environ.get("VOTESYNC_PLAIN", "").lower() not in {"", "0", "no", "false", "off"}
    _note(ctx, param, value or wanted or None)


def _global(*names: str, callback: Any = _note, **settings: Any) -> Any:
    return typer.Option(*names, callback=callback, expose_value=False, **settings)


def _engine(name: str) -> str:
    if name not in _ENGINES:
        raise typer.BadParameter(f"{name!r} is not one of {', '.join(map(repr, _ENGINES))}.")
    return name


def _version(wanted: bool) -> None:
    if wanted:
        from votesync_cli.version import full_version

        typer.echo(f"votesync {full_version()}")
        raise typer.Exit


@app.callback()
def root(
    project: Annotated[
        str | None, _global("-p", "--project-name", metavar="NAME", help="Project name; default: the directory's name.")
    ] = None,
    file: Annotated[
        Path | None, _global("-f", "--file", metavar="FILE", help="Compose file; default: compose.yml.", readable=False)
    ] = None,
    engine: Annotated[
        str | None,
        _global(
            "--engine",
            parser=_engine,
            metavar=f"[{'|'.join(_ENGINES)}]",
            help="What runs the services; default: auto.",
            autocompletion=completions.listed(*_ENGINES),
        ),
    ] = None,
    json: Annotated[bool | None, _global("--json", help="Print JSON Lines.")] = None,
    no_color: Annotated[bool | None, _global("--no-color", help="Disable colors (or NO_COLOR=1).")] = None,
    plain: Annotated[
        bool | None,
        _global("--plain", callback=_note_plain, help="Print plain sentences, for screen readers (or VOTESYNC_PLAIN=1)."),
    ] = None,
    version: Annotated[bool, typer.Option("--version", callback=_version, is_eager=True, help="Show the version.")] = False,
) -> None:
    """Run a Raft cluster whose nodes vote on the order of messages and write them to one shared file.

    `votesync COMMAND --help` shows the options of a command, and examples.
    """


def main() -> None:
    """The entry point `votesync`."""
    if "_VOTESYNC_COMPLETE" in os.environ:
        from typer.completion import completion_init  # type: ignore[attr-defined]  # imported there, and there alone

        completion_init()
    app(prog_name="votesync")
