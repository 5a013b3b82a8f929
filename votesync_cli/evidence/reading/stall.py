"""Says how a run stands: whether its clients run or have finished, which messages have no answer, and what has failed.

`verify`, `report` and `who` ask once, with `describe_run`. `tail` and `wait` get the same sentences from `watching`.
For all of them, `explain_pause` says why the user's nodes write nothing.
"""

from __future__ import annotations

import math
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple

from votesync_cli.advice import advise_fresh_start, format_command
from votesync_cli.cluster.deploy.failures import (
    SIGNAL_EXIT_CODES,
    Failure,
    describe_doubt,
    describe_signal,
    find_failures,
    group_failures,
    has_crashed,
    has_ended,
    has_finished,
    have_all_nodes_finished,
    name_services,
    quote_group,
)
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.node_status import not_working_reason
from votesync_cli.cluster.project.compose.differing_mounts import describe_differing_mounts
from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.reading.connections import ServiceNetwork, build_service_table, find_obstacle
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.following import read_file_stamp
from votesync_cli.evidence.reading.missing_file import advise_on_writing, has_no_messages
from votesync_cli.evidence.reading.networks import read_networks
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.notes import FILE_HAS_STOPPED, Note, UnansweredMessage
from votesync_cli.result import plural

MAX_SESSIONS = 5  # further ones are only counted
STALL_SECONDS = 5.0  # for which the file has to be unchanged before a run counts as stalled
# Without a history that shows a waiting message, a client may only be making a pause. So that takes longer to be mentioned.
IDLE_SECONDS = 3 * STALL_SECONDS
_BUFFERING_HINT = (
    "In a container, Python holds back what it prints, unless the service has PYTHONUNBUFFERED=1 in its `environment`."
)

OutputReader = Callable[[ServiceState], Sequence[str]]


class Pause(NamedTuple):
    """A run whose `file` has not grown for so many `seconds`: until now or, if it `is_past`, until the run was recorded."""

    file: Path
    seconds: float
    has_waiting_messages: bool  # a history shows that a client has waited long for an answer
    has_failures: bool  # the caller has named services that have failed, so no other cause is looked for
    services: Sequence[ServiceState]
    read_output: OutputReader
    names: NodeNames
    project: ComposeProject | None
    engine: Engine | None
    is_past: bool = False


def make_run_note(sentence: str, *, problem: str = "") -> Note:
    """Return a note about a run."""
    return Note(sentence, problem=problem, is_about_run=True)


def describe_run(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage]) -> Iterator[Note]:
    """Yield the unanswered messages, the failed services, and why nothing is written. Raises: OSError."""
    services = run_evidence.services
    names = run_evidence.node_names
    read_output = cache(run_evidence.read_output)
    yield from describe_unanswered(unanswered, names.session_noun)
    are_ours = run_evidence.node_kind.is_built_in
    has_trouble = unanswered or any(each.restarts or (has_ended(each) and not has_finished(each)) for each in services)
    # If histories show that no message waits, a dead thread has done no harm: it may have served a request for `status`.
    may_have_trouble = has_trouble or not (are_ours or files_in(run_evidence.history, "*.jsonl"))
    suspects = services if may_have_trouble else filter(has_finished, services)
    failures = find_failures(suspects, read_output, are_nodes_ours=are_ours)
    if not run_evidence.node_kind.is_hand_written:  # to stop the clients is the usual way to end a generated load
        failures = [each for each in failures if each.service.role != "client" or each.error or has_crashed(each.service)]
    yield from describe_failures(failures, names)
    if are_ours:
        return
    had_waited = any(had_waited_long(message, run_evidence.stopped_at) for message in unanswered)
    pause = Pause(
        run_evidence.file,
        run_evidence.read_quiet_seconds(),
        has_waiting_messages=bool(list_stalled(unanswered)) or had_waited,
        has_failures=bool(failures),
        services=services,
        read_output=read_output,
        names=names,
        project=run_evidence.project,
        engine=run_evidence.engine,
        is_past=run_evidence.has_recorded_services,
    )
    yield from explain_pause(pause)


