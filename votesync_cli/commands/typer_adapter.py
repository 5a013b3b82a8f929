"""Turns functions into commands: Typer parses their options, their results are printed, and errors become exit codes.

A command is a function whose first parameter is `global_options`. Global options may come before or after
the command's name. The other parameters are the command's own options. A parameter whose type has a method
`parameters`, such as `ClusterOptions`, stands for a group of options.
"""

import errno
import inspect
import os
import re
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterable, Iterator
from itertools import takewhile
from typing import Any
lazy import json

import typer
from typer.core import TyperCommand, TyperGroup

from votesync_cli.commands.parameters import ParameterMixin
from votesync_cli.errors import OPEN_FILES_HINT, EnvironmentFault, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import advise_for, format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.output.streams import OutputClosed, configure_streams
from votesync_cli.output.wrapping import format_for_stderr
from votesync_cli.support.debug_log import log_suppressed_error
lazy from votesync_cli.operations.interruption import report_interruption
lazy from votesync_cli.views import page

# A command's function returns a `Result`, an iterator of results, or an exit code.
CommandFunction = Callable[..., Any]

# The sections of a command's help, from the most common options to the least common.
_SECTION_ORDER = (
    "Arguments",
    "Options",
    "Starting",
    "The file and the journals",
    "Access and security",
    "Nodes of your own",
    "Tuning",
)


class VotesyncCommand(ParameterMixin, TyperCommand):
    """A command without subcommands."""

    def parse_args(self, ctx: Any, args: list[str]) -> Any:
        """Parse the arguments, with helpful errors for `-n 3`, `up 3` and for missing quotes: `--node python my_node.py`."""
        if ctx.resilient_parsing:  # TAB completion
            return super().parse_args(ctx, args)
        params = self.get_params(ctx)
        options, arguments = _split_words(args, params)
        names = {name for param in params for name in param.opts}
        if "--nodes" in names and "-n" not in names and any(re.fullmatch(r"-n=?\d*", word) for word in options):
            ctx.fail("No such option: -n. Did you mean '--nodes'?")
        if not self._arguments():  # otherwise the extra words may be positional arguments
            for param in self.params:
                if param.metavar == "COMMAND":
                    _check_quoted(ctx, param.opts, args)
            if "--nodes" in names and len(arguments) == 1 and arguments[0].isdecimal():
                super().parse_args(ctx, options)  # fails if the number is the value of an unknown option
                ctx.fail(f"Got the number {arguments[0]} without an option. Did you mean '--nodes {arguments[0]}'?")
        return super().parse_args(ctx, [*options, "--", *arguments] if arguments else options)

    def collect_usage_pieces(self, ctx: Any) -> list[str]:
        """Return the parts of the usage line, such as `[OPTIONS] NODE...`, without the brackets that Typer would add."""
        return ["[OPTIONS]", *(name for name, _ in self._arguments())]

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """List the arguments, without their Python types, and the options under the titles of their `rich_help_panel`."""
        sections: dict[str, list[Any]] = {"Arguments": [(name, text) for name, text in self._arguments() if text]}
        for param in self.params:
            if param.param_type_name == "option" and (record := param.get_help_record(ctx)):
                title = getattr(param, "rich_help_panel", None) or "Options"
                sections.setdefault(title, []).append(record)
        for title in sorted(sections, key=_SECTION_ORDER.index):
            records = sections[title]
            if records:
                with formatter.section(title):
                    formatter.write_dl(records)
        formatter.write_paragraph()
        formatter.write_text("For the global options, such as --json and --engine, see `votesync --help`.")

    def _arguments(self) -> list[tuple[str, str]]:
        """Return the metavar and the help text of each positional argument."""
        params: list[Any] = self.params
        return [(param.metavar, param.help or "") for param in params if param.param_type_name == "argument"]


