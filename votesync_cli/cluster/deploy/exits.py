"""Notices services that exit right after they were started, says why they did, and saves what they printed."""

import time
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, islice
from pathlib import Path

from node_runtime.protocol import votelog
from votesync_cli.cluster.deploy.failures import (
    QUOTED_LINES,
    Failure,
    describe_doubt,
    describe_signal,
    excerpt_from_offset,
    excerpt_last_start,
    find_failures,
    group_failures,
    has_crashed,
    has_ended,
    has_finished,
    may_lack_cause,
    name_services,
    quote_group,
)
from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, ServiceState
from votesync_cli.cluster.engines.context import last_lines, read_log_lines
from votesync_cli.cluster.engines.node_status import ask_if_started
from votesync_cli.cluster.engines.open_ports import may_finish
from votesync_cli.cluster.engines.polling import poll_for, query_in_parallel
from votesync_cli.cluster.project.project_files import relative_to_cwd, write_chunks
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut, VotesyncError
from votesync_cli.output.advice import add_project_flags, format_command, format_retry
from votesync_cli.output.progress import print_progress, print_warning
from votesync_cli.result import format_quote
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.printed_errors import excerpt_output

_ENVIRONMENT_EXIT_CODE = EnvironmentFault.exit_code  # a node exits with this code too: a full disk, a port in use
_ANSWER_SECONDS = 15.0  # after this, a node that runs but does not answer yet counts as started
# A node of the user's may answer no client until its peers are up, so it is waited for less long.
_CUSTOM_ANSWER_SECONDS = 5.0
_WATCH_SECONDS = 0.5  # how long services are watched that cannot say that they have started
_POLL_SECONDS = 0.1
_CAUSE_POLL_SECONDS = 0.5
_READ_LINES = 5000  # at each end of a log
_FAILURE_LABEL = "votesync: "  # the lines of services have a bar after their name


class ServiceExited(CommandFailed):
    """A service has exited while it was being started."""


def find_failed_starts(engine: Engine, project: ComposeProject, names: Collection[str]) -> list[ServiceState]:
    """Return those of these services, which were just started, that have exited again. A client may finish its work.

    Nodes are watched until they answer, and other services for a moment.
    """
    silent = {node.name for node in project.nodes if node.name in names}
    is_built_in = project.node_kind.is_built_in  # otherwise a node has started only when it serves clients
    watch_until = time.monotonic() + (0 if is_built_in and len(silent) == len(names) else _WATCH_SECONDS)
    failed: list[ServiceState] = []
    for _ in poll_for(_ANSWER_SECONDS if is_built_in else _CUSTOM_ANSWER_SECONDS, _POLL_SECONDS):
        ended = [service for service in engine.observe(project) if service.service in names and _has_failed(service)]
        failed = [service for service in ended if not _is_finished_node(project, service)]
        silent -= {service.service for service in ended}
        # Checked before the nodes are asked, so that they are observed once more: a node answers before it opens its ports.
        if not silent and time.monotonic() >= watch_until:
            break
        answers, _errors = query_in_parallel(silent, lambda name: ask_if_started(engine, project, name, 2.0))
        silent -= {name for name, answer in answers.items() if is_built_in or answer.is_healthy}
    return failed


def _has_failed(service: ServiceState) -> bool:
    if service.state not in EXITED_STATES:
        return service.state == "restarting"
    return service.role != "client" or bool(service.exit_code)


def _is_finished_node(project: ComposeProject, service: ServiceState) -> bool:
    return has_ended(service) and service.exit_code == 0 and may_finish(project, service.service)


