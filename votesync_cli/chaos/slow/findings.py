"""The words for what `chaos --kinds slow` has found: a clause, and both nodes' last steps in the order of time. Does no I/O."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from votesync_cli.chaos.results import FaultRecord
from votesync_cli.chaos.slow.accesses import AccessHistory, Done, Update
from votesync_cli.chaos.slow.lost_updates import Loss
from votesync_cli.chaos.slow.machine import TwoWriters
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.output.escapes import escape_codes
from votesync_cli.result import plural
from votesync_cli.verify.readers.quoting import printable_text

_AFTERMATH_S = 1.0  # after a delay, in which the nodes catch up
_LONG_DELAY_S = 1.0
_SHORTEST_DELAY_S = 0.01
_LOG_DELAY_S = 0.005
_QUOTED_LINES = 3  # that each of the two nodes has printed
_QUOTED_BYTES = 80
_HELD = "is about to write, and is HELD by the test"
_VERBS = {"read": "reads", "write": "writes", "append": "appends", "replace": "replaces the file"}
_VERBS_OF_FILE = _VERBS | {"append": "writes"}  # before a quote of the whole file
_PHRASES = {"empty": "empties the file", "resize": "changes the size of the file", "open": "has written, and closed the file"}


class _Step(NamedTuple):
    at: float
    node: str
    text: str
    is_printed: bool = False


def list_involved_nodes(finding: TwoWriters | Update) -> tuple[str, str]:
    """Return the two nodes of a finding."""
    if isinstance(finding, Update):
        return finding.write.node, (finding.unread or finding.write).node
    return finding.first.node, finding.second.node


def describe_finding(finding: TwoWriters | Update, names: Mapping[str, str], delays: Sequence[FaultRecord]) -> str:
    """Return a clause with the two nodes, by these display `names`, and with the one of the `delays` that has led to it."""
    first, second = (names.get(node, node) for node in list_involved_nodes(finding))
    if isinstance(finding, Update):
        steps = f"{first} read the file, then {second} wrote it, and {first} overwrote that without reading it again"
        return f"an update is lost: {steps}"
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
        offset = _find_difference(finding)
        accesses = [each for each in (finding.read or finding.own_previous, finding.unread, finding.write) if each]
        steps = [_Step(write.at, write.node, _HELD) for write in finding.held if write.node in nodes]
    else:
        found_at = finding.second.at
        offset = None
        accesses = [*history.recent[finding.first.program], *history.recent[finding.second.program]]
        steps = [_Step(finding.first.at, finding.first.node, _HELD)]
        steps.append(_Step(found_at, finding.second.node, "comes to write too"))
    for node in nodes:
        arrivals = [step.at for step in steps if step.node == node]
        timed = [(_correct_print_time(line.ts, arrivals), escape_codes(line.line).strip()) for line in printed[node]]
        lines = [(at, text) for at, text in timed if at <= found_at and text]
        steps += [
            _Step(at, node, f"prints: {printable_text(text.encode())}", is_printed=True) for at, text in lines[-_QUOTED_LINES:]
        ]
    steps += [_Step(access.at, access.node, _describe_access(access, offset)) for access in accesses]
    steps.sort(key=lambda step: (step.at, not step.is_printed))
    began = next(step.at for step in steps if step.at)  # an engine may not know when a line was printed
    return [(f"{max(0.0, step.at - began):.3f} s  {names.get(step.node, step.node)}", step.text) for step in steps]


def _correct_print_time(at: float, arrivals: Iterable[float]) -> float:
    """Return when a line was printed. The engine gets it a moment later, perhaps after the node has been stopped."""
    return next((arrival for arrival in arrivals if arrival < at < arrival + _LOG_DELAY_S), at)


def describe_doubt(loss: Loss, names: Mapping[str, str]) -> str:
    """Return a clause on an overwrite that may have lost an update, with what it has removed."""
    update = loss.update
    writer, other = (names.get(node, node) for node in list_involved_nodes(update))
    offset = _find_difference(update)
    before, after = (_quote_file(each, offset) for each in (update.replaced or update.write, update.write))
    text = f"an update may be lost: {writer} overwrote a write of {other} that it had not read"
    change = f'replaced "{before}" with "{after}"' if before != after else f'wrote "{after}" again'
    return f"{text}, and {change}. The test saw {plural(loss.total, 'such overwrite')}"


def _find_difference(update: Update) -> int:
    """Return the offset from which to quote the file, so that it shows what an update has removed, or else had not read."""
    replaced = update.replaced.file_text if update.replaced else b""
    others = (each.file_text for each in (update.write, update.read) if each and each.file_text != replaced)
    other = next(others, b"")
    shortest = min(len(replaced), len(other))
    common = next((index for index in range(shortest) if replaced[index] != other[index]), shortest)
    return 0 if common < _QUOTED_BYTES // 2 else common - _QUOTED_BYTES // 4


def _quote_file(access: Done, offset: int) -> str:
    """Return a part of the file after a call. The size stands for the part that the test has not compared."""
    size = f" ({plural(access.file_size, 'byte')})" if access.file_size > len(access.file_text) else ""
    return f"{'…' if offset else ''}{_quote(access.file_text[offset:])}{size}"


def _quote(text: bytes) -> str:
    return printable_text(text[:_QUOTED_BYTES].strip()) + ("…" if len(text) > _QUOTED_BYTES else "")


def _describe_access(access: Done, offset: int | None) -> str:
    """Return what a call has done. With an `offset`, quote the file from there on, in place of the call's own text."""
    if access.operation in _PHRASES and (offset is None or not access.file_size):
        return _PHRASES[access.operation]
    if offset is not None and access.file_size:
        return f"{_VERBS_OF_FILE.get(str(access.operation), 'writes')}: {_quote_file(access, offset)}"
    verb = _VERBS.get(str(access.operation), "writes")
    if access.size == 0:
        return f"{verb} nothing"
    return f"{verb}: {_quote(access.text)}" if access.text else verb
