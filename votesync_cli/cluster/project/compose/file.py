"""The compose file, the single source of truth. `render` writes it from a `ClusterSpec`; `load` reads it with its overrides.

The file works with docker-compose 1.29 and with compose v2, so it has no `version`, `name` or `start_interval`. Its first line
says that votesync wrote it and contains a digest of the rest, which reveals later edits.
"""

import hashlib
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Literal, get_args

import webencodings
lazy import jinja2
lazy from jinja2.utils import htmlsafe_json_dumps

from node_runtime.protocol.layout import SHARED_DIR_NAME
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.hand_written import find_start_obstacle
from votesync_cli.cluster.project.compose.ignored_keys import has_ignored_keys
from votesync_cli.cluster.project.compose.images import mark_images
from votesync_cli.cluster.project.compose.notes import list_ignored_parts, list_notes
from votesync_cli.cluster.project.compose.peer_names import map_given_names
from votesync_cli.cluster.project.compose.regeneration import advise_on_invalid_line
from votesync_cli.cluster.project.compose.roles import Roles, assign_roles
from votesync_cli.cluster.project.compose.sources import ComposeSources, normalize_newlines, read_bytes
from votesync_cli.cluster.project.compose.validation import (
    check_nodes,
    check_services,
    find_hand_written_problems,
)
from votesync_cli.cluster.project.compose.variables import UnsetVariable, substitute_variables
from votesync_cli.cluster.project.declared_file import IGNORED_NOTE
from votesync_cli.cluster.project.node_source import hash_files, read_source
from votesync_cli.cluster.project.services import (
    LOG_DRIVER,
    LOG_OPTIONS,
    OUTPUT_VARIABLE,
    ComposeProject,
    Role,
    Service,
    abbreviate_names,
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
from votesync_cli.output.advice import format_command
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

_HEADER = (
    "# Written by votesync, digest {digest}. Edit it as you like: `votesync up` and `docker compose up` run what it says.\n"
)
_HEADER_PATTERN = re.compile(r"# Written by votesync, digest ([0-9a-f]{16})\b")

_NAME_KEY = re.compile(r"""\bname["']?[ \t]*:""")
_NAME_LINE = re.compile(r"^name[ \t]*:.*$", re.MULTILINE)
_SURROGATE_PAIR = re.compile(r"\\u(d[89ab][0-9a-f]{2})\\u(d[c-f][0-9a-f]{2})")
_TRUE = frozenset({"1", "t", "true", "y", "yes", "on"})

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
    environment = jinja2.Environment(
        undefined=jinja2.StrictUndefined, trim_blocks=True, lstrip_blocks=True, keep_trailing_newline=True
    )
    environment.filters["literal"] = lambda value: htmlsafe_json_dumps(_escape_dollars(value))
    return environment.from_string(template_file().read_text(encoding="utf-8")).render


def render(spec: ClusterSpec, *, is_exposed: bool = False) -> str:
    """Return the text of the compose file for this cluster.

    If other machines can reach the cluster (`is_exposed`), reads without a token are turned off.
    """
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
        shared_dir=SHARED_DIR_NAME,
        paths=StatePaths.of(Path()),
        log_driver=LOG_DRIVER,
        log_options=LOG_OPTIONS,
        settings=spec.settings(),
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

    Commands call `loading.load_project`, which also looks at the project's data.

    Raises: UsageError if there is no such file, ComposeFileError if one is invalid, EnvironmentFault if it cannot be read.
    """
    overrides = [sources.upgraded.get(path) or read_text(path) for path in sources.files[1:]]
    texts = [read_text(sources.main) if text is None else text, *overrides]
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
    with suppress_and_log(ComposeFileError):  # Compose reads more of YAML than votesync does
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
    with suppress_and_log(ComposeFileError, EnvironmentFault):
        return _resolve_name(sources, project, [read_text(path) for path in sources.files if path.exists()])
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
        log_suppressed_error()
        line = _NAME_LINE.search(text)
        name = ComposeDocument((sources.main.name, line[0])).data.get("name") if line else None
    with suppress_and_log(UnsetVariable, ValueError):
        return substitute_variables(str(name or ""), sources.environment.get)
    return ""  # reading the whole file reports this with its line


def read_text(path: Path) -> str:
    """Read a compose file, which may be UTF-8 or UTF-16.

    Raises: UsageError, EnvironmentFault, ComposeFileError.
    """
    try:
        # Windows PowerShell writes UTF-16 for `docker compose config > all.yml`.
        text, _ = webencodings.decode(read_bytes(path), "utf-8", "strict")
        return normalize_newlines(text)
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
    roles = assign_roles(source, sources, environment, is_foreign=author == "foreign", no_nodes=no_nodes)
    start_obstacle, warnings = _check_project(source, name, roles, sources.directory)
    services = [replace(each, has_ignored_keys=bool(roles.unread) or has_ignored_keys(source, each)) for each in roles.services]
    # Beside an obstacle, these notes would bury the reason why votesync cannot start the services.
    ignored = [] if start_obstacle else list_ignored_parts(source, name, sources.directory, services, roles.others)
    services.sort(key=lambda service: (_ROLES.index(service.role), service.id))
    notes, start_notes = list_notes(services, roles.others, ignored, roles.declared_file)
    if environment.get(OUTPUT_VARIABLE) and not roles.declared_file:
        notes.append(IGNORED_NOTE)
    return ComposeProject(
        name=name,
        directory=sources.directory,
        file=sources.main,
        services=tuple(services),
        settings=source.settings,
        notes=tuple(filter(None, (sources.note, *notes))),
        start_notes=tuple(start_notes) if roles.kind.is_hand_written else (),
        warnings=tuple(warnings),
        python_image=environment.get(BASE_IMAGE_VARIABLE) or DEFAULT_BASE_IMAGE,
        other_services=roles.others,
        dependencies=roles.dependencies,
        given_names=map_given_names(source),
        inactive_services=roles.inactive,
        switched_off=roles.switched_off,
        overrides=sources.files[1:],
        upgraded_overrides=sources.upgraded,
        is_found=sources.is_found,
        converts_windows_paths=environment.get("COMPOSE_CONVERT_WINDOWS_PATHS", "").lower() in _TRUE,
        node_kind=roles.kind,
        declared_file=roles.declared_file,
        start_obstacle=start_obstacle,
    )


def _check_project(
    source: ComposeDocument, name: str, roles: Roles, directory: Path
) -> tuple[ComposeFileError | None, Sequence[str]]:
    """Raise the first error of a project. For unlinked nodes of the user's, return its `start_obstacle` and its `warnings`."""
    check_nodes(source, roles.services)
    if not roles.kind.has_admin_socket:
        problems = find_hand_written_problems(source, name, roles.services, roles.others, directory, roles.declared_file)
        return find_start_obstacle(source, roles.services, problems, roles.unread), problems.warnings
    check_services(source, roles.services, roles.others)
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
