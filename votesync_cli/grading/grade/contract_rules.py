"""Checks a node's answers and file against docs/reference/node-contract.md, with a hint for each breach. No I/O."""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from node_runtime.protocol.block_parser import BODY_PREFIX, BODY_START, HEADER_PREFIX
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.client_lines import hello_request
from node_runtime.protocol.text_lines import SLEEP
from votesync_cli.evidence.votelog.node_output import (
    NodeOutput,
    QuotedLine,
    describe_failure,
    escape_for_terminal,
    quote_output,
)
from votesync_cli.grading.grade.failure_report import FailureReport, format_steps
from votesync_cli.grading.grade.promises import ANSWERED, NO_LOSS, ORDER
from votesync_cli.grading.grade.stall import DEADLOCK_HINT, EARLY_ANSWER_HINT, Stall
from votesync_cli.grading.grade.trial import TrialMessage, WrongLastSeq
from votesync_cli.support.jsonlines import parse_json_object

SHOWN_LINES = 4  # of a file that lacks a message
_SLOW_HINT = "If it only needs more time, use --timeout."

_HEADER = re.compile(HEADER_PREFIX + rb"\d+ ?")
_TYPE_NAMES = {bool: "true", int: "a whole number, without quotes", str: "a string"}
_FLUSH_HINT = "The answer came only when the connection was closed. Read one line at a time, and flush the answer to it."
_KEEP_RUNNING = "A node has to keep running: wait for its threads, and accept clients in a loop."
_REFUSAL_HINT = (
    "A node has to accept `hello` and `append`. If it is not the leader, it passes the message on, "
    'or adds "retry":true to its refusal, which makes the client ask the next node.'
)
_VARIABLES_HINT = 'Your environment variables are not passed on. Put them into the command: "PYTHONPATH=lib python node.py".'
# Maps a part of a node's output to a hint about its probable cause.
_ERROR_HINTS = {
    "Address already in use": "Listen on the ports in PORT and CLUSTER_PORT: they differ for each node and each run.",
    "EADDRINUSE": "Listen on the ports in PORT and CLUSTER_PORT: they differ for each node and each run.",
    "'/shared": "Write to the directory in SHARED_DIR. With --engine docker, that is /shared.",
    "gaierror": "Take the nodes' addresses from PEERS. Host names such as cluster_sync_1 exist only with --engine docker.",
    "ConnectionRefusedError": "All nodes start at the same time, so try again if another one refuses the connection.",
    "can't open file": "Check the command: it runs in the current directory.",
    "not found": "Check the command: it runs in the current directory. For `cd` or `&&`, use sh -c '…'.",
    "ModuleNotFoundError": f"{_VARIABLES_HINT} With --engine docker, a package has to be in the image or in this directory.",
    "<frozen os>": _VARIABLES_HINT,  # in the traceback of os.environ["NAME"]
    "Read-only file system": "Write only to the working directory, DATA_DIR and SHARED_DIR.",
    "EOF when reading a line": "Nodes have no keyboard: their standard input is empty.",
    "Extra data": "One recv() may return two messages, more often so behind the links. End each with a newline.",
    "IndexError": "If it needs a certain number of nodes, use --nodes.",
}


@dataclass(frozen=True, slots=True)
class Breach:
    """A violation of the contract.

    `promise` names the promise that it breaks, which ends the grading before any scenario; it is empty if grading can go on.
    `client` is the number of the client whose answer or message was wrong.
    """

    failure_report: FailureReport
    promise: str = ""
    client: int | None = None


@dataclass(slots=True)
class Exchange:
    """A request of a `client`, the `expected` answer, and what came instead. `node` is the one that was asked last.

    `reply` is None if no whole answer came; then `fragment` is what did, and `is_closed` whether the connection ended.
    If nothing came, `is_unflushed` is whether something did after the client had closed its end. Otherwise `cause` is what is
    known about the silence, and `may_be_slow` whether the node may only need more time in spite of that.
    """

    client: int
    name: str
    request: bytes
    expected: Mapping[str, Any] | bytes
    reply: bytes | None = None
    fragment: bytes = b""
    is_closed: bool = False
    seconds: float = 0.0
    node: int = 0
    is_unflushed: bool = False
    cause: str = ""
    may_be_slow: bool = False

    @property
    def is_waiting(self) -> bool:
        """Whether the client has got nothing yet, or only requests to try again."""
        return asks_for_retry(self.reply) or (self.reply is None and not self.fragment and not self.is_closed)


def asks_for_retry(reply: bytes | None) -> bool:
    """Return whether a reply tells the client to send its request again, in either protocol."""
    return reply is not None and (reply == SLEEP or parse_json_object(reply).get("retry") is True)


def last_seq_of(line: bytes) -> int | None:
    """Return `last_seq` of an answer to `hello`, or None if the line is no such answer."""
    reply = parse_json_object(line)
    last_seq = reply.get("last_seq")
    return last_seq if reply.get("ok") is True and type(last_seq) is int else None


