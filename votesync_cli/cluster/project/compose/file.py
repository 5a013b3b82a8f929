"""The compose file, the single source of truth. `render` writes it from a `ClusterSpec`; `load` reads it with its overrides.

The file works with docker-compose 1.29 and with compose v2, so it has no `version`, `name` or `start_interval`. Its first line
says that votesync wrote it and contains a digest of the rest, which reveals later edits.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Literal, get_args

from node_runtime.protocol.layout import SHARED_DIR_NAME, STATE_DIR_NAME
from votesync_cli.advice import format_command
from votesync_cli.cluster.project.compose.assumed_roles import assume_roles, describe_assumed_roles
from votesync_cli.cluster.project.compose.document import ComposeDocument, advise_to_flatten
from votesync_cli.cluster.project.compose.hand_written import find_start_obstacle, mark_custom_nodes
from votesync_cli.cluster.project.compose.ignored_keys import has_ignored_keys, notes_on_service
from votesync_cli.cluster.project.compose.images import mark_images
from votesync_cli.cluster.project.compose.missing_nodes import explain_inactive_nodes, explain_missing_nodes
from votesync_cli.cluster.project.compose.parser import collect_error, count_containers, is_active, is_node, read_service
from votesync_cli.cluster.project.compose.regeneration import advise_on_invalid_line
from votesync_cli.cluster.project.compose.sources import UTF16_BOMS, ComposeSources, normalize_newlines, read_bytes
from votesync_cli.cluster.project.compose.validation import (
    check_nodes,
    check_services,
    find_hand_written_problems,
    unknown_variables,
)
from votesync_cli.cluster.project.compose.variables import UnsetVariable, substitute_variables
from votesync_cli.cluster.project.node_kinds import decide_node_kind
from votesync_cli.cluster.project.node_source import hash_files, read_source
from votesync_cli.cluster.project.old_versions import add_version_guard
from votesync_cli.cluster.project.services import (
    LOG_DRIVER,
    LOG_OPTIONS,
    ComposeProject,
    NodeKind,
    Role,
    Service,
    abbreviate_names,
    describe_other_services,
)
from votesync_cli.cluster.project.spec import (
    BASE_IMAGE_VARIABLE,
    DEFAULT_BASE_IMAGE,
    MAX_CLUSTER_NAME,
    ClusterSpec,
    client_service_name,
    node_service_name,
    project_name,
)
from votesync_cli.errors import ComposeFileError, EnvironmentFault, UsageError

_HEADER = (
    "# Written by votesync, digest {digest}. Edit it as you like: `votesync up` and `docker compose up` run what it says.\n"
)
_HEADER_PATTERN = re.compile(r"# Written by votesync, digest ([0-9a-f]{16})\b")

_NAME_KEY = re.compile(r"""\bname["']?[ \t]*:""")
_NAME_LINE = re.compile(r"^name[ \t]*:.*$", re.MULTILINE)
_SURROGATE_PAIR = re.compile(r"\\u(d[89ab][0-9a-f]{2})\\u(d[c-f][0-9a-f]{2})")
_TRUE = frozenset({"1", "t", "true", "y", "yes", "on"})

# Top-level keys that have an effect only on the services that name their entries.
_RESOURCE_KEYS = frozenset({"configs", "models", "networks", "secrets", "volumes"})

_ROLES = get_args(Role)  # in the order in which services start

Authorship = Literal["ours", "edited", "foreign"]


def _digest(body: str) -> str:
    return hashlib.sha256(body.encode()).hexdigest()[:16]


def authorship(text: str) -> Authorship:
    """Return whether votesync wrote a compose file (ours), somebody edited it since (edited), or neither (foreign)."""
    first, _, body = text.partition("\n")
    match = _HEADER_PATTERN.match(first)
    if match is None:
        return "foreign"
    return "ours" if match[1] == _digest(body) else "edited"


def template_file(name: str = "compose.yml.j2") -> Path:
    """Return the path of a template, in the installed package or at the root of a checkout.

    Raises: EnvironmentFault if neither has it.
    """
    here = Path(__file__).resolve().parents[3]
    for directory in (here / "templates", here.parent / "templates"):
        if (directory / name).is_file():
            return directory / name
    raise EnvironmentFault(f"The template {name} is missing from this installation.", "Install votesync again.")


