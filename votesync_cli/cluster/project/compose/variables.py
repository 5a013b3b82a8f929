"""Variables as in docker compose: `${NAME:-default}` in a string, and the env files that set them (`.env`, `env_file`)."""

import re
from collections.abc import Callable, Mapping

from votesync_cli.cluster.project.compose.limits import MAX_CHARACTERS, MAX_DEPTH, SIMPLIFY_HINT, TOO_MUCH_TEXT
from votesync_cli.errors import ComposeFileError

Lookup = Callable[[str], str | None]

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_BRACE = re.compile(r"[{}]")
_OPERATOR = re.compile(r":?[-+?]")
_BLANK = " \t\v\f\r\x85\xa0"  # whitespace other than a line break
_KEY = re.compile(rf"(?:export[{_BLANK}]++)?([\w.\-\[\]{_BLANK}]*)([=:\n]|\Z)")
_GAP = re.compile(r"(?:\s+|#.*)*+(?=.)")  # empty lines and comments before a statement
_INVALID_LINE_HINT = "docker compose cannot read that line either."
_ESCAPED = re.compile(r"\\(?:([abfnrtv$\"\\])|0([0-7]{1,3}))")
_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "$": "$$", '"': '"', "\\": "\\"}


class UnsetVariable(Exception):
    """A variable that a text requires is not set."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"the variable {name} is not set: {reason or 'it is required'}")
        self.name = name


class ExpansionTooLarge(ValueError):
    """Variables are nested too deeply, or expand to too much text."""


def substitute_variables(text: str, lookup: Lookup, on_unset: Callable[[str], object] | None = None) -> str:
    """Return the text with its variables replaced. A `$` before anything but a name, a brace or another `$` stays.

    `on_unset` is called with the name of each variable that is not set and has no default.

    Raises: UnsetVariable, ExpansionTooLarge, ValueError for braces that do not contain a valid variable.
    """
    parts = []
    length = 0
    position = 0
    while (start := text.find("$", position)) >= 0:
        parts.append(text[position:start])
        if text.startswith("${", start):
            end = _find_closing_brace(text, start + 1)
            value = _expand(text[start + 2 : end], lookup, on_unset)
            position = end + 1
        elif name := _NAME.match(text, start + 1):
            value = _expand(name[0], lookup, on_unset)
            position = name.end()
        else:
            value = "$"
            position = start + 2 if text.startswith("$$", start) else start + 1
        parts.append(value)
        length += len(value)
        if length > MAX_CHARACTERS:
            raise ExpansionTooLarge(TOO_MUCH_TEXT)
    return "".join((*parts, text[position:]))


def _find_closing_brace(text: str, start: int) -> int:
    depth = 0
    for brace in _BRACE.finditer(text, start):
        depth += 1 if brace[0] == "{" else -1
        if depth == 0:
            return brace.start()
        if depth > MAX_DEPTH:
            raise ExpansionTooLarge(f"variables are nested more than {MAX_DEPTH} levels deep")
    raise ValueError("a `${` is not closed")


def _expand(inner: str, lookup: Lookup, on_unset: Callable[[str], object] | None) -> str:
    """Return what `${inner}` stands for. The word after the operator is only expanded if it is needed."""
    name = _NAME.match(inner)
    operator = _OPERATOR.match(inner, name.end()) if name is not None else None
    if name is None or (operator is None and name.end() < len(inner)):
        raise ValueError(f"${{{inner}}} is not a valid variable")
    value = lookup(name[0])
    if operator is None:
        if value is None and on_unset is not None:
            on_unset(name[0])
        return value or ""
    word = inner[operator.end() :]
    is_set = bool(value) if operator[0].startswith(":") else value is not None
    if operator[0].endswith("+"):
        return substitute_variables(word, lookup, on_unset) if is_set else ""
    if is_set:
        return value or ""
    if operator[0].endswith("-"):
        return substitute_variables(word, lookup, on_unset)
    raise UnsetVariable(name[0], substitute_variables(word, lookup))


def parse_env_file(text: str, file: str, lookup: Lookup, earlier: Mapping[str, str]) -> dict[str, str]:
    """Parse an env file in compose's dialect, and return its variables on top of those of `earlier` files.

    In substitutions, `lookup` takes precedence over the file's own variables.

    Raises: ComposeFileError.
    """
    variables = dict(earlier)

    def value_of(name: str) -> str | None:
        value = lookup(name)
        return variables.get(name) if value is None else value

    def error_at(position: int, problem: str, hint: str = _INVALID_LINE_HINT) -> ComposeFileError:
        return ComposeFileError(file, text.count("\n", 0, position) + 1, f"{problem}.", hint)

    offset = 0
    characters = 0
    while gap := _GAP.match(text, offset):
        key = _KEY.match(text, gap.end())
        name = key[1].rstrip() if key is not None else ""
        if key is None or any(blank in name for blank in _BLANK):
            raise error_at(gap.end(), "this is not NAME=value")
        offset = key.end()
        if key[2] not in {"=", ":"}:  # a bare name takes its value from the environment
            if (value := lookup(name)) is not None:
                variables[name] = value
            continue
        try:
            variables[name], offset = _parse_value(text, offset, value_of)
        except (UnsetVariable, ValueError) as error:
            raise error_at(
                gap.end(), str(error), SIMPLIFY_HINT if isinstance(error, ExpansionTooLarge) else _INVALID_LINE_HINT
            ) from None
        characters += len(variables[name])
        if characters > MAX_CHARACTERS:
            raise error_at(gap.end(), TOO_MUCH_TEXT, SIMPLIFY_HINT)
    return variables


def _parse_value(text: str, offset: int, lookup: Lookup) -> tuple[str, int]:
    """Parse the value that begins at `offset`. Return it and the offset where it ends."""
    while offset < len(text) and text[offset] in _BLANK:
        offset += 1
    quote = text[offset : offset + 1]
    if quote not in {"'", '"'}:
        end = text.find("\n", offset)
        end = end if end >= 0 else len(text)
        return substitute_variables(text[offset:end].partition(" #")[0].rstrip(), lookup), end
    closed = re.compile(rf"((?:[^\\{quote}]|\\.)*){quote}", re.DOTALL).match(text, offset + 1)
    if closed is None:
        raise ValueError("a quote is not closed")
    value = closed[1].replace(f"\\{quote}", quote)
    if quote == '"':
        value = substitute_variables(_ESCAPED.sub(_unescape, value), lookup)
    return value, closed.end()


def _unescape(match: re.Match[str]) -> str:
    return _ESCAPES[match[1]] if match[1] else chr(int(match[2], 8))
