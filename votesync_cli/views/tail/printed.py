"""Prints the output of custom nodes that log no votes, in the order of time, events about their links, and their rounds."""

import heapq
import json
import math
import sys
import time
from bisect import bisect
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter
from pathlib import Path, PurePath

from node_runtime.protocol.fault_tracker import FaultNews
from votesync_cli.cluster.engines.base import Engine, LogLine
from votesync_cli.cluster.engines.log_files import read_logs
from votesync_cli.cluster.project.node_kinds import PRINTED_FILE
from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.following import ClusterFollower
from votesync_cli.evidence.reading.growing_file import FileFollower
from votesync_cli.evidence.reading.line_order import LineOrder
from votesync_cli.evidence.reading.own_lines import OwnLine
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.votelog.blocks import list_misplaced_blocks
from votesync_cli.evidence.votelog.events import ClusterEvent, LogReader
from votesync_cli.evidence.votelog.rounds import ROUND
from votesync_cli.evidence.votelog.voters import VoterHistory
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.progress import print_note, print_progress
from votesync_cli.output.streams import stop_if_output_is_closed
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.views import terminal
from votesync_cli.views.tail.file_rounds import LATE_SECONDS, RoundReader, WrittenRound
from votesync_cli.views.tail.follow import take_batches
from votesync_cli.views.tail.options import DisplayOptions
from votesync_cli.views.tail.own_file import add_own_lines, describe_own_line
from votesync_cli.views.tail.repeats import Item, count_repeats
from votesync_cli.views.tail.round_table import MIN_WIDTH, MessageTable, describe_in_words, describe_single_message

START_SECONDS = 5.0  # after which nodes whose first line has not arrived are taken to print nothing
MERGE_SECONDS = 0.3  # for which a new line waits for earlier ones from logs that are read a moment later

Batches = Iterable[list[LogLine]]
HasCaughtUp = Callable[[], bool]  # tells whether the batches so far had all lines that the logs had at the start
NewsSource = Callable[[bool], Iterable[str]]  # gives texts about the run, and is told whether the view ends after them
TakeRunNews = Callable[[bool, bool], Iterable[str]]  # is also told whether rounds are waiting to be shown


def read_cluster_lines(
    global_options: GlobalOptions, engine: Engine, project: ComposeProject, *, follow: bool
) -> tuple[Batches, HasCaughtUp]:
    """Return the lines of a cluster's nodes and links, in batches. The logs are read whole, since some lines have no times."""
    if not follow:
        return _order_lines(project, [engine.logs(project, project.vote_loggers, follow=False, since=None)]), lambda: True
    follower = ClusterFollower(global_options, engine, project)
    return _order_lines(project, take_batches(follower)), lambda: follower.has_caught_up


def _order_lines(project: ComposeProject, batches: Iterable[Iterable[LogLine]]) -> Batches:
    """Yield the batches with their lines in the order of time."""
    if project.links is None:
        yield from merge_batches(_note_missing_times(batches), time.time)
        return
    order = LineOrder([node.name for node in project.nodes])
    for batch in map(list, batches):
        yield order.add(batch, time.time())
    yield order.close()


def merge_batches(batches: Batches, read_clock: Callable[[], float]) -> Batches:
    """Yield the batches, but hold back each new line for a moment, and sort it among those that have come by then."""
    started = read_clock()
    held: list[LogLine] = []
    for batch in batches:
        now = read_clock()
        ready = []
        for line in batch:
            if started < line.ts <= now:
                held.append(line)
            else:  # an earlier line, or one whose time cannot be compared with ours: it still follows its node's lines
                ready += [*(each for each in held if each.service == line.service), line]
                held = [each for each in held if each.service != line.service]
        held.sort(key=attrgetter("ts"))
        count = bisect(held, now - MERGE_SECONDS, key=attrgetter("ts"))
        yield ready + held[:count]
        del held[:count]
    yield held


def _note_missing_times(batches: Iterable[Iterable[LogLine]]) -> Batches:
    has_said_so = False
    for batch in map(list, batches):
        if not has_said_so and not all(line.ts for line in batch):
            has_said_so = True
            print_note("No times were recorded for these lines, so they are in order only for each node.")
        yield batch


def read_recorded_lines(evidence: RunEvidence, services: Mapping[str, str]) -> Batches:
    """Return the lines of a recorded run. `services` has the name of each node's service, by the name of its log."""
    lines = [replace(line, service=PurePath(line.service).stem) for line in evidence.logs.lines_by_time()]
    if evidence.directory is not None:  # the times that the engine had for the lines
        lines += read_logs({PRINTED_FILE: evidence.directory / store.CLIENTS / PRINTED_FILE}, None, None)
    end = max((line.ts for line in lines), default=0.0)
    order = LineOrder(services)
    ordered = order.add(sorted(lines, key=attrgetter("ts")), end) + order.close()
    return [[replace(line, service=services.get(line.service, line.service)) for line in ordered]]


