"""Prints the votes of a cluster or of a recorded run: it chooses the logs to read, and the layout."""

import contextlib
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from votesync_cli.cluster.engines.base import Engine, LogLine, NodeStatus
from votesync_cli.cluster.engines.idle_clients import idle_clients_hint, idle_clients_reason
from votesync_cli.cluster.engines.node_status import ask_node, look_at_nodes
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.project.node_kinds import WITHOUT_PEERS
from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.cluster.project.node_source import LINE_FORM_FILE, find_source_edits
from votesync_cli.cluster.project.services import ComposeProject, parse_container_name
from votesync_cli.cluster.project.spec import parse_node_id, parse_node_service_name
from votesync_cli.cluster.project.typed_names import parse_display_name
from votesync_cli.errors import Inconclusive, UsageError, VotesyncError
from votesync_cli.evidence.cluster_advice import explain_missing_majority
from votesync_cli.evidence.reading.display import RunReader, open_earlier_logs
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.following import ClusterFollower
from votesync_cli.evidence.reading.locate import ExistingCluster
from votesync_cli.evidence.reading.round_messages import ByteReader, read_from_files, read_from_project, read_messages
from votesync_cli.evidence.reading.voting import cluster_logs_votes, logs_votes
from votesync_cli.evidence.runs.logs import LogFiles, merge_by_time, start_of_last_rounds
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.votelog.events import ClusterEvent
from votesync_cli.evidence.votelog.rounds import ROUND, RoundView
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.evidence.votelog.stream import Selection, VoteStream
from votesync_cli.evidence.votelog.voters import VoterHistory
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.inspection import STATUS_TIMEOUT
from votesync_cli.operations.interruption import report_interruption
from votesync_cli.output.advice import format_command_line
from votesync_cli.output.progress import format_note, print_note, print_progress
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.views.tail.follow import (
    Backlog,
    JsonOutput,
    TailOutput,
    TailPipeline,
    follow_logs,
    print_logs_to_end,
)
from votesync_cli.views.tail.options import DisplayOptions
lazy from votesync_cli.evidence.reading.stall import describe_run
lazy from votesync_cli.views import terminal
lazy from votesync_cli.views.tail import printer as tail
lazy from votesync_cli.views.tail import round_table
lazy from votesync_cli.views.tail.printed import print_output, read_cluster_lines, read_recorded_lines
lazy from votesync_cli.views.tail.run_news import RunNews
lazy from votesync_cli.views.tail.status_line import StatusLine

WRITE_TIMEOUT = 1.0  # seconds; a healthy cluster writes a round within this time


def show_votes(
    source: ExistingCluster | RunEvidence,
    display: DisplayOptions,
    node_names: Sequence[str] = (),
    find_since: Callable[[float], float | None] = lambda _: None,
) -> int:
    """Print what `tail` prints, and return the exit code. Raises: VotesyncError.

    `node_names` and `find_since` narrow the selection. The latter gets the time from which `--since` counts back.
    """
    events = display.selection.events
    if isinstance(source, ExistingCluster):
        selected = frozenset(_find_cluster_node(name, *source) for name in node_names)
        return _show_cluster(*source, replace(display, selection=Selection(selected, events, find_since(time.time()))))
    assert isinstance(source.logs, LogFiles)
    if source.project is not None:
        _warn_of_edited_line_form(source.project)
    node_ids = source.logs.node_ids()
    # The faults of custom nodes are events, which --json and --event select.
    wants_faults = node_ids and events != {ROUND} and (events or display.global_options.json)
    shows_events = wants_faults or logs_votes(source.node_kind, source.logs.lines_by_node())
    printing = {} if shows_events else _find_printing_nodes(source.logs)
    if not (printing or node_ids):
        raise Inconclusive(f"Run {source.title} has no vote logs.", source.advise_on_missing_file())
    reader = RunReader(source)
    known = sorted(printing.values() or {*node_ids, *reader.list_earlier_nodes()})
    if source.project and source.run and source.run.node_names == source.project.name_recorded_nodes():
        node_names = [source.project.to_service_name(name) for name in node_names]  # a run records no names of containers
    selected = frozenset(_find_recorded_node(name, known, source.run) for name in node_names)
    end = source.run.kept.timestamp() if source.run and source.run.kept else time.time()
    display = replace(display, selection=Selection(selected, events, find_since(end)), keep=display.last_lines, follow=False)
    _note_other_runs(reader, display)
    if printing:
        return _show_recorded_lines(source, printing, display)
    pipeline = _build_pipeline(display, node_ids, partial(read_from_files, [source.file]))
    return print_logs_to_end(_read_recorded_votes(reader, display), pipeline)


