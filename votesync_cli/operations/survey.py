"""Looks at a project's files and services, for the decision in `cluster/project/state.py`. Nothing here changes them.

Nodes check their own journals when they start, so the journals are read only if something else looks wrong.
"""

import contextlib
import os
from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Literal

from node_runtime.file_system import file_size
from node_runtime.output_lock import REFUSING
from node_runtime.recovery.quorum import Quorum
from votesync_cli.chaos.inject import read_stored_faults
from votesync_cli.cluster.deploy.recreation import Cause, find_recreations
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import inspect_hosts
from votesync_cli.cluster.engines.base import ACTIVE_STATES, Engine, NodeStatus, ServiceState, State
from votesync_cli.cluster.engines.journal_facts import find_journal_place
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.project import journals, ownership, recovery, uploads
from votesync_cli.cluster.project.compose.file import authorship, read_text
from votesync_cli.cluster.project.journal_place import Place
from votesync_cli.cluster.project.node_kinds import names_custom_node
from votesync_cli.cluster.project.project_files import describe_broken_link, find_broken_link, relative_to_cwd
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.cluster.project.state import EngineChange, Intent, ProjectDiagnosis, Survey, decide_state
from votesync_cli.errors import VotesyncError
from votesync_cli.operations.draft import read_last_run_settings
from votesync_cli.operations.hard_links import has_hard_linked_journals
from votesync_cli.output.advice import format_command
from votesync_cli.output.escapes import escape_codes
from votesync_cli.output.progress import print_warning
from votesync_cli.result import plural
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.majority import is_majority
lazy from votesync_cli.operations.recovery.remains import Remains, find_compacted_bytes, read_remains

_STATUS_TIMEOUT = 2.0  # seconds
_REFUSED_DATA = 1  # the exit code of a node that cannot use its journal or the file


def diagnose_project(
    engine: Engine,
    project: ComposeProject,
    *,
    observed: Sequence[ServiceState] | None = None,
    statuses: Sequence[NodeStatus] | None = None,
    thorough: bool = False,
    remains: Remains | None = None,
) -> ProjectDiagnosis:
    """Survey a project, and return its state. What the caller has already looked up is not looked up again.

    Unless `observed` comes from `observe_with_hashes`, the state `OUTDATED` means nothing. With `thorough` or `remains`, every
    journal is read, and a node whose journal has any problem counts as lost.

    Raises: VotesyncError.
    """
    if observed is None:
        observed = engine.observe_with_hashes(project)
    if statuses is None:
        can_answer = project.node_kind.is_built_in and _find_nodes(observed, {"running"})
        statuses = query_node_statuses(engine, project, _STATUS_TIMEOUT) if can_answer else ()
    survey = _survey_files(project, observed)
    survey = _survey_other_users(survey, engine, project, observed, statuses)
    survey = _survey_services(survey, project, observed, statuses)
    survey = _survey_faults(survey, project, observed, statuses)
    if survey.foreign_data or survey.broken_link:
        return decide_state(survey)
    if swarm := inspect_hosts(engine, project):
        if swarm.is_later and swarm.other_directory:
            is_foreign = find_journal_place(project, engine).is_foreign
            survey = replace(survey, later_directory=escape_codes(str(swarm.other_directory)), can_take_over=not is_foreign)
        return decide_state(_survey_for_hosts(survey, engine, project, observed, remains))
    if not observed and project.node_kind.is_built_in:
        place = find_journal_place(project)
        if remains is None and place is Place.WAITING:  # `up` takes the journals back
            return decide_state(survey)
        if place is Place.HOSTS:
            survey = _survey_former_hosts(survey, engine, project)
    return decide_state(_survey_journals(survey, engine, project, observed, remains, thorough=thorough))


