"""Says how a run stands: whether its clients run or have finished, which messages have no answer, and what has failed.

`verify`, `report` and `who` ask once. `tail` and `wait` get the same sentences from `watching`.
For all of them, `explain_pause` says why the user's nodes write nothing.
"""

import math
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple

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
from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.output.advice import advise_fresh_start, format_command
from votesync_cli.result import PagePart, Quote, join_parts, list_sentences, plural
from votesync_cli.support.printed_errors import escape_for_terminal
from votesync_cli.support.unanswered_message import UnansweredMessage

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
    failures: Sequence[Failure]  # the caller names these, so no other cause is looked for
    services: Sequence[ServiceState]
    read_output: OutputReader
    names: NodeNames
    project: ComposeProject | None
    engine: Engine | None
    is_past: bool = False

    @property
    def is_stalled(self) -> bool:
        """Whether a client seems to have waited long."""
        if self.has_waiting_messages:
            return self.seconds >= STALL_SECONDS and not self.failures and bool(self.services)
        may_grow = any(map(is_running_client, self.services)) and not have_all_nodes_finished(self.services)
        return self.seconds >= IDLE_SECONDS and may_grow


def find_run_failures(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage]) -> list[Failure]:
    """Return the services that have failed or were stopped, the earliest first. Raises: OSError."""
    services = run_evidence.services
    are_ours = run_evidence.node_kind.is_built_in
    has_trouble = unanswered or any(each.restarts or (has_ended(each) and not has_finished(each)) for each in services)
    # If histories show that no message waits, a dead thread has done no harm: it may have served a request for `status`.
    may_have_trouble = has_trouble or not (are_ours or files_in(run_evidence.history, "*.jsonl"))
    suspects = services if may_have_trouble else filter(has_finished, services)
    failures = find_failures(suspects, run_evidence.read_output, are_nodes_ours=are_ours)
    if run_evidence.node_kind.is_hand_written:
        return failures
    # To stop the clients is the usual way to end a generated load.
    return [each for each in failures if each.service.role != "client" or each.error or has_crashed(each.service)]


def make_pause(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage], failures: Sequence[Failure]) -> Pause:
    """Return for how long the user's nodes have written nothing. votesync's own may rest for any time."""
    is_unknown = run_evidence.node_kind.is_built_in or run_evidence.lacks_file
    had_waited = any(had_waited_long(message, run_evidence.stopped_at) for message in unanswered)
    return Pause(
        run_evidence.file,
        0.0 if is_unknown else run_evidence.read_quiet_seconds(),
        has_waiting_messages=bool(list_stalled(unanswered)) or had_waited,
        failures=failures,
        services=run_evidence.services,
        read_output=run_evidence.read_output,
        names=run_evidence.node_names,
        project=run_evidence.project,
        engine=run_evidence.engine,
        is_past=run_evidence.has_recorded_services,
    )


def _list_run_parts(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage]) -> Iterator[PagePart]:
    failures = find_run_failures(run_evidence, unanswered)
    yield from describe_unanswered(unanswered, run_evidence.node_names.session_noun)
    yield from describe_failures(failures, run_evidence.node_names)
    yield from explain_pause(make_pause(run_evidence, unanswered, failures))


def describe_run(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage]) -> list[str]:
    """Return the unanswered messages, the failed services, and why nothing is written. Raises: OSError."""
    return join_parts(_list_run_parts(run_evidence, unanswered))


def describe_stall(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage]) -> list[str]:
    """Return the sentences of `describe_run`, without quotes. Raises: OSError."""
    return list_sentences(_list_run_parts(run_evidence, unanswered))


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


def describe_unanswered(unanswered: Sequence[UnansweredMessage], noun: str) -> Iterator[str]:
    """Yield a sentence for each session that has any of these messages. `noun` is the user's word for a session."""
    by_session = [list(messages) for _, messages in groupby(unanswered, attrgetter("session"))]
    yield from (_describe_messages(messages, noun) for messages in by_session[:MAX_SESSIONS])
    if len(by_session) > MAX_SESSIONS:
        yield f"Not shown: the messages of {plural(len(by_session) - MAX_SESSIONS, f'more {noun}')}."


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


