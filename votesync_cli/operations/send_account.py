"""Counts what became of each line that `send` has read, and says so when it ends early. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from node_runtime.client.session import Message
from node_runtime.load.sender import LineBatch, SendJob
from votesync_cli.advice import format_command, quote_word
from votesync_cli.result import plural


@dataclass(frozen=True, slots=True)
class RepeatedOptions:
    """The options that a `send` needs to continue this one, apart from the session and the number."""

    access: Path | None = None
    encoding: str | None = None
    time: int | None = None


class SendAccount:
    """The lines of one run of `send`. They are counted from 1, including those that are refused."""

    def __init__(self, job: SendJob, options: RepeatedOptions) -> None:
        self.line_count = 0  # that were read
        self._job = job
        self._options = options
        self._session = job.session
        self._written = 0  # messages before `_open`
        self._last_written_line = 0
        self._open: Sequence[tuple[int, Message]] = ()  # the messages from the first one that is not acknowledged, with lines

    @property
    def written(self) -> int:
        """How many lines are written, up to the first one whose outcome is open."""
        self._settle()
        return self._written

    @property
    def session(self) -> str:
        """The session of the last line that is written. It changes if another writer has the name."""
        self._settle()
        return self._session

    @property
    def next_time(self) -> int | None:
        """The time of the first line that is not written, if the user has set that of the very first."""
        return None if self._options.time is None else self._options.time + self.written

    @property
    def has_sent(self) -> bool:
        """Whether any line is or may be written."""
        return bool(self.written or self._list_uncertain())

    def add(self, batch: LineBatch) -> None:
        """Count a batch, before it is sent. The account follows what happens to its messages."""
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
        """Return sentences on the lines that may be written, those that are not, and how to continue.

        The arguments say whether the input was read to its end, and whether a line was read only in part.
        """
        self._settle()
        uncertain = self._list_uncertain()
        next_line = self._open[0][0] if self._open else self.line_count + 1
        first_unsent = uncertain[-1] + 1 if uncertain else next_line
        sentences = []
        if uncertain:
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
        count = next((index for index, (_, message) in enumerate(self._open) if message.node is None), len(self._open))
        if count:
            self._last_written_line, last = self._open[count - 1]
            self._session = last.session
            self._written += count
            self._open = self._open[count:]

    def _list_uncertain(self) -> list[int]:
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
        if is_uncertain:
            words += f" --session {session} --number {sent[0].seq}"
        elif self._job.first is not None:
            words += f" --session {session} --number {self._job.first + self._written}"
        elif not self._job.is_new:
            words += f" --session {session}"
        if self.next_time is not None:
            words += f" --time {self.next_time}"
        if options.encoding is not None:
            words += f" --encoding {quote_word(options.encoding)}"
        return f"To continue without duplicates, pass the input from line {next_line} on to {format_command(words)}."

    def _can_repeat(self, sent: Sequence[Message]) -> bool:
        """Return whether the open messages that were sent are the first ones, with known numbers that no other writer took."""
        for index, message in enumerate(sent):
            is_in_place = message is self._open[index][1] and message.seq == sent[0].seq + index
            if not is_in_place or message.is_refused or message.seq < 1:
                return False
        return True


def _name_lines(first: int, last: int) -> str:
    return f"Line {first}" if first == last else f"Lines {first} to {last}"
