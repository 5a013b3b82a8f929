"""Decides which services have failed, in which order, and which of their lines show why. Does no I/O."""

from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from math import inf
from typing import NamedTuple

from node_runtime.protocol.formatting import join_with_and
from votesync_cli.cluster.engines.base import EXITED_STATES, LogLine, ServiceState
from votesync_cli.support.printed_errors import TRACEBACK, PrintedError, excerpt_output, find_error

SIGNAL_EXIT_CODES = {130: "interrupted", 137: "killed", 143: "stopped"}  # these say nothing about the program itself
# A node closes its connections first, then prints its error, and then exits. So its clients may end that much before it does.
EXIT_SECONDS = 3.0
QUOTED_LINES = 10  # of a service that printed no error
_LATER_LINES = 3  # the same, if another service has failed before it


class Failure(NamedTuple):
    """A service that has ended, unless it is a client that has finished, or that runs on after an uncaught `error`."""

    service: ServiceState
    error: PrintedError | None
    last_lines: Sequence[str]
    is_ours: bool = False  # it is a node of votesync's

    @property
    def lines(self) -> Sequence[str]:
        """The lines that show why it failed."""
        if self.error is None:
            return self.last_lines
        # The program may have handled its error, and ended for a reason that only its last words give.
        last = self.last_lines[-1]
        is_explained = last in self.error.lines or not any(map(str.isalnum, last))
        has_later_error = (find_error(self.last_lines, has_exited=True) or self.error).message != self.error.message
        if is_explained or has_later_error or not has_crashed(self.service):
            return self.error.lines
        return (*self.error.lines, "…", last)


def describe_signal(service: ServiceState, *, is_ours: bool) -> str:
    """Return how a signal has ended a service, such as "killed", or "". The user's program may choose such a code itself."""
    if service.oom_killed:
        return "killed for lack of memory"
    if is_ours and service.exit_code == 0:  # it has no other reason to exit with 0
        return "stopped"
    cause = SIGNAL_EXIT_CODES.get(service.exit_code or 0, "")
    return f"{cause}, judging by exit code {service.exit_code}" if cause and not is_ours else cause


def has_ended(service: ServiceState) -> bool:
    """Return whether a service has exited, even if it is a node that its `restart` policy is about to start again."""
    return service.state in EXITED_STATES or (service.state == "restarting" and service.role == "node" and not service.problem)


def has_finished(service: ServiceState) -> bool:
    """Return whether a service has done its work. It is a client, or a node that needs none."""
    return (service.role == "client" or service.may_finish) and service.exit_code == 0


def have_all_nodes_finished(services: Iterable[ServiceState]) -> bool:
    """Return whether there are nodes, and all have done their work."""
    return {has_finished(each) for each in services if each.role == "node"} == {True}


def has_crashed(service: ServiceState) -> bool:
    """Return whether a service has ended by itself, and not with success."""
    if service.state == "restarting":
        return has_ended(service) and service.exit_code != 0  # `restart: always` follows a success too
    return service.oom_killed or service.exit_code not in (None, 0, *SIGNAL_EXIT_CODES)


def excerpt_last_start(logged: Iterable[LogLine], service: ServiceState) -> Sequence[str]:
    """Return an excerpt of what follows the last line that is known to be from an earlier start of the service."""
    excerpt: Sequence[str] = ()
    since = 0.0 if service.replica_states else service.commanded_at  # replicas start at different times
    for is_earlier, lines in groupby(logged, lambda line: 0 < line.ts < since):
        excerpt = () if is_earlier else excerpt_output(line.line for line in lines)
    return excerpt


def excerpt_from_offset(lines: Iterable[bytes], offset: int) -> Sequence[str]:
    """Return an excerpt of the lines after `offset` bytes. A log that is shorter has lost its beginning, and counts whole."""
    size = 0

    def is_earlier(line: bytes) -> bool:
        nonlocal size
        start = size
        size += len(line) + 1
        return start < offset

    excerpts = {
        key: excerpt_output(line.decode(errors="replace") for line in group)
        for key, group in groupby((line.removesuffix(b"\n") for line in lines), is_earlier)
    }
    return excerpts.get(size < offset, ())