def read_output(engine: Engine, project: ComposeProject, service: ServiceState, *, is_urgent: bool = True) -> Sequence[str]:
    """Return the lines that may show why a service has failed since its last start; none if the engine cannot tell.

    A busy wait prints millions of lines. So the middle of a long log is skipped for a client, and if the answer `is_urgent`.
    """
    name = service.service
    lines: Sequence[str]
    if all(each.runs_votesync for each in project.services if each.name == name):
        if not has_ended(service) or has_finished(service):  # votesync's programs do not run on after an error
            return ()
        lines = [add_project_flags(line) for line in last_lines(engine, project, name, QUOTED_LINES)]
    else:
        try:
            lines = _read_excerpt(engine, project, service, _READ_LINES if is_urgent or service.role != "node" else None)
        except VotesyncError:
            log_suppressed_error()
            return ()
    return [line for line in lines if votelog.decode(line) is None] or lines  # events would bury the reason


def _read_excerpt(engine: Engine, project: ComposeProject, service: ServiceState, limit: int | None) -> Sequence[str]:
    """Return an excerpt of a program's log, of which at most `limit` lines are read at each end."""
    name = service.service
    end = engine.last_lines(project, name, limit) if limit else ()
    is_long = limit is not None and len(end) >= limit
    if service.log_offset:
        start = () if is_long else excerpt_from_offset(read_log_lines(engine, project, name), service.log_offset)
    else:
        start = excerpt_last_start(islice(engine.logs(project, [name], follow=False, since=None), limit), service)
    return excerpt_output([*start, *end]) if is_long else start


def read_failures(
    engine: Engine, project: ComposeProject, observed: Sequence[ServiceState], *, is_hanging: bool = False
) -> list[Failure]:
    """Return the failures of those services that the compose file names, the earliest first."""
    names = {service.name for service in project.services}
    services = [each for each in observed if each.service in names]
    read = partial(read_output, engine, project)
    return find_failures(services, read, is_hanging=is_hanging, are_nodes_ours=project.node_kind.is_built_in)


def await_cause(engine: Engine, project: ComposeProject, observed: Sequence[ServiceState]) -> list[Failure]:
    """Return the same, but if a client has only just failed, give a node of the user's the time to print its error and exit.

    A node that is not among the `observed` does not count if it had ended before that client started.
    """
    names = {each.service for each in observed}
    failures = read_failures(engine, project, observed)
    while not project.node_kind.is_built_in and may_lack_cause(failures, time.time()):
        time.sleep(_CAUSE_POLL_SECONDS)
        others = [each for each in engine.observe(project) if each.role != "client"]
        others = [each for each in others if each.service in names or not _has_ended_before(each, failures[0].service)]
        failures = read_failures(engine, project, [*others, *(each for each in observed if each.role == "client")])
    return failures


def _has_ended_before(node: ServiceState, client: ServiceState) -> bool:
    return has_ended(node) and node.ended_at is not None and client.started_at is not None and node.ended_at < client.started_at


def check_services(engine: Engine, project: ComposeProject, *, with_clients: bool, observed: Sequence[ServiceState]) -> None:
    """Check that no node has exited, unless it may finish, or, once `up` has started the clients, that no client has failed.

    The error begins with the service that failed first. A node that crashes after it was ready gives only a warning, as long
    as the clients go on. Raises: CommandFailed, EnvironmentFault.
    """
    names = {service.name for service in project.services if with_clients or service.role != "client"}
    services = [each for each in observed if each.service in names]
    if not with_clients:  # otherwise the end of such a node may be why a client has failed
        services = [each for each in services if not _is_finished_node(project, each)]
    exited = [each for each in services if each.state in EXITED_STATES]
    if any(not with_clients or (each.role == "client" and each.exit_code) for each in exited):
        raise _explain_failures(await_cause(engine, project, services), "up")
    if any(map(has_crashed, exited)):
        print_warning(_describe_failures(read_failures(engine, project, exited)))