def print_output(
    batches: Batches,
    nodes: Mapping[str, int],
    names: NodeNames,
    file: Path,
    display: DisplayOptions,
    take_news: TakeRunNews,
    has_caught_up: HasCaughtUp = lambda: True,
    *,
    declared_name: str,
) -> None:
    """Print the selected lines of the nodes, whose ids `nodes` has by service, the rounds of their file, and the news."""
    selection = display.selection
    as_json = display.global_options.json
    is_declared = bool(declared_name)
    hides_lines = selection.events == {ROUND}
    if not hides_lines:
        print_progress("These nodes print no vote-log events (docs/reference/vote-log.md). This is what they print:")
    hidden = {name for name, node in nodes.items() if selection.nodes and node not in selection.nodes}
    reader = LogReader()
    fault_news = FaultNews()

    def select(batch: Iterable[Item]) -> Iterator[Item]:
        for item in batch:
            if isinstance(item, WrittenRound):
                yield item
            elif not (hides_lines or item.service in hidden or 0 < item.ts < (selection.since or 0)):
                event = None if as_json else reader.read(item.line)
                if not event or not fault_news.is_repeated(event):
                    yield replace(item, line=event.fill(event.sentence)) if isinstance(event, ClusterEvent) else item

    items: Iterable[Iterable[Item]] = batches
    sources: list[NewsSource] = [lambda is_last: take_news(is_last, False)]
    is_on_terminal = sys.stdout.isatty() and not as_json
    if hides_lines or is_on_terminal:
        follower = FileFollower(file, lists_messages=is_on_terminal)
        rounds = RoundReader(follower, selection, display.keep, follow=display.follow, names=names)
        items = _add_rounds(batches, nodes, rounds, has_caught_up)
        sources = [
            lambda _: filter(None, [rounds.explain_overwriting(is_declared=is_declared)]),
            lambda is_last: filter(None, [rounds.explain_form(time.monotonic(), is_last=is_last, is_declared=is_declared)]),
            lambda is_last: take_news(is_last, rounds.has_waiting_rounds),
        ]
    last = None if hides_lines else display.last_lines
    shown = _skip_to_last((list(select(batch)) for batch in items), last, has_caught_up, follow=display.follow)
    if is_on_terminal:
        shown = count_repeats(shown, time.monotonic)
    shows_own_lines = (hides_lines or is_on_terminal) and not (as_json or selection.nodes)
    with_file = add_own_lines(shown, file, display, has_caught_up) if shows_own_lines else shown
    _print_items(_add_news(with_file, sources, follow=display.follow), display, PurePath(declared_name or file).name)


def _add_news(
    batches: Iterable[Sequence[Item | OwnLine]], sources: Sequence[NewsSource], *, follow: bool
) -> Iterator[Item | OwnLine | str]:
    for batch in batches:
        yield from batch
        if follow:
            yield from (text for take_news in sources for text in take_news(False))
    yield from (text for take_news in sources for text in take_news(True))


def _add_rounds(
    batches: Batches, nodes: Mapping[str, int], reader: RoundReader, has_caught_up: HasCaughtUp
) -> Iterator[Iterable[Item]]:
    """Yield each batch with the rounds whose lines have come."""
    silent_from = time.time() + START_SECONDS
    for batch in batches:
        read_until = time.time() - LATE_SECONDS if has_caught_up() and time.time() > silent_from else 0.0
        if lines := reader.add_lines(batch, nodes):
            read_until = lines[-1].ts
            silent_from = 0.0
        yield heapq.merge(lines, reader.take_rounds(read_until), key=attrgetter("ts"))
    yield reader.take_rounds(math.inf)


def _print_items(items: Iterable[Item | OwnLine | str], display: DisplayOptions, file_name: str) -> None:
    options = display.global_options
    console = terminal.create_console(sys.stdout, color=options.color, plain=options.plain)
    table = MessageTable(console, VoterHistory(), lambda _: ())
    try:
        for item in items:
            if isinstance(item, str):
                terminal.print_lines(console, table.close())
                print_progress(item)
                continue
            if isinstance(item, OwnLine):
                text = describe_own_line(item, file_name)
                lines = [*table.close(), text if options.plain else terminal.colorize(console, f"── {text}", "bold")]
            elif options.json:
                row = pick_attributes(item, "service", "line") if isinstance(item, LogLine) else item.to_json()
                text = json.dumps(row, ensure_ascii=False)
                lines = [json.dumps(row) if console.is_terminal and not text.isprintable() else text]
            elif isinstance(item, LogLine):
                lines = [*table.close(), f"{item.service} | {item.line}"]
            elif options.plain or display.dense or console.width < MIN_WIDTH:
                lines = [*table.close(), *describe_in_words(item)]
                if list_misplaced_blocks(message.block for message in item.messages):
                    print_note(f"Round {item.number} is not sorted.")
            elif item.is_single and console.is_terminal:
                lines = [*table.close(), terminal.colorize(console, describe_single_message(item), "bold")]
            else:
                lines = table.add_round(item, terminal.measure_table_width(console))
            terminal.print_lines(console, lines)
            stop_if_output_is_closed()
    finally:
        border = table.close()
        if border and console.is_terminal:
            console.file.write("\r")  # so that the border overwrites an echoed "^C"
        terminal.print_lines(console, border)


def _skip_to_last(
    batches: Iterable[list[Item]], last: int | None, has_caught_up: HasCaughtUp, *, follow: bool
) -> Iterator[list[Item]]:
    """Yield the `last` lines that the logs have now and, with `follow`, all later ones, in batches."""
    remaining = iter(batches)
    if last is not None:
        started = time.time()
        earlier = deque[Item](maxlen=last)
        was_caught_up = False
        for batch in remaining:
            earlier += batch
            has_new_line = bool(batch) and batch[-1].ts > started
            if follow and (was_caught_up or has_new_line):
                break
            was_caught_up = has_caught_up()  # the round of the last old lines comes in the next batch
        yield list(earlier)
    yield from remaining
