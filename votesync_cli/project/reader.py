"""Converts the services of a compose file from YAML to `Service`; each error names its line.

Only what votesync acts on is read. `ignored_keys` finds the rest, so that no edit is dropped in silence.
"""

from __future__ import annotations

import os
import posixpath
import re
import shlex
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NoReturn, TypeVar

from votesync_cli.durations import parse_duration
from votesync_cli.project import merging
from votesync_cli.project.document import FLATTEN, MEND, Document
from votesync_cli.project.limits import MAX_PORTS
from votesync_cli.project.ports import parse_ports
from votesync_cli.project.scalars import spelled
from votesync_cli.project.services import Build, Healthcheck, Logging, Mount, Port, Role, Service, own_role
from votesync_cli.project.sources import variables_of

_SIZE = re.compile(r"(\d{1,19}(?:\.\d+)?)\s*([kmgt]?)i?b?\Z", re.IGNORECASE)
_FACTOR = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}
_BOOLEANS = {"true": True, "yes": True, "on": True, "y": True, "false": False, "no": False, "off": False, "n": False}
_REMOTE_CONTEXT = re.compile(r"[a-z][a-z-]+://|git@|github\.com/")
_QUOTED = re.compile(r"""\\.|'[^']*'|"(?:[^"\\]|\\.)*\"""", re.DOTALL)
_MOUNT = re.compile(r"((?:[./~]|[A-Za-z]:[\\/])[^:]*):(/[^:]*)(?::([^:]*))?\Z")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*\Z")
_UNLIMITED = -1
_LONGEST_DURATION = 2**63 / 1e9  # seconds; the Docker Engine counts nanoseconds in 64 bits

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


def _distinct(value: Any) -> tuple[str, ...]:
    return tuple(dict.fromkeys(_texts(value)))


def shell_operator(command: Any) -> str:
    """Return the first unquoted `;`, `&`, `|`, `<` or `>` of a command that is written as one string, or ""."""
    match = re.search(r"[;&|<>]", _QUOTED.sub("", command)) if isinstance(command, str) else None
    return match[0] if match else ""


def _command(value: Any) -> tuple[str, ...]:
    if not isinstance(value, str):
        return _texts(value)
    try:
        return tuple(shlex.split(value))
    except ValueError as error:
        raise ValueError(f"words separated by blanks ({error})") from None


def _seconds(value: Any) -> float:
    seconds = parse_duration(str(value).strip(), bare="" if isinstance(value, str) and value != "0" else "s")
    if seconds is None or seconds > _LONGEST_DURATION:
        raise ValueError("a duration such as 500ms or 1m30s")
    return seconds


def _number(value: Any) -> int:
    if isinstance(value, bool) or not str(value).isdecimal():
        raise ValueError("a whole number")
    return int(value)


def _process_limit(value: Any) -> int:
    return _UNLIMITED if str(value) == str(_UNLIMITED) else _number(value)


def _size(value: Any) -> int:
    if str(value) == str(_UNLIMITED):
        return 0  # what the Docker Engine takes for no limit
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


