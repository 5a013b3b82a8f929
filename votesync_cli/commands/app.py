"""The command line: the table of commands, the global options, and the entry point."""

import importlib
import os
from dataclasses import replace
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperCommand
lazy from typer.completion import completion_init  # type: ignore[attr-defined]  # not exported by Typer

from votesync_cli.cluster.engines.selection import ENGINES
from votesync_cli.commands import completions
from votesync_cli.commands.typer_adapter import CommandApp, VotesyncGroup
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import quote_word
from votesync_cli.output.progress import print_note
lazy from node_runtime.protocol.fault_kinds import FAULT_KINDS
lazy from votesync_cli.support.version import full_version

# Each command has the module that defines it, and its summary for `votesync --help` and TAB completion.
COMMANDS = {
    "up": ("commands.up", "Create and start a cluster"),
    "tail": ("commands.tail", "Show votes as they happen"),
    "verify": ("commands.verify", "Check that the shared file follows the rules"),
    "test": ("commands.test", "Test your own nodes, on a copy of their project"),
    "down": ("commands.down", "Stop and remove a cluster"),
    "status": ("commands.status", "Show the role, term and progress of each node"),
    "ps": ("commands.ps", "List services"),
    "wait": ("commands.wait", "Wait until all clients have finished"),
    "replace": ("commands.replace", "Replace a node whose journal is lost"),
    "recover": ("commands.recover", "Continue the file after losing a majority of the nodes"),
    "backup": ("commands.backup", "Save the messages, settings and keys in one archive"),
    "restore": ("commands.backup", "Prepare a project from a backup, in an empty directory"),
    "generate": ("commands.generate", "Write compose.yml without starting anything"),
    "send": ("commands.send", "Append lines to the shared file"),
    "file": ("commands.file", "Print the shared file, or its most complete copy"),
    "access": ("commands.access", "Print what a client on another machine needs"),
    "top": ("commands.top", "Show the whole cluster on one live screen"),
    "live": ("live.command", "Show the cluster in the browser, and control it"),
    "who": ("commands.top", "Show which node may write and which ones are waiting"),
    "kill": ("commands.nodes", "Kill nodes, for example the leader"),
    "stop": ("commands.nodes", "Stop nodes gracefully"),
    "start": ("commands.nodes", "Start nodes that were stopped or killed, or the clients"),
    "restart": ("commands.nodes", "Restart nodes"),
    "pause": ("commands.nodes", "Suspend nodes"),
    "unpause": ("commands.nodes", "Resume paused nodes"),
    "fault": ("commands.fault", "Inject faults into links and clocks, list them, heal them"),
    "chaos": ("commands.chaos", "Inject random faults under load, then check the result"),
    "explain": ("commands.explain", "Explain how a message got its place in the file"),
    "timeline": ("commands.timeline", "Draw a run as a space-time diagram"),
    "report": ("commands.report", "Create a one-page report of a run"),
    "runs": ("commands.runs", "Manage recorded runs"),
    "demo": ("demo.command", "Show a vote, a dead leader or a split brain, step by step"),
    "grade": ("grading.grade.command", "Grade your own node: show which promises it keeps"),
    "compare": ("grading.compare.command", "Compare your own nodes with votesync's"),
    "bench": ("commands.bench", "Measure throughput and latency"),
    "doctor": ("commands.doctor", "Check the requirements on this machine"),
    "completion": ("commands.completion", "Print a shell completion script"),
}

# The sections of `votesync --help`. It explains the commands that a newcomer needs, and lists the others by name.
EXPLAINED_COMMANDS = {
    "Main commands": ("up", "tail", "verify"),
    "Next steps": ("test", "live", "send", "status", "kill", "start", "down"),
}
OTHER_COMMANDS_BY_TASK = {
    "Watch": ("top", "who", "ps", "wait", "file"),
    "Inject faults": ("stop", "restart", "pause", "unpause", "fault", "chaos"),
    "Inspect a run": ("explain", "timeline", "report", "runs"),
    "Teach and grade": ("demo", "grade", "compare"),
    "Operate": ("access", "backup", "restore", "replace", "recover", "bench"),
    "Set up": ("generate", "doctor", "completion"),
}

# Words that users may try, and the command to suggest instead.
SYNONYMS = {
    "logs": "tail",
    "watch": "tail",
    "ls": "ps",
    "list": "ps",
    **dict.fromkeys(("rm", "remove", "delete", "destroy", "shutdown"), "down"),
    **dict.fromkeys(("create", "run", "build", "reload", "scale", "update", "upgrade"), "up"),
    **dict.fromkeys(("reset", "clean", "clear", "fresh"), "up --fresh"),
    **dict.fromkeys(("state", "leader"), "status"),
    "resume": "unpause",
    "init": "generate",
    "check": "verify",
    "help": "--help",
    "version": "--version",
    **{name: f"runs {name}" for name in ("show", "keep", "pack", "prune")},
}


def suggest_command(word: str) -> str:
    """Return the command that `word` probably stands for, or "" if none is similar."""
    synonyms = SYNONYMS | {name: f"fault {name}" for name in (*FAULT_KINDS, "heal")}
    word = word.lower()
    if word in synonyms or word in COMMANDS:
        return synonyms.get(word, word)
    candidates = [name for name in COMMANDS if name.startswith(word) or sorted(name) == sorted(word)]
    candidates += get_close_matches(word, [*COMMANDS, *synonyms], n=1, cutoff=0.75)  # a typo, not another word
    if not candidates:
        return ""
    return synonyms.get(candidates[0], candidates[0])