@cache
def _renderer() -> Callable[..., str]:
    """Compile the template, once: compiling is slower than rendering, and programs start many clusters in a row."""
    import jinja2  # here, since only `generate` and `up` need it, and `--help` must be quick
    from jinja2.utils import htmlsafe_json_dumps

    environment = jinja2.Environment(
        undefined=jinja2.StrictUndefined, trim_blocks=True, lstrip_blocks=True, keep_trailing_newline=True
    )
    environment.filters["literal"] = lambda value: htmlsafe_json_dumps(_escape_dollars(value))
    return environment.from_string(template_file().read_text(encoding="utf-8")).render


def render(spec: ClusterSpec, *, is_exposed: bool = False, is_compacted: bool = False, builders: Collection[str] = ()) -> str:
    """Return the text of the compose file for this cluster.

    If other machines can reach the cluster (`is_exposed`), reads without a token are turned off. `is_compacted` says that the
    journals have already deleted their first rounds, whatever `spec.keep` is now. If there are `builders`, only these
    services have `build`, and all services run one image, as in the files of 0.7.0.
    """
    settings = spec.settings()
    if is_compacted or spec.keep == "recent" or spec.generation > 0:
        settings = add_version_guard(settings)
    per_node = ["ID", "PORT", "CLUSTER_PORT"]  # the variables that differ from node to node
    if spec.has_links:
        environments = [spec.custom_node_environment(node) for node in range(spec.nodes)]
    else:
        environments = [spec.node_environment(node) for node in range(spec.nodes)]
    if spec.copies:
        per_node.append("SHARED_DIR")
    if is_exposed:
        environments[0].pop("OPEN_READS", None)
    clients = range(spec.client_count)
    body = _renderer()(
        spec=spec,
        image=_format_project_image(spec),
        builders=builders,
        shared_dir=SHARED_DIR_NAME,
        state_dir=STATE_DIR_NAME,
        log_driver=LOG_DRIVER,
        log_options=LOG_OPTIONS,
        settings=settings,
        node_command=spec.node_command,
        node_environment={name: value for name, value in environments[0].items() if name not in per_node},
        client_environment={name: value for name, value in spec.client_environment(0).items() if name != "ID"},
        links=spec.links_environment() if spec.has_links else None,
        nodes=[(node_service_name(node), {name: env[name] for name in per_node}) for node, env in enumerate(environments)],
        clients=[(client_service_name(client), node_service_name(client % spec.nodes), str(client)) for client in clients],
    )
    body = _SURROGATE_PAIR.sub(_escape_as_one_character, body)
    return _HEADER.format(digest=_digest(body)) + body


def _format_project_image(spec: ClusterSpec) -> str:
    """Return the image's name followed by the project's. docker-compose 1.29 does not set the variable, and gets a default."""
    if len(spec.cluster) >= MAX_CLUSTER_NAME:  # the project's name may be too long for a tag
        return f"{spec.image}-{spec.cluster}"
    return f"{spec.image}-${{COMPOSE_PROJECT_NAME:-{spec.cluster}}}"


def _escape_as_one_character(pair: re.Match[str]) -> str:
    """Turn JSON's escape of an emoji into that of YAML; docker compose refuses the former."""
    character = bytes.fromhex(pair[1] + pair[2]).decode("utf-16-be")
    return f"\\U{ord(character):08x}"


def _escape_dollars(value: object) -> object:
    """Escape `$` in strings, which compose would read as the start of a variable."""
    if isinstance(value, list):
        return list(map(_escape_dollars, value))
    return value.replace("$", "$$") if isinstance(value, str) else value


def load(sources: ComposeSources, project: str | None = None, text: str | None = None) -> ComposeProject:
    """Read a project's compose files. `project` overrides its name; `text` is used in place of the main file's content.

    Commands call `first_members.load_project`, which also looks at the project's data.

    Raises: UsageError if there is no such file, ComposeFileError if one is invalid, EnvironmentFault if it cannot be read.
    """
    texts = [read_text(sources.main) if text is None else text, *map(read_text, sources.files[1:])]
    name = _resolve_name(sources, project, texts)
    environment = {**sources.environment, "COMPOSE_PROJECT_NAME": name}
    try:
        files = zip((path.name for path in sources.files), texts, strict=True)
        source = ComposeDocument(*files, environment=environment)
        built = mark_images(source, _build_project(source, sources, name, environment, authorship(texts[0])))
        return _add_source_hash(_disable_faults_if_exposed(built))
    except ComposeFileError as error:
        if not error.has_own_hint and error.file == sources.main.name:  # `generate` rewrites only the first file
            error.hint = advise_on_invalid_line(sources.main, texts[0])
        raise