def is_acknowledgement(reply: Mapping[str, Any], session: str, seq: int) -> bool:
    """Return whether an answer says that this message is in the file."""
    return reply.get("ok") is True and reply.get("session") == session and reply.get("seq") == seq


def judge_exchange(exchange: Exchange, outputs: Mapping[int, NodeOutput], stall: Stall | None = None) -> Breach:
    """Describe an exchange that did not get the expected answer. `stall` is what was seen while the client waited."""
    answered = "nothing"
    if exchange.reply is not None and asks_for_retry(exchange.reply):
        answered = _printable_line(exchange.reply)
        what = f"the nodes kept answering {exchange.name} with a request to try again"
        hint = f"Some node has to accept it: check that they elect a leader, or get their lock. {_SLOW_HINT}"
    elif exchange.reply is not None:
        answered = _printable_line(exchange.reply)
        what = f"node {exchange.node} answered {exchange.name} in the wrong format"
        hint = _hint_for_reply(exchange.reply, exchange.expected)
    elif exchange.fragment:
        answered = _printable_line(exchange.fragment)
        what = f"node {exchange.node} did not finish its answer to {exchange.name}"
        hint = 'End each answer with a newline ("\\n").'
    elif exchange.is_closed:
        what = f"node {exchange.node} closed the connection instead of answering {exchange.name}"
        hint = "Keep the connection open, and answer one request after the other on it."
    else:
        what = f"node {exchange.node} did not answer {exchange.name} within {exchange.seconds:.0f} s"
        hint = _hint_for_silence(exchange, stall)
    has_visible_cause = bool(exchange.fragment) or exchange.is_unflushed
    if exchange.reply is None and not has_visible_cause and (failure := describe_failure(outputs, [exchange.node])):
        what += f"; {failure}"
        hint = _KEEP_RUNNING if _has_returned(outputs[exchange.node]) else _hint_for_error(failure)
        hint = hint or exchange.cause
    expected = exchange.expected if isinstance(exchange.expected, bytes) else _encode_json(exchange.expected)
    lines = [("sent", _printable_line(exchange.request)), ("answered", answered), ("expected", _printable_line(expected))]
    if not has_visible_cause:
        lines += _describe_stall(stall)
    lines += quote_output(outputs, [exchange.node])
    is_unsettled = stall is not None and stall.is_busy and not describe_failure(outputs, ())
    failure_report = FailureReport(what, tuple(lines), hint, suggests_deadlock=hint == DEADLOCK_HINT, is_unsettled=is_unsettled)
    return Breach(failure_report, ANSWERED, exchange.client)


def _hint_for_silence(exchange: Exchange, stall: Stall | None) -> str:
    if exchange.is_unflushed:
        return _FLUSH_HINT
    if exchange.cause and exchange.may_be_slow:
        return f"{exchange.cause} {_SLOW_HINT}"
    return exchange.cause or (stall and stall.hint) or _SLOW_HINT


def _describe_stall(stall: Stall | None) -> list[QuotedLine]:
    return [] if stall is None else format_steps(stall.list_steps(), stall.origin)


def _hint_for_reply(line: bytes, expected: Mapping[str, Any] | bytes) -> str:
    if isinstance(expected, bytes):
        return "In the text protocol, answer `committed`, or `sleep` to make the client try again later."
    reply = parse_json_object(line)
    if not reply and line.lstrip().startswith(b"{'"):
        return "That is a Python dict: encode it with json.dumps()."
    if not reply and line.strip() == b"{":
        return "Put the whole answer on one line, without indentation."
    if not reply:
        return "Answer with one JSON object on one line, and send nothing else to clients."
    if reply.get("ok") is False:
        return _REFUSAL_HINT
    return " ".join(filter(None, (_hint_for_field(name, reply, value) for name, value in expected.items())))


def _hint_for_field(name: str, reply: Mapping[str, Any], expected: object) -> str:
    if name not in reply:
        return f'The field "{name}" is missing.'
    if type(reply[name]) is not type(expected):
        return f'"{name}" has to be {_TYPE_NAMES[type(expected)]}.'
    if reply[name] != expected and name != "last_seq":
        return f'"{name}" has to be the same as in the request.'
    return ""


def _has_returned(output: NodeOutput) -> bool:
    """Return whether a node ended without an error. A script may exit with 0 although its program has failed."""
    return output.exit_code == 0 and output.find_error() is None


def _hint_for_error(printed: str) -> str:
    return next((hint for part, hint in _ERROR_HINTS.items() if part in printed), "")


