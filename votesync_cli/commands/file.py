"""`votesync file`: print the shared file, from this machine or over the network."""

import contextlib
import json
import sys
import time
from collections.abc import Generator, Iterable
from pathlib import Path
from typing import Annotated

import typer

from node_runtime.file_system import file_size
from votesync.entries import Entry, EntryParser, LogReplaced
from votesync.read_cursor import Cursor
from votesync.read_file import has_running_node, is_whole, read_chunk
from votesync_cli.cluster.engines.base import RemoteHosts
from votesync_cli.cluster.engines.context import is_remote, open_engine, read_project
from votesync_cli.cluster.engines.log_files import lines_from_chunks
from votesync_cli.cluster.engines.node_status import look_at_nodes
from votesync_cli.cluster.engines.polling import POLL_INTERVAL, poll_for
from votesync_cli.cluster.project.services import JOURNAL_DIR, ComposeProject
from votesync_cli.commands.options import parse_point_in_time
from votesync_cli.errors import CommandFailed, Inconclusive, TimedOut, UsageError, VotesyncError
from votesync_cli.evidence.cluster_advice import advise_on_cluster
from votesync_cli.evidence.reading.missing_file import advise_on_missing_output
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.stale_copy import check_hosts_file
from votesync_cli.output.advice import ProjectFlags, format_command
from votesync_cli.output.escapes import escape_codes
from votesync_cli.output.progress import print_warning
from votesync_cli.output.streams import stop_if_output_is_closed
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import pick_attributes
lazy from node_runtime.client.places import ClusterLocation, Locator
lazy from votesync.read_blocking import read_chunks
lazy from votesync_cli.operations.sending.access_file import load_access
lazy from votesync_cli.verify.rules.journal import JournalChecker, KnownFile

Chunks = Generator[bytes]

FULL_CHUNK = 1024 * 1024  # bytes; a host sends at least this much at a time unless its copy ends
NETWORK_TIMEOUT_S = 30.0
REPAIR_S = 5.0  # running nodes repair a file that was truncated within this time
_START_OVER_HINT = "To read the log as it is now, run the command again without --after."

FollowOption = Annotated[bool, typer.Option("--follow", help="Wait for new messages.")]
MessagesOption = Annotated[bool, typer.Option("--messages", help="Print only the text of each message, one per line.")]
SessionOption = Annotated[str | None, typer.Option("--session", metavar="NAME", help="Only messages of this session.")]
SinceOption = Annotated[
    str | None,
    typer.Option("--since", metavar="TIME", help="Only messages sent since this time: 90s, 10m, 16:59 or 2026-01-31T12:00:00."),
]
AfterOption = Annotated[
    str | None,
    typer.Option("--after", metavar="CURSOR", help="Only messages after the one with this cursor or offset."),
]
AccessOption = Annotated[
    Path | None,
    typer.Option("--access", metavar="FILE", help="Read over the network, with a file from `votesync access`.", readable=False),
]


def file(
    global_options: GlobalOptions,
    follow: FollowOption = False,
    messages: MessagesOption = False,
    session: SessionOption = None,
    since: SinceOption = None,
    after: AfterOption = None,
    access: AccessOption = None,
) -> int:
    """Print the shared file. If each node has a copy of it, print the most complete one.

    Examples:
      votesync file | tail
      votesync file --follow              wait for new messages; Ctrl-C stops
      votesync file --messages            the texts only
      votesync file --session 2 --json    those of client 2, with time and cursor
      votesync file --after 4410          the messages after this offset
      votesync file --access team.votesync --follow
    """
    earliest = parse_point_in_time(since, time.time()) if since is not None else 0.0
    try:
        cursor = Cursor(int(after) if after and after.isdecimal() else after)
    except ValueError:
        hint = f"{format_command('file --messages --json')} shows both for each message."
        raise UsageError(f"--after {after!r} is neither a cursor nor an offset.", hint) from None
    if access is not None:
        source = _read_from_nodes(access, cursor, follow=follow)
    else:
        source = _read_project_file(global_options, read_project(global_options), cursor, follow=follow)
    chunks = _flush_between(source)
    try:
        with contextlib.suppress(KeyboardInterrupt), contextlib.closing(source):
            if messages or session is not None or since is not None or after is not None:
                _print_messages(chunks, cursor, session, earliest, as_json=global_options.json)
            elif global_options.json:
                _print_lines_as_json(chunks)
            else:
                for chunk in chunks:
                    sys.stdout.buffer.write(chunk)
    except LogReplaced as error:
        raise CommandFailed(str(error), _START_OVER_HINT) from None
    sys.stdout.flush()
    return 0