def warn_of_unfit_journals(project: ComposeProject) -> set[Literal["votesync", "compose"]]:
    """Print a warning if plain Compose could not continue the project's data with its compose file.

    Returns the programs whose `up` can continue it. No engine is asked, and no journal is read beyond its state file.
    """
    if journals.runs_on_swarm(project):
        return {"votesync"}
    diagnosis = decide_state(replace(_survey_files(project, ()), available=len(project.nodes)))
    members = journals.count_present_members(project)
    if diagnosis.prevents(Intent.WAIT):
        print_warning(str(diagnosis))
        return set()
    if members not in {0, len(project.nodes)}:
        print_warning(
            f"The journals belong to a cluster of {plural(members, 'node')}, and `docker compose up` cannot change its"
            f" members. Run {format_command('up')} once, which does, or start over with {format_command('up --fresh')}."
        )
        return {"votesync"}
    return {"votesync", "compose"}


def _survey_files(project: ComposeProject, observed: Sequence[ServiceState]) -> Survey:
    """Return what the compose file says, and which files exist."""
    longest = max([project.output, *journals.find_outputs(project)], key=file_size)
    generation_hint = recovery.generation_hint(project)
    is_saved = project.file.exists()
    lost = journals.find_lost_journals(project)
    voters = tuple(node.id for node in project.nodes)
    quorum = Quorum(voters, tuple(voter for voter in voters if voter not in lost))
    return Survey(
        foreign_data=ownership.find_foreign_data(project),
        broken_link=_survey_links(project),
        is_hard_linked=has_hard_linked_journals(project),
        name=project.name,
        nodes=len(project.nodes),
        is_saved=is_saved,
        keeps_journals=project.node_kind.is_built_in,
        has_copies=project.has_copies,
        is_resized=project.members_changed,
        is_updated_by_up=bool(generation_hint) and is_saved and authorship(read_text(project.file)) == "ours",
        generation_hint=generation_hint,
        is_recovery_prepared=recovery.RecoveryDir(project).plan.exists(),
        is_recovery_unfinished=recovery.is_installation_begun(project),
        is_written_by_votesync=journals.has_votesync_data(project) and not _ran_custom_nodes(project, observed),
        file=str(relative_to_cwd(longest)),
        file_size=file_size(longest),
        has_journals=not all(map(journals.is_fresh, project.nodes)),
        members=journals.count_members(project),
        has_majority=quorum.is_reached,
        lost=lost,
        is_compacted=project.node_kind.is_built_in and journals.is_compacted(project.state_dir),
    )


def _survey_links(project: ComposeProject) -> tuple[str, str] | None:
    """Describe a link that leads nowhere. Nodes create a missing file, if its directory is there."""
    for path in ownership.list_data_paths(project):
        link = find_broken_link(path)
        if link is not None and not (link.name == OUTPUT_FILE and os.path.isdir(os.path.dirname(os.path.realpath(link)))):
            return describe_broken_link(link)
    return None


def _ran_custom_nodes(project: ComposeProject, observed: Sequence[ServiceState]) -> bool:
    """Return whether custom nodes ran last. They may be built on votesync's node, and then write the same files."""
    if observed:
        return not project.node_kind.has_admin_socket or any(service.role == "links" for service in observed)
    return names_custom_node(read_last_run_settings(project.state_dir))


def _survey_other_users(
    survey: Survey, engine: Engine, project: ComposeProject, observed: Sequence[ServiceState], statuses: Sequence[NodeStatus]
) -> Survey:
    """Add who else uses the project's data: its services on another engine, or another cluster."""
    recorded = selection.recorded_engine(project) or engine.name
    # If the other engine does not answer, probably nothing runs, and the journals are locked anyway.
    is_elsewhere = recorded != engine.name and selection.exists_on_engine(recorded, project)
    active = [each for each in observed if each.state in ACTIVE_STATES]
    refusing = tuple(node.node for node in statuses if node.report.role == REFUSING)
    writers = {each.id for each in active if each.role == "node"}.difference(refusing)
    file_in_use = journals.find_other_writer(project, writers) if project.node_kind.is_built_in else None
    return replace(
        survey,
        file_in_use=str(relative_to_cwd(file_in_use)) if file_in_use else "",
        refusing=refusing,
        other_engine=recorded if is_elsewhere else "",
        other_cluster=ownership.describe_other_cluster(project),
        other_user=journals.find_other_user(project, {each.service for each in active}),
    )


