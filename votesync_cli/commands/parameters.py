"""Gives each command the global options, and spares Typer the values that are simple.

Typer converts every value with pydantic, even a default or plain text, and that import takes a quarter of a short command.
"""

import inspect
import os
from collections.abc import Callable, Collection
from copy import copy
from dataclasses import fields
from pathlib import Path
from typing import Annotated, Any, get_args, get_origin

import typer

from votesync_cli.global_options import GlobalOptions
from votesync_cli.support.debug_log import suppress_and_log


class ParameterMixin:
    """The part of a command or a group that chooses which parameters Typer converts."""

    callback: Any
    no_args_is_help: bool
    _parser: Any = None
    _skipped: Collection[str] = ()

    def get_params(self, ctx: Any) -> list[Any]:
        """Return the own parameters and the global options. During `parse_args`, these are the ones to convert."""
        own = super().get_params(ctx)  # type: ignore[misc]  # Click's class follows the mixin
        return [param for param in _with_global_options(own, ctx) if param.name not in self._skipped]

    def make_parser(self, ctx: Any) -> Any:
        """Return a parser that knows all parameters."""
        return self._parser or super().make_parser(ctx)  # type: ignore[misc]  # likewise

    def parse_args(self, ctx: Any, args: list[str]) -> Any:
        """Put the values into the context, and return the remaining words."""
        if not ctx.resilient_parsing and (args or not self.no_args_is_help):  # otherwise all parameters are listed
            self._choose_skipped(ctx, args)
        try:
            return super().parse_args(ctx, args)  # type: ignore[misc]  # likewise
        finally:
            self._parser = None
            self._skipped = ()

    def _choose_skipped(self, ctx: Any, args: list[str]) -> None:
        self._parser = self.make_parser(ctx)
        given = {name: value for name, value in self._parser.parse_args(list(args))[0].items() if value is not None}
        if "help" in given:
            return
        declared = list_declarations(ctx.find_root().command.callback) | list_declarations(self.callback)
        skipped = []
        for param in self.get_params(ctx):
            if param.name not in given:
                if not param.required:
                    skipped.append(param.name)
            elif (value := convert_simply(given[param.name], *declared[param.name])) is not None:
                skipped.append(param.name)
                value = param.callback(ctx, param, value) if param.callback else value
                if param.expose_value:
                    ctx.params[param.name] = value
        self._skipped = skipped


def list_declarations(callback: Callable[..., Any] | None) -> dict[str, tuple[Any, ...]]:
    """Return the type of each parameter of a command's function, and its `typer.Option` or `typer.Argument`."""
    parameters = inspect.signature(callback).parameters.values() if callback else ()
    return {each.name: get_args(each.annotation) for each in parameters if get_origin(each.annotation) is Annotated}


def convert_simply(given: Any, kind: Any, option: Any) -> object:
    """Return what Typer would make of the given words, or None if it has to convert them, or to refuse them."""
    if option.parser:
        with suppress_and_log(typer.BadParameter):
            return option.parser(given)
    elif kind in (str, str | None):
        return given
    elif kind in (list[str], list[str] | None):
        return list(given)
    elif kind in (int, int | None) and given.isascii() and given.isdecimal() and len(given) < 20:
        number = int(given)
        return number if (option.min or 0) <= number <= (option.max or number) else None
    elif kind in (Path, Path | None) and (os.access(given, os.R_OK) or not os.path.lexists(given)):
        return Path(given)
    return None


def _with_global_options(own: list[Any], ctx: Any) -> list[Any]:
    """Add the global options to a command's own, leaving out option names that the command uses itself (`tail -f`)."""
    root = ctx.find_root().command
    if root is ctx.command:
        return own
    taken = {name for param in own for name in param.opts}
    global_names = {field.name for field in fields(GlobalOptions)}
    shared = [copy(option) for option in root.params if option.name in global_names]
    for option in shared:
        option.opts = [name for name in option.opts if name not in taken]
    return [*own[:-1], *shared, own[-1]]  # --help is the last one