def judge_start(node: int, outputs: Mapping[int, NodeOutput], seconds: float, other_ports: Sequence[int] = ()) -> Breach:
    """Describe why a node accepts no clients after `seconds`. `other_ports` are ports that it listens on unasked."""
    exited = [other for other, output in outputs.items() if output.exit_code is not None]
    lines = quote_output(outputs, exited[:1] or [node])
    if exited:
        what = describe_failure(outputs, exited)
        hint = _hint_for_error(" ".join([what, *(text for _, text in lines)]))
        if _has_returned(outputs[exited[0]]):
            hint = _KEEP_RUNNING
    elif other_ports:
        what = f"node {node} listens on port {other_ports[0]}, but not on the one in PORT"
        hint = _ERROR_HINTS["EADDRINUSE"]
    else:
        failure = describe_failure(outputs, [node])
        what = "; ".join(filter(None, [f"node {node} accepted no client within {seconds:.0f} s", failure]))
        hint = _hint_for_error(failure) or f"Listen on the address in BIND and the port in PORT. {_SLOW_HINT}"
    return Breach(FailureReport(what, tuple(lines), hint), ANSWERED)


def judge_last_seq(wrong: WrongLastSeq) -> Breach:
    """Describe a `last_seq` that does not agree with the file."""
    expected = {"ok": True, "session": wrong.session, "last_seq": wrong.expected}
    lines = (
        ("sent", _printable_line(hello_request(wrong.session))),
        ("answered", _printable_line(wrong.reply)),
        ("expected", _printable_line(_encode_json(expected))),
    )
    in_file = f"message {wrong.expected}" if wrong.expected else "no message"
    what = (
        f"node {wrong.node} answered last_seq {last_seq_of(wrong.reply)}, but the file has {in_file} of client {wrong.session}"
    )
    hint = (
        "Count the session's messages in the file, which is right on every node and after a restart. "
        "Clients rely on last_seq to continue: `start clients` fails without it."
    )
    return Breach(FailureReport(what, lines, hint))


def judge_missing_block(
    message: TrialMessage, node: int, file: bytes, outputs: Mapping[int, NodeOutput], stall: Stall | None = None
) -> Breach:
    """Describe why an acknowledged message cannot be found in the file. With a `stall`, what the file has is right."""
    expected = [("expected", line) for line in f"Container {node} {message.line}\n{SEPARATOR.decode()}".splitlines()]
    is_malformed = bool(file) and stall is None
    if is_malformed:
        what = f"node {node} acknowledged a message, but output.txt does not have it in the required form"
        hint = _hint_for_file(message, file)
    elif file:
        what = f"node {node} acknowledged a message, but it was not written to output.txt"
        hint = "Write each message, and flush or close the file, before you answer."
    else:
        what = f"node {node} acknowledged a message, but nothing was written to output.txt"
        hint = "Append to output.txt in the directory SHARED_DIR, and flush or close the file before you answer."
    if failure := describe_failure(outputs, [node]):
        what += f"; {failure}"
        hint = _hint_for_error(failure) or hint
    elif stall is not None and stall.messages:
        hint += f" {EARLY_ANSWER_HINT}"
    lines = (*expected, *_quote_file(file, 0), *_describe_stall(stall), *quote_output(outputs, [node]))
    return Breach(FailureReport(what, lines, hint), ORDER if is_malformed else NO_LOSS)


def _hint_for_file(message: TrialMessage, file: bytes) -> str:
    if b"\r\n" in file:
        return 'End lines with "\\n" alone: open the file with newline="\\n".'
    if message.line.encode() in file:
        return "End the line with a newline, right after the text of the message."
    # The only block left ("Mensagem: <session> … - message: <text>") belongs to another session.
    was_overwritten = file.count(BODY_START) == 1 and b" - message: " in file and f" {message.session} ".encode() not in file
    if was_overwritten:
        return 'Only one message is left: open the file for appending ("a"), not for writing ("w").'
    return "Write exactly these three lines for each message."


def judge_framing(file: bytes) -> Breach | None:
    """Describe the first line that is not part of a block or a separator, or a missing separator at the end."""
    lines = file.removesuffix(b"\n").split(b"\n")
    separator = SEPARATOR.removesuffix(b"\n")
    for index, line in enumerate(lines):
        if line != separator and not line.startswith(BODY_PREFIX) and not _HEADER.fullmatch(line):
            hint = "Write nothing but `Container <ID> `, `Mensagem: …` and the separator."
            if line and not line.strip(b"#"):
                hint = f"The separator has {len(separator)} number signs, not {len(line)}."
            return Breach(FailureReport(f"line {index + 1} of output.txt has the wrong format", _quote_file(file, index), hint))
    if not file.endswith(SEPARATOR):
        hint = f"End each round with a line of {len(separator)} number signs. A round may be a single message."
        return Breach(FailureReport("output.txt does not end with a separator", _quote_file(file, len(lines) - 2), hint))
    return None


def _quote_file(file: bytes, first: int) -> tuple[QuotedLine, ...]:
    numbered = list(enumerate(file.removesuffix(b"\n").split(b"\n"), 1)) if file else []
    shown = numbered[max(0, first) :][:SHOWN_LINES]
    return tuple((f"line {number}", escape_for_terminal(line.decode(errors="backslashreplace"))) for number, line in shown)


def _encode_json(answer: Mapping[str, Any]) -> bytes:
    return json.dumps(answer, separators=(",", ":")).encode()


def _printable_line(data: bytes) -> str:
    return escape_for_terminal(data.removesuffix(b"\n").decode(errors="backslashreplace"))