def load_flattened(
    sources: ComposeSources, name: str, texts: Sequence[str], flattened: str, others: Collection[str]
) -> ComposeProject:
    """Read what `docker compose config` has printed for a project whose files have these `texts`.

    The `others` have no role in the files themselves. One that inherits ID and PEERS is a node only if PEERS names it, since a
    tool may extend a node just for its image and its mounts. Raises: ComposeFileError.
    """
    environment = {**sources.environment, "COMPOSE_PROJECT_NAME": name}
    origin = None
    with contextlib.suppress(ComposeFileError):  # Compose reads more of YAML than votesync does
        origin = ComposeDocument(*zip((path.name for path in sources.files), texts, strict=True))
    source = ComposeDocument((sources.main.name, flattened), environment=environment, origin=origin)
    services = source.merge({"services": True}).get("services") or {}
    peers = " ".join(str((each.get("environment") or {}).get("PEERS")) for each in services.values())
    hosts = set(re.findall(r"[\w.-]+", peers))
    unnamed = [other for other in others if hosts.isdisjoint({other, services.get(other, {}).get("container_name")})]
    return replace(_build_project(source, sources, name, environment, "foreign", unnamed), composed_services=services)


def read_project_name(sources: ComposeSources, project: str | None = None) -> str:
    """Return the project's name by compose's rules. Missing and invalid files are ignored.

    Raises: UsageError.
    """
    try:
        return _resolve_name(sources, project, [read_text(path) for path in sources.files if path.exists()])
    except (ComposeFileError, EnvironmentFault):
        return _resolve_name(sources, project, ())


def _resolve_name(sources: ComposeSources, project: str | None, texts: Iterable[str]) -> str:
    written = ""
    for text in texts:
        written = _name_in_text(text, sources) or written
    return project_name(project, sources.environment, written or sources.directory.name)


def _name_in_text(text: str, sources: ComposeSources) -> str:
    """Return the `name` in a compose file, or "". In a damaged file its line is searched, so that `down` finds the project."""
    if not _NAME_KEY.search(text):
        return ""
    try:
        name = ComposeDocument((sources.main.name, text)).data.get("name")
    except ComposeFileError:
        line = _NAME_LINE.search(text)
        name = ComposeDocument((sources.main.name, line[0])).data.get("name") if line else None
    try:
        return substitute_variables(str(name or ""), sources.environment.get)
    except (UnsetVariable, ValueError):
        return ""  # reading the whole file reports this with its line


def read_text(path: Path) -> str:
    """Read a compose file, which may be UTF-8 or UTF-16.

    Raises: UsageError, EnvironmentFault, ComposeFileError.
    """
    try:
        data = read_bytes(path)
        # Windows PowerShell writes UTF-16 for `docker compose config > all.yml`.
        return normalize_newlines(data.decode("utf-16" if data.startswith(UTF16_BOMS) else "utf-8-sig"))
    except FileNotFoundError:
        raise UsageError(
            f"There is no {path}.", f"Change to the directory of your cluster, or start one here with {format_command('up')}."
        ) from None
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        hint = "Save it as UTF-8. To replace it, add --force to the options with which you generate the project."
        raise ComposeFileError(path.name, line, "the file is not UTF-8 text.", hint) from None
    except OSError as error:
        raise EnvironmentFault(
            f"{path} cannot be read: {error.strerror}.", "Fix its permissions, or choose another file with -f."
        ) from None


