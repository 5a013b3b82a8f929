"""`votesync send`: append lines, from arguments or standard input, through a node; each is written exactly once.

Lines of standard input are sent as they come, so that a person at the keyboard and `tail -f some.log | votesync send` see
each answer at once. The client runs next to a node (`docker exec`, or on loopback) and fails over to other nodes. If it dies
with its container, it is run again next to another node with the same session and numbers: what was written already is
acknowledged again and not written again.
"""

from __future__ import annotations

import codecs
import json
import secrets
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any

import typer

from node_runtime import platform
from node_runtime.protocol.blocks import TYPED, is_session
from node_runtime.protocol.messages import MAX_TIME
from votesync_cli import completions
from votesync_cli.common import Common
from votesync_cli.engines.base import Engine, Finished
from votesync_cli.engines.context import open_project, running_nodes
from votesync_cli.errors import CommandFailed, EnvironmentFault, UsageError, VotesyncError
from votesync_cli.flags import TimeoutOption
from votesync_cli.progress import say
from votesync_cli.project.compose_file import ComposeProject, Service
from votesync_cli.result import Answer, plural

LinesArgument = Annotated[
    list[str] | None, typer.Argument(metavar="[LINE]...", help="Lines to append; omit them or use - to read standard input.")
]
NodeOption = Annotated[
    str | None,
    typer.Option("--node", metavar="NODE", help="Node to send through; default: the first.", autocompletion=completions.nodes),
]
SessionOption = Annotated[
    str | None, typer.Option("--session", metavar="NAME", help="Session to continue; default: a new one.")
]
NumberOption = Annotated[
    int | None,
    typer.Option(
        "--number",
        metavar="N",
        min=1,
        help="Number of the first line in its session.",
    ),
]
TimeOption = Annotated[
    int | None,
    typer.Option("--time", metavar="MICROSECONDS", min=0, max=MAX_TIME, help="Unix time of the first line; default: now."),
]
AccessOption = Annotated[
    Path | None,
    typer.Option("--access", metavar="FILE", help="Send over the network, with a file from `votesync access`.", readable=False),
]
EncodingOption = Annotated[
    str | None,
    typer.Option("--encoding", metavar="NAME", help="Encoding of standard input; default: UTF-8, or what its BOM says."),
]
FailoverOption = Annotated[bool, typer.Option("--failover/--no-failover", help="Try other nodes if one does not answer.")]

SLOWEST = 50  # lines per second; a client that takes longer counts as lost
STARTUP = 10.0  # seconds
PAUSE = 0.05  # seconds without input after which the lines so far are sent
MOST = 4 << 20  # bytes sent at once


def send(
    common: Common,
    lines: LinesArgument = None,
    node: NodeOption = None,
    session: SessionOption = None,
    number: NumberOption = None,
    time: TimeOption = None,
    failover: FailoverOption = True,
    access: AccessOption = None,
    encoding: EncodingOption = None,
    timeout: TimeoutOption = 30.0,
) -> Iterator[Answer]:
    """Append lines to the shared file and wait until they are written. The exit code is 1 if any line is not acknowledged.

    Examples:
      votesync send "a line" "another"
      votesync send "- milk" "- eggs"       dashes are text, too
      votesync send --node 2 < notes.txt    a file, through node 2
      votesync send                         lines as you type them
      votesync send --encoding cp1252 < old.csv    a file from Windows
      votesync send --session job --number 7 --time 0 done    written once
      votesync send --access team.votesync "from any machine"
    """
    _check_session(session, number)
    given = _input(lines, encoding)
    if access is not None:
        yield from _from_anywhere(access, given, node, session, number, time, failover=failover, timeout=timeout)
        return
    with open_project(common) as (engine, project):
        preferred = project.find_node(node) if node is not None else None
        name, first = session or f"{TYPED}{secrets.token_hex(6)}", number if session else 1
        before = 0
        for data in given:
            nodes = _running(engine, project, preferred, failover=failover)
            batch = Batch(engine, project, data, name, timeout, first, now_us() if time is None else time, before)
            yield batch.send(nodes)
            before += data.count(b"\n")
            if batch.is_open:
                return  # a later line could overtake one of unknown fate
            preferred, first = nodes[0], batch.next


def _check_session(session: str | None, number: int | None) -> None:
    """Raises: UsageError."""
    if session is not None and not is_session(session):
        raise UsageError(f"--session cannot be {session!r}.", "It must be 1 to 64 letters, digits, _ . : and -.")
    if number is not None and session is None:
        raise UsageError("--number needs --session.", "Lines are numbered within a session.")


def _running(engine: Engine, project: ComposeProject, preferred: Service | None, *, failover: bool) -> list[Service]:
    """The nodes to try, in order.

    Raises: CommandFailed where none of them is running.
    """
    nodes = running_nodes(engine, project)
    if preferred is not None and preferred not in nodes:
        if not failover:
            raise CommandFailed(f"{preferred.title} is not running.", f"Run `votesync start {preferred.id}` first.")
        say(f"{preferred.title} is not running. Sending through {nodes[0].title}.")
    nodes.sort(key=lambda service: service != preferred)
    return nodes if failover else nodes[:1]