class VotesyncGroup(ParameterMixin, TyperGroup):
    """A command with subcommands, such as `votesync runs show`. With `invoke_without_command`, the first is the default."""

    def parse_args(self, ctx: Any, args: list[str]) -> Any:
        """Add the default subcommand if none is named. A subcommand's options may come before it: `runs --keep 5 prune`."""
        if ctx.parent is not None and not ctx.resilient_parsing:
            index = self._find_subcommand(ctx, args)
            if index is not None:
                args = [args[index], *args[:index], *args[index + 1 :]]
            elif self.invoke_without_command:
                args = [*args, next(iter(self.commands))]
        return super().parse_args(ctx, args)

    def _find_subcommand(self, ctx: Any, args: list[str]) -> int | None:
        """Return the index of the first word that is neither an option nor an option's value, if it is a subcommand."""
        options_with_values = set()
        for command in (self, *self.commands.values()):
            options_with_values |= _names_with_values(command.get_params(ctx))
        words = iter(enumerate(args))
        for index, word in words:
            if not word.startswith("-"):
                return index if word in self.commands else None
            if word in options_with_values:
                next(words, None)
        return None

    def main(self, *args: Any, **settings: Any) -> Any:
        """Run a command. This is the only place where errors are caught and printed."""
        configure_streams()
        try:
            return super().main(*args, **settings)
        except VotesyncError as error:
            sys.exit(print_error(error))
        except Exception as error:  # noqa: BLE001  # last resort: the traceback goes to a file
            sys.exit(_report_crash(error))


class CommandApp(typer.Typer):
    """A Typer application whose commands are functions of the form described above."""

    def __init__(self, cls: type[VotesyncGroup] = VotesyncGroup, **settings: Any) -> None:
        defaults: dict[str, Any] = {"add_completion": False, "rich_markup_mode": None, "pretty_exceptions_enable": False}
        super().__init__(cls=cls, **defaults, **settings)

    def register(self, name: str | None = None) -> Callable[[CommandFunction], CommandFunction]:
        """Return a decorator that registers a function as a command."""

        def add(function: CommandFunction) -> CommandFunction:
            self.command(name or function.__name__, cls=VotesyncCommand)(_as_callback(function))
            return function

        return add


def _names_with_values(params: Iterable[Any]) -> set[str]:
    """Return the names of the options that take a value."""
    return {name for param in params if not getattr(param, "is_flag", True) for name in param.opts}


def _split_words(args: list[str], params: list[Any]) -> tuple[list[str], list[str]]:
    """Split a command line into options, with their values, and positional arguments.

    An option starts with a letter after its dashes. Click would also take texts such as `- milk` and `-> done` for options.
    """
    with_values = _names_with_values(params)
    options: list[str] = []
    arguments: list[str] = []
    words = iter(args)
    for word in words:
        if word == "--":
            arguments += words
        elif not re.match(r"-+[^\W\d_]", word):
            arguments.append(word)
        else:
            options.append(word)
            if _is_followed_by_value(word, with_values):
                value = next(words, None)
                if value is None:
                    return options, []  # Click reports the missing value
                options.append(value)
    return options, arguments


def _is_followed_by_value(option: str, with_values: set[str]) -> bool:
    """Return whether the next word is the value of this option, or of the last one of several letters, as in `-fn 5`."""
    if option.startswith("--"):
        return option in with_values
    takes_value = [f"-{letter}" in with_values for letter in option[1:]]
    return takes_value[-1] and not any(takes_value[:-1])


def _check_quoted(ctx: Any, option_names: list[str], args: list[str]) -> None:
    """Fail if an option that takes a command line is followed by more than one word."""
    index = next((index for index, word in enumerate(args) if word in option_names), len(args))
    words = list(takewhile(lambda word: not word.startswith("-"), args[index + 1 :]))
    if len(words) > 1:
        ctx.fail(f'Put the whole command in quotes: {args[index]} "{" ".join(words)}"')


