"""`votesync send`: append lines, from arguments or standard input, through a node; each is written exactly once.

Lines of standard input are sent as they come, so that a person at the keyboard and `tail -f some.log | votesync send` see
each answer at once.
"""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from time import time_ns
from typing import Annotated, Any

import typer

from node_runtime.errors import RECOVER_HINT
from node_runtime.load.sender import SendJob, new_session_name
from node_runtime.protocol.blocks import is_session
from node_runtime.protocol.messages import MAX_TIME
from votesync_cli import completions
from votesync_cli.actions.input_lines import read_input_lines
from votesync_cli.actions.sending import ProjectRoute, Route, open_access_route
from votesync_cli.engines.context import open_project, warn_of_project_above
from votesync_cli.errors import Interrupted, UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.options import TimeoutOption
from votesync_cli.progress import print_progress
from votesync_cli.result import CommandResult, plural

MAX_BATCH_LINES = 20_000  # take a few seconds, which is how long Ctrl-C has to wait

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
    job = SendJob(session or new_session_name(), number, timeout, is_new=session is None)
    with contextlib.ExitStack() as stack:
        if access is not None:
            route = open_access_route(access, node, job, failover=failover)
        else:
            warn_of_project_above(global_options)
            engine, project = stack.enter_context(open_project(global_options))
            route = ProjectRoute(engine, project, node, job, failover=failover)
        stack.callback(route.close)
        yield from send_batches(route, read_input_lines(lines, encoding), job.session, time)


def send_batches(route: Route, batches: Iterable[bytes], session: str, time: int | None) -> Iterator[CommandResult]:
    """Send the batches one after the other, in parts, and yield each part's result at once. `time` is that of the first line.

    Raises: Interrupted after Ctrl-C, with how far the input is written.
    """
    answered = 0  # lines of the input
    in_flight = 0
    written = 0
    try:
        for data in batches:
            first_time = time_ns() // 1000 - written if time is None else time
            lines = data.split(b"\n")[:-1]
            for start in range(0, len(lines), MAX_BATCH_LINES):
                part = lines[start : start + MAX_BATCH_LINES]
                with _postpone_ctrl_c():
                    in_flight = len(part)
                    replies = route.send(b"\n".join(part) + b"\n", first_time + written)
                    if len(replies) < len(part) or any(reply.get("retry") for reply in replies):
                        yield summarize_replies(replies, len(lines) - start, answered)
                        return  # a later line could overtake one whose outcome is unknown
                    sessions = [reply["session"] for reply in replies if reply.get("ok")]
                    session = sessions[-1] if sessions else session  # it changes if another writer has the name
                    written += len(sessions)
                    answered += len(part)
                    in_flight = 0
                    yield summarize_replies(replies, len(part), answered - len(part))
    except KeyboardInterrupt:
        raise _interrupted_error(session, written, answered, in_flight) from None


@contextlib.contextmanager
def _postpone_ctrl_c() -> Iterator[None]:
    """Raise the KeyboardInterrupt of a first Ctrl-C at the end of the block, when the outcome of its lines is known."""
    is_main_thread = threading.current_thread() is threading.main_thread()
    if not is_main_thread or signal.getsignal(signal.SIGINT) is not signal.default_int_handler:
        yield
        return

    def postpone(*_: object) -> None:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        print_progress("Waiting for the lines that are on their way. Press Ctrl-C again to stop at once.")

    signal.signal(signal.SIGINT, postpone)
    try:
        yield
    finally:
        was_pressed = signal.signal(signal.SIGINT, signal.default_int_handler) is not postpone
    if was_pressed:
        raise KeyboardInterrupt


def _interrupted_error(session: str, written: int, answered: int, in_flight: int) -> Interrupted:
    summary = f"Interrupted: {plural(written, 'line')} {'was' if written == 1 else 'were'} written"
    if in_flight:
        hint = f"`votesync file --session {session}` shows what has arrived."
        return Interrupted(f"{summary}, and lines {answered + 1} to {answered + in_flight} may be.", hint)
    return Interrupted(f"{summary}.", f"Nothing was sent from line {answered + 1} on.")


def summarize_replies(replies: Sequence[Mapping[str, Any]], line_count: int, before: int = 0) -> CommandResult:
    """Return a line for each written message and an error for each other one. The exit code is 1 if there are errors.

    `line_count` lines were sent, and `before` lines of the input came before them.
    """
    acks = [{**reply, "line": before + reply["line"]} if "line" in reply else reply for reply in replies]
    written = [f"{_name_message(ack)}: {_describe_position(ack)}" for ack in acks if ack.get("ok")]
    errors = [f"{_name_message(ack)}: {_describe_failure(ack)}" for ack in acks if not ack.get("ok")]
    errors += dict.fromkeys(ack["hint"] for ack in acks if "hint" in ack)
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
        return "written"  # by a custom node, or long ago
    if ack.get("offset") is None:
        return f"round {ack['round']}"
    return f"round {ack['round']}, byte {ack['offset']}"


def _describe_failure(ack: Mapping[str, Any]) -> str:
    code = "" if ack.get("code", "unknown") == "unknown" else f" ({ack['code']})"
    reason = str(ack.get("error", "no reason given"))
    reason = reason.removesuffix(f". {RECOVER_HINT}")  # `summarize_replies` prints the hint once
    return f"not acknowledged{code}: {reason}"
