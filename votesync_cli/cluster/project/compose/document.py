"""Parses compose files into data that keeps its line numbers, so that every error can name `file:line`.

Scalars, variables and further files are read as docker compose reads them. Unlike in plain YAML, a key given twice is an error.
"""

import functools
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple, NoReturn

import yaml

from votesync_cli.cluster.project.compose.limits import MAX_CHARACTERS, SIMPLIFY_HINT, TOO_MUCH_TEXT
from votesync_cli.cluster.project.compose.merging import (
    KeyPath,
    MergeConflict,
    Selection,
    Tagged,
    keep_path,
    merge_values,
    select_parts,
    strip_tags,
)
from votesync_cli.cluster.project.compose.scalars import parse_scalar
from votesync_cli.cluster.project.compose.variables import ExpansionTooLarge, UnsetVariable, substitute_variables
from votesync_cli.cluster.project.compose.yaml_nodes import (
    NO_BREAK_SPACE,
    UNQUOTED,
    USE_PLAIN_SPACES,
    parse_documents,
)
from votesync_cli.cluster.project.upgrade import upgrade_settings
from votesync_cli.errors import ComposeFileError
from votesync_cli.output.advice import format_compose_command
from votesync_cli.support.debug_log import log_suppressed_error

_NO_COMPOSE_FILE = "this is not a compose file: it has no `services:`."
_IS_RESET_BY_TAG = {"!reset": True, "!override": False}
_STANDARD_TAGS = frozenset({"tag:yaml.org,2002:" + kind for kind in ("int", "float", "bool", "null")})
_OUTLINE: Selection = {"name": True, "x-votesync": True, "services": {}, "networks": {"default": True}}
_BINARY_TAG = "tag:yaml.org,2002:binary"


class ComposeDocument:
    """Compose files, given as (name, text). Later files override earlier ones.

    Only what votesync reads is merged. `data` has the project's own settings, and the names of all services and other top-level
    keys. `merge_service` returns the content of a service.

    Without an `environment`, variables are not substituted. If the text is what `compose config` has printed, `origin` has the
    files that the user wrote, and errors name their lines.

    Raises: ComposeFileError.
    """

    def __init__(
        self, *files: tuple[str, str], environment: Mapping[str, str] | None = None, origin: ComposeDocument | None = None
    ) -> None:
        self._origin = origin
        self._parts: list[_YamlDocument] = []
        for name, text in files:
            self._parts += _read_documents(name, text, environment)
            if not self._parts:  # only override files may be empty
                raise ComposeFileError(name, 1, _NO_COMPOSE_FILE, "")
        self.data: dict[str, Any] = self.merge(_OUTLINE)

    def list_service_names(self) -> list[str]:
        """Return all services in the order of the user's files. `compose config` sorts them, and omits other profiles."""
        written = [] if self._origin is None else self._origin.list_service_names()
        services = self.data.get("services")
        return list(dict.fromkeys([*written, *(services if isinstance(services, dict) else ())]))

    def merge(self, selection: Selection) -> Any:
        """Merge the selected parts of the files."""
        return self._merge_documents([select_parts(part.data, selection) for part in self._parts])

    def merge_service(self, name: str, selection: Selection) -> Any:
        """Merge the selected parts of one of the services in `data`."""
        documents = [keep_path(part.data, ("services", name), selection) for part in self._parts]
        return self._merge_documents(documents)["services"][name]

    def _merge_documents(self, documents: list[Any]) -> Any:
        try:
            return strip_tags(functools.reduce(merge_values, documents))
        except MergeConflict as conflict:
            self.fail(conflict.path, f"`{conflict}` has a different type than in {self._parts[0].name}.")

    def find_unset_variables(self, ignored_services: Collection[str]) -> dict[str, tuple[str, int]]:
        """Return the variables that are used without a default and are not set, each with a file and a line that use it."""
        locations: dict[str, tuple[str, int]] = {}
        for part in self._parts:
            for name, path in part.unset:
                if name not in locations and _service_at(path) not in ignored_services:
                    _, line = part.find(path)
                    locations[name] = part.name, line
        return locations

    def require_valid_values(self, service: str) -> None:
        """Raise ComposeFileError if a value of a service cannot be read, such as `${NAME:?}` without that variable."""
        for part in self._parts:
            if service in part.value_errors:
                raise part.value_errors[service]

    @property
    def settings(self) -> Mapping[str, Any]:
        """The content of `x-votesync`; nothing if it is not a mapping."""
        settings = self.data.get("x-votesync")
        return upgrade_settings(settings) if isinstance(settings, dict) else {}

    def locate(self, path: KeyPath) -> tuple[str, int]:
        """Return the file and line of the value at `path`, or of its nearest ancestor that exists."""
        if self._origin is not None:
            return self._origin.locate(path)
        candidates = [(*part.find(path), part.name) for part in self._parts]
        max_depth = max(depth for depth, _, _ in candidates)
        locations = [(name, line) for depth, line, name in candidates if depth == max_depth]
        if max_depth == len(path):
            return locations[-1]  # the value exists, and the last file's overrides the others
        return locations[0]

    def list_keys_beside(self, path: KeyPath) -> Collection[str]:
        """Return the keys that are written in the same mapping as the last key of `path`, which may have been inherited."""
        entries = [entry for part in self._parts if (entry := part.find_entry(path))]
        return entries[-1].siblings if entries else ()

    def line(self, path: KeyPath) -> int:
        """Return the line of the value at `path`."""
        return self.locate(path)[1]

    def fail(self, path: KeyPath, problem: str, hint: str = "") -> NoReturn:
        """Raise ComposeFileError for the value at `path`."""
        raise ComposeFileError(*self.locate(path), problem, hint)