def _survey_services(
    survey: Survey, project: ComposeProject, observed: Sequence[ServiceState], statuses: Sequence[NodeStatus]
) -> Survey:
    """Add which services exist, which are healthy, and which differ from the compose file."""
    misplaced = tuple(service.service for service in observed if service.is_misplaced)
    running = {service.service for service in observed if service.state == "running"}
    recreations = find_recreations(project, [each for each in observed if each.role != "client"], image_ids={})
    healthy = [node for node in statuses if node.is_healthy and _reaches_majority(node)]
    return replace(
        survey,
        has_services=bool(observed),
        healthy=tuple(node.node for node in healthy if node.service not in misplaced),
        available=len({node.id for node in project.nodes} | _find_nodes(observed, {"running"})),
        misplaced=misplaced,
        drifted=tuple((name, each.reason) for name, each in recreations.items() if each.cause is Cause.CHANGED),
        outdated=tuple(name for name, each in recreations.items() if each.is_update and name in running),
        is_standalone=project.source_dir is not None,
    )


def _survey_faults(
    survey: Survey, project: ComposeProject, observed: Sequence[ServiceState], statuses: Sequence[NodeStatus]
) -> Survey:
    """Add the faults of the nodes, also those that stopped nodes have stored."""
    stored = read_stored_faults(project, observed)
    holds = {node.node: any(rule.kind == "hold" and not rule.left_ms for rule in node.faults) for node in statuses}
    for node, rules in stored.items():
        holds[node] = any(rule["kind"] == "hold" and not rule.get("left_ms") for rule in rules)
    has_election = any(node.report.role in {"leader", "candidate"} for node in statuses)
    return replace(
        survey,
        stored_faults=tuple(sorted({rule["kind"] for rules in stored.values() for rule in rules})),
        are_elections_held=sum(holds.values()) == len(project.nodes) and not has_election,
    )


def _reaches_majority(node: NodeStatus) -> bool:
    """Return whether a node is connected to a majority. It still reports itself healthy for a moment after losing one."""
    reachable = 1 + node.report.connections  # including the node itself
    return is_majority(reachable, 1 + len(node.report.peers))


def _survey_former_hosts(survey: Survey, engine: Engine, project: ComposeProject) -> Survey:
    """Add whether the swarm still has the journals that the project has left there."""
    has_only_copies = survey.has_journals and not uploads.find_local_journals(project)
    change = EngineChange(
        is_to_hosts=False, local_engine=engine.name, hosts_have_journals=None, has_only_copies=has_only_copies
    )
    with suppress_and_log(VotesyncError), contextlib.closing(selection.connect_engine("swarm")) as swarm:
        change = replace(change, hosts_have_journals=find_journal_place(project, swarm) is Place.HOSTS)
    return replace(survey, engine_change=change)


def _survey_for_hosts(
    survey: Survey, engine: Engine, project: ComposeProject, observed: Sequence[ServiceState], remains: Remains | None
) -> Survey:
    """Add the journals for an engine with other hosts. Those on this machine count unless they are copies of the hosts'."""
    if observed and remains is not None:
        return _survey_journals(survey, engine, project, observed, remains, thorough=True)
    last = selection.find_last_engine(project)
    has_local_journals = bool(uploads.find_local_journals(project))
    place = find_journal_place(project, engine)
    is_on_hosts = place not in {Place.HERE, Place.WAITING}
    unread = replace(survey, file_size=0, lost=(), has_majority=True) if is_on_hosts else survey  # copies may be partial
    has_data = survey.has_journals or remains is not None
    needs_reading = place in {Place.BOTH, Place.REPLACEABLE} or (place is Place.HERE and has_data)
    if not needs_reading or not project.node_kind.is_built_in or survey.is_recovery_unfinished:
        return unread
    remains = remains or read_remains(engine, project, (), quick=True)
    if not remains.has_messages and (is_on_hosts or not has_local_journals):
        return unread
    change = EngineChange(
        is_to_hosts=True,
        local_engine=last if last is not None and last != engine.name else "docker",
        hosts_have_journals=is_on_hosts,
        has_only_copies=survey.has_journals and not has_local_journals,
    )
    return _survey_journals(replace(survey, engine_change=change), engine, project, (), remains, thorough=True)


