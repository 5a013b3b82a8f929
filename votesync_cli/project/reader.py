"""Converts the services of a compose file from YAML to `Service`; each error names its line.

Only what votesync acts on is read. What else docker compose knows is noted, so that no edit is dropped in silence.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NoReturn, TypeVar

from votesync_cli.durations import parse_duration
from votesync_cli.project import merging
from votesync_cli.project.document import FLATTEN, MEND, Document
from votesync_cli.project.scalars import spelled
from votesync_cli.project.services import Build, Healthcheck, Mount, Port, Role, Service, own_role
from votesync_cli.project.sources import variables_of

_SIZE = re.compile(r"(\d+(?:\.\d+)?)\s*([kmgt]?)i?b?\Z", re.IGNORECASE)
_FACTOR = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}
_BOOLEANS = {"true": True, "yes": True, "on": True, "y": True, "false": False, "no": False, "off": False, "n": False}
_PORT = re.compile(r"(?:(?:(?P<host>\[[0-9a-fA-F:]+\]|[0-9.]+):)?(?P<published>\d*):)?(?P<target>\d{1,5})(?:/tcp)?\Z")
_MOUNT = re.compile(r"((?:[./~]|[A-Za-z]:[\\/])[^:]*):(/[^:]*)(?::([^:]*))?\Z")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*\Z")

T = TypeVar("T")


# --- values: each function takes what YAML made of one, or raises ValueError with what would do instead ---


def _text(value: Any) -> str:
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise ValueError("a string")
    return spelled(value)


def _boolean(value: Any) -> bool:
    if not isinstance(value, bool | str) or str(value).lower() not in _BOOLEANS:
        raise ValueError("true or false")
    return _BOOLEANS[str(value).lower()]


def _texts(value: Any) -> tuple[str, ...]:
    items = [value] if isinstance(value, str) else value
    if not isinstance(items, list) or not all(isinstance(item, str | int | float) for item in items):
        raise ValueError("a list of strings")
    return tuple(map(spelled, items))


def _unique(value: Any) -> tuple[str, ...]:
    """A list in which a later item replaces an earlier one of the same name."""
    return tuple({item.partition("=")[0]: item for item in _texts(value)}.values())


def _command(value: Any) -> tuple[str, ...]:
    if not isinstance(value, str):
        return _texts(value)
    try:
        return tuple(shlex.split(value))
    except ValueError as error:
        raise ValueError(f"words separated by blanks ({error})") from None


def _seconds(value: Any) -> float:
    if isinstance(value, int | float) and not isinstance(value, bool):
        return float(value)
    if (seconds := parse_duration(str(value).strip())) is None:
        raise ValueError("a duration such as 500ms or 1m30s")
    return seconds


def _number(value: Any) -> int:
    if isinstance(value, bool) or not str(value).isdecimal():
        raise ValueError("a whole number")
    return int(value)


def _size(value: Any) -> int:
    match = _SIZE.match(str(value).strip())
    if isinstance(value, bool) or match is None:
        raise ValueError("a size such as 512m")
    return int(float(match[1]) * _FACTOR[match[2].lower()])


def _mapping(value: Any) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ValueError("a mapping")
    return value


def _pairs(value: Any) -> dict[str, Any]:
    """A mapping, or a list of NAME=value; None where only the name is given."""
    mapping = merging.pairs(value)
    if not isinstance(mapping, dict):
        raise ValueError("a mapping or a list of NAME=value")
    return mapping


def _port(value: Any) -> Port:
    if isinstance(value, dict) and value.get("protocol", "tcp") == "tcp":
        value = f"{value.get('host_ip', '')}:{value.get('published', '')}:{value.get('target', '')}".lstrip(":")
    match = _PORT.match(str(value))
    if match is None or not 0 < int(match["target"]) < 65536 or int(match["published"] or 0) > 65535:
        raise ValueError("a port such as 127.0.0.1:5000:5000")
    return Port(int(match["target"]), int(match["published"] or 0), match["host"] or "")


# Keys that become the field of `Service` with the same name as they are.
_SIMPLE: dict[str, Callable[[Any], Any]] = {
    "command": _command,
    "image": _text,
    "user": _text,
    "cap_drop": _unique,
    "security_opt": _texts,
    "tmpfs": _unique,
    "read_only": _boolean,
    "init": _boolean,
    "pids_limit": _number,
    "mem_limit": _size,
    "stop_grace_period": _seconds,
    "restart": _text,
    "working_dir": _text,
}
_READ = {*_SIMPLE, "build", "depends_on", "env_file", "environment", "healthcheck", "labels", "ports", "profiles", "volumes"}
_DEFAULTS = {"networks": {"default": None}}  # as `docker compose config` writes them


# --- one service ---


class _Fields:
    """One mapping in a service, read key by key. Every method raises ComposeFileError for a value that cannot be meant."""

    def __init__(self, source: Document, service: str, path: merging.Path, raw: Mapping[str, Any]) -> None:
        self.source, self.service, self.path, self.raw = source, service, path, raw

    def fail(self, problem: str, *path: str | int, hint: str = MEND) -> NoReturn:
        """Report an error at `path` in this mapping."""
        self.source.fail((*self.path, *path), f"{self.service}: {problem}.", hint)

    def get(self, key: str, convert: Callable[[Any], T]) -> T | None:
        """The value of a key; None where it is absent or empty."""
        return None if self.raw.get(key) is None else self._converted(convert, self.raw[key], key)

    def items(self, key: str, convert: Callable[[Any], T]) -> tuple[T, ...]:
        """The items of a list, each read by itself."""
        value = self.raw.get(key)
        if value is not None and not isinstance(value, list):
            self.fail(f"`{key}` is {_shown(value)}, but it must be a list", key)
        return tuple(self._converted(convert, item, key, place) for place, item in enumerate(value or ()))

    def pairs(self, key: str) -> dict[str, str | None]:
        """A mapping of texts."""
        mapping = self.get(key, _pairs) or {}
        for name, value in mapping.items():
            if isinstance(value, dict | list):
                self.fail(f"{name} under `{key}` is {_shown(value)}, but it must be a string or a number", key, name)
        return {name: None if value is None else spelled(value) for name, value in mapping.items()}

    def inner(self, key: str) -> _Fields:
        """A mapping inside this one; an empty one where there is none."""
        return _Fields(self.source, self.service, (*self.path, key), self.get(key, _mapping) or {})

    def _converted(self, convert: Callable[[Any], T], value: Any, *path: str | int) -> T:
        try:
            return convert(value)
        except ValueError as error:
            self.fail(f"`{path[0]}` is {_shown(value)}, but it must be {error}", *path)


def read_service(source: Document, name: str, directory: Path, environment: Mapping[str, str]) -> Service:
    """Read one service. Relative paths start from `directory`; `environment` has what the file passes on by name.

    Raises: ComposeFileError.
    """
    raw, path = source.data["services"][name], ("services", name)
    if not _NAME.match(name):
        source.fail(path, f"{name!r} is not a valid service name.", "Use letters, digits, _ . and -.")
    if not isinstance(raw, dict):
        source.fail(path, f"{name} is {_shown(raw)}, but a service has to be a mapping.")
    fields = _Fields(source, name, path, raw)
    if "extends" in raw:
        fields.fail("votesync does not read `extends`", "extends", hint=FLATTEN)
    simple = {key: fields.get(key, convert) for key, convert in _SIMPLE.items()}
    if not simple["image"]:
        fields.fail("has no `image`")
    mounts = fields.items("volumes", lambda item: _mount(item, directory))
    variables = _environment(fields, directory, environment)
    return Service(
        name=name,
        role=(role := _role(fields, simple["command"] or (), variables)),
        id=_identity(fields, variables) if role != "links" else 0,
        environment=variables,
        build=_build(fields, directory),
        volumes=tuple({mount.target: mount for mount in mounts}.values()),
        ports=tuple(dict.fromkeys(fields.items("ports", _port))),
        labels={key: value or "" for key, value in fields.pairs("labels").items()},
        healthcheck=_healthcheck(fields.inner("healthcheck")),
        depends_on=_depends_on(fields),
        **{"command": ()} | {key: value for key, value in simple.items() if value is not None},
    )


def unread(source: Document, name: str) -> list[str]:
    """The keys of a service that votesync does not act on."""
    service = source.data["services"][name]
    return [key for key in service if key not in _READ and service[key] != _DEFAULTS.get(key, ...)]


def is_active(source: Document, name: str, environment: Mapping[str, str]) -> bool:
    """Whether a service is part of the project; one with profiles is if COMPOSE_PROFILES names one of them."""
    raw = source.data["services"][name]
    if not isinstance(raw, dict) or not raw.get("profiles"):
        return True
    enabled = {profile.strip() for profile in environment.get("COMPOSE_PROFILES", "").split(",")}
    profiles = _Fields(source, name, ("services", name), raw).get("profiles", _texts) or ()
    return not enabled.isdisjoint({*profiles, "*"})


def _environment(fields: _Fields, directory: Path, environment: Mapping[str, str]) -> dict[str, str]:
    """What a service is told: the variables of its files, then its own. One without a value is passed on if it is set."""
    given = {name: environment.get(name) if value is None else value for name, value in fields.pairs("environment").items()}
    own = {name: value for name, value in given.items() if value is not None}
    variables: dict[str, str] = dict(own)
    for path in _env_files(fields, directory):
        variables = variables_of(path, {**own, **environment}, variables)
    return variables | own


def _env_files(fields: _Fields, directory: Path) -> Iterator[Path]:
    value = fields.raw.get("env_file")
    for place, item in enumerate([value] if isinstance(value, str | dict) else value or ()):
        entry = item if isinstance(item, dict) else {"path": item}
        if not isinstance(entry.get("path"), str) or "format" in entry:
            fields.fail("votesync reads `env_file` only with paths of files that have NAME=value in each line", "env_file")
        path = _path(entry["path"], directory)
        if path.exists() or _boolean(entry.get("required", True)):
            if not path.is_file():
                fields.fail(f"there is no file {entry['path']}", "env_file", place)
            yield path


def _role(fields: _Fields, command: tuple[str, ...], variables: Mapping[str, str]) -> Role:
    """What a service is: one of votesync's own programs, or any program that is told its PEERS, which is a node."""
    if role := own_role(command):
        return role
    if "PEERS" in variables:
        return "node"
    problem = "it is neither a node, which has PEERS in its environment, nor one of votesync's clients"
    return fields.fail(problem, "command", hint="Move other services to a compose file of their own.")


