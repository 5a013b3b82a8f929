"""Converts the services of a compose file from YAML to `Service`; each error names its line.

Only what votesync acts on is read. `ignored_keys` finds the rest, so that no edit is silently dropped. Of a service that is
neither a node nor a client, only enough is merged and read to know that.
"""

import contextlib
import os
import posixpath
import re
import shlex
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from votesync_cli.cluster.project.compose import merging
from votesync_cli.cluster.project.compose.document import ComposeDocument, advise_to_flatten
from votesync_cli.cluster.project.compose.limits import MAX_COMMAND_CHARACTERS, MAX_PORTS
from votesync_cli.cluster.project.compose.ports import parse_ports
from votesync_cli.cluster.project.compose.scalars import format_scalar
from votesync_cli.cluster.project.compose.sources import read_env_file
from votesync_cli.cluster.project.dependencies import JOINED, LINKED, STARTED
from votesync_cli.cluster.project.node_kinds import role_of_command
from votesync_cli.cluster.project.services import Build, Healthcheck, Logging, Mount, Port, Role, Service
from votesync_cli.cluster.project.upgrade import upgrade_build
from votesync_cli.errors import ComposeFileError, VotesyncError
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.durations import parse_duration

_SIZE = re.compile(r"(\d{1,19}(?:\.\d+)?)\s*([kmgt]?)i?b?\Z", re.IGNORECASE)
_FACTOR = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}
_BOOLEANS = {"true": True, "yes": True, "on": True, "y": True, "false": False, "no": False, "off": False, "n": False}
_REMOTE_CONTEXT = re.compile(r"[a-z][a-z-]+://|git@|github\.com/")
_QUOTED = re.compile(r"""\\.|'[^']*'|"(?:[^"\\]|\\.)*\"""", re.DOTALL)
_MOUNT = re.compile(r"((?:[./~]|[A-Za-z]:[\\/])[^:]*):(/[^:]*)(?::([^:]*))?\Z")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*\Z")
_NO_IMAGE = "has no `image` and no `build`"
_DECLARED_ROLES = "node", "client", "other"
_UNLIMITED = -1
_LONGEST_DURATION = 2**63 / 1e9  # seconds; the Docker Engine counts nanoseconds in 64 bits


# --- values: each function converts a YAML value, or raises a ValueError that says what was expected ---


def _parse_string(value: Any) -> str:
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise ValueError("a string")
    return format_scalar(value)


def _parse_bool(value: Any) -> bool:
    if not isinstance(value, bool | str) or str(value).lower() not in _BOOLEANS:
        raise ValueError("true or false")
    return _BOOLEANS[str(value).lower()]


def _parse_strings(value: Any) -> tuple[str, ...]:
    items = [value] if isinstance(value, str) else value
    if not isinstance(items, list) or not all(isinstance(item, str | int | float) for item in items):
        raise ValueError("a list of strings")
    return tuple(map(format_scalar, items))


def _parse_unique_names(value: Any) -> tuple[str, ...]:
    """Parse a list in which a later item replaces an earlier one of the same name."""
    return tuple({item.partition("=")[0]: item for item in _parse_strings(value)}.values())


def _parse_distinct(value: Any) -> tuple[str, ...]:
    return tuple(dict.fromkeys(_parse_strings(value)))


def shell_operator(command: Any) -> str:
    """Return the first unquoted `;`, `&`, `|`, `<` or `>` of a command that is written as one string, or ""."""
    if not isinstance(command, str):
        return ""
    match = re.search(r"[;&|<>]", _QUOTED.sub("", command))
    return match[0] if match else ""


def _parse_command(value: Any) -> tuple[str, ...]:
    if not isinstance(value, str):
        return _parse_strings(value)
    if len(value) > MAX_COMMAND_CHARACTERS:
        raise ValueError(f"a list, or at most {MAX_COMMAND_CHARACTERS:,} characters")
    try:
        return tuple(shlex.split(value))
    except ValueError as error:
        raise ValueError(f"words separated by blanks ({error})") from None