def _survey_journals(
    survey: Survey,
    engine: Engine,
    project: ComposeProject,
    observed: Sequence[ServiceState],
    remains: Remains | None,
    *,
    thorough: bool,
) -> Survey:
    """Add what the journals contain, if they have to be read."""
    thorough = thorough or remains is not None
    refused = {service.id for service in observed if service.role == "node" and service.exit_code == _REFUSED_DATA}
    if remains is None and not can_read_journals(engine, project):
        return survey
    if survey.is_compacted and not survey.healthy:
        survey = replace(survey, compacted_bytes=find_compacted_bytes(project))
    if remains is None:
        if not (thorough or refused or _looks_incomplete(survey, project)):
            return survey
        try:
            remains = read_remains(engine, project, observed, quick=True)
        except VotesyncError:  # such as a newer format, which the nodes report themselves
            log_suppressed_error()
            return survey
    # The journal of a node that is writing may look damaged, or newer than the others.
    trusted = set(survey.healthy) if thorough else _find_nodes(observed, ACTIVE_STATES)
    # Unless thorough, only the nodes that are known not to start count as lost, since the leader repairs damaged journals.
    suspects = {node.id for node in project.nodes} if thorough else {*survey.lost, *refused}
    return _count_voters(survey, project, remains, trusted, suspects)


def _count_voters(survey: Survey, project: ComposeProject, remains: Remains, trusted: set[int], suspects: set[int]) -> Survey:
    """Add whether a majority can vote with these journals, and which of the `suspects` cannot. The `trusted` nodes can."""
    able = {*remains.quorum.able_to_vote, *trusted}
    if not remains.has_messages:  # then a node that has never started can still vote
        able |= {node.id for node in project.nodes if journals.is_fresh(node) and node.id not in survey.lost}
    voters = remains.quorum.voters
    quorum = Quorum(voters, tuple(voter for voter in voters if voter in able))
    lost = [node.id for node in project.nodes if node.id in suspects - able and (node.id in voters or not survey.is_resized)]
    return replace(
        survey,
        has_journals=survey.has_journals or remains.most_advanced is not None,
        has_majority=quorum.is_reached,
        lost=tuple(lost),
        newer=remains.newer and str(relative_to_cwd(Path(remains.newer))),
    )


def _looks_incomplete(survey: Survey, project: ComposeProject) -> bool:
    """Return whether some journals may be missing or older than the file, in a way that starting nodes could overlook."""
    if survey.healthy:
        return False
    has_missing_journal = survey.has_journals and any(map(journals.is_fresh, project.nodes))
    has_longer_unused_file = survey.file_size > file_size(project.output)
    return has_missing_journal or has_longer_unused_file or survey.is_recovery_prepared


def can_read_journals(engine: Engine, project: ComposeProject) -> bool:
    """Return whether the nodes are votesync's, and their journals are on this machine and belong to this user."""
    if not project.node_kind.is_built_in or engine.hosts:
        return False
    paths = [node.data_dir for node in project.nodes]
    return all(path is not None and (os.access(path, os.R_OK | os.W_OK) or not os.path.exists(path)) for path in paths)


def _find_nodes(observed: Sequence[ServiceState], states: Collection[State]) -> set[int]:
    """Return the nodes that are in one of these states, on the project's own files."""
    return {each.id for each in observed if each.role == "node" and each.state in states and not each.is_misplaced}