def _identity(fields: _Fields, variables: Mapping[str, str]) -> int:
    text = variables.get("ID", "")
    if not (text.isascii() and text.isdigit() and len(text) < 10):
        problem = f"its ID is {text!r}" if "ID" in variables else "it has no ID"
        fields.fail(problem, "environment", "ID", hint="Give each service a unique whole number, starting from 0.")
    return int(text)


def _build(fields: _Fields, directory: Path) -> Build | None:
    value = fields.raw.get("build")
    if value is None or isinstance(value, str):
        return Build(_path(value, directory)) if value else None
    inner = fields.inner("build")
    context = inner.get("context", _text) or fields.fail("`build` has no `context`", "build")
    return Build(_path(context, directory), {key: item or "" for key, item in inner.pairs("args").items()})


def _healthcheck(fields: _Fields) -> Healthcheck | None:
    test = fields.raw.get("test")
    words = ("CMD-SHELL", test) if isinstance(test, str) else fields.get("test", _texts) or ()
    if not fields.raw or fields.get("disable", _boolean) or words[:1] == ("NONE",):
        return None
    if words[:1] not in {("CMD",), ("CMD-SHELL",)} or len(words) < 2:
        fields.fail(f'`test` is {_shown(test)}, but it must be a list such as ["CMD", "python", …]', "test")
    readers = {"interval": _seconds, "timeout": _seconds, "start_period": _seconds, "retries": _number}
    given: dict[str, Any] = {key: value for key, convert in readers.items() if (value := fields.get(key, convert))}
    return Healthcheck(words[1:] if words[0] == "CMD" else ("/bin/sh", "-c", words[1]), **given)


