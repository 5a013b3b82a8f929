"""Sends lines over a route, batch by batch, and describes the outcome of each line."""

import contextlib
import signal
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from time import time_ns
from typing import cast

from node_runtime.load.replies import Reply
from node_runtime.load.sender import LineBatch, SendJob, new_session_name
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.errors import CommandFailed, Interrupted, UsageError, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.rows import Acknowledgement
from votesync_cli.operations.sending.account import RepeatedOptions, SendAccount
from votesync_cli.operations.sending.input_lines import ArgumentLines, InputLines
from votesync_cli.operations.sending.routes import ProjectRoute, Route
from votesync_cli.operations.sending.stop_signals import StopRequest
from votesync_cli.output.advice import add_project_flags, format_command, format_command_line
from votesync_cli.output.progress import print_note, print_progress
from votesync_cli.output.streams import has_dropped_output
from votesync_cli.result import CommandResult, plural


def send_text(global_options: GlobalOptions, text: str, node: str | None, *, failover: bool, timeout: float) -> Acknowledgement:
    """Append the lines of `text` to the project's file in a new session, and return the acknowledgement of the first line.

    Raises: CommandFailed if a line is not acknowledged; the errors of `ProjectRoute` and `send_lines`.
    """
    job = SendJob(new_session_name(), timeout=timeout, is_new=True)
    stop = StopRequest()
    reopen = partial(open_project, global_options)
    with reopen() as (engine, project):
        route = ProjectRoute(engine, project, node, job, failover=failover, reopen=reopen)
        with stop.listening(), contextlib.closing(route):
            (result,) = send_lines(route, ArgumentLines([text]), SendAccount(job, RepeatedOptions()), stop)
    if result.exit_code:
        raise CommandFailed(result.errors[0], "See `status()`.")
    return cast(Acknowledgement, result.rows[0])


def send_lines(route: Route, source: InputLines, account: SendAccount, stop: StopRequest) -> Iterator[CommandResult]:
    """Send the batches one after the other, and yield the result of each batch as soon as it is known.

    If sending ends early, for whatever reason, the user is told which lines are written and how to continue.

    Raises: Interrupted after a signal; UsageError if there are no lines; any error of the route.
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
        except KeyboardInterrupt, VotesyncError:
            if replies := batch.list_replies(session, None):
                yield describe_replies(replies, before, source.encoding)
            raise
        result = describe_replies(batch.list_replies(session, failure), before, source.encoding)
        if failure is not None:
            account.has_gap = failure.code == "gap"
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
            print_note("Nothing reads the output. Lines are still sent, but their acknowledgements are not shown.")


def _count_missing(count: int, account: SendAccount) -> str:
    return f"{count:,} of {plural(account.line_count, 'line')} {'was' if count == 1 else 'were'} not acknowledged."


def _describe_end(source: InputLines, account: SendAccount) -> list[str]:
    rest = account.describe_rest(has_ended=source.has_ended, has_partial_line=source.has_partial_line)
    return [f"Ended early: {account.describe_written()}.", *rest]


def _interrupted_error(source: InputLines, account: SendAccount, stop: StopRequest) -> Interrupted:
    cause = "Interrupted" if stop.signal is None or stop.signal == signal.SIGINT else f"Stopped by {stop.signal.name}"
    _, *rest = _describe_end(source, account)
    return Interrupted(f"{cause}: {account.describe_written()}.", "\n".join(rest))


def describe_replies(replies: Sequence[Reply], before: int = 0, encoding: str = "utf-8") -> CommandResult:
    """Return a line for each written message and an error for each other reply. The exit code is 1 if there are errors.

    `before` is the number of input lines in earlier batches, and `encoding` is the encoding of the input.
    """
    acks = [_place_refusal(reply, before, encoding) if "line" in reply else reply for reply in replies]
    written = [f"{_name_message(ack)}: {_describe_position(ack)}" for ack in acks if ack.get("ok")]
    errors = [f"{_name_message(ack)}: {_describe_failure(ack)}" for ack in acks if not ack.get("ok")]
    errors += dict.fromkeys(add_project_flags(ack["hint"]) for ack in acks if "hint" in ack)
    if any("byte" in ack for ack in acks):
        errors.append("Name the encoding of the text, for example --encoding cp1252 (Windows) or latin-1.")
    if any(ack.get("code") == "no_quorum" and "hint" not in ack for ack in acks):  # a hint names the nodes that can come back
        errors.append(f"On the cluster's machine, see {format_command('status')}.")
    return CommandResult(written, acks, 1 if errors else 0, tuple(errors))


def _place_refusal(reply: Reply, before: int, encoding: str) -> Reply:
    """Return a refusal with the line number and the encoding of the whole input.

    The sender has seen only one batch, converted to UTF-8. So it has counted the lines from the start of that batch.
    """
    refusal: Reply = {**reply, "line": before + reply["line"]}
    if encoding != "utf-8" and refusal.pop("byte", None) is not None:
        refusal |= {"error": f"is not {encoding}", "hint": "Name the right encoding with --encoding."}
    return refusal


def _name_message(ack: Reply) -> str:
    if ack.get("seq") is not None:
        return f"{ack.get('session')} #{ack['seq']}"
    if "line" in ack:
        return f"{ack.get('session')}, line {ack['line']}"
    return str(ack.get("session"))


def _describe_position(ack: Reply) -> str:
    if ack.get("round") is None:
        return "written"  # a custom node need not name the round, and the round of an old message may be deleted
    if ack.get("offset") is None:
        return f"round {ack['round']}"
    return f"round {ack['round']}, byte {ack['offset']}"


def _describe_failure(ack: Reply) -> str:
    code = "" if ack.get("code", "unknown") == "unknown" else f" ({ack['code']})"
    reason = str(ack.get("error", "no reason given"))
    return f"not acknowledged{code}: {add_project_flags(reason)}"