def _read_recorded_votes(reader: RunReader, display: DisplayOptions) -> Iterator[LogLine]:
    selection = display.selection
    shows_last_rounds = not selection.since and not selection.nodes and selection.wants_rounds
    # The events after the round before the last ones are shown too.
    if display.keep is not None and shows_last_rounds and (part := reader.read_last_rounds(display.keep + 1)):
        return (LogLine("", line) for line in part.lines)
    return merge_by_time(reader.read_removed_lines(selection.since), reader.evidence.logs.lines_by_time(selection.since))


def _note_other_runs(reader: RunReader | None, display: DisplayOptions) -> None:
    if reader is not None and not display.global_options.json:
        for sentence in reader.describe_other_parts():
            print_note(sentence)


def _find_printing_nodes(logs: LogFiles) -> dict[str, int]:
    """Return the ids of a run's nodes by service."""
    return {path.stem: node for path in logs.paths if (node := parse_node_service_name(path.stem)) is not None}


def _find_cluster_node(text: str, engine: Engine, project: ComposeProject) -> int:
    """Find a node of the project, or one that was removed while the others kept running. Raises: UsageError."""
    try:
        return project.find_node(text).id
    except UsageError:
        reader = open_earlier_logs(engine, project, None) if project.node_kind.is_built_in else None
        if reader is None or not reader.continued_parts:
            raise
        log_suppressed_error()
        known = sorted({*reader.list_earlier_nodes(), *(node.id for node in project.nodes)})
        return _find_recorded_node(text, known, reader.continued_parts[0].run)


def _find_recorded_node(text: str, nodes: Sequence[int], run: Run | None) -> int:
    """Find a node of a recorded run by its id, its service or its container. Raises: UsageError."""
    text = parse_container_name(run.project if run else "", text) or text
    services = run.node_names if run else {}  # empty if the names are those of `generate`
    node = parse_node_id(text)
    if services and not text.isdigit():
        node = next((node for node, name in services.items() if name == text), None)
    is_numbered = run is None or run.node_kind != WITHOUT_PEERS.name
    if node is None and is_numbered and (parsed := parse_display_name(text)) and parsed[0] == "node":
        node = parsed[1]
    if node is None or node not in nodes:
        raise UsageError(f"There is no node {text!r} in this run.", f"Its nodes are {', '.join(map(str, nodes))}.")
    return node


def _warn_of_edited_line_form(project: ComposeProject) -> None:
    edits = find_source_edits(project.source_dir)
    if LINE_FORM_FILE in edits.files and not edits.is_other_version:
        print_note(f"{edits.describe()} If the file's lines now have another form, their messages are not shown.")


