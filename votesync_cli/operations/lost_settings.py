"""Finds the settings of a cluster whose compose file is gone: in the services that exist, and in the record of its last run."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from node_runtime.errors import ConfigError
from node_runtime.protocol.config import TUNABLES, read_tunable
from votesync_cli.cluster.engines.base import Creation, ServiceState
from votesync_cli.cluster.engines.existing import ExistingServices, describe_other_containers
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.compose.file import authorship, read_text
from votesync_cli.cluster.project.node_kinds import names_custom_node, names_runtime
from votesync_cli.cluster.project.node_source import PACKAGE
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject, Role
from votesync_cli.cluster.project.spec import (
    CLIENT_VARIABLES,
    LOOPBACK,
    OPTIONS,
    SETTINGS,
    ClusterSpec,
    format_option,
    node_service_name,
)
from votesync_cli.errors import UsageError
from votesync_cli.evidence.runs import store
from votesync_cli.output.advice import format_command, format_retry
from votesync_cli.output.progress import Notice, print_warning
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log


@dataclass(frozen=True, slots=True)
class LostFile:
    """What is left of a cluster whose compose file is gone. The defaults say that nothing is."""

    members: int = 0  # how many nodes the journals are for
    last_settings: Mapping[str, Any] = field(default_factory=dict)  # with which the last run began
    last_clients: int = 0
    services: Sequence[ServiceState] = ()
    settings: Mapping[str, Any] = field(default_factory=dict)  # of the services; empty if no generated file describes them
    copy: Path | None = None  # the file, as their run has recorded it

    @property
    def edited_text(self) -> str | None:
        """The text of the copy, if the user has edited a generated file."""
        text = "" if self.copy is None else read_text(self.copy)
        return text if authorship(text) == "edited" else None

    def is_described_by(self, project: ComposeProject) -> bool:
        """Return whether a project has exactly these services, as they were created."""
        hashes = {each.name: each.config_hash for each in project.services}
        return hashes == {each.service: each.config_hash for each in self.services}

    def describe_settings(self, spec: ClusterSpec, requested: Collection[str]) -> Iterator[Notice]:
        """Yield what becomes of the cluster's settings in a new file for `spec`."""
        if self.settings:
            yield from _describe_continued_settings(self, spec, requested)
        elif self.members and (changes := "; ".join(_list_reset_settings(self, spec, requested))):
            yield Notice("warning", f"The compose file of the existing data is gone, so the defaults apply: {changes}.")

    def refuse(self, path: Path) -> UsageError:
        """Return the error for an `up` that would replace the user's services with generated ones."""
        copy = "" if self.copy is None else f" (their run has a copy: {relative_to_cwd(self.copy)})"
        return UsageError(
            f"There is no {path}, and the services that exist were created from a file that votesync cannot write again.",
            f"Put it back{copy}, or name it with --file. Otherwise {format_command('down')} removes them, and"
            f" {format_retry('up --force')} replaces them with generated ones.",
        )


def find_lost_file(project: ComposeProject, existing: ExistingServices, *, is_node_given: bool) -> LostFile:
    """Return what the data and the services say about their file. With `is_node_given`, an option names the nodes' program.

    Raises: VotesyncError.
    """
    lost = LostFile(journals.count_present_members(project), services=existing.services)
    if runs := store.project_runs(project) or store.all_runs(project.paths.runs):  # the directory may be renamed
        lost = replace(lost, last_settings=read_run_settings(runs[-1]), last_clients=_count_last_clients(runs[-1]))
    if not existing.services:
        if existing.other_containers:
            print_warning(describe_other_containers(project.name, existing.other_containers))
        return lost
    run = store.current_run(project)
    recorded = read_run_settings(run)
    copy = run.path / store.COMPOSE if run is not None and (run.path / store.COMPOSE).is_file() else None
    if not _can_be_generated(existing, copy, is_node_known=is_node_given or names_custom_node(recorded)):
        return replace(lost, copy=copy)
    settings = _count_services(recorded, existing.services, lost.members)
    return replace(lost, copy=copy, settings=_update_settings(settings, existing, project))


def _can_be_generated(existing: ExistingServices, copy: Path | None, *, is_node_known: bool) -> bool:
    """Return whether a generated file can describe the services, whose run may have a `copy` of their file."""
    nodes = [each for each in existing.services if each.role == "node"]
    has_known_program = is_node_known or all(names_runtime(each.command) for _, each in _list_creations(existing, "node"))
    has_generated_names = all(node.service == node_service_name(node.id) for node in nodes)
    return has_known_program and has_generated_names and (copy is None or authorship(read_text(copy)) != "foreign")


def _list_creations(existing: ExistingServices, role: Role) -> list[tuple[int, Creation]]:
    known = [each for each in existing.services if each.service in existing.creations]
    return [(each.id, existing.creations[each.service]) for each in known if each.role == role]


def has_run_from_other_file(project: ComposeProject) -> bool:
    """Return whether the last cluster of a project with a pinned file is known to have had other settings than those."""
    runs = store.project_runs(project)
    recorded = read_run_settings(runs[-1] if runs else None)
    initial = journals.initial_member_count(project.state_dir)
    is_resized = journals.count_present_members(project) not in (0, initial)
    return bool(recorded) and (not recorded.get("pinned") or is_resized)


def read_run_settings(run: store.Run | None) -> Mapping[str, Any]:
    """Return the settings with which a run began. Empty without a run, and for a hand-written file."""
    settings = None if run is None else store.read_json(run.path / store.SETTINGS).get("cluster")
    return settings if isinstance(settings, dict) else {}


