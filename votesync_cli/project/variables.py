"""Variables as docker compose has them: `${NAME:-default}` in a text, and the files that set them (`.env`, `env_file`)."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from votesync_cli.errors import ComposeFileError

Lookup = Callable[[str], str | None]

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_HOW = re.compile(r":?[-+?]")
_BLANK = " \t\v\f\r\x85\xa0"  # a line break is none
_KEY = re.compile(rf"(?:export[{_BLANK}]+)?([\w.\-\[\]{_BLANK}]*)([=:\n]|\Z)")
_GAP = re.compile(r"(?:\s|#.*)*+(?=.)")  # empty lines and comments before a statement
_NOR_COMPOSE = "docker compose cannot read that line either."
_ESCAPED = re.compile(r"\\(?:([abfnrtv$\"\\])|0([0-7]{1,3}))")
_MEANING = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "$": "$$", '"': '"', "\\": "\\"}


class Unset(Exception):
    """A variable that a text requires is not set."""

    def __init__(self, name: str, why: str) -> None:
        super().__init__(f"the variable {name} is not set: {why or 'it is required'}")
        self.name = name


def substituted(text: str, lookup: Lookup) -> str:
    """The text with its variables replaced. A `$` before anything but a name, a brace or another `$` stays.

    Raises: Unset, ValueError for braces that are no variable.
    """
    done, at = [], 0
    while (start := text.find("$", at)) >= 0:
        done.append(text[at:start])
        name = _NAME.match(text, start + 1)
        if text.startswith("$$", start):
            value, at = "$", start + 2
        elif text.startswith("${", start):
            end = _closing(text, start + 1)
            value, at = _expanded(text[start + 2 : end], lookup), end + 1
        elif name is not None:
            value, at = lookup(name[0]) or "", name.end()
        else:
            value, at = "$", start + 1
        done.append(value)
    return "".join((*done, text[at:]))


def _closing(text: str, start: int) -> int:
    """Where the brace at `start` is closed."""
    depth = 0
    for at in range(start, len(text)):
        depth += {"{": 1, "}": -1}.get(text[at], 0)
        if not depth:
            return at
    raise ValueError("a `${` is not closed")


def _expanded(inner: str, lookup: Lookup) -> str:
    """What `${inner}` stands for. Its word is only looked at if it is needed."""
    name = _NAME.match(inner)
    how = _HOW.match(inner, name.end()) if name is not None else None
    if name is None or (how is None and name.end() < len(inner)):
        raise ValueError(f"${{{inner}}} is no variable")
    replacement = lookup(name[0])
    if how is None:
        return replacement or ""
    word, is_there = inner[how.end() :], bool(replacement) if how[0].startswith(":") else replacement is not None
    match how[0][-1]:
        case "+":
            return substituted(word, lookup) if is_there else ""
        case "-":
            return replacement or "" if is_there else substituted(word, lookup)
    if not is_there:
        raise Unset(name[0], substituted(word, lookup))
    return replacement or ""


def read_variables(text: str, file: str, lookup: Lookup, before: Mapping[str, str]) -> dict[str, str]:
    """The variables that a file sets, in compose's own dialect, with those of the files `before` it.

    Where the file uses variables, what `lookup` finds counts more. Raises: ComposeFileError.
    """
    variables = dict(before)

    def value_of(name: str) -> str | None:
        return variables.get(name) if (value := lookup(name)) is None else value

    text, at = text.removeprefix("\ufeff"), 0
    while gap := _GAP.match(text, at):
        at = gap.end()
        key = _KEY.match(text, at)
        name = key[1].rstrip() if key is not None else ""
        line = text.count("\n", 0, at) + 1
        if key is None or any(blank in name for blank in _BLANK):
            raise ComposeFileError(file, line, "this is not NAME=value.", _NOR_COMPOSE)
        at = key.end()
        if key[2] not in {"=", ":"}:  # a name alone passes on what is set
            if (value := lookup(name)) is not None:
                variables[name] = value
            continue
        try:
            variables[name], at = _value(text, at, value_of)
        except (Unset, ValueError) as error:
            raise ComposeFileError(file, line, f"{error}.", _NOR_COMPOSE) from None
    return variables


def _value(text: str, at: int, lookup: Lookup) -> tuple[str, int]:
    """The value that begins at `at`, and where it ends."""
    while at < len(text) and text[at] in _BLANK:
        at += 1
    quote = text[at : at + 1]
    if quote not in {"'", '"'}:
        end = text.find("\n", at)
        end = end if end >= 0 else len(text)
        return substituted(text[at:end].partition(" #")[0].rstrip(), lookup), end
    closed = re.compile(rf"((?:[^\\{quote}]|\\.)*){quote}", re.DOTALL).match(text, at + 1)
    if closed is None:
        raise ValueError("a quote is not closed")
    value = closed[1].replace(f"\\{quote}", quote)
    if quote == '"':
        value = substituted(_ESCAPED.sub(_unescaped, value), lookup)
    return value, closed.end()


def _unescaped(match: re.Match[str]) -> str:
    return _MEANING[match[1]] if match[1] else chr(int(match[2], 8))