def _show_cluster(engine: Engine, project: ComposeProject, display: DisplayOptions) -> int:
    """Print the last rounds of a cluster and, with --follow, new ones as they come. Return the exit code."""
    nodes = look_at_nodes(engine, project)
    global_options = display.global_options
    if not cluster_logs_votes(engine, project):
        _note_other_runs(open_earlier_logs(engine, project, display.selection.since), display)
        return _show_printed_lines(engine, project, display)
    _warn_of_edited_line_form(project)
    start = _find_start(engine, project, display)
    reader = open_earlier_logs(engine, project, start)
    _note_other_runs(reader, display)
    removed_lines = reader.read_removed_lines(start) if reader else ()
    sampler = Sampler()
    if display.keep is not None:
        sampler.skip_up_to = max(0, _last_written_round(nodes) - _rounds_to_read(display.keep))
    followed_lines = removed_lines if display.follow else ()
    follower = ClusterFollower(global_options, engine, project, start, sampler.prefilter, sampler.wants_line, followed_lines)

    def read_file(offset: int, length: int) -> bytes:
        return read_from_project(engine, follower.project, offset, length)

    pipeline = _build_pipeline(display, [node.node for node in nodes], read_file)
    if not global_options.json:
        _add_current_voters(pipeline.voters, engine, project, nodes)
    if not display.follow:
        lines = merge_by_time(removed_lines, engine.logs(project, project.vote_loggers, follow=False, since=start))
        return print_logs_to_end(lines, pipeline, lambda last: _wait_for_written_round(engine, project, last))
    for node in nodes:
        if node.state != "running":
            pipeline.stream.mark_silent(node.node)
    if global_options.json:
        return follow_logs(follower, pipeline, sampler, sample=False)
    if reason := idle_clients_reason(engine, project):
        print_progress(f"{reason} These were the last {'rounds' if display.selection.wants_rounds else 'matching events'}:")
    with _open_display(global_options, pipeline, engine, follower, nodes) as status_line:
        follow_logs(
            follower,
            pipeline,
            sampler,
            sample=True,
            why_quiet=lambda: explain_silence(engine, follower.project),
            status_line=status_line,
        )
    _explain_end()
    return 0


def explain_silence(engine: Engine, project: ComposeProject) -> str:
    """Return how to get more rounds: restore the majority, or else send messages if no client runs."""
    hint = idle_clients_hint(engine, project)
    if not hint and not project.node_kind.is_built_in:
        return ""
    with suppress_and_log(VotesyncError):  # the follower reports an engine that does not answer, and nodes that are gone
        return explain_missing_majority(look_at_nodes(engine, project, STATUS_TIMEOUT)) or hint
    return ""


@contextlib.contextmanager
def _open_display(
    global_options: GlobalOptions,
    pipeline: TailPipeline,
    engine: Engine,
    follower: ClusterFollower,
    nodes: Sequence[NodeStatus],
) -> Iterator[StatusLine | None]:
    """Add a status line to the output of the pipeline if it goes to a terminal, and complete the output when the block ends."""
    console = terminal.create_console(sys.stdout, color=global_options.color, plain=global_options.plain)
    try:
        if global_options.can_redraw and console.is_interactive and system.enable_ansi_escapes(sys.stdout):
            pipeline.output = status_line = StatusLine(pipeline.output, console, engine, follower, nodes)
            with terminal.restore_on_signals(sys.stdout, status_line.clear):
                yield status_line
        else:
            yield None
    except KeyboardInterrupt:
        if sys.stdout.isatty():
            sys.stdout.write("\r")  # so that the table's border overwrites the "^C" that the terminal has echoed
        raise
    finally:
        pipeline.output.finish()


def _explain_end() -> None:
    print_progress(f"All nodes have stopped, so this view ends. To start them: {format_command_line('up')}")


def _find_start(engine: Engine, project: ComposeProject, display: DisplayOptions) -> float | None:
    """Return the Unix time from which the logs have to be read, or None for all of them."""
    selection = display.selection
    start = selection.since or 0.0
    if display.keep is not None and not selection.nodes and selection.wants_rounds:
        start = max(start, start_of_last_rounds(engine, project, _rounds_to_read(display.keep)))
    return start or None


def _add_current_voters(voters: VoterHistory, engine: Engine, project: ComposeProject, nodes: Sequence[NodeStatus]) -> None:
    """Ask the node with the longest log who votes, since the part of the logs that is read may not contain that."""
    if not project.node_kind.is_built_in:  # the members of a cluster of custom nodes never change
        voters.add(0, (node.id for node in project.nodes))
        return
    most_advanced = max(nodes, key=lambda node: node.report.decided or -1)
    try:
        answer: dict[str, Any] = ask_node(engine, project, most_advanced.service, {"op": "members"}, 1.0)
    except VotesyncError:  # no node runs: the table then counts votes without naming a total
        log_suppressed_error()
        return
    if "members" in answer:
        voters.add(answer["round"], (member["node"] for member in answer["members"] if member["voter"]))