def _from_anywhere(
    file: Path,
    batches: Iterator[bytes],
    node: str | None,
    session: str | None,
    number: int | None,
    time: int | None,
    *,
    failover: bool,
    timeout: float,
) -> Iterator[Answer]:
    """Send from this machine, with what a file of `votesync access` says."""
    from node_runtime.client import credentials  # here, since most lines are sent next to a node
    from node_runtime.client import send as sending

    try:
        access = credentials.read_access(str(file))
    except credentials.AccessError as error:
        raise UsageError(f"{str(error)[:1].upper()}{str(error)[1:]}.", "Create one with `votesync access > FILE`.") from None
    nodes = sorted(access.nodes, key=lambda entry: str(entry[0]) != node)
    if node is not None and str(nodes[0][0]) != node:
        raise UsageError(f"{file} does not list node {node}.", f"Nodes: {', '.join(str(entry) for entry, _ in access.nodes)}.")
    name, first, before = session or f"{TYPED}{secrets.token_hex(6)}", number if session else 1, 0
    for data in batches:
        order = sending.Order(
            nodes if failover else nodes[:1],
            name,
            first,
            timeout=timeout,
            time=now_us() if time is None else time,
            cluster=access.cluster,
            credentials=access.credentials,
        )
        lines = data.decode(errors="surrogateescape").split("\n")[:-1]
        replies = sending.send_now(order, [line.rstrip("\r") for line in lines])
        yield receipts(replies, data.count(b"\n"), before)
        before += data.count(b"\n")
        if not all(reply["ok"] or reply.get("retry") is False for reply in replies):
            return  # a later line could overtake one of unknown fate
        first = max((int(reply["seq"]) + 1 for reply in replies if reply["ok"]), default=first)


def _input(lines: list[str] | None, encoding: str | None) -> Iterator[bytes]:
    """Complete lines, several at a time if available.

    Raises: UsageError where there are none.
    """
    if lines and lines != ["-"]:
        yield b"".join(line.encode(errors="surrogateescape") + b"\n" for line in lines)
        return
    if sys.stdin.isatty():
        say(f"Type your lines; each is sent when you press Enter. Press {platform.END_OF_INPUT} to finish.")
    empty = True
    for data in line_batches(sys.stdin.fileno(), encoding):
        empty = False
        yield data
    if empty:
        raise UsageError("Nothing to send.", "Pass lines as arguments or on standard input: votesync send hello")


def now_us() -> int:
    """Unix time in microseconds."""
    return time.time_ns() // 1000


def line_batches(source: int, encoding: str | None = None) -> Iterator[bytes]:
    """Whole lines out of a descriptor, as they come, in UTF-8; the last one gets the line feed that it may lack.

    Raises: UsageError for a line that no node would take.
    """
    rest, text = b"", None
    while read := _read(source):
        text = text or _Text(read, encoding)
        lines, feed, rest = (rest + text.utf8(read)).rpartition(b"\n")
        if feed:
            yield lines + feed
        elif len(rest) >= MOST:
            raise UsageError("A line of standard input is too long.", "A message takes at most 16 KiB.")
    if text is not None and (rest := rest + text.utf8(b"", final=True)):
        yield rest + b"\n"


