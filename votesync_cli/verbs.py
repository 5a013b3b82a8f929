"""Turns functions into verbs: Typer reads their options, their results are printed, and their errors become exit codes.

A verb is a function whose first parameter is `common: Common`: the global options, which may stand before or after the verb.
Its other parameters are its own options. Options that several verbs share can be fields of a dataclass.
"""

from __future__ import annotations

import errno
import inspect
import os
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterable, Iterator
from copy import copy
from dataclasses import fields, is_dataclass
from itertools import takewhile
from typing import Any

import typer
from typer.core import TyperCommand, TyperGroup

from node_runtime import platform
from votesync_cli.common import Common
from votesync_cli.errors import EnvironmentFault, VotesyncError
from votesync_cli.progress import say
from votesync_cli.streams import settle_streams

Verb = Callable[..., Any]  # returns a `Result`, several as they come, or an exit code


class VerbCommand(TyperCommand):
    """A verb that Typer has read."""

    def get_params(self, ctx: Any) -> list[Any]:
        """Its own parameters and the global options."""
        return _with_global_options(super().get_params(ctx), ctx)

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Find commands that were typed without quotes: `--node python my_node.py`."""
        for param in self.params if not self._arguments() else ():
            place = next((place for place, word in enumerate(args) if word in param.opts), len(args))
            words = list(takewhile(lambda word: not word.startswith("-"), args[place + 1 :]))
            if param.metavar == "COMMAND" and len(words) > 1:
                ctx.fail(f'Put the whole command in quotes: {args[place]} "{" ".join(words)}"')
        return super().parse_args(ctx, args)

    def make_parser(self, ctx: Any) -> Any:
        """A parser that takes words such as `- milk` and `-> done` as text: options have letters there."""
        parser: Any = super().make_parser(ctx)
        take_option = parser._process_opts  # in every Click, though not documented

        def take(word: str, state: Any) -> None:
            if word.lstrip("-")[:1].isalpha():
                take_option(word, state)
            else:
                state.largs.append(word)

        parser._process_opts = take
        return parser

    def collect_usage_pieces(self, ctx: Any) -> list[str]:
        """`[OPTIONS] NODE...`: arguments as they were written down, without Typer's brackets."""
        return ["[OPTIONS]", *(name for name, _ in self._arguments())]

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Arguments, without their Python types, and options."""
        options = [param.get_help_record(ctx) for param in self.get_params(ctx) if param.param_type_name == "option"]
        arguments = [(name, text) for name, text in self._arguments() if text]
        for title, records in ("Arguments", arguments), ("Options", options):
            if records:
                with formatter.section(title):
                    formatter.write_dl(records)

    def _arguments(self) -> list[tuple[str, str]]:
        params: list[Any] = self.params
        return [(param.metavar, param.help or "") for param in params if param.param_type_name == "argument"]


class VerbGroup(TyperGroup):
    """Verbs of a verb, such as `votesync runs show`. `invoke_without_command`: the first one is the default."""

    def get_params(self, ctx: Any) -> list[Any]:
        """Its own parameters and the global options."""
        return _with_global_options(super().get_params(ctx), ctx)

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Add the default verb where none is named. Its options may come first: `runs --keep 5 prune`."""
        if ctx.parent is not None and not ctx.resilient_parsing:
            place = self._place_of_verb(ctx, args)
            if place is not None:
                args = [args[place], *args[:place], *args[place + 1 :]]
            elif self.invoke_without_command:
                args = [*args, next(iter(self.commands))]
        return super().parse_args(ctx, args)

    def _place_of_verb(self, ctx: Any, args: list[str]) -> int | None:
        """The index of the first word that is neither an option nor the value of one, if it is a verb."""
        params = [param for command in (self, *self.commands.values()) for param in command.get_params(ctx)]
        valued = {name for param in params if not getattr(param, "is_flag", True) for name in param.opts}
        words = iter(enumerate(args))
        for place, word in words:
            if not word.startswith("-"):
                return place if word in self.commands else None
            if word in valued:
                next(words, None)
        return None

    def main(self, *args: Any, **settings: Any) -> Any:
        """Run a verb. Errors are caught here and nowhere else."""
        settle_streams()
        try:
            return super().main(*args, **settings)
        except VotesyncError as error:
            sys.exit(print_error(error))
        except Exception as error:  # noqa: BLE001  # the last resort: nobody wants a traceback on the screen
            sys.exit(_crashed(error))


class Verbs(typer.Typer):
    """A Typer application whose commands are verbs."""

    def __init__(self, cls: type[VerbGroup] = VerbGroup, **settings: Any) -> None:
        plain: dict[str, Any] = {"add_completion": False, "rich_markup_mode": None, "pretty_exceptions_enable": False}
        super().__init__(cls=cls, **plain, **settings)

    def verb(self, name: str | None = None, **settings: Any) -> Callable[[Verb], Verb]:
        """Add a function as a verb; `settings` are those of `typer.Typer.command`."""

        def add(function: Verb) -> Verb:
            self.command(name or function.__name__, cls=VerbCommand, **settings)(_as_callback(function))
            return function

        return add


