"""Counts which of the lines that `send` has read are written, and words the summary for a `send` that ends early.

This module does no I/O.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from node_runtime.client.session import Message
from node_runtime.load.sender import LineBatch, SendJob
from votesync_cli.output.advice import format_command, quote_word
from votesync_cli.result import plural


@dataclass(frozen=True, slots=True)
class RepeatedOptions:
    """The options that the user has to repeat to continue an interrupted `send`, apart from --session and --number."""

    access: Path | None = None
    encoding: str | None = None
    time: int | None = None


class SendAccount:
    """Tracks the outcome of each line in one run of `send`. Line numbers start at 1, and refused lines have a number too."""

    def __init__(self, job: SendJob, options: RepeatedOptions) -> None:
        self.line_count = 0  # how many lines were read
        self.has_gap = False  # the nodes have refused the first open message, because earlier numbers are missing
        self._job = job
        self._options = options
        self._session = job.session
        self._written = 0  # how many messages were acknowledged before the first message of `_open`
        self._last_written_line = 0
        # The first message that is not acknowledged and all later messages, each with its line number.
        self._open: Sequence[tuple[int, Message]] = ()

    @property
    def written(self) -> int:
        """How many lines are written. The count stops at the first message that is not acknowledged."""
        self._settle()
        return self._written

    @property
    def session(self) -> str:
        """The session of the last written line. The sender moves to a new session if another writer uses the same name."""
        self._settle()
        return self._session

    @property
    def next_time(self) -> int | None:
        """The timestamp for the first line that is not written yet, or None if the user has not given --time."""
        return None if self._options.time is None else self._options.time + self.written

    @property
    def has_sent(self) -> bool:
        """Whether any line is or may be written."""
        return bool(self.written or self._list_uncertain())

    def add(self, batch: LineBatch) -> None:
        """Add a batch before it is sent. The sender updates the batch's messages, and the account reads their state later."""
        self._settle()
        lines = (self.line_count + line for line in batch.message_lines)
        self._open = [*self._open, *zip(lines, batch.messages, strict=True)]
        self.line_count += batch.line_count

    def describe_written(self) -> str:
        """Return the clause that names the last line that is certainly written."""
        if not self.written:
            return "no line is known to be written" if self._list_uncertain() else "no line was written"
        verb = "was" if self._written == 1 else "were"
        return f"{plural(self._written, 'line')} {verb} written, up to line {self._last_written_line}"

    def describe_rest(self, *, has_ended: bool, has_partial_line: bool) -> list[str]:
        """Return sentences that say which lines may be written, which lines were not sent, and how to continue.

        `has_ended` says whether the input was read to its end, and `has_partial_line` whether a line was read only in part.
        """
        self._settle()
        uncertain = self._list_uncertain()
        next_line = self._open[0][0] if self._open else self.line_count + 1
        first_unsent = uncertain[-1] + 1 if uncertain else next_line
        sentences = []
        if uncertain and self.has_gap:
            sentences.append(f"{_name_lines(uncertain[0], uncertain[-1])} cannot be written while earlier numbers are missing.")
        elif uncertain:
            sentences.append(f"{_name_lines(uncertain[0], uncertain[-1])} may be written, now or later.")
        if first_unsent <= self.line_count:
            verb = "was" if first_unsent == self.line_count else "were"
            sentences.append(f"{_name_lines(first_unsent, self.line_count)} {verb} read but not sent.")
        if has_partial_line:
            sentences.append(f"Line {self.line_count + 1} was read in part, and not sent.")
        if not has_ended:
            sentences.append("The rest of the input was not read.")
        if not sentences:
            return ["Nothing is left to send."]
        return [" ".join(sentences), self._advise(next_line, is_uncertain=bool(uncertain))]

    def _settle(self) -> None:
        """Remove the acknowledged messages from the start of `_open`, and count them as written."""
        count = next((index for index, (_, message) in enumerate(self._open) if message.node is None), len(self._open))
        if count:
            self._last_written_line, last = self._open[count - 1]
            self._session = last.session
            self._written += count
            self._open = self._open[count:]

    def _list_uncertain(self) -> list[int]:
        """Return the line numbers of the messages in `_open` that were sent and not refused, so that they may be written."""
        return [line for line, message in self._open if message.seq and not message.is_refused]

    def _advise(self, next_line: int, *, is_uncertain: bool) -> str:
        """Return how to continue. Lines that are sent again under their numbers are written only once."""
        options = self._options
        access = "" if options.access is None else f" --access {quote_word(options.access)}"
        sent = [message for _, message in self._open if message.seq]
        session = sent[0].session if sent else self._session
        if not self._can_repeat(sent):
            return f"{format_command(f'file --session {session}{access}')} shows what has arrived."
        words = f"send{access}"
        if self.has_gap:
            words += f" --session {session}"
        elif is_uncertain:
            words += f" --session {session} --number {sent[0].seq}"
        elif self._job.first is not None:
            words += f" --session {session} --number {self._job.first + self._written}"
        elif not self._job.is_new:
            words += f" --session {session}"
        if self.next_time is not None:
            words += f" --time {self.next_time}"
        if options.encoding is not None:
            words += f" --encoding {quote_word(options.encoding)}"
        purpose = "after the last number of the session" if self.has_gap else "without duplicates"
        return f"To continue {purpose}, pass the input from line {next_line} on to {format_command(words)}."

    def _can_repeat(self, sent: Sequence[Message]) -> bool:
        """Return whether `send --number` would give each message in `sent` the sequence number that it already has.

        For that, the messages have to be the first unacknowledged ones, and their numbers have to be known and consecutive.
        None of the messages may be refused, because another writer may then have taken its number.
        """
        for index, message in enumerate(sent):
            is_in_place = message is self._open[index][1] and message.seq == sent[0].seq + index
            if not is_in_place or message.is_refused or message.seq < 1:
                return False
        return True


def _name_lines(first: int, last: int) -> str:
    return f"Line {first}" if first == last else f"Lines {first} to {last}"
