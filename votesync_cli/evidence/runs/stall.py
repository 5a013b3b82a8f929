"""Says what keeps a run from being finished: the messages that have no answer, and the nodes that have ended."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import attrgetter

from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.runs.evidence import RunEvidence
from votesync_cli.evidence.runs.logs import group_by_node
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.evidence.votelog.text import format_duration, format_nodes
from votesync_cli.printed_errors import excerpt_output
from votesync_cli.result import plural
from votesync_cli.verify.findings import printable_text
from votesync_cli.verify.unanswered import UnansweredMessage
from votesync_cli.verify.wording import capitalize

MAX_SESSIONS = 5  # further ones are only counted
_FIRST_SIGNAL_CODE = 128  # a node with such an exit code was killed, so its errors are not the reason


def describe_stall(run_evidence: RunEvidence, unanswered: Sequence[UnansweredMessage]) -> Iterator[str]:
    """Yield sentences on the `unanswered` messages, and on the nodes that have ended or printed an error. Raises: OSError."""
    by_session = [list(messages) for _, messages in groupby(unanswered, attrgetter("session"))]
    yield from map(_describe_messages, by_session[:MAX_SESSIONS])
    if len(by_session) > MAX_SESSIONS:
        yield f"Not shown: the messages of {plural(len(by_session) - MAX_SESSIONS, 'more session')}."
    exit_codes = run_evidence.exit_codes
    for code in dict.fromkeys(exit_codes.values()):
        nodes = sorted(node for node in exit_codes if exit_codes[node] == code)
        verb = "has" if len(nodes) == 1 else "have"
        ending = "" if code is None else f" with exit code {code}"
        yield f"{capitalize(format_nodes(nodes))} {verb} ended{ending}."
    if (unanswered or exit_codes) and not run_evidence.node_kind.logs_votes:
        with contextlib.suppress(VotesyncError):  # reported when the critical sections are read
            yield from _describe_errors(run_evidence)


def _describe_messages(messages: Sequence[UnansweredMessage]) -> str:
    """Return a sentence on the first unanswered message of a session, which counts the others."""
    first = messages[0]
    text = f"Message {first.seq} of session {printable_text(first.session)}, sent to node {first.node}, "
    text += "got no answer" if first.is_given_up else "has had no answer"
    if first.seconds is not None:
        text += f" for {format_duration(round(first.seconds * 1e6))}"
    if len(messages) > 1:
        text += f", like {plural(len(messages) - 1, 'later message')}"
    return f"{text}."


def _describe_errors(run_evidence: RunEvidence) -> Iterator[str]:
    """Yield each error that has ended a node of the user's, or one of its threads or tasks."""
    nodes_by_error: dict[str, list[int]] = {}
    for node, lines in sorted(group_by_node(run_evidence.logs.lines_by_time()).items()):
        code = run_evidence.exit_codes.get(node) or 0
        output = NodeOutput(excerpt_output(lines), code if 0 < code < _FIRST_SIGNAL_CODE else None)
        error = output.find_error()
        if error is not None and output.describe_failure(node):
            nodes_by_error.setdefault(error.message, []).append(node)
    for message, nodes in nodes_by_error.items():
        yield f"{capitalize(format_nodes(nodes))} printed {message}"