def describe_stall(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage]) -> list[str]:
    """Return the sentences of `describe_run`, without quotes. Raises: OSError."""
    return [note.sentence for note in describe_run(run_evidence, unanswered)]


def is_running_client(service: ServiceState) -> bool:
    """Return whether a service is a client that may still send messages."""
    return service.role == "client" and not has_ended(service)


def has_finished_unwritten(project: ComposeProject, services: Iterable[ServiceState]) -> bool:
    """Return whether all clients have finished, although the user's nodes have written nothing."""
    clients = (each for each in services if each.role == "client")
    return 0 < sum(map(has_finished, clients)) == len(project.clients) and has_no_messages(project)


def list_stalled(unanswered: Iterable[UnansweredMessage]) -> list[UnansweredMessage]:
    """Return the messages for which a client still waits, and has waited long."""
    return [each for each in unanswered if not each.is_given_up and (each.seconds or 0) >= STALL_SECONDS]


def had_waited_long(message: UnansweredMessage, stopped_at: float | None) -> bool:
    """Return whether a message had waited long before the services were stopped. The stop itself makes its client give up."""
    return stopped_at is not None and STALL_SECONDS <= stopped_at - message.sent_at <= (message.seconds or 0)


def describe_unanswered(unanswered: Sequence[UnansweredMessage], noun: str) -> Iterator[Note]:
    """Yield a sentence for each session that has any of these messages. `noun` is the user's word for a session."""
    by_session = [list(messages) for _, messages in groupby(unanswered, attrgetter("session"))]
    yield from (make_run_note(_describe_messages(messages, noun)) for messages in by_session[:MAX_SESSIONS])
    if len(by_session) > MAX_SESSIONS:
        yield make_run_note(f"Not shown: the messages of {plural(len(by_session) - MAX_SESSIONS, f'more {noun}')}.")


def _describe_messages(messages: Sequence[UnansweredMessage], noun: str) -> str:
    """Return a sentence on the first unanswered message of a session, which counts the others."""
    first = messages[0]
    session = escape_for_terminal(first.session.decode(errors="backslashreplace"))
    text = f"Message {first.seq} of {noun} {session}, sent to node {first.node}, "
    text += "got no answer" if first.is_given_up else "has had no answer"
    if first.seconds is not None:
        text += f" for {format_duration(round(first.seconds * 1e6))}"
    if len(messages) > 1:
        text += f", like {plural(len(messages) - 1, 'later message')}"
    return f"{text}."


def describe_failures(failures: Sequence[Failure], names: NodeNames, *, is_news: bool = False) -> Iterator[Note]:
    """Yield how these services have ended and what they printed, in their order. As news, a stop gets no exit code."""
    for index, group in enumerate(group_failures(failures)):
        service, error, *_ = group[0]
        subject = _name_subject(group, names)
        name = names.name(*sorted(each.service.id for each in group)) if service.role == "node" else subject
        was = "were" if group[1:] else "was"
        if is_news and error is None and SIGNAL_EXIT_CODES.get(service.exit_code or 0) == "stopped":
            yield make_run_note(f"{name_services(group)} {was} stopped.")
            continue
        notes = list(_describe_end(group, group if service.role != "node" or is_news else failures, names))
        if service.restarts:
            notes.append(make_run_note(f"{subject} {was} started again by the `restart` policy."))
        elif error is not None and error.is_uncaught and not has_ended(service):
            notes.append(make_run_note(f"An uncaught error ended a thread or a task of {name}."))
        if error is not None:
            notes.append(make_run_note(f"{subject} printed {escape_for_terminal(error.message)}"))
        elif not notes:
            notes.append(make_run_note(f"No error was recognized in the output of {name}."))
        quote = quote_group(group, is_first=index == 0) if error or has_crashed(service) else []
        yield from notes[:-1]
        escaped_quote = [(name, escape_for_terminal(line)) for name, line in quote]
        yield replace(notes[-1], quote=tuple(escaped_quote), problem=_name_problem(group[0]))
    if doubt := describe_doubt(failures):
        yield make_run_note(doubt)