def _parse_seconds(value: Any) -> float:
    needs_unit = isinstance(value, str) and value != "0"
    seconds = parse_duration(str(value).strip(), bare="" if needs_unit else "s")
    if seconds is None or seconds > _LONGEST_DURATION:
        raise ValueError("a duration such as 500ms or 1m30s")
    return seconds


def _parse_number(value: Any) -> int:
    if isinstance(value, bool) or not str(value).isdecimal():
        raise ValueError("a whole number")
    return int(value)


def _parse_pids_limit(value: Any) -> int:
    return _UNLIMITED if str(value) == str(_UNLIMITED) else _parse_number(value)


def _parse_size(value: Any) -> int:
    if str(value) == str(_UNLIMITED):
        return 0  # the Docker Engine's value for no limit
    match = _SIZE.match(str(value).strip())
    if isinstance(value, bool) or match is None:
        raise ValueError("a size such as 512m")
    return int(float(match[1]) * _FACTOR[match[2].lower()])


def _parse_mapping(value: Any) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ValueError("a mapping")
    return value


def _parse_pairs(value: Any) -> dict[str, Any]:
    """Parse a mapping or a list of NAME=value. A bare name gets None."""
    mapping = merging.pairs_to_mapping(value)
    if not isinstance(mapping, dict):
        raise ValueError("a mapping or a list of NAME=value")
    return mapping


def _parse_hosts(value: Any) -> tuple[str, ...]:
    """Parse a mapping of names to addresses, or a list of name:address or name=address, into the Docker Engine's syntax."""
    if not isinstance(value, dict):
        return tuple(item.replace("=", ":", 1) for item in _parse_distinct(value))
    return tuple(f"{name}:{address}" for name, addresses in value.items() for address in _parse_strings(addresses))


