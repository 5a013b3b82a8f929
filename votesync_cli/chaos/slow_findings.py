"""The words for what `chaos --kinds slow` has found: a clause, and both nodes' last steps in the order of time. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from votesync_cli.chaos.accesses import QUOTED_BYTES, AccessHistory, Done, Update
from votesync_cli.chaos.results import FaultRecord
from votesync_cli.chaos.slow_machine import TwoWriters
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.escapes import escape_codes
from votesync_cli.result import plural
from votesync_cli.verify.findings import join_names, printable_text

_AFTERMATH_S = 1.0  # after a delay, in which the nodes catch up
_LONG_DELAY_S = 1.0
_SHORTEST_DELAY_S = 0.01
_LOG_DELAY_S = 0.005
_QUOTED_LINES = 3  # that each of the two nodes has printed
_HELD = "is about to write, and is HELD by the test"
_VERBS = {"read": "reads", "write": "writes", "append": "appends", "replace": "replaces the file"}
_PHRASES = {"empty": "empties the file", "resize": "changes the size of the file", "open": "has written, and closed the file"}


class _Step(NamedTuple):
    at: float
    node: str
    text: str
    is_printed: bool = False


def list_involved_nodes(finding: TwoWriters | Update) -> tuple[str, str]:
    """Return the two nodes of a finding."""
    if isinstance(finding, Update):
        return finding.write.node, finding.latest.node
    return finding.first.node, finding.second.node


def describe_finding(finding: TwoWriters | Update, names: Mapping[str, str], delays: Sequence[FaultRecord]) -> str:
    """Return a clause with the two nodes, by these display `names`, and with the one of the `delays` that has led to it."""
    first, second = (names.get(node, node) for node in list_involved_nodes(finding))
    if isinstance(finding, Update):
        steps = f"{first} read the file, then {second} wrote it, and {first} overwrote that without reading it again"
        return f"an update seems lost: {steps}"
    seconds = max(_SHORTEST_DELAY_S, finding.second.at - finding.first.at)
    arrival = f"{second} {'opened the file for writing' if finding.second.operation == 'open' else 'came to write'} too"
    text = f"while a write of {first} was delayed by {seconds:.2f} s, {arrival}"
    held_since = finding.seen_at - seconds
    earlier = [delay for delay in delays if held_since - _AFTERMATH_S < delay.ended < held_since + seconds / 2]
    longest = max(earlier, key=lambda delay: delay.ended - delay.begun, default=None)
    if longest and longest.ended - longest.begun > seconds + _SHORTEST_DELAY_S:
        seconds = longest.ended - longest.begun
        text = f"just after a delay of {seconds:.2f} s ({longest.title}), {first} was about to write, and {arrival}"
    return f"{text}. So the program breaks when a node is that slow, and perhaps sooner" if seconds >= _LONG_DELAY_S else text


def list_last_steps(
    finding: TwoWriters | Update, history: AccessHistory, printed: Mapping[str, Iterable[LogLine]], names: Mapping[str, str]
) -> list[tuple[str, str]]:
    """Return the time and the node of each last read, write and printed line of a finding's nodes, and what it was."""
    nodes = list_involved_nodes(finding)
    if isinstance(finding, Update):
        found_at = finding.write.at
        accesses = [finding.read, finding.latest, finding.write]
        steps = [_Step(write.at, write.node, _HELD) for write in finding.held if write.node in nodes]
    else:
        found_at = finding.second.at
        accesses = [access for node in nodes for access in history.recent[node]]
        steps = [_Step(finding.first.at, finding.first.node, _HELD)]
        steps.append(_Step(found_at, finding.second.node, "comes to write too"))
    for node in nodes:
        arrivals = [step.at for step in steps if step.node == node]
        timed = [(_correct_print_time(line.ts, arrivals), escape_codes(line.line).strip()) for line in printed[node]]
        lines = [(at, text) for at, text in timed if at <= found_at and text]
        steps += [
            _Step(at, node, f"prints: {printable_text(text.encode())}", is_printed=True) for at, text in lines[-_QUOTED_LINES:]
        ]
    steps += [_Step(access.at, access.node, _describe_access(access)) for access in accesses]
    steps.sort(key=lambda step: (step.at, not step.is_printed))
    began = next(step.at for step in steps if step.at)  # an engine may not know when a line was printed
    return [(f"{max(0.0, step.at - began):.3f} s  {names.get(step.node, step.node)}", step.text) for step in steps]


def _correct_print_time(at: float, arrivals: Iterable[float]) -> float:
    """Return when a line was printed. The engine gets it a moment later, perhaps after the node has been stopped."""
    return next((arrival for arrival in arrivals if arrival < at < arrival + _LOG_DELAY_S), at)


def describe_blind_writes(history: AccessHistory, names: Mapping[str, str]) -> str:
    """Return sentences on the writes that have replaced an unread one, although no lost update was shown."""
    nodes = join_names(sorted(names.get(node, node) for node in history.blind_writes))
    text = (
        f"But {nodes} overwrote another node's write without reading it first ({plural(history.blind_writes.total(), 'time')})"
    )
    if update := next((each for each in reversed(history.updates) if each.latest is not each.read), None):
        reader, other = (names.get(node, node) for node in list_involved_nodes(update))
        text += f'. For example, {reader} read "{_quote(update.read)}", {other} wrote "{_quote(update.latest)}"'
        text += f', and {reader} then wrote "{_quote(update.write)}"'
    doubt = "The test cannot tell whether updates were lost. They were, if a node computes what it writes from an old value"
    return f"{text}. {doubt}."


def _quote(access: Done) -> str:
    return printable_text(access.text.strip()) + ("…" if len(access.text) >= QUOTED_BYTES else "")


def _describe_access(access: Done) -> str:
    if access.operation in _PHRASES:
        return _PHRASES[access.operation]
    verb = _VERBS[str(access.operation)]
    if access.size == 0:
        return f"{verb} nothing"
    return f"{verb}: {_quote(access)}" if access.text else verb