def _count_services(recorded: Mapping[str, Any], services: Sequence[ServiceState], members: int) -> dict[str, Any]:
    """Return the settings of a run with the present numbers of nodes and clients. A run goes on when these change."""
    settings = {name: value for name, value in recorded.items() if name != "pinned"}
    nodes = max([members, *(each.id + 1 for each in services if each.role == "node")])
    clients = max((each.id + 1 for each in services if each.role == "client"), default=0)
    settings["nodes"] = nodes or settings.get("nodes", SETTINGS["nodes"].default)
    settings["clients"] = None if clients == settings["nodes"] and settings.get("clients") is None else clients
    return settings


def _update_settings(settings: dict[str, Any], existing: ExistingServices, project: ComposeProject) -> dict[str, Any]:
    """Return the settings of a run with what the services were created with."""
    nodes = _list_creations(existing, "node")
    with suppress_and_log(ConfigError, ValueError):  # a variable of an edited file, with which its service cannot run
        if not names_custom_node(settings):
            built_in = [(node, creation) for node, creation in nodes if names_runtime(creation.command)]
            settings |= _select_common([_read_node_settings(*each, settings) for each in built_in])
        is_standalone = any("VOTESYNC_STANDALONE" in creation.environment for _, creation in nodes)
        if is_standalone and (project.directory / PACKAGE).is_dir():  # the variable is the image's, which may be another's
            settings["standalone"] = True
        settings |= _select_common([_read_client_settings(creation) for _, creation in _list_creations(existing, "client")])
    return settings


def _select_common(rows: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the settings on which all services agree. Any other comes from an edit or an override file."""
    return {name: value for row in rows[:1] for name, value in row.items() if all(each.get(name) == value for each in rows)}


def _read_node_settings(node: int, creation: Creation, recorded: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings that a built-in node shows. Where several would give the same node, the `recorded` ones stay."""
    environment = creation.environment
    settings = {tunable.name: read_tunable(environment, variable) for variable, tunable in TUNABLES.items()}
    settings["copies"] = environment.get("FILE") == "copies"
    if "CLUSTER" in environment:
        settings["cluster"] = environment["CLUSTER"]
    if not recorded.keys() & {"publish", "listen"} and creation.port is not None:
        settings["publish"] = creation.port.published - node
        settings["listen"] = None if creation.port.host == LOOPBACK else creation.port.host or "0.0.0.0"
    is_local = str(settings.get("listen", recorded.get("listen")) or LOOPBACK).startswith("127.")
    has_tls = "TLS_CERT" in environment
    settings["tls"] = has_tls and (is_local or bool(recorded.get("tls")))
    settings["insecure"] = not has_tls and (not is_local or bool(recorded.get("insecure")))
    has_faults = "FAULTS" in environment
    if has_faults != (has_tls or is_local):
        settings["faults"] = has_faults
    return settings


def _read_client_settings(creation: Creation) -> dict[str, Any]:
    environment = creation.environment
    settings: dict[str, Any] = {"rate": float(environment["RATE"]) if "RATE" in environment else None}
    for name, variable in CLIENT_VARIABLES.items():
        default: Any = OPTIONS[name].default
        settings[name] = type(default)(environment.get(variable, default))
    return settings


def _describe_continued_settings(lost: LostFile, spec: ClusterSpec, requested: Collection[str]) -> Iterator[Notice]:
    """Yield the notices for a file that is written again for the services that exist."""
    names = [name for name in OPTIONS if name in ("nodes", "clients") or getattr(spec, name) != OPTIONS[name].default]
    flags = _format_settings({name: getattr(spec, name) for name in names if name not in requested})
    note = f"The compose file of the cluster was lost, so the settings of its services continue{flags and ': '}{flags}."
    if spec.standalone:
        note += " They still run the project's own source."
    yield Notice("note", note)
    if lost.copy is not None and lost.edited_text:
        yield Notice(
            "warning", f"The new file lacks your other edits of the lost one, which are in {relative_to_cwd(lost.copy)}."
        )


def _list_reset_settings(lost: LostFile, spec: ClusterSpec, requested: Collection[str]) -> list[str]:
    """Return what changes, although no option asks for it, if the data is continued with the defaults."""
    recorded = lost.last_settings
    was_exposed = not str(recorded.get("listen") or LOOPBACK).startswith("127.")
    was_secured = recorded.get("tls") or (was_exposed and not recorded.get("insecure"))
    lacks_tls = not spec.is_secured and {"tls", "insecure"}.isdisjoint(requested)
    is_resized = lost.members != spec.nodes and "nodes" not in requested
    adds_clients = spec.client_count > lost.last_clients and "clients" not in requested
    others = [name for name in OPTIONS if name in recorded and name not in {"tls", "nodes", "clients", *requested}]
    ended = _format_settings({name: recorded[name] for name in others if recorded[name] != getattr(spec, name)})
    cases = (
        (lacks_tls and was_secured, "TLS is turned off"),
        (lacks_tls and not recorded, "there is no TLS (no run has recorded whether there was)"),
        (is_resized, f"the cluster goes from {lost.members} to {plural(spec.nodes, 'node')}"),
        (adds_clients, f"{plural(spec.client_count, 'client')} will write test messages into the file"),
        (recorded.get("standalone") and not spec.standalone, "the nodes no longer run the project's own source"),
        (ended, f"these settings end: {ended}"),
    )
    return [change for applies, change in cases if applies]


def _count_last_clients(run: store.Run) -> int:
    """Return how many clients a run had at its end, or else at its beginning."""
    return sum(row["role"] == "client" for row in run.services) if run.services else run.clients


def _format_settings(settings: Mapping[str, Any]) -> str:
    """Return the settings as options, TLS first."""
    names = sorted(settings, key=lambda name: name != "tls")
    return " ".join(format_option(name, settings[name]) for name in names if settings[name] is not None)