def _build_project(
    source: ComposeDocument,
    sources: ComposeSources,
    name: str,
    environment: Mapping[str, str],
    author: Authorship,
    no_nodes: Collection[str] = (),
) -> ComposeProject:
    obstacles = _check_top_level(source)
    names = source.list_service_names()
    active = [each for each in names if each in source.data["services"] and is_active(source, each, environment)]
    inactive = tuple(each for each in names if each not in active)
    inactive_nodes = [each for each in inactive if is_node(source, each, sources.directory, environment)]
    may_assume_roles = author == "foreign" and "nodes" not in source.settings and not inactive_nodes
    by_name = _read_services(source, active, sources.directory, environment, obstacles, may_assume_roles=may_assume_roles)
    services = [each for each in by_name.values() if each and not (each.role == "node" and each.name in no_nodes)]
    members = {service.name for service in services}
    others = tuple(each for each in active if each not in members)
    kind = decide_node_kind(services, source.settings, sources.directory / STATE_DIR_NAME)
    users = [each for each in services if kind.is_hand_written or not each.runs_votesync]
    switched_off = tuple(each for each in users if count_containers(source, each.name) == 0)
    services = mark_custom_nodes([each for each in services if each not in switched_off], kind, sources.directory)
    if obstacles and kind.has_admin_socket:
        raise obstacles[0]
    if not any(service.role == "node" for service in services):
        if inactive_nodes:
            error = explain_inactive_nodes(source, inactive_nodes)
        else:
            error = explain_missing_nodes(source, active, sources.directory, environment)
        error.other_services, error.inactive_services, error.inactive_nodes = others, inactive, tuple(inactive_nodes)
        raise error
    start_obstacle, warnings = _check_project(source, name, kind, services, others, obstacles)
    services = [replace(each, has_ignored_keys=bool(obstacles) or has_ignored_keys(source, each)) for each in services]
    limit_notes = []
    if start_obstacle is None:  # otherwise they would bury the reason why votesync cannot start the services
        limit_notes = [*_notes_on_services(source, services, sources.directory), *_notes_on_file(source, name, others)]
    services.sort(key=lambda service: (_ROLES.index(service.role), service.id))
    role_note = describe_assumed_roles(services)
    dependency_notes = list(_notes_on_dependencies(services, others))
    start_notes = [*dependency_notes, *limit_notes] if role_note else limit_notes
    needed = {each for service in services for each in service.depends_on} if role_note else set()  # Compose starts these
    others_note = describe_other_services([each for each in others if each not in needed])
    notes = sources.note, role_note, *dependency_notes, *limit_notes, others_note
    return ComposeProject(
        name=name,
        directory=sources.directory,
        file=sources.main,
        services=tuple(services),
        settings=source.settings,
        notes=tuple(filter(None, notes)),
        start_notes=tuple(start_notes) if kind.is_hand_written else (),
        warnings=tuple(warnings),
        python_image=environment.get(BASE_IMAGE_VARIABLE) or DEFAULT_BASE_IMAGE,
        other_services=others,
        inactive_services=inactive,
        switched_off=switched_off,
        overrides=sources.files[1:],
        is_found=sources.is_found,
        converts_windows_paths=environment.get("COMPOSE_CONVERT_WINDOWS_PATHS", "").lower() in _TRUE,
        node_kind=kind,
        start_obstacle=start_obstacle,
    )


def _check_top_level(source: ComposeDocument) -> list[ComposeFileError]:
    """Return the errors for the top-level keys that votesync cannot read. Raises: ComposeFileError without services."""
    obstacles: list[ComposeFileError] = []
    with collect_error(obstacles):
        if "include" in source.data:
            source.fail(("include",), "votesync does not read `include`.", advise_to_flatten())
    if not isinstance(source.data.get("services"), dict) or not source.data["services"]:
        raise obstacles[0] if obstacles else ComposeFileError(*source.locate(("services",)), "the file has no services.", "")
    return obstacles


def _read_services(
    source: ComposeDocument,
    names: Sequence[str],
    directory: Path,
    environment: Mapping[str, str],
    obstacles: list[ComposeFileError],
    *,
    may_assume_roles: bool,
) -> dict[str, Service | None]:
    """Return these services by name, with None for each that is neither a node nor a client."""
    by_name = {name: read_service(source, name, directory, environment, obstacles) for name in names}
    others = [name for name in names if by_name[name] is None]
    if any(service is not None and service.role != "client" for service in by_name.values()):
        return by_name | {
            name: read_service(source, name, directory, environment, obstacles, has_nodes=True) for name in others
        }
    if may_assume_roles:
        by_name.update(assume_roles(source, others, directory, environment, obstacles))
    return by_name