def _flush_between(chunks: Chunks) -> Chunks:
    """Yield chunks, and flush stdout after each. An empty chunk means that nothing new was written."""
    for chunk in chunks:
        if chunk:
            yield chunk
            sys.stdout.flush()
        stop_if_output_is_closed()


def _print_messages(chunks: Iterable[bytes], cursor: Cursor, session: str | None, earliest: float, *, as_json: bool) -> None:
    parser = EntryParser()
    format_text = escape_codes if sys.stdout.isatty() else str
    for chunk in chunks:
        for entry in parser.feed(chunk, end=cursor.position):
            if session in (None, entry.session) and entry.time.timestamp() >= earliest:
                sys.stdout.write((_to_json(entry) if as_json else format_text(entry.text)) + "\n")


def _to_json(entry: Entry) -> str:
    facts = pick_attributes(entry, "text", "session") | {"time": entry.time.isoformat()}
    return json.dumps(facts | pick_attributes(entry, "node", "offset", "cursor"), ensure_ascii=False)


def _print_lines_as_json(chunks: Iterable[bytes]) -> None:
    for number, line in enumerate(lines_from_chunks(chunks), 1):
        sys.stdout.write(json.dumps({"line": number, "text": line.decode(errors="replace")}, ensure_ascii=False) + "\n")


def _read_from_nodes(access: Path, cursor: Cursor, *, follow: bool) -> Chunks:
    """Yield the file as the nodes of an access file send it."""
    locator = Locator(access)
    locator.cached_location = ClusterLocation(load_access(access))
    try:
        yield from read_chunks(locator, cursor, follow=follow, timeout=NETWORK_TIMEOUT_S)
    except TimeoutError as error:
        hint = (
            f"Check on the cluster's machine that a majority runs: {format_command('status', ProjectFlags())}."
            f" If so, its ports may have changed: make the file again with {format_command('access', ProjectFlags())}."
        )
        raise TimedOut(str(error), hint) from None
    except FileNotFoundError as error:  # includes `ReadDenied`
        hint = f"On the cluster's machine, {format_command('file', ProjectFlags())} reads the file itself."
        raise CommandFailed(str(error), hint) from None


def _read_project_file(global_options: GlobalOptions, project: ComposeProject, cursor: Cursor, *, follow: bool) -> Chunks:
    """Yield the project's file. Where one copy ends another can continue, since each is a prefix of the longest."""
    if not follow and project.node_kind.is_built_in and project.output.exists() and not is_whole(project.output):
        _require_healthy_node(global_options, project)
    if project.node_kind.is_built_in and not has_running_node(project.output) and _differs_from_journals(project):
        hint = f"Move it aside, and run {format_command('up')}. The nodes then write it again."
        raise CommandFailed(f"{project.output} is not what the nodes have decided.", hint)
    with contextlib.ExitStack() as stack:
        engine = None
        hosts = check_hosts_file(global_options, project)
        is_mirror = hosts.size > 0 or is_remote(global_options, project)  # then the local file may lag behind
        if is_mirror and (follow or hosts.size):
            with suppress_and_log(VotesyncError):  # what could not be read is reported below
                engine = stack.enter_context(open_engine(global_options, project))
        complete_at = time.monotonic()
        while True:
            end = 0
            if not hosts.is_other_log:
                end = yield from _read_local_file(project, cursor, whole_lines=follow)
            if engine is not None:
                if engine.hosts:
                    yield from _read_from_hosts(engine.hosts, project, cursor, wait=1.0 if follow else 0.0)
                end = cursor.position
            if end < hosts.size:
                print_warning(f"The swarm's file has {hosts.size:,} bytes, but only {end:,} could be read.")
                hosts = hosts._replace(size=0)
            if not follow:
                break
            if cursor.is_within(end) or is_mirror:
                complete_at = time.monotonic()
            elif time.monotonic() - complete_at > REPAIR_S:
                raise _truncated_error(project)
            yield b""
            time.sleep(POLL_INTERVAL)
    if not cursor.position and not project.output.exists():
        raise Inconclusive(f"There is no {project.output} yet.", advise_on_missing_output(project, is_running=False))
    if not cursor.is_within(end):
        raise _truncated_error(project)


