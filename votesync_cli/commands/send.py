"""`votesync send`: append lines, from arguments or standard input, through a node; each is written exactly once.

Lines of standard input are sent as they come, so that a person at the keyboard and `tail -f some.log | votesync send` see
each answer at once.
"""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from time import time_ns
from typing import Annotated, Any

import typer

from node_runtime.client.places import CLUSTER_ENV_VAR
from node_runtime.errors import RECOVER_HINT
from node_runtime.load.sender import LineBatch, SendJob, new_session_name
from node_runtime.protocol.blocks import is_session
from node_runtime.protocol.messages import MAX_TIME
from votesync_cli.advice import add_project_flags, format_command_line
from votesync_cli.cluster.engines.context import compose_file_path, open_project, read_project, warn_of_project_above
from votesync_cli.commands import completions
from votesync_cli.commands.options import TimeoutOption
from votesync_cli.errors import Interrupted, UsageError, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.input_lines import InputLines, open_input_lines
from votesync_cli.operations.send_account import RepeatedOptions, SendAccount
from votesync_cli.operations.sending import ProjectRoute, Route, open_access_route, open_named_route
from votesync_cli.operations.stop_signals import StopRequest
from votesync_cli.progress import print_progress
from votesync_cli.result import CommandResult, plural
from votesync_cli.streams import has_dropped_output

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

    Where there is no project, $VOTESYNC names the cluster. After Ctrl-C, SIGTERM or SIGHUP, the lines that were read are sent.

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
    stop = StopRequest()
    with stop.listening(), contextlib.ExitStack() as stack:
        with stop.interruptible():
            if access is not None:
                route = open_access_route(access, node, job, failover=failover)
            elif os.environ.get(CLUSTER_ENV_VAR) and not _has_project(global_options):
                route = open_named_route(os.environ[CLUSTER_ENV_VAR], node, job, failover=failover)
            else:
                warn_of_project_above(global_options)
                reopen = partial(open_project, global_options)
                engine, project = stack.enter_context(reopen())
                route = ProjectRoute(engine, project, node, job, failover=failover, reopen=reopen)
        stack.callback(route.close)
        source = open_input_lines(lines, encoding, stop)
        yield from send_lines(route, source, SendAccount(job, RepeatedOptions(access, encoding, time)), stop)


def _has_project(global_options: GlobalOptions) -> bool:
    """Return whether the options name a project, or the current directory belongs to one of votesync."""
    if global_options.file is not None or global_options.project is not None:
        return True
    try:
        read_project(global_options)
    except UsageError:  # the compose file is missing, another program's, or damaged
        file = compose_file_path(global_options)
        return file.exists() and file.with_name(".votesync").exists()
    return True


def send_lines(route: Route, source: InputLines, account: SendAccount, stop: StopRequest) -> Iterator[CommandResult]:
    """Send the batches one after the other, and yield each one's result at once. Every early end comes with the account.

    Raises: Interrupted after a signal, UsageError if there are no lines, and what the route raises.
    """
    try:
        yield from _send_batches(route, source, account, stop)
    except KeyboardInterrupt:
        raise _interrupted_error(source, account, stop) from None
    except VotesyncError as error:
        if account.has_sent or (account.line_count and source.is_stream):
            error.hint = "\n".join([error.hint, *_describe_end(source, account)]).strip()
        raise
    except BaseException:  # GeneratorExit, if the results cannot be printed
        print_progress("\n".join(_describe_end(source, account)))
        raise
    if stop.signal is not None:
        raise _interrupted_error(source, account, stop)
    if not account.line_count:
        example = format_command_line("send hello")
        raise UsageError("Nothing to send.", f"Pass lines as arguments or on standard input: {example}")


def _send_batches(route: Route, source: InputLines, account: SendAccount, stop: StopRequest) -> Iterator[CommandResult]:
    has_reported_output = False
    for data in source:
        before = account.line_count
        session = account.session
        batch = LineBatch(data, time_ns() // 1000 if account.next_time is None else account.next_time)
        account.add(batch)
        try:
            with stop.interruptible(waits_for_lines=True):
                failure = route.deliver(batch)
        except (KeyboardInterrupt, VotesyncError):
            if replies := batch.list_replies(session, None):
                yield describe_replies(replies, before, source.encoding)
            raise
        result = describe_replies(batch.list_replies(session, failure), before, source.encoding)
        if failure is not None:
            ending = _describe_end(source, account)
            if not source.is_stream and not account.has_sent:
                ending = [f"{_count_missing(account.line_count, account)} Nothing was sent."]
            yield replace(result, errors=(*result.errors, *ending)) if stop.signal is None else result
            return  # a later line could overtake one whose outcome is unknown
        if result.errors:
            refused = account.line_count - account.written
            result = replace(result, errors=(*result.errors, _count_missing(refused, account)))
        yield result
        if not has_reported_output and has_dropped_output():
            has_reported_output = True
            print_progress("note: Nothing reads the output. Lines are still sent, but their acknowledgements are not shown.")


def _count_missing(count: int, account: SendAccount) -> str:
    return f"{count:,} of {plural(account.line_count, 'line')} {'was' if count == 1 else 'were'} not acknowledged."


def _describe_end(source: InputLines, account: SendAccount) -> list[str]:
    rest = account.describe_rest(has_ended=source.has_ended, has_partial_line=source.has_partial_line)
    return [f"Ended early: {account.describe_written()}.", *rest]


def _interrupted_error(source: InputLines, account: SendAccount, stop: StopRequest) -> Interrupted:
    cause = "Interrupted" if stop.signal is None or stop.signal == signal.SIGINT else f"Stopped by {stop.signal.name}"
    _, *rest = _describe_end(source, account)
    return Interrupted(f"{cause}: {account.describe_written()}.", "\n".join(rest))


def describe_replies(replies: Sequence[Mapping[str, Any]], before: int = 0, encoding: str = "utf-8") -> CommandResult:
    """Return a line for each written message and an error for each other reply. The exit code is 1 if there are errors.

    `before` lines of the input came before these, and the input has this `encoding`.
    """
    acks = [_place_refusal(reply, before, encoding) if "line" in reply else reply for reply in replies]
    written = [f"{_name_message(ack)}: {_describe_position(ack)}" for ack in acks if ack.get("ok")]
    errors = [f"{_name_message(ack)}: {_describe_failure(ack)}" for ack in acks if not ack.get("ok")]
    errors += dict.fromkeys(add_project_flags(ack["hint"]) for ack in acks if "hint" in ack)
    if any("byte" in ack for ack in acks):
        errors.append("Name the encoding of the text, for example --encoding cp1252 (Windows) or latin-1.")
    if any(ack.get("code") == "no_quorum" for ack in acks):
        errors.append(add_project_flags(RECOVER_HINT))
    return CommandResult(written, acks, 1 if errors else 0, tuple(errors))


def _place_refusal(reply: Mapping[str, Any], before: int, encoding: str) -> Mapping[str, Any]:
    """Return the refusal of a line in terms of the input, of which the sender has seen only a converted part."""
    refusal = {**reply, "line": before + reply["line"]}
    if encoding != "utf-8" and refusal.pop("byte", None) is not None:
        refusal |= {"error": f"is not {encoding}", "hint": "Name the right encoding with --encoding."}
    return refusal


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
    reason = reason.removesuffix(f". {RECOVER_HINT}")  # `describe_replies` prints the hint once
    return f"not acknowledged{code}: {add_project_flags(reason)}"