class RootGroup(VotesyncGroup):
    """The top-level group. A command is imported only when it is run, so that --help and TAB completion are fast."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.commands = {name: TyperCommand(name, short_help=summary) for name, (_, summary) in COMMANDS.items()}

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List the first commands with their summaries, and the others by task."""
        width = max(len(name) for names in EXPLAINED_COMMANDS.values() for name in names)
        for title, names in EXPLAINED_COMMANDS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), COMMANDS[name][1]) for name in names])
        with formatter.section("More commands"):
            formatter.write_dl([(task, ", ".join(names)) for task, names in OTHER_COMMANDS_BY_TASK.items()])

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """List the commands first, then the global options."""
        self.format_commands(ctx, formatter)
        with formatter.section("Global options"):
            formatter.write_dl([option.get_help_record(ctx) for option in self.get_params(ctx)])

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Import the command that is called, or suggest a similar one."""
        if args[0] not in COMMANDS and not args[0].startswith("-") and not ctx.resilient_parsing:
            message = f"{args[0]!r} is not a votesync command."
            suggestion = suggest_command(args[0])
            if suggestion:
                message += f"\nDid you mean 'votesync {suggestion}'?"
            ctx.fail(message)
        name, command, rest = super().resolve_command(ctx, args)
        if command is None:
            return name, None, rest
        return name, load_command(str(name)), rest


def load_command(name: str) -> Any:
    """Import a command's module and return its Click command."""
    module_name, _ = COMMANDS[name]
    definition = getattr(importlib.import_module(f"votesync_cli.{module_name}"), name)
    if isinstance(definition, CommandApp):  # a group of subcommands
        return typer.main.get_command(definition)
    wrapper = CommandApp()
    wrapper.register(name)(definition)
    return typer.main.get_command(wrapper)


app = CommandApp(
    RootGroup, no_args_is_help=True, context_settings={"help_option_names": ["-h", "--help"], "obj": GlobalOptions()}
)


_ENGINES = ("auto", *ENGINES)


def _store_option(ctx: typer.Context, param: typer.CallbackParam, value: Any) -> None:
    """Store a global option in the context. A value given after the command overrides one given before it."""
    if value not in (None, False):
        ctx.obj = replace(ctx.obj, **{str(param.name): value})


def _store_file_option(ctx: typer.Context, param: typer.CallbackParam, value: Any) -> None:
    """Store the last `--file`. Compose would merge all of them, so say which are ignored."""
    if not value:
        return
    files = [Path(file) for file in (ctx.obj.file, *value) if file is not None]
    if not ctx.resilient_parsing and (ignored := [str(file) for file in dict.fromkeys(files) if file != files[-1]]):
        merged = quote_word(os.pathsep.join([*ignored, str(files[-1])]))
        print_note(
            f"Only the last --file counts, so votesync ignores {', '.join(ignored)}."
            f" To merge the files, set COMPOSE_FILE={merged} instead."
        )
    _store_option(ctx, param, files[-1])


def _global_option(*names: str, callback: Any = _store_option, **settings: Any) -> Any:
    return typer.Option(*names, callback=callback, expose_value=False, **settings)


def _store_engine_option(ctx: typer.Context, param: Any, value: str | None) -> None:
    if value not in (None, *_ENGINES):
        raise typer.BadParameter(f"{value!r} is not one of {', '.join(map(repr, _ENGINES))}.", ctx, param)
    _store_option(ctx, param, value)


def _print_version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"votesync {full_version()}")
        raise typer.Exit


@app.callback()
def root(
    ctx: typer.Context,
    project: Annotated[
        str | None, _global_option("-p", "--project-name", metavar="NAME", help="Project name; default: the directory's name.")
    ] = None,
    file: Annotated[
        list[Path] | None,
        _global_option(
            "-f",
            "--file",
            callback=_store_file_option,
            metavar="FILE",
            help="Compose file; default: compose.yml.",
            readable=False,
        ),
    ] = None,
    engine: Annotated[
        str | None,
        _global_option(
            "--engine",
            callback=_store_engine_option,
            metavar=f"[{'|'.join(_ENGINES)}]",
            help="Where to run the services; default: auto.",
            autocompletion=completions.from_choices(*_ENGINES),
        ),
    ] = None,
    json: Annotated[bool, _global_option("--json", help="Print JSON Lines.")] = False,
    no_color: Annotated[bool, _global_option("--no-color", help="Disable colors (or NO_COLOR=1).")] = False,
    plain: Annotated[
        bool, _global_option("--plain", help="Print plain sentences, for screen readers (or VOTESYNC_PLAIN=1).")
    ] = False,
    version: Annotated[
        bool, typer.Option("--version", callback=_print_version, is_eager=True, help="Show the version.")
    ] = False,
) -> None:
    """Run a Raft cluster that votes on the order of messages in one shared file.

    `votesync COMMAND --help` shows the options of a command, and examples.
    """
    if os.environ.get("VOTESYNC_PLAIN", "").lower() not in {"", "0", "no", "false", "off"}:
        ctx.obj = replace(ctx.obj, plain=True)


def main() -> None:
    """Run the `votesync` command line."""
    if "_VOTESYNC_COMPLETE" in os.environ:
        completion_init()
    app(prog_name="votesync")