def find_failures(
    services: Iterable[ServiceState],
    read_output: Callable[[ServiceState], Sequence[str]],
    *,
    is_hanging: bool = False,
    are_nodes_ours: bool = False,
) -> list[Failure]:
    """Return the failures among these services, the earliest first. If the run `is_hanging`, every traceback counts."""
    failures = []
    for service in services:
        lines = read_output(service)
        error = _choose_error(service, lines, is_hanging=is_hanging)
        if error is not None or (has_ended(service) and not has_finished(service)):
            failures.append(Failure(service, error, lines[-QUOTED_LINES:], are_nodes_ours and service.role == "node"))
    return _sort_failures(failures)


def _choose_error(service: ServiceState, lines: Sequence[str], *, is_hanging: bool) -> PrintedError | None:
    if has_crashed(service) or service.restarts:
        return find_error(lines, has_exited=True)
    error = find_error(lines, has_exited=False)
    if error is not None and (error.is_unusual or (is_hanging and error.is_uncaught)):
        return error
    # If other threads outlive the main one, its traceback looks like that of an error which was handled.
    error = find_error(lines, has_exited=True) if is_hanging else None
    return error if error is not None and TRACEBACK in error.lines else None


def _sort_failures(failures: Sequence[Failure]) -> list[Failure]:
    """Sort by the time of the end. A node without one, such as a node that still runs, comes before the clients."""
    services = [failure.service for failure in failures]
    client_ends = {each.service: (each.ended_at or inf) + EXIT_SECONDS for each in services if each.role == "client"}
    first_client_end = min(client_ends.values(), default=inf)

    def rank(failure: Failure) -> tuple[float, bool, bool, int]:
        service = failure.service
        moment = client_ends.get(service.service, service.ended_at or first_client_end)
        return moment, service.role == "client", not has_ended(service), service.id

    return sorted(failures, key=rank)


def may_lack_cause(failures: Sequence[Failure], now: float) -> bool:
    """Return whether a client has failed first, and so recently that it may have lost a node which is still exiting."""
    if not failures:
        return False
    first = failures[0].service
    return first.role == "client" and has_crashed(first) and abs(now - (first.ended_at or inf)) < EXIT_SECONDS


def describe_doubt(failures: Sequence[Failure]) -> str:
    """Return a sentence if a node is named first, although a client with an error of its own may have failed before it."""
    if not failures or failures[0].service.role != "node" or failures[0].error is None:
        return ""
    node = failures[0].service
    for client, error, *_ in failures:
        is_close = (client.ended_at or 0) < (node.ended_at or inf) + EXIT_SECONDS
        if client.role == "client" and error is not None and not error.is_harmless and is_close:
            return f"It is not known whether {node.service} or {client.service} failed first, so read both errors."
    return ""


def group_failures(failures: Iterable[Failure]) -> list[list[Failure]]:
    """Put together the services that have failed in the same way, as copies of one program do. The order is kept."""
    groups: dict[object, list[Failure]] = {}
    for failure in failures:
        service = failure.service
        message = failure.error.message if failure.error else ""
        key = service.role, has_ended(service), service.exit_code, service.oom_killed, bool(service.restarts), message
        groups.setdefault(key, []).append(failure)
    return list(groups.values())


def quote_group(group: Sequence[Failure], *, is_first: bool) -> list[tuple[str, str]]:
    """Return the lines that show why a group has failed, each with its service. An error is quoted only once."""
    first, *others = group
    lines = first.lines if is_first or first.error else first.lines[-_LATER_LINES:]
    quoted = [(first.service.service, line) for line in lines]
    if first.error is None:
        quoted += [(other.service.service, line) for other in others for line in other.lines[-1:] if line not in lines]
    return quoted


def name_services(group: Sequence[Failure]) -> str:
    """Return the names of a group's services, for a sentence."""
    return join_with_and(name for _, name in sorted((failure.service.id, failure.service.service) for failure in group))