def _show_printed_lines(engine: Engine, project: ComposeProject, display: DisplayOptions) -> int:
    """Print the output of custom nodes that log no votes. Return the exit code."""
    batches, has_caught_up = read_cluster_lines(display.global_options, engine, project, follow=display.follow)
    try:
        print_output(
            batches,
            {node.name: node.id for node in project.nodes},
            NodeNames.of_project(project),
            project.output,
            display,
            RunNews(engine, project, shows_lines=display.selection.events != {ROUND}).take_texts,
            has_caught_up,
            declared_name=project.declared_name,
        )
        if display.follow and not display.global_options.json:
            _explain_end()
    except KeyboardInterrupt:
        report_interruption(display.global_options)
    return 0


def _show_recorded_lines(run_evidence: RunEvidence, nodes: Mapping[str, int], display: DisplayOptions) -> int:
    """Print the output of the custom nodes of a recorded run. `nodes` has their ids by log. Return the exit code."""
    services = run_evidence.run.node_names if run_evidence.run else {}
    names = {log: services.get(node, log) for log, node in nodes.items()}
    batches = list(read_recorded_lines(run_evidence, names))
    notes = []
    if not any(batches) and display.selection.events != {ROUND}:
        notes.append(format_note("The nodes printed nothing."))
    with contextlib.suppress(KeyboardInterrupt):
        print_output(
            batches,
            {names[log]: node for log, node in nodes.items()},
            run_evidence.node_names,
            run_evidence.file,
            display,
            lambda *_: [*notes, *map(str, describe_run(run_evidence, ()))],
            declared_name=run_evidence.declared_name,
        )
    return 0


def _last_written_round(nodes: Iterable[NodeStatus]) -> int:
    """Return the last round that is in the file, as far as these nodes know."""
    return max((node.report.written_round or 0 for node in nodes), default=0)


def _wait_for_written_round(engine: Engine, project: ComposeProject, last: int) -> int:
    """Return the last round that the cluster has written. Wait briefly for round `last`, unless no node is running."""
    for _ in poll_for(WRITE_TIMEOUT):
        nodes = look_at_nodes(engine, project)
        if _last_written_round(nodes) >= last or not any(node.has_answered for node in nodes):
            break
    return _last_written_round(nodes)


def _rounds_to_read(keep: int) -> int:
    """Return how many rounds to read so that the last `keep` are complete, even if some rounds are not shown."""
    return 2 * keep + 64


def _build_pipeline(display: DisplayOptions, nodes: Sequence[int], read_file: ByteReader) -> TailPipeline:
    """Return the pipeline that turns log lines into output. If no rounds are selected, `keep` counts the other events."""
    last_rounds = Backlog(display.keep, RoundView if display.selection.wants_rounds else ClusterEvent)
    voters = VoterHistory()
    output = JsonOutput() if display.global_options.json else _build_output(display, nodes, voters, read_file)
    return TailPipeline(VoteStream(nodes), display.selection, output, last_rounds, voters)


def _build_output(display: DisplayOptions, nodes: Sequence[int], voters: VoterHistory, read_file: ByteReader) -> TailOutput:
    global_options = display.global_options
    console = terminal.create_console(sys.stdout, color=global_options.color, plain=global_options.plain)
    has_many_nodes = len(nodes) > tail.MAX_TABLE_NODES
    create_printer = partial(tail.TailPrinter, console, nodes, display.selection.events, voters=voters)
    if not display.dense and (global_options.plain or not console.is_terminal):  # `grep` has to find a message in any layout
        describe = partial(round_table.describe_messages, read_file, lists_all=not console.is_terminal)
        create_printer = partial(create_printer, describe_messages=describe)
    if global_options.plain or display.dense or (display.dense is None and has_many_nodes):
        return create_printer(plain=global_options.plain)
    output = create_printer(table=round_table.MessageTable(console, voters, partial(read_messages, read_file)))
    if display.dense is False:
        return output
    if display.follow:
        return tail.DenseWhenFast(output)
    return tail.DenseWhenLong(output)