def _require_healthy_node(global_options: GlobalOptions, project: ComposeProject) -> None:
    """Raise CommandFailed unless a node vouches for the file. Its lock cannot be seen from here on Docker Desktop."""
    advice = None  # unless a node is still up
    with suppress_and_log(VotesyncError), open_engine(global_options, project) as engine:
        for _ in poll_for(REPAIR_S):  # running nodes may be in an election
            nodes = look_at_nodes(engine, project, REPAIR_S)
            if any(node.is_healthy for node in nodes):
                return
            if not any(node.state in {"running", "paused"} for node in nodes):
                break
        else:
            advice = advise_on_cluster(nodes) or f"See {format_command('status')}."
    if advice:
        raise CommandFailed("The file may lack the last messages, and only a healthy node could tell.", advice)
    problem = "The file may lack the last messages: the nodes have not stopped cleanly, or it was cut."
    raise CommandFailed(problem, f"Run {format_command('up')}, and the nodes complete it.")


def _differs_from_journals(project: ComposeProject) -> bool:
    """Return whether the file has other bytes than the nodes have decided. Its time would hide an edit before their stop."""
    journals = [node.data_dir for node in project.nodes if node.data_dir and (node.data_dir / JOURNAL_DIR).is_dir()]
    if not (journals and project.output.exists()):
        return False
    with project.output.open("rb") as stream:
        result = JournalChecker(stream, journals, KnownFile(file_size(project.output), is_final=False)).check()
    return bool(result.findings.count) and not result.damaged


def _read_local_file(project: ComposeProject, cursor: Cursor, *, whole_lines: bool) -> Generator[bytes, None, int]:
    """Yield what is new in the file on this machine; return how far it could be read."""
    while True:
        offset = cursor.start
        data = read_chunk(project.output, offset, whole_lines=whole_lines)
        new = cursor.accept(offset, data)
        if not new:
            return offset + len(data)
        yield new


def _read_from_hosts(hosts: RemoteHosts, project: ComposeProject, cursor: Cursor, wait: float) -> Chunks:
    """Yield what is new in the copies on other hosts.

    A short chunk is the end of one copy, but another copy may be longer. This returns after one short chunk per
    node, because a cluster that is being written always has a little more.
    """
    ends_left = len(project.nodes)
    while ends_left and (chunk := hosts.read_remote_output(project, cursor.position, wait)):
        if len(chunk) < FULL_CHUNK:
            ends_left -= 1
        overlap = cursor.position - cursor.start
        if overlap:  # read some known bytes again, to check that it is still the same log
            cursor.accept(cursor.start, hosts.read_remote_output(project, cursor.start, 0.0)[:overlap])
        yield cursor.accept(cursor.position, chunk)


def _truncated_error(project: ComposeProject) -> CommandFailed:
    return CommandFailed(
        f"{project.output} ends before the position to read from: it was truncated, or the log was replaced (by a restored"
        " backup, `up --fresh` or `recover`).",
        _START_OVER_HINT,
    )