def describe_failures(failures: Sequence[Failure], names: NodeNames, *, is_news: bool = False) -> Iterator[PagePart]:
    """Yield how these services have ended and what they printed, in their order. As news, a stop gets no exit code."""
    for index, group in enumerate(group_failures(failures)):
        service, error, *_ = group[0]
        subject = _name_subject(group, names)
        name = names.name(*sorted(each.service.id for each in group)) if service.role == "node" else subject
        was = "were" if group[1:] else "was"
        if is_news and error is None and SIGNAL_EXIT_CODES.get(service.exit_code or 0) == "stopped":
            yield f"{name_services(group)} {was} stopped."
            continue
        sentences = list(_describe_end(group, group if service.role != "node" or is_news else failures, names))
        if service.restarts:
            sentences.append(f"{subject} {was} started again by the `restart` policy.")
        elif error is not None and error.is_uncaught and not has_ended(service):
            sentences.append(f"An uncaught error ended a thread or a task of {name}.")
        if error is not None:
            sentences.append(f"{subject} printed {escape_for_terminal(error.message)}")
        yield from sentences or [f"No error was recognized in the output of {name}."]
        if (error or has_crashed(service)) and (quote := quote_group(group, is_first=index == 0)):
            yield Quote(tuple((name, escape_for_terminal(line)) for name, line in quote))
    if doubt := describe_doubt(failures):
        yield doubt


def _describe_end(group: Sequence[Failure], others: Sequence[Failure], names: NodeNames) -> Iterator[str]:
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
        yield f"{_name_subject(same, names)} {outcome}."


def _name_subject(group: Sequence[Failure], names: NodeNames) -> str:
    if group[0].service.role != "node":
        return name_services(group)
    return names.subject(*sorted(failure.service.id for failure in group))


def explain_pause(pause: Pause) -> Iterator[PagePart]:
    """Yield why the user's nodes write nothing, as far as that is known, and only if something is overdue."""
    if pause.is_stalled:
        yield from _describe_stalled_services(pause)
    elif cause := explain_empty_file(pause):
        yield cause


def explain_empty_file(pause: Pause) -> str:
    """Return what to do if all clients have finished, and nothing was written; otherwise ""."""
    project = pause.project
    if not project or pause.failures or not has_finished_unwritten(project, pause.services):
        return ""
    name = pause.file.name
    finished_at = max(each.ended_at or math.inf for each in pause.services if each.role == "client")
    if any(each.role == "node" and each.commanded_at > finished_at for each in pause.services):
        advice = advise_fresh_start(project.directory)
        return f"{name} has no messages, and no client has run since the last start of a node. {advice}"
    return f"The clients have finished, but the nodes have put nothing into {name}: {advise_on_writing(project)}"


def _describe_stalled_services(pause: Pause) -> Iterator[PagePart]:
    """Yield the errors that running services have printed, where the run stops, and a row for each service."""
    services = sorted(
        (each for each in pause.services if each.role != "links"), key=lambda each: (each.role != "node", each.id, each.service)
    )
    running = [each for each in services if not has_ended(each)]
    errors = [] if pause.failures else find_failures(running, pause.read_output, is_hanging=True)
    networks = [ServiceNetwork(each) for each in services]
    if pause.engine and pause.project and not pause.is_past:
        networks = read_networks(pause.engine, pause.project, services)
    last_lines = _find_last_lines(services, pause.read_output)
    sentences = _list_known_obstacles(pause, running)
    finding = None
    # What follows from a known cause would be a false lead. An error that is not uncaught may have been handled.
    if not (sentences or pause.failures or any(each.error and each.error.is_uncaught for each in errors)):
        if finding := find_obstacle(networks, has_written=_has_written(pause)):
            sentences.append(finding.sentence)
            networks.sort(key=lambda each: each not in finding.networks)
        else:
            sentences += _advise_without_obstacle(pause, networks, last_lines)
        if not pause.is_past and any(each.role == "links" and not has_ended(each) for each in pause.services):
            sentences.append(f"{format_command('fault list')} shows whether a fault that you have injected is still active.")
    yield from describe_failures(errors, pause.names)
    yield from (_describe_duration(pause), *sentences)
    width = shutil.get_terminal_size((sys.maxsize, 0)).columns
    yield from build_service_table(networks, last_lines, width, has_obstacle=finding is not None)


def _describe_duration(pause: Pause) -> str:
    duration = format_duration(round(pause.seconds * 1e6))
    fact = f"{pause.file.name} has not grown for {duration}"
    if pause.is_past:
        fact = f"When the run was recorded, {pause.file.name} had not grown for {duration}"
    if pause.has_waiting_messages:
        return f"{fact}."
    return f"{fact}, although clients {'ran' if pause.is_past else 'run'}."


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