def _name_problem(failure: Failure) -> str:
    """Return a clause on a service that has failed by itself. It is empty for one that was only stopped or killed."""
    service = failure.service
    subject = "the service links" if service.role == "links" else f"a {service.role}"
    if has_crashed(service):
        return f"{subject} has crashed"
    if failure.error is not None and failure.error.is_unusual:
        return f"{subject} has had an uncaught error"
    return ""


def _describe_end(group: Sequence[Failure], others: Sequence[Failure], names: NodeNames) -> Iterator[Note]:
    """Yield one sentence for a group and the `others` that have ended with its exit code, if the group is the first of them."""
    service = group[0].service
    ended = [each for each in others if has_ended(each.service) and each.service.role == service.role]
    ending = service.exit_code, service.oom_killed
    same = [each for each in ended if (each.service.exit_code, each.service.oom_killed) == ending]
    if same and same[0] is group[0]:
        code = "" if service.exit_code is None else f" with exit code {service.exit_code}"
        outcome = f"{'have' if same[1:] else 'has'} ended{code}"
        if cause := describe_signal(service, is_ours=group[0].is_ours):
            outcome = f"{'were' if same[1:] else 'was'} {cause}"
        yield make_run_note(f"{_name_subject(same, names)} {outcome}.")


def _name_subject(group: Sequence[Failure], names: NodeNames) -> str:
    if group[0].service.role != "node":
        return name_services(group)
    return names.subject(*sorted(failure.service.id for failure in group))


def explain_pause(pause: Pause) -> list[Note]:
    """Return why the user's nodes write nothing, as far as that is known. The list is empty if nothing is overdue."""
    project = pause.project
    notes = []
    if _is_stalled(pause):
        notes = _describe_stalled_services(pause)
    elif project and not pause.has_failures and has_finished_unwritten(project, pause.services):
        notes = [_explain_empty_file(pause, project)]
    return [replace(note, explains_pause=True) for note in notes]


def _explain_empty_file(pause: Pause, project: ComposeProject) -> Note:
    """Return what to do if all clients have finished. The file says nothing about a node that was started after them."""
    name = pause.file.name
    finished_at = max(each.ended_at or math.inf for each in pause.services if each.role == "client")
    if any(each.role == "node" and (each.started_at or 0) > finished_at and not each.restarts for each in pause.services):
        advice = advise_fresh_start(project.directory)
        note = make_run_note(f"{name} has no messages, and no client has run since the last start of a node. {advice}")
        return replace(note, advice=advice)
    return make_run_note(f"The clients have finished, but the nodes have put nothing into {name}: {advise_on_writing(project)}")


def _is_stalled(pause: Pause) -> bool:
    """Return whether a client seems to have waited long."""
    if pause.has_waiting_messages:
        return pause.seconds >= STALL_SECONDS and not pause.has_failures and bool(pause.services)
    if pause.is_past and not pause.file.exists():  # it may have been too large to be recorded
        return False
    may_grow = any(map(is_running_client, pause.services)) and not have_all_nodes_finished(pause.services)
    return pause.seconds >= IDLE_SECONDS and may_grow


def _describe_stalled_services(pause: Pause) -> list[Note]:
    """Return the errors that running services have printed, where the run stops, and a row for each service."""
    services = sorted(
        (each for each in pause.services if each.role != "links"), key=lambda each: (each.role != "node", each.id, each.service)
    )
    running = [each for each in services if not has_ended(each)]
    errors = [] if pause.has_failures else find_failures(running, pause.read_output, is_hanging=True)
    networks = [ServiceNetwork(each) for each in services]
    if pause.engine and pause.project and not pause.is_past:
        networks = read_networks(pause.engine, pause.project, services)
    last_lines = _find_last_lines(services, pause.read_output)
    sentences = _list_known_obstacles(pause, running)
    finding = None
    # What follows from a known cause would be a false lead. An error that is not uncaught may have been handled.
    if not (sentences or pause.has_failures or any(each.error and each.error.is_uncaught for each in errors)):
        if finding := find_obstacle(networks, has_written=_has_written(pause)):
            sentences.append(finding.sentence)
            networks.sort(key=lambda each: each not in finding.networks)
        else:
            sentences += _advise_without_obstacle(pause, networks, last_lines)
        if not pause.is_past and any(each.role == "links" and not has_ended(each) for each in pause.services):
            sentences.append(f"{format_command('fault list')} shows whether a fault that you have injected is still active.")
    duration = replace(_describe_duration(pause), stalled_seconds=pause.seconds)
    notes = [*describe_failures(errors, pause.names), duration, *map(make_run_note, sentences)]
    width = shutil.get_terminal_size((sys.maxsize, 0)).columns
    table = build_service_table(networks, last_lines, width, has_obstacle=finding is not None)
    return [*notes[:-1], replace(notes[-1], quote=tuple(last_lines.items()), table=table)]