# Keys that become the field of `Service` with the same name as they are.
_SIMPLE: dict[str, Callable[[Any], Any]] = {
    "command": _command,
    "image": _text,
    "user": _text,
    "cap_drop": _unique,
    "security_opt": _distinct,
    "tmpfs": _unique,
    "read_only": _boolean,
    "init": _boolean,
    "pids_limit": _process_limit,
    "mem_limit": _size,
    "stop_grace_period": _seconds,
    "restart": _text,
    "working_dir": _text,
    "userns_mode": _text,
}
SERVICE_KEYS = frozenset(
    {
        *_SIMPLE,
        "build",
        "depends_on",
        "env_file",
        "environment",
        "healthcheck",
        "labels",
        "logging",
        "ports",
        "profiles",
        "volumes",
    }
)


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
    build = _build(fields, directory, environment)
    if not simple["image"] and build is None:
        fields.fail("has no `image` and no `build`")
    simple["image"] = simple["image"] or f"{environment['COMPOSE_PROJECT_NAME']}-{name}"
    mounts = fields.items("volumes", lambda item: _mount(item, directory, environment))
    variables = _environment(fields, directory, environment)
    return Service(
        name=name,
        role=(role := _role(fields, simple["command"] or (), variables)),
        id=_identity(fields, variables) if role != "links" else 0,
        environment=variables,
        build=build,
        volumes=tuple({mount.target: mount for mount in mounts}.values()),
        ports=_ports(fields),
        labels={key: value or "" for key, value in fields.pairs("labels").items()},
        healthcheck=_healthcheck(fields.inner("healthcheck")),
        disables_healthcheck=_is_disabled(fields.inner("healthcheck")),
        logging=_logging(fields.inner("logging")),
        depends_on=_depends_on(fields, environment),
        **{"command": ()} | {key: value for key, value in simple.items() if value is not None},
    )


def is_active(source: Document, name: str, environment: Mapping[str, str]) -> bool:
    """Whether a service is part of the project; one with profiles is if COMPOSE_PROFILES names one of them."""
    raw = source.data["services"][name]
    if not isinstance(raw, dict) or not raw.get("profiles"):
        return True
    enabled = {profile.strip() for profile in environment.get("COMPOSE_PROFILES", "").split(",")}
    profiles = _Fields(source, name, ("services", name), raw).get("profiles", _texts) or ()
    return not enabled.isdisjoint({*profiles, "*"})