def _with_global_options(own: list[Any], ctx: Any) -> list[Any]:
    """Add the options of `votesync` itself, each without the names that the verb uses otherwise (`tail -f`)."""
    root = ctx.find_root().command
    if root is ctx.command:
        return own
    taken = {name for param in own for name in param.opts}
    shared = [copy(option) for option in root.params if option.name in {field.name for field in fields(Common)}]
    for option in shared:
        option.opts = [name for name in option.opts if name not in taken]
    return [*own[:-1], *shared, own[-1]]  # --help is the last one


def _as_callback(function: Verb) -> Callable[..., None]:
    """The function as Typer calls it: a context in place of `common`, and the fields of a dataclass as options of their own."""
    _, *own = inspect.signature(function, eval_str=True).parameters.values()
    groups = {parameter.name: _members(parameter.annotation) for parameter in own}

    def call(ctx: typer.Context, **values: Any) -> None:
        for group in own:
            if members := groups[group.name]:
                values[group.name] = group.annotation(**{member.name: values.pop(member.name) for member in members})
        raise typer.Exit(_run(function, ctx.obj, values))

    text = inspect.cleandoc(function.__doc__ or "")
    call.__doc__ = text.replace("Examples:", "\b\nExamples:")  # \b: Click keeps these lines as they are
    options = [inspect.Parameter("ctx", inspect.Parameter.KEYWORD_ONLY, annotation=typer.Context)]
    for parameter in own:
        options += [option.replace(kind=option.KEYWORD_ONLY) for option in groups[parameter.name] or [parameter]]
    call.__signature__ = inspect.Signature(options)  # type: ignore[attr-defined]  # what `inspect.signature` looks for first
    return call


def _members(annotation: Any) -> list[inspect.Parameter]:
    """The options of a group, which is a dataclass or lists its `parameters`; none for any other type."""
    if hasattr(annotation, "parameters"):
        return list(annotation.parameters())
    is_group = bool(is_dataclass(annotation))
    return list(inspect.signature(annotation, eval_str=True).parameters.values()) if is_group else []


def _run(function: Verb, common: Common, own: dict[str, Any]) -> int:
    """Call a verb and print its results as they come. Returns the first exit code that is not 0."""
    settle_streams(json=common.json)
    try:
        outcome = function(common, **own)
        if outcome is None or isinstance(outcome, int):
            return int(outcome or 0)
        results: Iterable[Any] = outcome if isinstance(outcome, Iterator) else (outcome,)
        return next(filter(None, [_print(result, common) for result in results]), 0)
    except OSError as error:
        if not platform.is_reader_gone(error):
            raise
        # The reader closed the pipe: the interpreter's last flush must not fail too.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0


def _print(result: Any, common: Common) -> int:
    """Print a result as JSON Lines, or as `views` shows it. Returns its exit code."""
    if common.json:
        import json

        for row in result.to_json():
            sys.stdout.write(json.dumps(row, ensure_ascii=False, default=str) + "\n")
    else:
        from votesync_cli.views import page

        page.show_result(result, common)
    sys.stdout.flush()
    for line in getattr(result, "errors", ()):
        say(line)
    return int(result.exit_code)


def print_error(error: VotesyncError) -> int:
    """Print an error and its hint. Returns the exit code."""
    sys.stderr.write(f"votesync: {error.message}\n{error.hint}\n" if error.hint else f"votesync: {error.message}\n")
    return error.exit_code


def _crashed(error: Exception) -> int:
    """Explain an error that no verb expected. Returns the exit code."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, KeyboardInterrupt):  # a second Ctrl-C surfaces as the complaint of a lock
            return 130
        cause = cause.__cause__ or cause.__context__
    if isinstance(error, OSError) and (fault := _explained(error)):
        return print_error(fault)
    with tempfile.NamedTemporaryFile("w", prefix="votesync-crash-", suffix=".txt", delete=False, encoding="utf-8") as kept:
        traceback.print_exception(error, file=kept)
    what = "".join(traceback.format_exception_only(error)).strip()
    sys.stderr.write(f"votesync: internal error: {what}\nPlease report it and attach {kept.name}.\n")
    return 1


def _explained(error: OSError) -> EnvironmentFault | None:
    if error.errno in {errno.ENOSPC, errno.EDQUOT}:
        return EnvironmentFault(f"Cannot write {error.filename or 'the output'}: {error.strerror}.", "Free some disk space.")
    if isinstance(error, FileNotFoundError):
        try:
            os.getcwd()
        except FileNotFoundError:
            return EnvironmentFault("The current directory no longer exists.", "Change to another one: cd ~")
        fault = EnvironmentFault(f"There is no {error.filename}.", "Check its name, or start a cluster with `votesync up`.")
    else:
        fault = EnvironmentFault(f"Cannot open {error.filename}: {error.strerror}.", "Check its name and permissions.")
    return fault if error.filename else None
