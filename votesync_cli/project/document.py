"""Compose files as data that remembers its lines, so that every complaint names `file:line`.

Scalars, variables and further files are read as docker compose reads them. Unlike in plain YAML, a key given twice is an error.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, NoReturn

import yaml

from votesync_cli.errors import ComposeFileError
from votesync_cli.project.merging import Conflict, Path, Tagged, merged, settled
from votesync_cli.project.scalars import plain
from votesync_cli.project.variables import Unset, substituted

MEND = "Fix that line, or recreate the file with `votesync generate --force`."
FLATTEN = "Write everything into one file: `docker compose config > all.yml`, then add `--file all.yml`."

_UNQUOTED = "!unquoted"
_TAGS = {"!reset": True, "!override": False}
_STANDARD = frozenset({"tag:yaml.org,2002:" + kind for kind in ("int", "float", "bool", "null")})


class Document:
    """The `data` of compose files (name, text), each over those before it. Without an `environment`, variables stay as written.

    Raises: ComposeFileError.
    """

    def __init__(self, *files: tuple[str, str], environment: Mapping[str, str] | None = None) -> None:
        self._files: list[_File] = []
        raw = None
        for name, text in files:
            self._files.append(_File(text, name, environment))
            try:
                raw = merged(raw, self._files[-1].data)
            except Conflict as conflict:
                self.fail(conflict.path, f"`{conflict}` is of another kind than in {self._files[0].name}.")
        self.data: dict[str, Any] = settled(raw)

    @property
    def settings(self) -> Mapping[str, Any]:
        """The content of `x-votesync`; nothing if it is not a mapping."""
        settings = self.data.get("x-votesync")
        return settings if isinstance(settings, dict) else {}

    def place(self, path: Path) -> tuple[str, int]:
        """The file and the line of what stands at `path`, or of the innermost thing around it that exists."""
        candidates = [(*file.find(path), file.name) for file in self._files]
        deepest = max(depth for depth, _, _ in candidates)
        _, line, name = [item for item in candidates if item[0] == deepest][-1 if deepest == len(path) else 0]
        return name, line

    def line(self, path: Path) -> int:
        """The line alone."""
        return self.place(path)[1]

    def fail(self, path: Path, problem: str, hint: str = MEND) -> NoReturn:
        """Raise ComposeFileError for what stands at `path`."""
        raise ComposeFileError(*self.place(path), problem, hint)


class _Loader(yaml.SafeLoader):
    """Leaves open what a scalar without quotes means."""

    def resolve(self, kind: type[yaml.Node], value: Any, implicit: Any) -> Any:
        """The tag of a node that has none."""
        is_unquoted = kind is yaml.ScalarNode and implicit[0]
        return _UNQUOTED if is_unquoted else super().resolve(kind, value, implicit)  # type: ignore[no-untyped-call]  # the stubs give it none


class _File:
    """One file: its `data`, and where what stands."""

    def __init__(self, text: str, name: str, environment: Mapping[str, str] | None) -> None:
        self.name = name
        self._environment = environment
        self._keys: dict[int, dict[str, tuple[int, yaml.Node]]] = {}  # by the id of a mapping's node
        self._values: dict[int, Any] = {}  # by the id of a node, which an alias shares with what it names
        self._around: set[int] = set()  # the nodes that are being read
        self._root = self._parsed(text)
        if not isinstance(self._root, yaml.MappingNode):
            self._fail(1, "this is not a compose file: it has no `services:`.")
        try:
            self.data: Any = self._value(self._root, ())
        except RecursionError:  # ten thousand brackets
            self._fail(1, "it is nested too deeply.")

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

    def _parsed(self, text: str) -> yaml.Node | None:
        try:
            return _syntax_tree(text)
        except yaml.reader.ReaderError as error:
            self._fail(text.count("\n", 0, error.position) + 1, f"the character {chr(error.character)!r} is not allowed.")
        except yaml.MarkedYAMLError as error:
            mark = error.problem_mark or error.context_mark
            reason = ", ".join(filter(None, (error.context, error.problem)))
            self._fail(mark.line + 1 if mark else 1, f"invalid YAML: {reason}.")
        except (ValueError, RecursionError) as error:
            self._fail(1, f"invalid YAML: {error}.")

    def _value(self, node: yaml.Node, path: Path) -> Any:
        """What a node says, with its variables replaced."""
        if id(node) in self._around:
            self._fail(node.start_mark.line + 1, "this value contains itself.")
        if id(node) not in self._values:
            self._around.add(id(node))
            if isinstance(node, yaml.MappingNode):
                value: Any = {key: self._value(item, (*path, key)) for key, (_, item) in self._entries(node).items()}
            elif isinstance(node, yaml.SequenceNode):
                value = [self._value(item, (*path, place)) for place, item in enumerate(node.value)]
            else:
                value = self._scalar(node, path)
            self._values[id(node)] = Tagged(value, _TAGS[node.tag]) if node.tag in _TAGS else value
            self._around.remove(id(node))
        return self._values[id(node)]

    def _scalar(self, node: yaml.Node, path: Path) -> Any:
        value = plain(node.value) if node.tag == _UNQUOTED or node.tag in _STANDARD else node.value
        if not isinstance(value, str) or self._environment is None:
            return value
        try:
            return substituted(value, self._environment.get)
        except Unset as error:
            self._fail(self.find(path)[1], f"{error}.", f"Set {error.name} and try again.")
        except ValueError as error:
            self._fail(self.find(path)[1], f"{error}.", "Use `$$` for a literal `$`.")

    def _entries(self, node: yaml.MappingNode) -> dict[str, tuple[int, yaml.Node]]:
        """The line and the value of each key. What `<<` merges in stands before a mapping's own keys, which count more."""
        if id(node) in self._keys:
            return self._keys[id(node)]
        self._keys[id(node)] = {}
        inherited: dict[str, tuple[int, yaml.Node]] = {}
        own: dict[str, tuple[int, yaml.Node]] = {}
        for key, value in node.value:
            line = key.start_mark.line + 1
            if key.tag == _UNQUOTED and key.value == "<<":
                for source in reversed(value.value) if isinstance(value, yaml.SequenceNode) else (value,):
                    if not isinstance(source, yaml.MappingNode):
                        self._fail(line, "`<<` takes a mapping.")
                    inherited |= self._entries(source)
                continue
            name = key.value if isinstance(key, yaml.ScalarNode) else self._fail(line, "a key must be a word.")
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


@lru_cache(maxsize=8)
def _syntax_tree(text: str) -> yaml.Node | None:
    """Cached, since parsing takes longer than most calls of a `Cluster`, which read the same file again."""
    return _Loader(text).get_single_node()