def _environment(fields: _Fields, directory: Path, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of a service: those of its files, then its own. A null value unsets one of a file."""
    given = fields.pairs("environment")
    own = _filled_from(environment, given)
    variables = dict(own)
    for path in dict.fromkeys(_env_files(fields, directory, environment)):
        variables = variables_of(path, {**own, **environment}, variables)
    return {name: value for name, value in (variables | own).items() if name in own or name not in given}


def _filled_from(environment: Mapping[str, str], given: Mapping[str, str | None]) -> dict[str, str]:
    """Return the pairs, where a name without a value gets that of the environment, or is left out."""
    filled = {name: environment.get(name) if value is None else value for name, value in given.items()}
    return {name: value for name, value in filled.items() if value is not None}


def _env_files(fields: _Fields, directory: Path, environment: Mapping[str, str]) -> Iterator[Path]:
    value = fields.raw.get("env_file") or []
    for index, item in enumerate(value if isinstance(value, list) else [value]):
        raw = item if isinstance(item, dict) else {"path": item}
        entry = _Fields(fields.source, fields.service, (*fields.path, "env_file", index), raw)
        if not isinstance(raw.get("path"), str):
            entry.fail("`env_file` must be a path or a list of paths")
        if "format" in raw:
            entry.fail("votesync does not support `format` in `env_file`", "format", hint=FLATTEN)
        path = _path(raw["path"], directory, environment)
        if os.path.isfile(path):
            yield path
        elif os.path.exists(path) or entry.get("required", _boolean) is not False:
            entry.fail(f"there is no file {raw['path']}")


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


def _ports(fields: _Fields) -> tuple[Port, ...]:
    ports: dict[Port, None] = {}

    def add(item: Any) -> None:
        ports.update(dict.fromkeys(parse_ports(item)))
        if len(ports) > MAX_PORTS:
            fields.fail(f"it publishes more than {MAX_PORTS} ports", "ports")

    fields.items("ports", add)
    return tuple(ports)


def _build(fields: _Fields, directory: Path, environment: Mapping[str, str]) -> Build | None:
    value = fields.raw.get("build")
    if value is None or value == "":
        return None
    if isinstance(value, str):
        build = _Fields(fields.source, fields.service, (*fields.path, "build"), {"context": value})
    else:
        build = fields.inner("build")
    context = build.get("context", _text) or "."
    if _REMOTE_CONTEXT.match(context):
        hint = "Clone the repository, or build the image with `docker build` and name it under `image`."
        build.fail("votesync builds only from a directory on this machine", "context", hint=hint)
    if "dockerfile_inline" in build.raw:
        build.fail("votesync does not support `dockerfile_inline`", "dockerfile_inline", hint="Move it to a Dockerfile.")
    dockerfile = build.get("dockerfile", _text) or ""
    return Build(
        context=_path(context, directory, environment),
        args=_filled_from(environment, build.pairs("args")),
        dockerfile="" if dockerfile == "Dockerfile" else dockerfile,
        stage=build.get("target", _text) or "",
        network=build.get("network", _text) or "",
    )


def _logging(fields: _Fields) -> Logging | None:
    if not fields.raw:
        return None
    options = {name: value or "" for name, value in fields.pairs("options").items()}
    return Logging(fields.get("driver", _text) or "", options)


def _health_test(fields: _Fields) -> tuple[str, ...]:
    test = fields.raw.get("test")
    if isinstance(test, str):
        return "CMD-SHELL", test
    return fields.get("test", _texts) or ()


def _is_disabled(healthcheck: _Fields) -> bool:
    return bool(healthcheck.get("disable", _boolean)) or _health_test(healthcheck)[:1] == ("NONE",)


def _healthcheck(fields: _Fields) -> Healthcheck | None:
    if not fields.raw or _is_disabled(fields):
        return None
    readers = {"interval": _seconds, "timeout": _seconds, "start_period": _seconds, "retries": _number}
    given: dict[str, Any] = {key: value for key, convert in readers.items() if (value := fields.get(key, convert))}
    match _health_test(fields):
        case ():
            return Healthcheck((), **dict.fromkeys(readers, 0) | given)
        case ("CMD", program, *arguments):
            return Healthcheck((program, *arguments), **given)
        case ("CMD-SHELL", line, *_):
            return Healthcheck(("/bin/sh", "-c", line), **given)
    return fields.fail(f'`test` is {_shown(fields.raw["test"])}, but it must be a list such as ["CMD", "python", …]', "test")


def _depends_on(fields: _Fields, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the condition of each dependency, without optional ones that are not part of the project."""
    if not isinstance(fields.raw.get("depends_on"), dict):
        return dict.fromkeys(fields.get("depends_on", _texts) or (), "service_started")
    dependencies = fields.inner("depends_on")
    conditions = {}
    for name, raw in dependencies.raw.items():
        if not isinstance(raw, dict):
            dependencies.fail(f"{name} needs a `condition`", name)
        exists = name in fields.source.data["services"] and is_active(fields.source, name, environment)
        if exists or dependencies.inner(name).get("required", _boolean) is not False:
            conditions[name] = str(raw.get("condition", "service_started"))
    return conditions


def _mount(value: Any, directory: Path, environment: Mapping[str, str]) -> Mount:
    if isinstance(value, dict) and value.get("type") == "bind" and value.get("source") and value.get("target"):
        source = str(value["source"])
        target = str(value["target"])
        try:
            read_only = _boolean(value.get("read_only") or False)
        except ValueError:
            raise ValueError(f"one whose `read_only` is true or false, not {_shown(value['read_only'])}") from None
    elif isinstance(value, str) and (match := _MOUNT.match(value)):
        source = match[1]
        target = match[2]
        modes = [option for option in (match[3] or "").split(",") if option in {"ro", "rw"}]
        read_only = modes[-1:] == ["ro"]
    else:
        raise ValueError("directories on this machine, such as ./shared_data:/shared")
    return Mount(_path(source, directory, environment), posixpath.normpath(target), read_only)


def _path(text: str, directory: Path, environment: Mapping[str, str]) -> Path:
    """Return an absolute path as compose makes it: links stay in it, since it is part of what compose compares."""
    if text.partition("/")[0] == "~" and os.name == "posix" and environment.get("HOME"):
        text = environment["HOME"] + text[1:]
    return Path(os.path.normpath(directory / os.path.expanduser(text)))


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
