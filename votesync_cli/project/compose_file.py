"""The compose file, the single source of truth: `render` writes it from a `ClusterSpec`, `load` reads it, and those over it.

The file works with docker-compose 1.29 and with compose v2, so it has no `version`, `name` or `start_interval`. Its first
line says that votesync wrote it and contains a digest of the rest, which reveals later edits.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Literal, get_args

from votesync_cli.errors import ComposeFileError, EnvironmentFault, UsageError
from votesync_cli.project import merging
from votesync_cli.project.checks import check_services, unknown_variables
from votesync_cli.project.document import FLATTEN, MEND, Document
from votesync_cli.project.reader import is_active, read_service, unread
from votesync_cli.project.services import ComposeProject, Role, Service
from votesync_cli.project.sources import ComposeSources
from votesync_cli.project.spec import ClusterSpec, client_service, node_service, project_name

_HEADER = (
    "# Written by votesync, digest {digest}. Edit it as you like: `votesync up` and `docker compose up` run what it says.\n"
)
_WRITTEN = re.compile(r"# Written by votesync, digest ([0-9a-f]{16})\b")

_NAMED = re.compile(r"^name[ \t]*:.*$", re.MULTILINE)

_ROLES = get_args(Role)  # in the order in which services start

Authorship = Literal["ours", "edited", "foreign"]


def _digest(body: str) -> str:
    return hashlib.sha256(body.encode()).hexdigest()[:16]


def authorship(text: str) -> Authorship:
    """Whether votesync wrote a compose file (ours), somebody edited it since (edited), or neither (foreign)."""
    first, _, body = text.partition("\n")
    match = _WRITTEN.match(first)
    if match is None:
        return "foreign"
    return "ours" if match[1] == _digest(body) else "edited"


def template_file(name: str = "compose.yml.j2") -> Path:
    """The path of a template, in the installed package or at the root of a checkout.

    Raises: EnvironmentFault where neither has it.
    """
    here = Path(__file__).resolve().parent.parent
    for directory in (here / "templates", here.parent / "templates"):
        if (directory / name).is_file():
            return directory / name
    raise EnvironmentFault(f"The template {name} is missing from this installation.", "Install votesync again.")


@cache
def _renderer() -> Callable[..., str]:
    """The template, compiled once: that takes longer than to fill it in, and programs start one `Cluster` after another."""
    import jinja2  # here, since only `generate` and `up` need it, and `--help` must be quick

    environment = jinja2.Environment(
        undefined=jinja2.StrictUndefined, trim_blocks=True, lstrip_blocks=True, keep_trailing_newline=True
    )
    return environment.from_string(template_file().read_text(encoding="utf-8")).render


def render(spec: ClusterSpec) -> str:
    """The text of the compose file for this cluster."""
    foreign = spec.is_foreign
    environments = [(spec.foreign_environment if foreign else spec.node_environment)(node) for node in range(spec.nodes)]
    own = ["ID", "PORT", "CLUSTER_PORT", *(["PEERS"] if foreign else []), *(["SHARED_DIR"] if spec.copies else [])]
    clients = range(spec.client_count)
    body = _renderer()(
        spec=spec,
        settings={name: _escaped(value) for name, value in spec.settings().items()},
        node_command=[_escaped(word) for word in spec.node_command],
        node_environment={name: value for name, value in environments[0].items() if name not in own},
        client_environment={name: value for name, value in spec.client_environment(0).items() if name != "ID"},
        links=spec.links_environment() if foreign else None,
        nodes=[(node_service(node), {name: env[name] for name in own}) for node, env in enumerate(environments)],
        clients=[(client_service(client), node_service(client % spec.nodes), str(client)) for client in clients],
    )
    return _HEADER.format(digest=_digest(body)) + body


def _escaped(value: object) -> object:
    """A text with `$` as compose wants it."""
    return value.replace("$", "$$") if isinstance(value, str) else value


def load(sources: ComposeSources, project: str | None = None, text: str | None = None) -> ComposeProject:
    """Read a project's compose files. `project` is its name if it was given one; `text` is what the first file will say.

    Raises: UsageError if there is no such file, ComposeFileError if one is invalid, EnvironmentFault if it cannot be read.
    """
    texts = [read_text(sources.main) if text is None else text, *map(read_text, sources.files[1:])]
    name = _name(sources, project, texts)
    environment = {**sources.environment, "COMPOSE_PROJECT_NAME": name}
    source = Document(*zip((path.name for path in sources.files), texts, strict=True), environment=environment)
    return _guarded(_project(source, sources, name, environment))


def name_in(sources: ComposeSources, project: str | None = None) -> str:
    """The name of a project by compose's rules, whether it has files or not; those that are damaged do not count.

    Raises: UsageError.
    """
    try:
        return _name(sources, project, [read_text(path) for path in sources.files if path.exists()])
    except (ComposeFileError, EnvironmentFault):
        return _name(sources, project, ())


def _name(sources: ComposeSources, project: str | None, texts: Iterable[str]) -> str:
    lines = [match[0] for text in texts if (match := _NAMED.search(text))]
    written = [Document((sources.main.name, line), environment=sources.environment).data["name"] for line in lines]
    return project_name(project, sources.environment, str(next(filter(None, reversed(written)), sources.directory.name)))


def read_text(path: Path) -> str:
    """The text of the file.

    Raises: UsageError, EnvironmentFault, ComposeFileError.
    """
    try:
        return path.read_text(encoding="utf-8-sig")
    except FileNotFoundError:
        raise UsageError(
            f"There is no {path}.", "Change to the directory of your cluster, or start one here with `votesync up`."
        ) from None
    except UnicodeDecodeError:
        raise ComposeFileError(path.name, 1, "the file is not UTF-8 text.", MEND) from None
    except OSError as error:
        raise EnvironmentFault(
            f"{path} cannot be read: {error.strerror}.", "Fix its permissions, or choose another file with -f."
        ) from None


def _project(source: Document, sources: ComposeSources, name: str, environment: Mapping[str, str]) -> ComposeProject:
    if "include" in source.data:
        source.fail(("include",), "votesync does not read `include`.", FLATTEN)
    if not isinstance(source.data.get("services"), dict) or not source.data["services"]:
        source.fail(("services",), "the file has no services.")
    active = [service for service in source.data["services"] if is_active(source, service, environment)]
    services = [read_service(source, service, sources.directory, environment) for service in active]
    check_services(source, services)
    ignored = ("{}:{}: {}".format(*source.place(path), what) for path, what in _unused(source, services, name))
    notes = tuple(filter(None, (sources.note, *ignored)))
    services.sort(key=lambda service: (_ROLES.index(service.role), service.id))
    return ComposeProject(name, sources.directory, sources.main, tuple(services), source.settings, notes, sources.files[1:])


def _guarded(project: ComposeProject) -> ComposeProject:
    """Turn fault injection off in a cluster that strangers can use, unless it was asked for."""
    services = tuple(map(_without_faults, project.services))
    if project.exposed is None or project.is_secured or project.settings.get("faults") is True or services == project.services:
        return project
    note = f"Fault injection is off because other machines can reach {project.exposed.name}."
    return replace(project, services=services, notes=(*project.notes, note))


def _without_faults(service: Service) -> Service:
    return replace(service, environment={name: value for name, value in service.environment.items() if name != "FAULTS"})


def _unused(source: Document, services: Iterable[Service], name: str) -> Iterator[tuple[merging.Path, str]]:
    """The parts of the file that votesync ignores."""
    for service in services:
        for key in unread(source, service.name):
            yield ("services", service.name, key), f"{service.name}: votesync ignores `{key}`."
        for key in unknown_variables(service):
            yield ("services", service.name, "environment", key), f"{service.name}: the variable {key} has no effect."
    network = {"default": {"name": f"{name}_default"}}  # as `docker compose config` writes it
    for key, value in source.data.items():
        if key not in {"services", "version", "name"} and not key.startswith("x-") and (key, value) != ("networks", network):
            yield (key,), f"votesync ignores `{key}`."