def _as_callback(function: CommandFunction) -> Callable[..., None]:
    """Wrap a command's function for Typer: its first parameter becomes a context, and each member of a group an option."""
    _, *own = inspect.signature(function, eval_str=True).parameters.values()
    groups = {each.name: list(each.annotation.parameters()) for each in own if hasattr(each.annotation, "parameters")}

    def call(ctx: typer.Context, **values: Any) -> None:
        for group in own:
            if members := groups.get(group.name):
                values[group.name] = group.annotation(**{member.name: values.pop(member.name) for member in members})
        with advise_for(ctx.obj.project_flags):
            raise typer.Exit(_run(function, ctx.obj, values))

    text = inspect.cleandoc(function.__doc__ or "")
    call.__doc__ = text.replace("Examples:", "\b\nExamples:")  # \b: Click keeps these lines as they are
    options = [inspect.Parameter("ctx", inspect.Parameter.KEYWORD_ONLY, annotation=typer.Context)]
    for parameter in own:
        options += [option.replace(kind=option.KEYWORD_ONLY) for option in groups.get(parameter.name, [parameter])]
    call.__signature__ = inspect.Signature(options)  # type: ignore[attr-defined]  # what `inspect.signature` looks for first
    return call


def _run(function: CommandFunction, global_options: GlobalOptions, own: dict[str, Any]) -> int:
    """Call a command's function and print its results as they come. Return the first exit code that is not 0."""
    configure_streams(json=global_options.json)
    try:
        outcome = function(global_options, **own)
        if outcome is None or isinstance(outcome, int):
            return int(outcome or 0)
        results: Iterable[Any] = outcome if isinstance(outcome, Iterator) else (outcome,)
        exit_codes = [_print_result(result, global_options) for result in results]
        return next((code for code in exit_codes if code), 0)
    except KeyboardInterrupt:  # a command that knows more about what it leaves raises `Interrupted` instead
        report_interruption(global_options)
        raise
    except OutputClosed:
        return 0
    except OSError as error:  # Typer would take the broken pipe of a socket or a child process for stdout, and say nothing
        return _report_crash(error)


def _print_result(result: Any, global_options: GlobalOptions) -> int:
    """Print a result as JSON Lines or as text. Return its exit code."""
    if global_options.json:
        for row in result.to_json():
            sys.stdout.write(json.dumps(row, ensure_ascii=False, default=str) + "\n")
    else:
        page.show_result(result, global_options)
    sys.stdout.flush()
    for line in getattr(result, "errors", ()):
        print_progress(line)
    return int(result.exit_code)


def print_error(error: VotesyncError) -> int:
    """Print an error and its hint. Return the exit code."""
    text = "\n".join(filter(None, [f"votesync: {error.message}", error.hint]))
    sys.stderr.write(format_for_stderr(text) + "\n")
    return error.exit_code


def _report_crash(error: Exception) -> int:
    """Report an error that no command expected. Return the exit code."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, KeyboardInterrupt):  # a second Ctrl-C can surface as an error from a lock
            return 130
        cause = cause.__cause__ or cause.__context__
    if isinstance(error, OSError) and (fault := _explain_os_error(error)):
        return print_error(fault)
    what = "".join(traceback.format_exception_only(error)).strip()
    sys.stderr.write(f"votesync: internal error: {what}\n")
    try:
        with tempfile.NamedTemporaryFile("w", prefix="votesync-crash-", suffix=".txt", delete=False, encoding="utf-8") as file:
            traceback.print_exception(error, file=file)
        sys.stderr.write(f"Please report it and attach {file.name}.\n")
    except OSError:  # no temporary directory can be written
        log_suppressed_error()
        traceback.print_exception(error)
    return EnvironmentFault.exit_code  # 1 would mean FAIL


def _explain_os_error(error: OSError) -> EnvironmentFault | None:
    """Return an error with a hint for a common `OSError`, or None if there is nothing helpful to say."""
    if error.errno in {errno.ENOSPC, errno.EDQUOT}:
        return EnvironmentFault(f"Cannot write {error.filename or 'the output'}: {error.strerror}.", "Free some disk space.")
    if error.errno == errno.EMFILE:
        return EnvironmentFault(f"{error.strerror}.", OPEN_FILES_HINT)
    if isinstance(error, FileNotFoundError):
        try:
            os.getcwd()
        except FileNotFoundError:
            log_suppressed_error()
            return EnvironmentFault("The current directory no longer exists.", "Change to another one: cd ~")
        fault = EnvironmentFault(
            f"There is no {error.filename}.", f"Check its name, or start a cluster with {format_command('up')}."
        )
    else:
        fault = EnvironmentFault(f"Cannot open {error.filename}: {error.strerror}.", "Check its name and permissions.")
    return fault if error.filename else None
