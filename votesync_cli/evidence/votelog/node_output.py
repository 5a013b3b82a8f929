"""The output and exit code of a node program that a user wrote, and the excerpts that show why it failed. Does no I/O."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from node_runtime.protocol import votelog
from votesync_cli.cluster.project.node_names import NUMBERED
from votesync_cli.sections.markers import is_section_marker
from votesync_cli.support.printed_errors import LAST_LINES, TRACEBACK, PrintedError, find_error
from votesync_cli.support.printed_errors import escape_for_terminal as escape_for_terminal

# Empty lines, and what Python's servers print for each request and around a traceback.
_ROUTINE_LINE = re.compile(r'^(?:\s*|-{40})$|^Exception (?:in thread|occurred during)|^During handling| HTTP/1\.[01]" \d{3}')

QuotedLine = tuple[str, str]  # a label, and the text


@dataclass(frozen=True, slots=True)
class NodeOutput:
    """The lines of a node's stdout and stderr. `exit_code` is set if it ended although nobody had killed it."""

    lines: tuple[str, ...] = ()
    exit_code: int | None = None

    def find_error(self) -> PrintedError | None:
        """Return the most relevant error, with a message that is safe for a terminal."""
        error = find_error(self.lines, has_exited=self.exit_code is not None)
        return error and replace(error, message=escape_for_terminal(error.message))

    def last_lines(self) -> tuple[str, ...]:
        """Return the last lines that the program itself has printed for people."""
        return tuple(self.lines[index] for index in list_own_lines(self.lines)[-LAST_LINES:])

    def describe_failure(self, node: int, subject: str = "") -> str:
        """Return a clause about a node that exited or had an unusual uncaught error, and "" for any other node."""
        subject = subject or NUMBERED.name(node)
        error = self.find_error()
        if self.exit_code is not None:
            reason = f" after {error.message}" if error is not None else ""
            return f"{subject} exited with code {self.exit_code}{reason}"
        if error is not None and error.is_unusual:
            return f"{subject} printed {error.message}"
        return ""


def list_own_lines(lines: Sequence[str]) -> list[int]:
    """Return the indices of the lines that are neither meant for votesync, nor part of a traceback or of a log of requests."""
    own = []
    is_in_traceback = False
    for index, line in enumerate(lines):
        if line.endswith(TRACEBACK):
            is_in_traceback = True
        elif is_in_traceback:
            is_in_traceback = line.startswith(" ")
        elif not (_ROUTINE_LINE.search(line) or is_section_marker(line)) and votelog.decode(line) is None:
            own.append(index)
    return own


def describe_failure(outputs: Mapping[int, NodeOutput], involved: Iterable[int]) -> str:
    """Return a clause about the first node that failed, preferring the `involved` ones; "" if none did."""
    clauses = (outputs[node].describe_failure(node) for node in (*involved, *outputs) if node in outputs)
    return next(filter(None, clauses), "")


def quote_output(outputs: Mapping[int, NodeOutput], involved: Iterable[int]) -> list[QuotedLine]:
    """Quote what the `involved` nodes printed, and the errors of all others. The same lines are quoted only once."""
    wanted = [node for node in dict.fromkeys(involved) if node in outputs]
    failed = [node for node, output in outputs.items() if node not in wanted and output.describe_failure(node)]
    quoted: list[QuotedLine] = []
    seen: set[str | tuple[str, ...]] = set()
    for node in (*wanted, *failed):
        error = outputs[node].find_error()
        lines = outputs[node].last_lines() if error is None else error.lines
        key = lines if error is None else error.message
        if key not in seen:
            seen.add(key)
            quoted += [(f"node {node}", escape_for_terminal(line)) for line in lines]
    return quoted