def advise_to_flatten() -> str:
    """Return the hint for a feature of compose files that only Compose reads."""
    return f"Write everything into one file: {format_compose_command('config > all.yml')}, then add `--file all.yml`."


def _service_at(path: KeyPath) -> str | None:
    """Return the service that a path leads into, if any."""
    return str(path[1]) if len(path) > 1 and path[0] == "services" else None


def _read_documents(name: str, text: str, environment: Mapping[str, str] | None) -> list[_YamlDocument]:
    """Return the documents of a file, without those that are empty or have only comments."""
    parts = []
    characters = 0
    for root in parse_documents(name, text):
        if isinstance(root, yaml.MappingNode):
            parts.append(_YamlDocument(root, name, environment, characters))
            characters = parts[-1].characters
        elif root.value != "":
            raise ComposeFileError(name, root.start_mark.line + 1, _NO_COMPOSE_FILE, "")
    return parts


class _Entry(NamedTuple):
    """A value in a mapping or a list. `siblings` are the keys of the mapping in which it is written."""

    line: int
    node: yaml.Node
    siblings: Collection[str] = ()


class _YamlDocument:
    """One YAML document of a file: its `data`, and the line of each value.

    `characters` counts the text in its values and in those of the file's earlier documents.
    """

    def __init__(self, root: yaml.Node, name: str, environment: Mapping[str, str] | None, characters: int) -> None:
        self.name = name
        self.characters = characters
        self.unset: list[tuple[str, KeyPath]] = []
        self.value_errors: dict[str, ComposeFileError] = {}  # by service; they count only for those of the cluster
        self._root = root
        self._environment = environment
        self._keys: dict[int, dict[str, _Entry]] = {}  # by the id of a mapping's node
        self.data: Any = self._convert(root, ())

    def find(self, path: KeyPath) -> tuple[int, int]:
        """Return how many steps of `path` exist, and the line of the last one."""
        depth, entry = self._follow(path)
        return depth, entry.line

    def find_entry(self, path: KeyPath) -> _Entry | None:
        """Return the value at `path`, or None if there is none."""
        depth, entry = self._follow(path)
        return entry if depth == len(path) else None

    def _follow(self, path: KeyPath) -> tuple[int, _Entry]:
        entry = _Entry(1, self._root)
        for depth, step in enumerate(path):
            child = self._child(entry.node, step)
            if child is None:
                return depth, entry
            entry = child
        return len(path), entry

    def _fail(self, line: int, problem: str, hint: str = "") -> NoReturn:
        raise ComposeFileError(self.name, line, problem, hint)

    def _convert(self, node: yaml.Node, path: KeyPath) -> Any:
        """Convert a YAML node to Python data, and substitute its variables."""
        value: Any
        if isinstance(node, yaml.MappingNode):
            value = {key: self._convert(entry.node, (*path, key)) for key, entry in self._entries(node).items()}
            self.characters += sum(map(len, value))
        elif isinstance(node, yaml.SequenceNode):
            value = [self._convert(item, (*path, index)) for index, item in enumerate(node.value)]
        else:
            value = self._convert_or_defer(node, path)
            self.characters += max(len(node.value), len(str(value)))
        if self.characters > MAX_CHARACTERS:
            self._fail(self.find(path)[1], f"{TOO_MUCH_TEXT}.", SIMPLIFY_HINT)
        if node.tag in _IS_RESET_BY_TAG:
            return Tagged(value, _IS_RESET_BY_TAG[node.tag])
        return value

    def _convert_or_defer(self, node: yaml.Node, path: KeyPath) -> Any:
        """Convert a scalar. An error inside a service is only stored, because that service may not belong to the cluster."""
        try:
            return self._convert_scalar(node, path)
        except ExpansionTooLarge as error:
            self._fail(self.find(path)[1], f"{error}.", SIMPLIFY_HINT)
        except ComposeFileError as error:
            service = _service_at(path)
            if service is None:
                raise
            self.value_errors.setdefault(service, error)
            log_suppressed_error()
            return node.value

    def _convert_scalar(self, node: yaml.Node, path: KeyPath) -> Any:
        if node.tag == _BINARY_TAG:
            self._fail(node.start_mark.line + 1, "votesync does not support the tag !!binary.", "Write the value as text.")
        if "\0" in node.value:
            self._fail(node.start_mark.line + 1, "the character '\\x00' is not allowed.")
        is_typed = node.tag == UNQUOTED or node.tag in _STANDARD_TAGS
        value = parse_scalar(node.value) if is_typed else node.value
        if not isinstance(value, str) or self._environment is None or "$" not in value:
            return value
        try:
            return substitute_variables(value, self._environment.get, lambda name: self.unset.append((name, path)))
        except UnsetVariable as error:
            self._fail(self.find(path)[1], f"{error}.", f"Set {error.name} and try again.")
        except ExpansionTooLarge:
            raise
        except ValueError as error:
            self._fail(self.find(path)[1], f"{error}.", "Use `$$` for a literal `$`.")

    def _entries(self, node: yaml.MappingNode) -> dict[str, _Entry]:
        """Return the line and the value of each key.

        Keys merged in with `<<` come first; the mapping's own keys override them.
        """
        if id(node) in self._keys:
            return self._keys[id(node)]
        inherited: dict[str, _Entry] = {}
        own: dict[str, _Entry] = {}
        for key, value in node.value:
            line = key.start_mark.line + 1
            if key.tag == UNQUOTED and key.value == "<<":
                sources = value.value if isinstance(value, yaml.SequenceNode) else [value]
                for source in reversed(sources):
                    if not isinstance(source, yaml.MappingNode):
                        self._fail(line, "`<<` takes a mapping.")
                    inherited |= self._entries(source)
                continue
            if not isinstance(key, yaml.ScalarNode):
                self._fail(line, "a key must be a word.")
            name = key.value
            if name.startswith(NO_BREAK_SPACE):
                self._fail(line, "the line is indented with a no-break space (U+00A0).", USE_PLAIN_SPACES)
            if name in own:
                self._fail(line, f"duplicate key {name!r}, first used in line {own[name].line}.")
            own[name] = _Entry(line, value, own.keys())
        self._keys[id(node)] = inherited | own
        return self._keys[id(node)]

    def _child(self, node: yaml.Node | None, step: str | int) -> _Entry | None:
        if isinstance(node, yaml.MappingNode):
            return self._entries(node).get(str(step))
        if isinstance(node, yaml.SequenceNode):
            for index, item in enumerate(node.value):
                if index == step or (isinstance(item, yaml.ScalarNode) and item.value.partition("=")[0] == step):
                    return _Entry(item.start_mark.line + 1, item)
        return None
