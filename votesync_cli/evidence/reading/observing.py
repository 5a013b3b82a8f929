"""Observes what a start, a stop or `down` would hide: the failures of services, and a file that has stopped.

A check and those commands observe with the same code, and add the new facts to the run.
"""

import time
from collections.abc import Sequence
from dataclasses import replace
from functools import cache, partial
from typing import NamedTuple

from node_runtime.file_system import file_size
from votesync_cli.cluster.deploy.exits import read_output
from votesync_cli.cluster.deploy.failures import Failure, find_failures, has_crashed, has_ended, has_finished
from votesync_cli.cluster.deploy.fates import Life, identify_life
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.evidence import NO_OVERRIDES, RunEvidence
from votesync_cli.evidence.reading.file_growth import FileGrowth
from votesync_cli.evidence.reading.following import read_file_stamp
from votesync_cli.evidence.reading.open_messages import find_open_messages
from votesync_cli.evidence.reading.service_findings import SeenFailure, list_down
from votesync_cli.evidence.reading.stall import (
    IDLE_SECONDS,
    STALL_SECONDS,
    Pause,
    find_run_failures,
    list_stalled,
    make_pause,
)
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.logs import read_chaos_records, read_manual_actions
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.evidence.runs.verdicts import OUTDATED, RunVerdict, update_verdict
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import parse_json_lines, pick_attributes
from votesync_cli.support.printed_errors import escape_for_terminal, find_main_error, remove_colors
from votesync_cli.support.unanswered_message import UnansweredMessage
from votesync_cli.verify.result.run_facts import IdleNode
from votesync_cli.verify.result.stored_facts import FileState, ServiceFailure, StoredFacts


class Observation(NamedTuple):
    """How a run stands: its `lives`, all `failures`, the `new_failures` that it has not stored yet, and its file."""

    lives: Sequence[Life]
    failures: Sequence[SeenFailure]
    new_failures: tuple[ServiceFailure, ...]
    file_state: FileState
    file_states: Sequence[FileState]  # the stored ones and the present one
    idle_nodes: Sequence[IdleNode]
    pause: Pause

    def list_new_facts(self, stored: StoredFacts) -> StoredFacts:
        """Return what the run has to store. A file that simply grows is no news."""
        state = self.file_state
        last = stored.file_states[-1] if stored.file_states else FileState()
        matters = state.is_appended or any(each.has_stopped or each.error_times or each.expected for each in (state, last))
        return StoredFacts(self.new_failures, (state,) if matters and state != last else ())


def record_facts(
    engine: Engine,
    project: ComposeProject,
    services: Sequence[ServiceState],
    *,
    is_appended: bool = False,
    is_partial: bool = False,
) -> None:
    """Store with the run how its `services` stand. Call this before any of them is started, stopped or removed.

    If the list `is_partial`, only failures are stored, since the state of the file depends on all services.
    """
    if not (services and project.nodes):
        return
    with store.warn_on_failure("the state of the run is not recorded"):
        history = project.shared_dir / HISTORY_DIR
        found = RunEvidence(project.name, project.output, file_size(project.output), history, None, NO_OVERRIDES)
        found = replace(found, node_kind=project.node_kind, run=store.current_run(project), project=project, engine=engine)
        found = replace(found, is_remote=bool(engine.hosts), observed_at=time.time(), services=services)
        found = replace(found, read_output=cache(partial(read_output, engine, project)))
        began_at = min(each.started_at or 0.0 for each in services)
        unanswered = [] if project.node_kind.is_built_in else find_open_messages(history, began_at, time.time())
        stored = found.read_verdict().read_facts()
        seen = observe_run(found, list_stalled(unanswered), stored)
        if is_appended:
            seen = seen._replace(file_state=replace(seen.file_state, is_appended=True))
        new = StoredFacts(seen.new_failures) if is_partial else seen.list_new_facts(stored)
        if new == StoredFacts():
            return
        recorder.ensure_open_run(project, engine.name)
        if run := store.current_run(project):
            update_verdict(run.path, partial(_add_facts, new), [project.directory])


def _add_facts(new: StoredFacts, verdict: RunVerdict) -> RunVerdict:
    """Return the verdict with new facts. An error that a node prints changes no stamp, but outdates the last result too."""
    has_errors = new.failures or any(state.error_times for state in new.file_states)
    return replace(verdict.add_facts(new), stamp=OUTDATED) if has_errors else verdict.add_facts(new)


def observe_run(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage], stored: StoredFacts) -> Observation:
    """Return how a run stands that has `stored` these facts. Raises: OSError."""
    now = run_evidence.stopped_at or run_evidence.observed_at or 0.0
    present = find_run_failures(run_evidence, unanswered)
    known = {_identify(each): SeenFailure(each, fact.seen_at) for fact in stored.failures for each in _rebuild_failure(fact)}
    new = [each for each in present if _identify(each) not in known and (each.error or has_crashed(each.service))]
    lives = run_evidence.read_lives([each.failure.service for each in known.values()])
    facts = tuple(
        ServiceFailure(pick_attributes(each.service, *store.SERVICE_FIELDS), tuple(run_evidence.read_output(each.service)), now)
        for each in new
    )
    pause = make_pause(run_evidence, unanswered, present)
    is_disturbed = bool(list_down(lives, run_evidence.node_kind)) or _has_link_faults(run_evidence, now)
    state, idle_nodes = _observe_file(run_evidence, pause, len(unanswered), stored.file_states[-1:], is_disturbed=is_disturbed)
    state = replace(state, seen_at=now)
    failures = [*known.values(), *(SeenFailure(each, now) for each in new)]
    return Observation(lives, failures, facts, state, [*stored.file_states, state], idle_nodes, pause)