# Keys that map directly to the field of `Service` with the same name, and their parsers.
_SIMPLE_KEYS: dict[str, Callable[[Any], Any]] = {
    "command": _parse_command,
    "image": _parse_string,
    "user": _parse_string,
    "cap_add": _parse_unique_names,
    "cap_drop": _parse_unique_names,
    "security_opt": _parse_distinct,
    "tmpfs": _parse_unique_names,
    "read_only": _parse_bool,
    "init": _parse_bool,
    "pids_limit": _parse_pids_limit,
    "mem_limit": _parse_size,
    "stop_grace_period": _parse_seconds,
    "restart": _parse_string,
    "working_dir": _parse_string,
    "userns_mode": _parse_string,
    "extra_hosts": _parse_hosts,
}
SERVICE_KEYS = frozenset(
    {
        *_SIMPLE_KEYS,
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
BUILD_KEYS = frozenset({"context", "args", "dockerfile", "target", "network"})
CLUSTER_SERVICE: merging.Selection = {
    **dict.fromkeys(SERVICE_KEYS, True),
    "build": dict.fromkeys(BUILD_KEYS, True),
    "networks": True,
    "pull_policy": True,
    "x-votesync": True,
}
_NAMESPACE_KEYS = "network_mode", "ipc", "pid"  # these may say `service:NAME`
_ROLE_KEYS: merging.Selection = dict.fromkeys(("command", "environment", "env_file", "x-votesync"), True)


# --- one service ---


class _Fields:
    """One mapping in a service, read key by key. Every method raises ComposeFileError for an invalid value."""

    def __init__(self, source: ComposeDocument, service: str, path: merging.KeyPath, raw: Mapping[str, Any]) -> None:
        self.source = source
        self.service = service
        self.path = path
        self.raw = raw

    def fail(self, problem: str, *path: str | int, hint: str = "") -> NoReturn:
        """Report an error at `path` in this mapping."""
        self.source.fail((*self.path, *path), f"{self.service}: {problem}.", hint)

    def get[T](self, key: str, convert: Callable[[Any], T]) -> T | None:
        """Return the converted value of a key, or None if it is absent or null."""
        value = self.raw.get(key)
        if value is None:
            return None
        return self.convert(convert, value, key)

    def items[T](self, key: str, convert: Callable[[Any], T]) -> tuple[T, ...]:
        """Return the items of a list, each converted separately."""
        value = self.raw.get(key)
        if value is not None and not isinstance(value, list):
            self.fail(f"`{key}` is {_describe_value(value)}, but it must be a list", key)
        return tuple(self.convert(convert, item, key, index) for index, item in enumerate(value or ()))

    def pairs(self, key: str) -> dict[str, str | None]:
        """Return a mapping or a list of NAME=value as a mapping of strings."""
        mapping = self.get(key, _parse_pairs) or {}
        for name, value in mapping.items():
            if isinstance(value, dict | list):
                self.fail(f"{name} under `{key}` is {_describe_value(value)}, but it must be a string or a number", key, name)
        return {name: None if value is None else format_scalar(value) for name, value in mapping.items()}

    def inner(self, key: str) -> _Fields:
        """Return the nested mapping under `key`, or an empty one."""
        return _Fields(self.source, self.service, (*self.path, key), self.get(key, _parse_mapping) or {})

    def convert[T](self, convert: Callable[[Any], T], value: Any, *path: str | int) -> T:
        """Return the converted value, which is at `path` in this mapping."""
        try:
            return convert(value)
        except ValueError as error:
            self.fail(f"`{path[0]}` is {_describe_value(value)}, but it must be {error}", *path)


@contextlib.contextmanager
def collect_error(errors: list[ComposeFileError]) -> Iterator[None]:
    """End the block at a ComposeFileError, and add that to `errors` instead of raising it."""
    try:
        yield
    except ComposeFileError as error:
        errors.append(error)


def read_service(
    source: ComposeDocument,
    name: str,
    directory: Path,
    environment: Mapping[str, str],
    obstacles: list[ComposeFileError],
    *,
    has_nodes: bool = False,
    has_declared_file: bool = False,
) -> Service | None:
    """Read one service. Return None if it is not part of the cluster.

    Relative paths start from `directory`; `environment` supplies variables that have no value. Only its ID is needed to look
    at a service. Whatever else cannot be read is left out, and its error is added to `obstacles`. `role: node` counts only if
    the project `has_nodes` already, since `assumed_roles` numbers the nodes of any other. If it `has_declared_file`,
    ID and PEERS do not count either.

    Raises: ComposeFileError.
    """
    raw = source.merge_service(name, _ROLE_KEYS)
    path = ("services", name)
    if not isinstance(raw, dict):
        source.fail(path, f"{name} is {_describe_value(raw)}, but a service has to be a mapping.")
    fields = _Fields(source, name, path, raw)
    own_role = role_of_command(_read_command_words(fields))
    declared = None if own_role else read_declared_role(source, name)
    role = own_role or _find_users_role(fields, declared, directory, environment, has_nodes=has_nodes)
    if has_declared_file and role == "node" and not own_role:
        role = None
    has_program = not raw.keys().isdisjoint({"image", "build", "extends", "provider"})
    if role is None:
        if not has_program:  # such as an override for a node that is gone
            fields.fail(_NO_IMAGE)
        return None
    if not _NAME.match(name):
        source.fail(path, f"{name!r} is not a valid service name.", "Use letters, digits, _ . and -.")
    fields = _Fields(source, name, path, source.merge_service(name, CLUSTER_SERVICE))
    if not (fields.raw.get("image") or fields.raw.get("build") not in (None, "") or "extends" in raw):
        fields.fail(_NO_IMAGE)
    values = _read_values(fields, directory, environment, obstacles)
    if obstacles and own_role in ("node", "links"):  # only votesync starts these
        raise obstacles[0]
    if declared == "client":
        return _make_users_client(name, values)
    return Service(name, role, 0 if role == "links" else _read_id(fields, values["environment"]), **values)


def read_as_client(
    source: ComposeDocument, name: str, directory: Path, environment: Mapping[str, str], obstacles: list[ComposeFileError]
) -> Service:
    """Read a service that has no role as if it were a client of the user's. The arguments are those of `read_service`.

    Raises: ComposeFileError.
    """
    fields = _Fields(source, name, ("services", name), source.merge_service(name, CLUSTER_SERVICE))
    return _make_users_client(name, _read_values(fields, directory, environment, obstacles))


def _make_users_client(name: str, values: Mapping[str, Any]) -> Service:
    text = values["environment"].get("ID", "")
    return Service(name, "client", int(text) if is_id(text) else 0, runs_votesync=False, **values)


def _read_values(
    fields: _Fields, directory: Path, environment: Mapping[str, str], obstacles: list[ComposeFileError]
) -> dict[str, Any]:
    """Return the fields of a `Service` that its keys set. A key that cannot be read adds an error to `obstacles`."""
    readers: dict[str, Callable[[], Any]] = {
        **{key: partial(fields.get, key, convert) for key, convert in _SIMPLE_KEYS.items()},
        "build": lambda: _read_build(fields, directory, environment),
        "environment": lambda: _read_environment(fields, directory, environment),
        "ports": lambda: _read_ports(fields),
        "labels": lambda: {key: value or "" for key, value in fields.pairs("labels").items()},
        "healthcheck": lambda: _read_healthcheck(fields.inner("healthcheck")),
        "disables_healthcheck": lambda: _is_disabled(fields.inner("healthcheck")),
        "logging": lambda: _read_logging(fields.inner("logging")),
        "depends_on": lambda: _read_depends_on(fields, environment),
        "aliases": lambda: _read_aliases(fields),
        "has_stop_settings": lambda: "stop_grace_period" in fields.raw or "pre_stop" in fields.raw,
    }
    with collect_error(obstacles):
        fields.source.require_valid_values(fields.service)
    values: dict[str, Any] = {}
    for key, read in readers.items():
        with collect_error(obstacles):
            values[key] = read()
    with collect_error(obstacles):
        values.update(_read_mounts(fields, directory, environment, obstacles))
    separator = "_" if environment.get("COMPOSE_COMPATIBILITY", "").lower() in {"1", "t", "true"} else "-"
    values["image"] = values.get("image") or f"{environment['COMPOSE_PROJECT_NAME']}{separator}{fields.service}"
    values.setdefault("environment", _fill_from(environment, fields.pairs("environment")))
    values["command"] = values.get("command") or ()
    return {key: value for key, value in values.items() if value is not None}


def is_active(source: ComposeDocument, name: str, environment: Mapping[str, str]) -> bool:
    """Return whether a service is part of the project: it has no profiles, or COMPOSE_PROFILES names one of them."""
    profiles = read_profiles(source, name)
    enabled = {profile.strip() for profile in environment.get("COMPOSE_PROFILES", "").split(",")}
    return not profiles or not enabled.isdisjoint({*profiles, "*"})


def read_profiles(source: ComposeDocument, name: str) -> tuple[str, ...]:
    """Return the profiles of a service. Raises: ComposeFileError."""
    raw = source.merge_service(name, {"profiles": True})
    if not isinstance(raw, dict) or not raw.get("profiles"):
        return ()
    return _Fields(source, name, ("services", name), raw).get("profiles", _parse_strings) or ()


def is_node(source: ComposeDocument, name: str, directory: Path, environment: Mapping[str, str]) -> bool:
    """Return whether a service runs the built-in node, or has ID and PEERS. Nothing else of it has to be valid."""
    if name not in source.data["services"]:
        return False
    with suppress_and_log(ComposeFileError):  # reported if the service is part of the project
        raw = source.merge_service(name, _ROLE_KEYS)
        fields = _Fields(source, name, ("services", name), raw)
        role = role_of_command(_read_command_words(fields))
        declared = None if role else read_declared_role(source, name)
        return (role or _find_users_role(fields, declared, directory, environment, has_nodes=False)) == "node"
    return False


def _read_aliases(fields: _Fields) -> tuple[str, ...]:
    if not isinstance(fields.raw.get("networks"), dict):
        return ()
    return fields.inner("networks").inner("default").get("aliases", _parse_distinct) or ()


def _read_environment(fields: _Fields, directory: Path, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of a service: those of its files, then its own. A null value unsets one of a file."""
    given = fields.pairs("environment")
    own = _fill_from(environment, given)
    variables = dict(own)
    for path in dict.fromkeys(_env_files(fields, directory, environment)):
        variables = read_env_file(path, {**own, **environment}, variables)
    return {name: value for name, value in (variables | own).items() if name in own or name not in given}


def _fill_from(environment: Mapping[str, str], given: Mapping[str, str | None]) -> dict[str, str]:
    """Return the pairs. A name without a value gets its value from the environment, or is left out."""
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
            entry.fail("votesync does not support `format` in `env_file`", "format", hint=advise_to_flatten())
        path = to_absolute_path(raw["path"], directory, environment)
        if os.path.isfile(path):
            yield path
        elif os.path.exists(path) or entry.get("required", _parse_bool) is not False:
            entry.fail(f"there is no file {raw['path']}")


def _read_command_words(fields: _Fields) -> tuple[str, ...]:
    with suppress_and_log(ComposeFileError):  # reported later, if the service is one of the cluster's
        return fields.get("command", _parse_command) or ()
    return tuple(re.findall(r"\w+", str(fields.raw["command"])))


def read_declared_role(source: ComposeDocument, name: str) -> str | None:
    """Return the `role` under a service's `x-votesync`: node, client, or other for a service that is left to Compose.

    Raises: ComposeFileError.
    """
    fields = _Fields(source, name, ("services", name), source.merge_service(name, {"x-votesync": True}))
    if not isinstance(fields.raw.get("x-votesync"), dict):
        return None
    declaration = fields.inner("x-votesync")
    role = declaration.get("role", _parse_string)
    if role not in (None, *_DECLARED_ROLES):
        declaration.fail(f"its `role` is {role!r}", "role", hint="A role is `node`, `client` or `other`.")
    if role in ("node", "client") and (count := count_containers(source, name)) > 1:
        hint = f"Write a service for each {role}, or remove `role: {role}`, so that the service is left to Compose."
        fields.fail(f"a declared {role} has one container, not {count}", "x-votesync", hint=hint)
    return role


def count_containers(source: ComposeDocument, name: str) -> int:
    """Return how many containers Compose gives a service. It is left to Compose to refuse a value that is no number."""
    raw = source.merge_service(name, {"scale": True, "deploy": {"replicas": True}})
    deploy = raw.get("deploy")
    counts = raw.get("scale"), deploy.get("replicas") if isinstance(deploy, dict) else None
    return next((int(str(count)) for count in counts if is_id(str(count))), 1)


def _find_users_role(
    fields: _Fields, declared: str | None, directory: Path, environment: Mapping[str, str], *, has_nodes: bool
) -> Role | None:
    """Return the role of a program of the user's: the `declared` one, or else "node" if it has ID and PEERS."""
    if declared == "other":
        return None
    if declared == "client":
        return "client"
    if declared == "node" and has_nodes:
        return "node"
    variables = set(fields.pairs("environment"))
    with suppress_and_log(VotesyncError):  # reported later, if the service is a node
        variables.update(_read_environment(fields, directory, environment))
    return "node" if {"ID", "PEERS"} <= variables else None


def _read_id(fields: _Fields, variables: Mapping[str, str]) -> int:
    text = variables.get("ID", "")
    if not is_id(text):
        fields.source.require_valid_values(fields.service)  # a variable that is not set may be the reason
        problem = f"its ID is {text!r}" if "ID" in variables else "it has no ID"
        fields.fail(problem, "environment", "ID", hint="Give each service a unique whole number, starting from 0.")
    return int(text)


def is_id(text: str) -> bool:
    """Return whether the value of a variable can be the number of a node or a client."""
    return text.isascii() and text.isdigit() and len(text) < 10


def _read_ports(fields: _Fields) -> tuple[Port, ...]:
    ports: dict[Port, None] = {}

    def add(item: Any) -> None:
        ports.update(dict.fromkeys(parse_ports(item)))
        if len(ports) > MAX_PORTS:
            fields.fail(f"it publishes more than {MAX_PORTS} ports", "ports")

    fields.items("ports", add)
    return tuple(ports)


def _read_build(fields: _Fields, directory: Path, environment: Mapping[str, str]) -> Build | None:
    if "extends" in fields.raw:
        fields.fail("votesync does not read `extends`", "extends", hint=advise_to_flatten())
    value = fields.raw.get("build")
    if value is None or value == "":
        return None
    if isinstance(value, str):
        build = _Fields(fields.source, fields.service, (*fields.path, "build"), {"context": value})
    else:
        build = fields.inner("build")
    context = build.get("context", _parse_string) or "."
    if _REMOTE_CONTEXT.match(context):
        hint = "Clone the repository, or build the image with `docker build` and name it under `image`."
        build.fail("votesync builds only from a directory on this machine", "context", hint=hint)
    if "dockerfile_inline" in build.raw:
        build.fail("votesync does not support `dockerfile_inline`", "dockerfile_inline", hint="Move it to a Dockerfile.")
    dockerfile = build.get("dockerfile", _parse_string) or ""
    written = Build(
        context=to_absolute_path(context, directory, environment),
        args=_fill_from(environment, build.pairs("args")),
        dockerfile="" if dockerfile == "Dockerfile" else dockerfile,
        stage=build.get("target", _parse_string) or "",
        network=build.get("network", _parse_string) or "",
    )
    return upgrade_build(written)


def _read_logging(fields: _Fields) -> Logging | None:
    if not fields.raw:
        return None
    options = {name: value or "" for name, value in fields.pairs("options").items()}
    return Logging(fields.get("driver", _parse_string) or "", options)


def _read_health_test(fields: _Fields) -> tuple[str, ...]:
    test = fields.raw.get("test")
    if isinstance(test, str):
        return "CMD-SHELL", test
    return fields.get("test", _parse_strings) or ()


def _is_disabled(healthcheck: _Fields) -> bool:
    return bool(healthcheck.get("disable", _parse_bool)) or _read_health_test(healthcheck)[:1] == ("NONE",)


def _read_healthcheck(fields: _Fields) -> Healthcheck | None:
    if not fields.raw or _is_disabled(fields):
        return None
    readers = {"interval": _parse_seconds, "timeout": _parse_seconds, "start_period": _parse_seconds, "retries": _parse_number}
    given: dict[str, Any] = {key: value for key, convert in readers.items() if (value := fields.get(key, convert))}
    match _read_health_test(fields):
        case ():
            from_image = dict.fromkeys(readers, 0)  # 0 keeps the image's setting
            return Healthcheck((), **(from_image | given))
        case ("CMD", program, *arguments):
            return Healthcheck((program, *arguments), **given)
        case ("CMD-SHELL", line, *_):
            return Healthcheck(("/bin/sh", "-c", line), **given)
    actual = _describe_value(fields.raw["test"])
    return fields.fail(f'`test` is {actual}, but it must be a list such as ["CMD", "python", …]', "test")


def read_dependencies(source: ComposeDocument, name: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the `depends_on` of a service of any role, with what Compose adds for the other keys that name a service."""
    conditions: dict[str, str] = {}
    with suppress_and_log(ComposeFileError):  # reported by whoever starts the service
        raw = source.merge_service(name, dict.fromkeys(("depends_on", "links", "volumes_from", *_NAMESPACE_KEYS), True))
        fields = _Fields(source, name, ("services", name), raw if isinstance(raw, dict) else {})
        conditions = _read_depends_on(fields, environment)
        modes = [str(fields.raw.get(key)) for key in _NAMESPACE_KEYS]
        shared = [mode.removeprefix("service:") for mode in modes if mode.startswith("service:")]
        for link in fields.items("links", str):
            conditions.setdefault(link.partition(":")[0], LINKED)
        for reference in (*shared, *fields.items("volumes_from", str)):
            conditions.setdefault(reference.partition(":")[0], JOINED)
    return conditions


def _read_depends_on(fields: _Fields, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the condition of each dependency, without optional ones that are not part of the project."""
    if not isinstance(fields.raw.get("depends_on"), dict):
        return dict.fromkeys(fields.get("depends_on", _parse_strings) or (), STARTED)
    dependencies = fields.inner("depends_on")
    conditions = {}
    for name, raw in dependencies.raw.items():
        if not isinstance(raw, dict):
            dependencies.fail(f"{name} needs a `condition`", name)
        exists = name in fields.source.data["services"] and is_active(fields.source, name, environment)
        if exists or dependencies.inner(name).get("required", _parse_bool) is not False:
            conditions[name] = str(raw.get("condition", STARTED))
    return conditions


def _read_mounts(
    fields: _Fields, directory: Path, environment: Mapping[str, str], obstacles: list[ComposeFileError]
) -> dict[str, Any]:
    """Return the fields of a `Service` that `volumes` sets. A volume that is no path of this machine adds to `obstacles`."""
    mounts = {}
    required = {}
    others = []
    for index, item in enumerate(fields.items("volumes", lambda item: item)):
        try:
            mount = fields.convert(lambda value: parse_mount(value, directory, environment), item, "volumes", index)
            long_form = _Fields(fields.source, fields.service, (*fields.path, "volumes", index), item)
            is_required = isinstance(item, dict) and long_form.inner("bind").get("create_host_path", _parse_bool) is False
            mounts[mount.target] = mount
            required[mount.target] = is_required
        except ComposeFileError as error:
            obstacles.append(error)
            others.append(str(item.get("source") or item.get("target")) if isinstance(item, dict) else str(item))
    required_paths = tuple(mount.source for target, mount in mounts.items() if required[target])
    return {"volumes": tuple(mounts.values()), "other_volumes": tuple(others), "required_paths": required_paths}


def parse_mount(value: Any, directory: Path, environment: Mapping[str, str]) -> Mount:
    """Parse an item of `volumes`. Raises: ValueError unless it names a path of this machine."""
    if isinstance(value, dict) and value.get("type") == "bind" and value.get("source") and value.get("target"):
        source = str(value["source"])
        target = str(value["target"])
        try:
            read_only = _parse_bool(value.get("read_only") or False)
        except ValueError:
            raise ValueError(f"one whose `read_only` is true or false, not {_describe_value(value['read_only'])}") from None
    elif isinstance(value, str) and (match := _MOUNT.match(value)):
        source = match[1]
        target = match[2]
        modes = [option for option in (match[3] or "").split(",") if option in {"ro", "rw"}]
        read_only = modes[-1:] == ["ro"]  # the last mode counts
    else:
        raise ValueError("directories on this machine, such as ./shared_data:/shared")
    return Mount(to_absolute_path(source, directory, environment), posixpath.normpath(target), read_only)


def to_absolute_path(text: str, directory: Path, environment: Mapping[str, str]) -> Path:
    """Return an absolute path as compose makes it: symlinks are not resolved, because compose compares the path."""
    if text.partition("/")[0] == "~" and os.name == "posix" and environment.get("HOME"):
        text = environment["HOME"] + text[1:]
    return Path(os.path.normpath(directory / os.path.expanduser(text)))


def _describe_value(value: object) -> str:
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