class _Text:
    """Turns what somebody's program has written into UTF-8, without a byte order mark.

    Bytes that claim to be UTF-8 stay as they are: the node's client refuses single lines, with their numbers.
    """

    def __init__(self, start: bytes, encoding: str | None) -> None:
        """`start` is how the text begins. Raises: UsageError for an unknown encoding."""
        self._encoding = encoding or ("utf-16" if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8")
        try:
            "a".encode(self._encoding)  # some codecs are for other things than text
            is_utf8 = codecs.lookup(self._encoding).name == "utf-8"
            self._decoder = None if is_utf8 else codecs.getincrementaldecoder(self._encoding)()
        except LookupError:
            raise UsageError(
                f"There is no encoding {encoding!r}.", "For example: --encoding cp1252, latin-1 or utf-16."
            ) from None
        self._line, self._is_first = 1, True

    def utf8(self, data: bytes, *, final: bool = False) -> bytes:
        """The next part. Raises: UsageError where it is not in the encoding."""
        try:
            data = data if self._decoder is None else self._decoder.decode(data, final).encode()
        except UnicodeError as error:
            line = self._line + (error.object[: error.start].count(b"\n") if isinstance(error, UnicodeDecodeError) else 0)
            raise UsageError(f"Line {line} is not {self._encoding}.", "Name the right one with --encoding.") from None
        if data and self._is_first:
            data, self._is_first = data.removeprefix(codecs.BOM_UTF8), False
        self._line += data.count(b"\n")
        return data


def _read(source: int) -> bytes:
    """Wait for input, then take what follows immediately; empty at the end of the input."""
    read = [platform.read_input(source, 1 << 16)]
    size = len(read[0])
    while read[-1] and size < MOST and platform.is_readable(source, PAUSE):
        read.append(platform.read_input(source, 1 << 16))
        size += len(read[-1])
    return b"".join(read)


@dataclass(slots=True)
class Batch:
    """Lines that are sent together. `first` is the number of the first one, or None if it is not known yet."""

    engine: Engine
    project: ComposeProject
    data: bytes
    session: str
    timeout: float
    first: int | None
    time: int  # of the first line, in Unix microseconds; the same next to every node, since it is part of the message
    before: int = 0  # lines of the input before these
    acks: dict[int, dict[str, Any]] = field(default_factory=dict)
    refused: list[dict[str, Any]] = field(default_factory=list)

    def send(self, nodes: Sequence[Service]) -> Answer:
        """Run the client next to one node after another until every line has a reply.

        Raises: EnvironmentFault where its disk is full, CommandFailed where it cannot be run next to any of them.
        """
        problem: VotesyncError | None = None
        for number, node in enumerate(nodes):
            if number and self.first is None:
                break  # lines may have been accepted, and without their numbers a second run could duplicate them
            try:
                finished = self._run(node, nodes)
            except VotesyncError as error:
                problem = error
                continue
            if self._read(finished.stdout) or ((self.acks or self.refused) and finished.code in (0, 1, 2)):
                return self._result()
            why = finished.stderr.decode(errors="replace").strip().splitlines() or [f"exit code {finished.code}"]
            problem = CommandFailed(f"The client next to {node.title} failed: {why[-1]}.", "See `votesync ps`.")
            say(f"Lost {node.title}. Trying another node.")
        if self.acks or problem is None:
            return self._result()
        raise problem

    @property
    def next(self) -> int | None:
        """The number of the line after these, as far as it is known."""
        return max(self.acks) + 1 if self.acks else self.first

    @property
    def is_open(self) -> bool:
        """Whether the fate of a line is unknown, so that no later one may be sent."""
        return len(self.acks) + len(self.refused) < self._count() or any(reply.get("retry") for reply in self.refused)

    def _count(self) -> int:
        return self.data.count(b"\n")

    def _run(self, node: Service, nodes: Sequence[Service]) -> Finished:
        command = ["python", "-m", "node_runtime", "client", "send", "--session", self.session, "--timeout", str(self.timeout)]
        for other in nodes:
            command += ["--node", f"{other.id}={other.client_address}"]
        command += ["--time", str(self.time)]
        if self.first is not None:
            command += ["--first", str(self.first)]
        limit = self.timeout + STARTUP + self._count() / SLOWEST
        return self.engine.run(self.project, node.name, command, self.data, limit)

    def _read(self, output: bytes) -> bool:
        """Parse the client's replies; returns whether every line has one. The first ack of an older session numbers its lines.

        Raises: EnvironmentFault, CommandFailed where the client says that it cannot go on.
        """
        self.refused = []
        for line in output.splitlines():
            try:
                reply = json.loads(line)
            except ValueError:  # the client died while it wrote this
                continue
            match reply:
                case {"event": "failed", "error": why, "file": str(file)}:
                    raise EnvironmentFault(f"Cannot write {file}: {why}.", "Free some disk space and try again.")
                case {"event": "failed", "error": why}:
                    raise CommandFailed(f"Cannot send: {why}.", "See `votesync status`.")
                case {"ok": True, "seq": int(seq)}:
                    self.acks.setdefault(seq, reply)
                case _:
                    self.refused.append(reply)
        if self.first is None and self.acks:
            self.first = min(self.acks)
        return len(self.acks) + len(self.refused) >= self._count()

    def _result(self) -> Answer:
        return receipts([*(self.acks[seq] for seq in sorted(self.acks)), *self.refused], self._count(), self.before)


def receipts(replies: Sequence[Mapping[str, Any]], asked: int, before: int = 0) -> Answer:
    """A line for each reply, and how many of the lines that were sent have no acknowledgement; exit code 1 where one has none.

    `before`: so many lines of the input came before these.
    """
    lines, acks = [], [{**reply, "line": before + reply["line"]} if "line" in reply else reply for reply in replies]
    for ack in acks:
        byte = f", byte {ack['offset']}" if ack.get("offset") is not None else ""
        place = f"round {ack['round']}{byte}" if ack.get("round") is not None else "already written"
        code = "" if ack.get("code", "unknown") == "unknown" else f" ({ack['code']})"
        fate = place if ack.get("ok") else f"not acknowledged{code}: {ack.get('error', 'no reason given')}"
        number = f" #{ack['seq']}" if ack.get("seq") is not None else f", line {ack['line']}" if "line" in ack else ""
        lines.append(f"{ack.get('session')}{number}: {fate}")
    if any("byte" in ack for ack in acks):
        lines.append("Name the encoding of the text, for example --encoding cp1252 (Windows) or latin-1.")
    if lost := asked - sum(1 for ack in acks if ack.get("ok")):
        lines.append(f"{lost} of {plural(asked, 'line')} {'was' if lost == 1 else 'were'} not acknowledged.")
    return Answer(lines, acks, 1 if lost else 0)
