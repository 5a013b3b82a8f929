"""Groups what custom nodes did into the scenes of the page. Does no I/O.

These nodes have no rounds that the page could play. It plays *exchanges* instead: messages, printed lines, critical sections
and writes that follow each other closely. An exchange has the row of a round, with its messages as one more field.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from votesync_cli.evidence.votelog.activity import PeerMessage, PrintedLine
from votesync_cli.evidence.votelog.blocks import FileRound, list_misplaced_blocks
from votesync_cli.evidence.votelog.timing import RoundSpan
from votesync_cli.views.timeline.diagram import Arrow, Bar, DiagramPoint, Timeline
from votesync_cli.views.timeline.page import MAX_SHOWN_MESSAGES, build_round_row, list_shown_messages

QUIET_US = 40_000  # a pause that ends an exchange
MAX_STEPS = 64  # of an exchange


class Written(NamedTuple):
    """A round of the file, and about when it was written."""

    t: int
    round: FileRound
    first: int = 0  # the index of the first block that no earlier step has


ExchangeStep = PeerMessage | PrintedLine | Bar | Written | Arrow | DiagramPoint  # the last two are about clients


def start_of(step: ExchangeStep) -> int:
    """Return when a step begins."""
    return step.start if isinstance(step, Bar) else step.t


def end_of(step: ExchangeStep) -> int:
    """Return when a step ends."""
    if isinstance(step, Bar):
        return step.end
    return step.arrives if isinstance(step, PeerMessage) else step.t


def list_steps(diagram: Timeline, file_rounds: Iterable[FileRound]) -> list[ExchangeStep]:
    """Return all that the diagram of custom nodes has, except its faults."""
    times = {span.round: span.end for span in diagram.rounds}
    written = [Written(times[round_.ordinal], round_) for round_ in file_rounds if round_.ordinal in times]
    of_clients = [point for point in diagram.points if point.event is None]
    return [*of_clients, *diagram.arrows, *diagram.printed, *diagram.messages, *diagram.bars, *written]


def split_exchanges(steps: Iterable[ExchangeStep], breaks: Sequence[int]) -> list[list[ExchangeStep]]:
    """Sort steps into exchanges. None of them spans one of the sorted times `breaks`, such as those of faults."""
    exchanges: list[list[ExchangeStep]] = []
    start = 0
    end = 0
    for step in sorted(steps, key=start_of):
        t = start_of(step)
        is_interrupted = bisect_right(breaks, start) != bisect_right(breaks, t)
        if not exchanges or t - end > QUIET_US or len(exchanges[-1]) >= MAX_STEPS or is_interrupted:
            exchanges.append([])
            start = t
            end = t
        exchanges[-1].append(step)
        end = max(end, end_of(step))
    return exchanges


def build_exchange_row(number: int, steps: Sequence[ExchangeStep], *, is_whole: bool = False) -> list[Any]:
    """Return the page's row of an exchange, with all of its messages if it `is_whole`."""
    start = start_of(steps[0])
    written = [step for step in steps if isinstance(step, Written)]
    count = sum(len(step.round.blocks) - step.first for step in written)
    span = RoundSpan(number, start, max(map(end_of, steps)), "written", None, count)
    lines = [line for step in written for line in _describe_lines(step, start, is_whole=is_whole)]
    points = [step for step in steps if isinstance(step, DiagramPoint)]
    points += [
        DiagramPoint(step.t, step.node, "printed", 0, None, step.text) for step in steps if isinstance(step, PrintedLine)
    ]
    arrows = [step for step in steps if isinstance(step, Arrow)]
    bars = [step for step in steps if isinstance(step, Bar)]
    messages = [
        [step.t - start, step.arrives - step.t, step.source, step.target, step.label, step.content, step.fate, step.fate_text]
        for step in steps
        if isinstance(step, PeerMessage)
    ]
    return [*build_round_row(span, arrows, bars, points, lines), messages]


def _describe_lines(step: Written, start: int, *, is_whole: bool) -> Iterator[tuple[Any, ...]]:
    """Yield the first messages of a step, the first unsorted pairs and the last, as `decodeLine` in data.js reads them."""
    blocks = step.round.blocks
    # A lock may never write a separator. That shows once a client has a second message before the first one.
    has_rounds = step.round.start > 0 or step.round.end is not None or len({block.session for block in blocks}) == len(blocks)
    misplaced = {block.line for block in list_misplaced_blocks(blocks)[:MAX_SHOWN_MESSAGES] if has_rounds}
    for index, block in enumerate(blocks[step.first :], step.first):
        is_first = is_whole or index - step.first < MAX_SHOWN_MESSAGES
        if is_first or block is blocks[-1] or misplaced & {block.line, blocks[index + 1].line}:
            (message,) = list_shown_messages(replace(step.round, blocks=(block,)), is_whole=is_whole)
            yield *message, step.t - start, step.round.ordinal, index, block.line in misplaced
