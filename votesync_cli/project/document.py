"""Compose files as data that remembers its lines, so that every complaint names `file:line`.

Scalars, variables and further files are read as docker compose reads them. Unlike in plain YAML, a key given twice is an error.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NoReturn

import yaml

from votesync_cli.errors import ComposeFileError
from votesync_cli.project.limits import MAX_CHARACTERS, SIMPLIFY, TOO_MUCH_TEXT
from votesync_cli.project.merging import Conflict, Path, Tagged, merged, settled
from votesync_cli.project.old_versions import without_guard
from votesync_cli.project.scalars import plain
from votesync_cli.project.variables import TooLarge, Unset, substituted
from votesync_cli.project.yaml_nodes import NO_BREAK_SPACE, UNQUOTED, USE_PLAIN_SPACES, YamlError, parse_documents

MEND = "Fix that line, or recreate the file with `votesync generate --force`."
FLATTEN = "Write everything into one file: `docker compose config > all.yml`, then add `--file all.yml`."

_NO_COMPOSE_FILE = "this is not a compose file: it has no `services:`."
_TAGS = {"!reset": True, "!override": False}
_STANDARD = frozenset({"tag:yaml.org,2002:" + kind for kind in ("int", "float", "bool", "null")})
_BINARY = "tag:yaml.org,2002:binary"


class Document:
    """The `data` of compose files (name, text), each over those before it. Without an `environment`, variables stay as written.

    Raises: ComposeFileError.
    """

    def __init__(self, *files: tuple[str, str], environment: Mapping[str, str] | None = None) -> None:
        self._parts: list[_Part] = []
        raw = None
        for name, text in files:
            for part in _read_parts(name, text, environment):
                self._parts.append(part)
                try:
                    raw = merged(raw, part.data)
                except Conflict as conflict:
                    self.fail(conflict.path, f"`{conflict}` is of another kind than in {self._parts[0].name}.")
            if not self._parts:  # only the files over the first may be empty
                raise ComposeFileError(name, 1, _NO_COMPOSE_FILE, MEND)
        self.data: dict[str, Any] = settled(raw)

    @property
    def unset_variables(self) -> dict[str, tuple[str, int]]:
        """The variables that are used without a default and are not set, each with a file and a line that use it."""
        return {name: (part.name, part.find(path)[1]) for part in self._parts for name, path in part.unset.items()}

    @property
    def settings(self) -> Mapping[str, Any]:
        """The content of `x-votesync`; nothing if it is not a mapping."""
        settings = self.data.get("x-votesync")
        return without_guard(settings) if isinstance(settings, dict) else {}

    def place(self, path: Path) -> tuple[str, int]:
        """The file and the line of what stands at `path`, or of the innermost thing around it that exists."""
        candidates = [(*part.find(path), part.name) for part in self._parts]
        deepest = max(depth for depth, _, _ in candidates)
        _, line, name = [item for item in candidates if item[0] == deepest][-1 if deepest == len(path) else 0]
        return name, line

    def line(self, path: Path) -> int:
        """The line alone."""
        return self.place(path)[1]

    def fail(self, path: Path, problem: str, hint: str = MEND) -> NoReturn:
        """Raise ComposeFileError for what stands at `path`."""
        raise ComposeFileError(*self.place(path), problem, hint)


def _read_parts(name: str, text: str, environment: Mapping[str, str] | None) -> list[_Part]:
    """Return the documents of a file, without those that are empty or have only comments."""
    try:
        roots = parse_documents(text)
    except YamlError as error:
        raise ComposeFileError(name, error.line, error.problem, error.hint or MEND) from None
    parts = []
    characters = 0
    for root in roots:
        if isinstance(root, yaml.MappingNode):
            parts.append(_Part(root, name, environment, characters))
            characters = parts[-1].characters
        elif root.value != "":
            raise ComposeFileError(name, root.start_mark.line + 1, _NO_COMPOSE_FILE, MEND)
    return parts


class _Part:
    """One YAML document of a file: its `data`, and the line of each value.

    `characters` counts the text in its values and in those of the file's earlier documents.
    """

    def __init__(self, root: yaml.Node, name: str, environment: Mapping[str, str] | None, characters: int) -> None:
        self.name = name
        self.characters = characters
        self.unset: dict[str, Path] = {}
        self._root = root
        self._environment = environment
        self._keys: dict[int, dict[str, tuple[int, yaml.Node]]] = {}  # by the id of a mapping's node
        self.data: Any = self._value(root, ())

    def find(self, path: Path) -> tuple[int, int]:
        """How many steps of `path` exist, and the line of the last one."""
        node, line, depth = self._root, 1, 0
        for step in path:
            entry = self._entry(node, step)
            if entry is None:
                break
            line, node = entry
            depth += 1
        return depth, line

    def _fail(self, line: int, problem: str, hint: str = MEND) -> NoReturn:
        raise ComposeFileError(self.name, line, problem, hint)

    def _value(self, node: yaml.Node, path: Path) -> Any:
        """Return what a node says, with its variables replaced."""
        value: Any
        if isinstance(node, yaml.MappingNode):
            value = {key: self._value(item, (*path, key)) for key, (_, item) in self._entries(node).items()}
            self.characters += sum(map(len, value))
        elif isinstance(node, yaml.SequenceNode):
            value = [self._value(item, (*path, index)) for index, item in enumerate(node.value)]
        else:
            value = self._scalar(node, path)
            self.characters += max(len(node.value), len(str(value)))
        if self.characters > MAX_CHARACTERS:
            self._fail(self.find(path)[1], f"{TOO_MUCH_TEXT}.", SIMPLIFY)
        return Tagged(value, _TAGS[node.tag]) if node.tag in _TAGS else value

    def _scalar(self, node: yaml.Node, path: Path) -> Any:
        if node.tag == _BINARY:
            self._fail(node.start_mark.line + 1, "votesync does not support the tag !!binary.", "Write the value as text.")
        if "\0" in node.value:
            self._fail(node.start_mark.line + 1, "the character '\\x00' is not allowed.")
        value = plain(node.value) if node.tag == UNQUOTED or node.tag in _STANDARD else node.value
        if not isinstance(value, str) or self._environment is None or "$" not in value:
            return value
        try:
            return substituted(value, self._environment.get, lambda name: self.unset.setdefault(name, path))
        except Unset as error:
            self._fail(self.find(path)[1], f"{error}.", f"Set {error.name} and try again.")
        except ValueError as error:
            hint = SIMPLIFY if isinstance(error, TooLarge) else "Use `$$` for a literal `$`."
            self._fail(self.find(path)[1], f"{error}.", hint)

    def _entries(self, node: yaml.MappingNode) -> dict[str, tuple[int, yaml.Node]]:
        """The line and the value of each key. What `<<` merges in stands before a mapping's own keys, which count more."""
        if id(node) in self._keys:
            return self._keys[id(node)]
        inherited: dict[str, tuple[int, yaml.Node]] = {}
        own: dict[str, tuple[int, yaml.Node]] = {}
        for key, value in node.value:
            line = key.start_mark.line + 1
            if key.tag == UNQUOTED and key.value == "<<":
                for source in reversed(value.value) if isinstance(value, yaml.SequenceNode) else (value,):
                    if not isinstance(source, yaml.MappingNode):
                        self._fail(line, "`<<` takes a mapping.")
                    inherited |= self._entries(source)
                continue
            name = key.value if isinstance(key, yaml.ScalarNode) else self._fail(line, "a key must be a word.")
            if name.startswith(NO_BREAK_SPACE):
                self._fail(line, "the line is indented with a no-break space (U+00A0).", USE_PLAIN_SPACES)
            if name in own:
                self._fail(line, f"duplicate key {name!r}, first used in line {own[name][0]}.")
            own[name] = line, value
        self._keys[id(node)] = inherited | own
        return self._keys[id(node)]

    def _entry(self, node: yaml.Node | None, step: str | int) -> tuple[int, yaml.Node] | None:
        if isinstance(node, yaml.MappingNode):
            return self._entries(node).get(str(step))
        if isinstance(node, yaml.SequenceNode):
            for place, item in enumerate(node.value):
                if place == step or (isinstance(item, yaml.ScalarNode) and item.value.partition("=")[0] == step):
                    return item.start_mark.line + 1, item
        return None