def explain_timeout(engine: Engine, project: ComposeProject, error: TimedOut) -> TimedOut:
    """Return the error of a wait for the nodes, with the errors that they have printed without ending for good."""
    try:
        observed = [each for each in engine.observe(project) if each.role != "client"]
        if lost := next((each for each in observed if each.state == "unreachable"), None):
            return TimedOut(f"The cluster is not ready, because {lost.service} does not run: {lost.problem}", lost.remedy)
        failures = read_failures(engine, project, observed, is_hanging=True)
    except VotesyncError:  # the first error matters more
        log_suppressed_error()
        return error
    return TimedOut(f"{error.message}\n{_describe_failures(failures)}", error.hint) if failures else error


def explain_exit(engine: Engine, project: ComposeProject, service: ServiceState, command: str) -> VotesyncError:
    """Return the error for a service that has exited, with the end of its log. `command` would start it again."""
    return _explain_failures(read_failures(engine, project, [replace(service, state="exited")]), command)


def _explain_failures(failures: Sequence[Failure], command: str) -> VotesyncError:
    service = failures[0].service
    if service.oom_killed:
        return EnvironmentFault(
            f"{service.service} was killed: out of memory.",
            f"Raise its `mem_limit` in the compose file, or free some memory, and run {format_retry()} again.",
        )
    if service.problem:
        hint = service.remedy or f"Then run {format_retry(command)} again."
        return EnvironmentFault(f"{service.service} cannot start: {service.problem}", hint)
    error_class = EnvironmentFault if service.exit_code == _ENVIRONMENT_EXIT_CODE else ServiceExited
    hint = f"Fix the cause and run {format_retry(command, has_started=error_class is ServiceExited)} again"
    if failures[0].error is None:
        hint += f"; {format_command('doctor')} checks this machine"
    return error_class(_describe_failures(failures), f"{hint}.")


def _describe_failures(failures: Sequence[Failure]) -> str:
    parts: list[str] = []
    for group in group_failures(failures):
        service = group[0].service
        quote = format_quote(quote_group(group, is_first=not parts)) or " (none)"
        cause = describe_signal(service, is_ours=group[0].is_ours)
        if has_ended(service):
            code = "" if service.exit_code is None else f" with exit code {service.exit_code}"
            outcome = f"was {cause}" if cause else f"exited{code}"
            parts.append(f"{service.service} {outcome}. Its last lines:{quote}")
        else:
            outcome = "was restarted" if service.restarts else "kept running"
            parts.append(f"{service.service} printed an error, and {outcome}:{quote}")
        if group[1:]:
            verb = "were" if group[2:] else "was"
            parts.append(f"So {verb if cause else 'did'} {name_services(group[1:])}.")
    return "\n".join(filter(None, [*parts, describe_doubt(failures)]))


def format_failure(error: VotesyncError) -> str:
    """Return the beginning of the log of a start that has failed through the project's own programs."""
    return f"{_FAILURE_LABEL}{error.message}\n"


def has_failure(log: Path) -> bool:
    """Return whether the log of a rollback begins with `format_failure`. Raises: OSError."""
    with log.open(encoding="utf-8", errors="replace") as file:
        return file.read(len(_FAILURE_LABEL)) == _FAILURE_LABEL


def save_output(engine: Engine, project: ComposeProject, names: Collection[str], more: Iterable[str]) -> Path | None:
    """Save what these services have printed, and `more` lines, before a rollback removes them.

    Return the log, if one was written. A failure is only printed.
    """
    path = project.paths.locate_rollback_log(project.name)
    try:
        existing = [each.service for each in engine.observe(project) if each.service in names and not each.problem]
        lines = (
            f"{name} | {line.decode(errors='replace').rstrip()}\n"
            for name in sorted(existing)
            for line in read_log_lines(engine, project, name)
        )
        output = chain(more, lines)
        if first := next(output, ""):
            write_chunks(path, chain([first], output))
            print_progress(f"Saved what the services printed in {relative_to_cwd(path)}")
            return path
    except VotesyncError as error:
        print_warning(f"What the services printed is not saved. {error.message}")
    return None
