"""`votesync send`: append lines, from arguments or standard input, through a node; each is written exactly once.

Lines of standard input are sent as they come, so that a person at the keyboard and `tail -f some.log | votesync send` see
each answer at once.
"""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from time import time_ns
from typing import Annotated, Any

import typer

from node_runtime.errors import RECOVER_HINT
from node_runtime.protocol.blocks import SEND_SESSION_PREFIX, is_session
from node_runtime.protocol.messages import MAX_TIME
from votesync_cli import completions
from votesync_cli.actions.input_lines import read_input_lines
from votesync_cli.actions.sending import LineBatch, Route, exec_route, network_route
from votesync_cli.engines.context import open_project
from votesync_cli.errors import UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.options import TimeoutOption
from votesync_cli.result import CommandResult, plural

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


def send(
    global_options: GlobalOptions,
    lines: LinesArgument = None,
    node: NodeOption = None,
    session: SessionOption = None,
    number: NumberOption = None,
    time: TimeOption = None,
    failover: FailoverOption = True,
    access: AccessOption = None,
    encoding: EncodingOption = None,
    timeout: TimeoutOption = 30.0,
) -> Iterator[CommandResult]:
    """Append lines to the shared file and wait until they are written. The exit code is 1 if any line is not acknowledged.

    Examples:
      votesync send "a line" "another"
      votesync send "- milk" "- eggs"       lines may start with a dash
      votesync send --node 2 < notes.txt    a file, through node 2
      votesync send                         lines as you type them
      votesync send --encoding cp1252 < old.csv    a file from Windows
      votesync send --session job --number 7 --time 0 done    safe to repeat
      votesync send --access team.votesync "from any machine"
    """
    if session is not None and not is_session(session):
        raise UsageError(f"--session cannot be {session!r}.", "It must be 1 to 64 letters, digits, _ . : and -.")
    if number is not None and session is None:
        raise UsageError("--number needs --session.", "Lines are numbered within a session.")
    with contextlib.ExitStack() as stack:
        if access is not None:
            route = network_route(access, node, failover=failover)
        else:
            engine, project = stack.enter_context(open_project(global_options))
            route = exec_route(engine, project, node, failover=failover)
        yield from send_batches(route, read_input_lines(lines, encoding), session, number, time, timeout)


def send_batches(
    route: Route, batches: Iterable[bytes], session: str | None, number: int | None, time: int | None, timeout: float
) -> Iterator[CommandResult]:
    """Send the batches one after the other in the same session, and yield each batch's result at once."""
    session_name = session or f"{SEND_SESSION_PREFIX}{secrets.token_hex(6)}"
    first_seq = number if session else 1
    lines_before = 0
    for data in batches:
        timestamp = time_ns() // 1000 if time is None else time
        replies = route(LineBatch(data, session_name, first_seq, timestamp, timeout))
        count = data.count(b"\n")
        yield summarize_replies(replies, count, lines_before)
        if len(replies) < count or any(reply.get("retry") for reply in replies):
            return  # a later line could overtake one whose outcome is unknown
        lines_before += count
        first_seq = max((reply["seq"] + 1 for reply in replies if reply.get("ok")), default=first_seq)


def summarize_replies(replies: Sequence[Mapping[str, Any]], line_count: int, before: int = 0) -> CommandResult:
    """Return a line for each written message and an error for each other one. The exit code is 1 if there are errors.

    `line_count` lines were sent, and `before` lines of the input came before them.
    """
    acks = [{**reply, "line": before + reply["line"]} if "line" in reply else reply for reply in replies]
    written = [f"{_name_message(ack)}: {_describe_position(ack)}" for ack in acks if ack.get("ok")]
    errors = [f"{_name_message(ack)}: {_describe_failure(ack)}" for ack in acks if not ack.get("ok")]
    if any("byte" in ack for ack in acks):
        errors.append("Name the encoding of the text, for example --encoding cp1252 (Windows) or latin-1.")
    if any(ack.get("code") == "no_quorum" for ack in acks):
        errors.append(RECOVER_HINT)
    missing = line_count - len(written)
    if missing:
        errors.append(f"{missing} of {plural(line_count, 'line')} {'was' if missing == 1 else 'were'} not acknowledged.")
    return CommandResult(written, acks, 1 if missing else 0, tuple(errors))


def _name_message(ack: Mapping[str, Any]) -> str:
    if ack.get("seq") is not None:
        return f"{ack.get('session')} #{ack['seq']}"
    if "line" in ack:
        return f"{ack.get('session')}, line {ack['line']}"
    return str(ack.get("session"))


def _describe_position(ack: Mapping[str, Any]) -> str:
    if ack.get("round") is None:
        return "already written"
    if ack.get("offset") is None:
        return f"round {ack['round']}"
    return f"round {ack['round']}, byte {ack['offset']}"


def _describe_failure(ack: Mapping[str, Any]) -> str:
    code = "" if ack.get("code", "unknown") == "unknown" else f" ({ack['code']})"
    reason = str(ack.get("error", "no reason given"))
    reason = reason.removesuffix(f". {RECOVER_HINT}")  # `summarize_replies` prints the hint once
    return f"not acknowledged{code}: {reason}"