def _depends_on(fields: _Fields) -> dict[str, str]:
    value = fields.raw.get("depends_on")
    if not isinstance(value, dict):
        return dict.fromkeys(fields.get("depends_on", _texts) or (), "service_started")
    for name, how in value.items():
        if not isinstance(how, dict):
            fields.fail(f"{name} needs a `condition`", "depends_on", name)
    return {name: str(how.get("condition", "service_started")) for name, how in value.items()}


def _mount(value: Any, directory: Path) -> Mount:
    if isinstance(value, dict) and value.get("type") == "bind" and value.get("source") and value.get("target"):
        return Mount(_path(str(value["source"]), directory), str(value["target"]), bool(value.get("read_only")))
    match = _MOUNT.match(value) if isinstance(value, str) else None
    if match is None:
        raise ValueError("directories on this machine, such as ./shared_data:/shared")
    return Mount(_path(match[1], directory), match[2], "ro" in (match[3] or "").split(","))


def _path(text: str, directory: Path) -> Path:
    """An absolute path as compose makes it: links stay in it, since it is part of what compose compares."""
    return Path(os.path.normpath(directory / Path(text).expanduser()))


def _shown(value: object) -> str:
    match value:
        case None:
            return "empty"
        case bool():
            return str(value).lower()
        case dict():
            return "a mapping"
        case list():
            return "a list"
    return repr(value)
