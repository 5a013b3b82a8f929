"""Finds the settings of a cluster whose compose file is gone: in the services that exist, and in the record of its last run."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from node_runtime.errors import ConfigError
from node_runtime.protocol.config import TUNABLES, read_tunable
from votesync_cli.advice import format_command, format_retry
from votesync_cli.cluster.engines.base import Creation, ServiceState
from votesync_cli.cluster.engines.existing import ExistingServices, describe_other_containers, find_existing_services
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.compose.file import authorship, read_text
from votesync_cli.cluster.project.node_kinds import names_custom_node, names_runtime
from votesync_cli.cluster.project.node_source import PACKAGE
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject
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
from votesync_cli.progress import print_progress
from votesync_cli.result import plural


@dataclass(frozen=True, slots=True)
class LostFile:
    """What is known of the compose file from which the existing `services` were created.

    `settings` are empty if no generated file describes them. `copy` is the file as their run has recorded it.
    """

    services: Sequence[ServiceState]
    settings: Mapping[str, Any] = field(default_factory=dict)
    copy: Path | None = None

    @property
    def edited_text(self) -> str | None:
        """The text of the copy, if the user has edited a generated file."""
        text = "" if self.copy is None else read_text(self.copy)
        return text if authorship(text) == "edited" else None

    def is_described_by(self, project: ComposeProject) -> bool:
        """Return whether a project has exactly these services, as they were created."""
        hashes = {each.name: each.config_hash for each in project.services}
        return hashes == {each.service: each.config_hash for each in self.services}

    def refuse(self, path: Path) -> UsageError:
        """Return the error for an `up` that would replace the user's services with generated ones."""
        copy = "" if self.copy is None else f" (their run has a copy: {relative_to_cwd(self.copy)})"
        return UsageError(
            f"There is no {path}, and the services that exist were created from a file that votesync cannot write again.",
            f"Put it back{copy}, or name it with --file. Otherwise {format_command('down')} removes them, and"
            f" {format_retry('up --force')} replaces them with generated ones.",
        )


def find_lost_file(project: ComposeProject, engine: str | None, requested: Mapping[str, Any]) -> LostFile | None:
    """Return what the services of a project say about their file, or None if there are none. `requested` has the options.

    Raises: VotesyncError.
    """
    existing = find_existing_services(project, engine)
    if not existing.services:
        if existing.other_containers:
            print_progress(f"warning: {describe_other_containers(project.name, existing.other_containers)}")
        return None
    run = store.current_run(project)
    recorded = read_run_settings(run)
    copy = run.path / store.COMPOSE if run is not None and (run.path / store.COMPOSE).is_file() else None
    nodes = [each for each in existing.services if each.role == "node"]
    commands = [existing.creations[node.service].command for node in nodes if node.service in existing.creations]
    has_known_program = all(map(names_runtime, commands)) or names_custom_node(recorded) or names_custom_node(requested)
    has_generated_names = all(node.service == node_service_name(node.id) for node in nodes)
    if not (has_known_program and has_generated_names) or (copy is not None and authorship(read_text(copy)) == "foreign"):
        return LostFile(existing.services, copy=copy)
    return LostFile(existing.services, _update_settings(recorded, existing, project), copy)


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


def _update_settings(recorded: Mapping[str, Any], existing: ExistingServices, project: ComposeProject) -> dict[str, Any]:
    """Return the settings of a run with what the services show. A run goes on when nodes are added or clients change."""
    by_role = {role: [each for each in existing.services if each.role == role] for role in ("node", "client")}
    settings = {name: value for name, value in recorded.items() if name != "pinned"}
    members = max([journals.count_present_members(project), *(node.id + 1 for node in by_role["node"])])
    settings["nodes"] = members or settings.get("nodes", SETTINGS["nodes"].default)
    clients = max((client.id + 1 for client in by_role["client"]), default=0)
    settings["clients"] = None if clients == settings["nodes"] and settings.get("clients") is None else clients
    creations = {
        role: [(each.id, existing.creations[each.service]) for each in services if each.service in existing.creations]
        for role, services in by_role.items()
    }
    try:
        built_in = [(node, creation) for node, creation in creations["node"] if names_runtime(creation.command)]
        if not names_custom_node(settings):
            settings |= _select_common([_read_node_settings(*each, settings) for each in built_in])
        is_standalone = any("VOTESYNC_STANDALONE" in creation.environment for _, creation in creations["node"])
        if is_standalone and (project.directory / PACKAGE).is_dir():  # the variable is the image's, which may be another's
            settings["standalone"] = True
        return settings | _select_common([_read_client_settings(creation) for _, creation in creations["client"]])
    except (ConfigError, ValueError):  # a variable of an edited file, with which its service could not run either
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


def describe_continued_settings(lost: LostFile, spec: ClusterSpec, requested: Collection[str]) -> str:
    """Return the note for a file that is written again for the services that exist."""
    names = [name for name in OPTIONS if name in ("nodes", "clients") or getattr(spec, name) != OPTIONS[name].default]
    flags = _format_settings({name: getattr(spec, name) for name in names if name not in requested})
    note = f"note: The compose file of the cluster was lost, so the settings of its services continue{flags and ': '}{flags}."
    if spec.standalone:
        note += " They still run the project's own source."
    if lost.copy is not None and lost.edited_text:
        note += f"\nwarning: The new file lacks your other edits of the lost one, which are in {relative_to_cwd(lost.copy)}."
    return note


def describe_reset_settings(project: ComposeProject, spec: ClusterSpec, requested: Collection[str]) -> str:
    """Return the warning for data that is about to be continued without its compose file, or "" if nothing changes."""
    members = journals.count_present_members(project)
    if not members:
        return ""
    runs = store.project_runs(project) or store.all_runs(project.state_dir / store.RUNS)  # the directory may be renamed
    recorded = dict(read_run_settings(runs[-1] if runs else None))
    changes = []
    was_exposed = not str(recorded.get("listen") or LOOPBACK).startswith("127.")
    was_secured = recorded.get("tls") or (was_exposed and not recorded.get("insecure"))
    if not spec.is_secured and "tls" not in requested and "insecure" not in requested:
        if was_secured:
            changes.append("TLS is turned off")
        elif not recorded:
            changes.append("there is no TLS (no run has recorded whether there was)")
    if members != spec.nodes and "nodes" not in requested:
        changes.append(f"the cluster goes from {members} to {plural(spec.nodes, 'node')}")
    clients = _count_last_clients(runs[-1]) if runs else 0
    if spec.client_count > clients and "clients" not in requested:
        changes.append(f"{plural(spec.client_count, 'client')} will write test messages into the file")
    if recorded.get("standalone") and not spec.standalone:
        changes.append("the nodes no longer run the project's own source")
    others = [name for name in OPTIONS if name in recorded and name not in {"tls", "nodes", "clients", *requested}]
    if flags := _format_settings({name: recorded[name] for name in others if recorded[name] != getattr(spec, name)}):
        changes.append(f"these settings end: {flags}")
    if not changes:
        return ""
    return f"warning: The compose file of the existing data is gone, so the defaults apply: {'; '.join(changes)}."


def _count_last_clients(run: store.Run) -> int:
    """Return how many clients a run had at its end, or else at its beginning."""
    return sum(row["role"] == "client" for row in run.services) if run.services else run.clients


def _format_settings(settings: Mapping[str, Any]) -> str:
    """Return the settings as options, TLS first."""
    names = sorted(settings, key=lambda name: name != "tls")
    return " ".join(format_option(name, settings[name]) for name in names if settings[name] is not None)