def _identify(failure: Failure) -> object:
    return identify_life(failure.service), failure.service.exit_code


def _rebuild_failure(fact: ServiceFailure) -> list[Failure]:
    with suppress_and_log(TypeError, ValueError):  # it is damaged
        return find_failures([ServiceState(**fact.state)], lambda _: fact.output)
    return []


def _has_link_faults(run_evidence: RunEvidence, now: float) -> bool:
    """Return whether the user has injected a fault, or the nodes have not yet had the time to recover from one of `chaos`."""
    run = run_evidence.run or run_evidence.last_run
    if run is None or run_evidence.node_kind.is_built_in:
        return False
    if any(row.get("verb") == "fault" for row in parse_json_lines(read_manual_actions(run.path))):
        return True
    return any(
        row.get("ended", 0) + STALL_SECONDS > now
        for _, done in read_chaos_records(run, run_evidence.project)
        for row in parse_json_lines(done)
    )


def _is_stopped(service: ServiceState) -> bool:
    return service.state == "paused" or (has_ended(service) and not has_finished(service))


def _observe_file(
    run_evidence: RunEvidence, pause: Pause, unanswered: int, last: Sequence[FileState], *, is_disturbed: bool
) -> tuple[FileState, Sequence[IdleNode]]:
    """Return the state of the file, and the user's nodes that still run if it has stopped."""
    file = run_evidence.file
    services = [each for each in run_evidence.services if each.role in ("node", "client")]
    starts = sorted(f"{each.service} {float(each.started_at or 0)}" for each in services if not _is_stopped(each))
    state = FileState(run_evidence.size, Start.at(file, run_evidence.size).digest, tuple(starts))
    same = next((each for each in last if (each.size, each.digest) == (state.size, state.digest)), state)
    state = replace(state, expected=same.expected, added=same.added, is_appended=same.is_appended)
    if run_evidence.node_kind.is_built_in:
        return state, ()
    nodes = _list_idle_nodes(services, pause)
    if run_evidence.has_recorded_services:  # a record has the times neither of the last write nor of printed lines
        return same if same.starts == state.starts else state, [_read_idle_node(run_evidence, node, same) for node in nodes]
    idle_nodes = [_read_idle_node(run_evidence, node, None) for node in nodes]
    if error_times := {node.name: node.error_at for node in idle_nodes if node.error_at}:
        state = replace(state, error_times=error_times, written_at=read_file_stamp(file)[1] / 1e9)
    if (pause.is_stalled or idle_nodes) and not (is_disturbed or any(map(_is_stopped, services)) or run_evidence.is_remote):
        state = replace(state, has_stopped=True, quiet_seconds=pause.seconds)
        if pause.is_stalled:
            state = _add_unfinished_work(state, run_evidence, unanswered)
    return state, idle_nodes


def _list_idle_nodes(services: Sequence[ServiceState], pause: Pause) -> list[ServiceState]:
    """Return the nodes that still run, if the pause is long."""
    clients = [each for each in services if each.role == "client"]
    have_clients_ended = clients and all(map(has_ended, clients))
    if pause.seconds < (STALL_SECONDS if have_clients_ended else IDLE_SECONDS):
        return []
    return sorted((each for each in services if each.role == "node" and not has_ended(each)), key=lambda node: node.id)


def _add_unfinished_work(state: FileState, run_evidence: RunEvidence, unanswered: int) -> FileState:
    growth = FileGrowth(run_evidence.file, 0.0)
    return replace(state, unanswered=unanswered, has_open_round=bool(growth.messages and growth.count_open_messages()))


def _read_idle_node(run_evidence: RunEvidence, node: ServiceState, recorded: FileState | None) -> IdleNode:
    """Return what a node has printed last. The time of its traceback is `recorded`, or else the engine knows it."""
    lines = run_evidence.read_output(node)
    last_line = escape_for_terminal(next((line for line in reversed(lines) if line.strip()), ""))
    error = find_main_error(lines)
    if error is None:
        return IdleNode(node.service, last_line)
    printed_at = recorded.error_times.get(node.service, 0.0) if recorded else 0.0
    if run_evidence.engine and run_evidence.project and recorded is None:
        with suppress_and_log(VotesyncError):
            logged = run_evidence.engine.logs(run_evidence.project, [node.service], follow=False, since=None)
            printed_at = max((line.ts for line in logged if error.message in remove_colors(line.line)), default=0.0)
    return IdleNode(node.service, last_line, [escape_for_terminal(line) for line in error.lines], printed_at)
