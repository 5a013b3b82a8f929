"""Makes the findings on services that have failed in a run, whoever has written them. Does no I/O."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from votesync_cli.cluster.deploy.failures import Failure, group_failures, has_crashed, quote_group
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.services import NodeKind
from votesync_cli.errors import EnvironmentFault
from votesync_cli.support.printed_errors import escape_for_terminal
from votesync_cli.verify.finding import Code, Findings, on_run
from votesync_cli.verify.readers.quoting import join_names
from votesync_cli.verify.result.stored_facts import ChaosFacts

_KILLED = 137
_ENGINE_RESTARTED = 255  # Docker gives this code to the containers that ran when the machine lost its power


class SeenFailure(NamedTuple):
    """A failure, and the Unix time at which it was first seen."""

    failure: Failure
    seen_at: float = 0.0
    is_past: bool = False  # the service was started again or removed since
    is_intended: bool = False  # votesync has killed or stopped the service


def is_crash(service: ServiceState, node_kind: NodeKind) -> bool:
    """Return whether a service has failed by a fault of its program.

    votesync's own programs say by their exit code that they have ended on purpose (docs/reference/exit-codes.md#services): a
    node because its disk or its port has failed, and a demo client because its messages have timed out.
    """
    if service.role == "client" and not node_kind.is_hand_written:
        return has_crashed(service) and service.exit_code not in (1, _ENGINE_RESTARTED)
    if service.role == "node" and node_kind.is_built_in:
        return has_crashed(service) and service.exit_code not in (EnvironmentFault.exit_code, _ENGINE_RESTARTED)
    return has_crashed(service)


def check_services(failures: Iterable[SeenFailure], node_kind: NodeKind, tests: Sequence[ChaosFacts]) -> Findings:
    """Yield one finding for all services that have failed in the same way."""
    groups = defaultdict[tuple[Code, bool, int], list[Failure]](list)
    for seen in failures:
        started_at = seen.failure.service.started_at or 0
        during = (index for index, test in enumerate(tests) if test.began_at <= seen.seen_at and started_at <= test.ended_at)
        index = max(during, default=-1)
        follows_stop = index >= 0 and tests[index].controls_clients and seen.seen_at <= tests[index].ended_at
        if code := _classify(seen, node_kind, follows_stop=follows_stop):
            groups[code, seen.is_past, index].append(seen.failure)
    for (code, is_past, index), group in groups.items():
        quotes = (quote_group(same, is_first=not place) for place, same in enumerate(group_failures(group)))
        lines = tuple((name, escape_for_terminal(line)) for quote in quotes for name, line in quote)
        text = _describe(code, group) + (" earlier in this run" if is_past else "")
        finding = on_run(code, text, () if code is Code.KILLED else lines)
        yield tests[index].blame(finding) if code in (Code.CRASH, Code.RESTART) and index >= 0 else finding


def _classify(seen: SeenFailure, node_kind: NodeKind, *, follows_stop: bool) -> Code | None:
    """Return the code of a failure that counts. If it `follows_stop` of the clients by chaos, only a node's end does."""
    service, error, *_ = seen.failure
    is_node = service.role == "node"
    if is_crash(service, node_kind):
        return Code.CRASH if is_node or not follows_stop else None
    if is_node and service.restarts:  # the engine no longer has the exit code, and a crash in C prints nothing
        return Code.RESTART
    if is_node and node_kind.is_built_in and service.exit_code == _KILLED and not seen.is_intended:
        return Code.KILLED  # it answers SIGTERM, so `docker stop` does not kill it
    return Code.TRACEBACK if error and error.is_unusual and not (follows_stop or has_crashed(service)) else None


def _describe(code: Code, group: Sequence[Failure]) -> str:
    names = sorted({(each.service.role != "node", each.service.id, each.service.service) for each in group})
    subject = join_names([name for *_, name in names])
    was = "were" if names[1:] else "was"
    error = next((each.error.message for each in group if each.error and each.error.may_be_fatal), "")
    cause = f" ({escape_for_terminal(error)})" if error else ""
    return {
        Code.CRASH: f"{subject} crashed",
        Code.RESTART: f"{subject} ended{cause}, and {was} started again by the `restart` policy",
        Code.KILLED: f"{subject} {was} killed by something other than votesync, such as an OOM killer",
        Code.TRACEBACK: f"{subject} had an uncaught error{cause}",
    }[code]