def _check_project(
    source: ComposeDocument,
    name: str,
    kind: NodeKind,
    services: Sequence[Service],
    others: Sequence[str],
    unread: Sequence[ComposeFileError],
) -> tuple[ComposeFileError | None, Sequence[str]]:
    """Raise the first error of a project. For unlinked nodes of the user's, return its `start_obstacle` and its `warnings`."""
    check_nodes(source, services)
    if not kind.has_admin_socket:
        problems = find_hand_written_problems(source, name, services, others)
        return find_start_obstacle(source, services, problems, unread), problems.warnings
    check_services(source, services, others)
    return None, ()


def _add_source_hash(project: ComposeProject) -> ComposeProject:
    """Make the source and the base image of a standalone project part of the configuration of the services that run them."""
    if project.source_dir is None:
        return project
    source_hash = hash_files({**read_source(project.source_dir), "base": project.base_image.encode()})
    services = []
    for service in project.services:
        runs_source = service.image == project.image or (service.build and service.build.context == project.source_dir)
        services.append(replace(service, source_hash=source_hash) if runs_source else service)
    return replace(project, services=tuple(services))


def _disable_faults_if_exposed(project: ComposeProject) -> ComposeProject:
    """Turn fault injection off if other machines can connect without TLS, unless it was explicitly enabled."""
    if not project.exposed_services or project.is_secured or project.settings.get("faults") is True:
        return project
    services = tuple(map(_without_faults, project.services))
    if services == project.services:
        return project
    note = f"Fault injection is off because other machines can reach {abbreviate_names(project.exposed_services)}."
    return replace(project, services=services, notes=(*project.notes, note))


def _without_faults(service: Service) -> Service:
    return replace(service, environment={name: value for name, value in service.environment.items() if name != "FAULTS"})


def _notes_on_dependencies(services: Sequence[Service], others: Iterable[str]) -> Iterator[str]:
    """Yield a note for each of the `others` that a node or a client depends on, whoever creates the containers."""
    for name in others:
        if dependent := next((service.name for service in services if name in service.depends_on), None):
            yield f"{dependent} depends on {name}, which you have to start with Compose: votesync does not wait for {name}."


def _notes_on_services(source: ComposeDocument, services: Iterable[Service], directory: Path) -> Iterator[str]:
    """Yield a note for each part of a service that votesync ignores; one for a line that several services share."""
    services_by_note: dict[tuple[str, int, str], list[str]] = {}
    read_own_source = cache(lambda: b"".join(read_source(directory).values()) if source.settings.get("standalone") else b"")
    for service in services:
        notes = list(notes_on_service(source, service))
        unread = [key for key in unknown_variables(service) if not _is_quoted_in(read_own_source(), key)]
        notes += [(("environment", key), f"the variable {key} has no effect.") for key in unread]
        for path, note in notes:
            file, line = source.locate(("services", service.name, *path))
            services_by_note.setdefault((file, line, note), []).append(service.name)
    for (file, line, note), names in services_by_note.items():
        other_count = len(set(names)) - 1
        more = f" and {other_count} more" if other_count else ""
        yield f"{file}:{line}: {names[0]}{more}: {note}"


def _is_quoted_in(code: bytes, variable: str) -> bool:
    """Return whether source code has the name of a variable as a string, and so may read it."""
    return any(f"{quote}{variable}{quote}".encode(errors="replace") in code for quote in "\"'")


def _notes_on_file(source: ComposeDocument, name: str, others: Collection[str]) -> Iterator[str]:
    """Yield a note for each top-level key that votesync ignores, and for each variable that is not set.

    What only the `others` can use gets no note.
    """
    default_network = {"default": {"name": f"{name}_default"}}  # as `docker compose config` writes it
    for key, value in source.data.items():
        if key in {"services", "version", "name"} or key.startswith("x-"):
            continue
        if key == "networks" and value == default_network:
            continue
        changes_default_network = key == "networks" and isinstance(value, dict) and "default" in value
        if others and key in _RESOURCE_KEYS and not changes_default_network:
            continue
        file, line = source.locate((key,))
        yield f"{file}:{line}: votesync ignores `{key}`."
    for variable, (file, line) in source.find_unset_variables(others).items():
        yield f"{file}:{line}: the variable {variable} is not set, so it is empty."