def _describe_duration(pause: Pause) -> Note:
    duration = format_duration(round(pause.seconds * 1e6))
    fact = f"{pause.file.name} has not grown for {duration}"
    if pause.is_past:
        fact = f"When the run was recorded, {pause.file.name} had not grown for {duration}"
    if pause.has_waiting_messages:
        return make_run_note(f"{fact}.")
    return make_run_note(f"{fact}, although clients {'ran' if pause.is_past else 'run'}.", problem=FILE_HAS_STOPPED)


def _list_known_obstacles(pause: Pause, running: Sequence[ServiceState]) -> list[str]:
    """Return what the engine and the compose file say about services that cannot do their part."""
    if pause.is_past:
        return []
    sentences = list(filter(None, map(not_working_reason, running)))
    sentences += [f"{each.service} is not in the project's network." for each in running if each.container_facts.is_cut_off]
    guessed = pause.project.services if pause.project and not pause.project.declared_file else ()
    return [*sentences, *describe_differing_mounts(guessed)]


def _has_written(pause: Pause) -> bool:
    """Return whether the file has content that may be from the services that exist now."""
    size, changed_ns = read_file_stamp(pause.file)
    return size > 0 and changed_ns / 1e9 >= min(each.started_at or 0 for each in pause.services)


def _advise_without_obstacle(pause: Pause, networks: Sequence[ServiceNetwork], last_lines: Mapping[str, str]) -> Iterator[str]:
    """Yield where to look if neither the states nor the connections show why the run stops."""
    running = [each for each in networks if not has_ended(each.service)]
    refused = [each.service.service for each in running if each.counters and each.counters.failed]
    if refused and not _has_written(pause):
        yield f"Some connections of {', '.join(refused)} have failed. A node may start late, so check that they try again."
    do_clients_wait = pause.has_waiting_messages or all(each.is_waiting for each in running if each.service.role == "client")
    if do_clients_wait and not pause.has_waiting_messages:
        if _has_written(pause):
            yield "If a client waits, check that its node answers it, with any expected newline."
        else:
            yield "Each running client holds a connection open and sends nothing, as when it waits for an answer."
    if do_clients_wait or not _has_written(pause):  # otherwise, the clients may just be done
        yield "If the nodes wait for each other (a deadlock), what they print last shows where."
    yield from _advise_on_silence(pause, [each.service for each in running if each.service.service not in last_lines])
    # A write that misses the file keeps no client waiting.
    if pause.project and not do_clients_wait and has_no_messages(pause.project):
        yield f"If the nodes say that they have written, {advise_on_writing(pause.project)}"


def _advise_on_silence(pause: Pause, silent: Sequence[ServiceState]) -> Iterator[str]:
    """Yield how to get the output of services that have printed nothing, if Python may be holding it back."""
    if pause.has_waiting_messages:  # the histories already show what the clients do
        silent = [each for each in silent if each.role == "node"]
    if buffered := [each.service for each in silent if advise_on_buffering([each])]:
        yield f"There is no output from {', '.join(buffered)}. {_BUFFERING_HINT}"


def advise_on_buffering(silent: Iterable[ServiceState]) -> str:
    """Return how to get the output of these services, if one of them is known to run Python with a buffer. Otherwise ""."""
    return _BUFFERING_HINT if any(each.container_facts.is_python_buffered for each in silent) else ""


def _find_last_lines(services: Iterable[ServiceState], read_output: OutputReader) -> dict[str, str]:
    """Return the last line of each service that has printed any, by service."""
    last_lines = {each.service: line for each in services for line in read_output(each) if line.strip()}
    return {name: escape_for_terminal(line) for name, line in last_lines.items()}
