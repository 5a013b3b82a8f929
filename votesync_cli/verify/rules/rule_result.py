"""What a rule returns: its violations, and how much its evidence covers."""

from collections.abc import Collection
from dataclasses import dataclass
from typing import NamedTuple

from votesync_cli.verify.readers.quoting import join_names, printable_text
from votesync_cli.verify.verdict import Counterexample, Coverage, Place
from votesync_cli.verify.wording import NEEDS_BLOCK, NEEDS_INTACT_FILE


@dataclass(frozen=True, slots=True)
class EarlierBlockQuery:
    """A query for the last block of `session` before `line`, with this time and text if given. It needs a second pass."""

    session: bytes
    line: int
    time: bytes | None = None
    text: bytes | None = None

    def matches(self, time: bytes, text: bytes) -> bool:
        """Return True if a block of the session with this time and text matches."""
        return self.time in (None, time) and self.text in (None, text)


class Violations:
    """Counts violations and keeps the details of the first; `earlier` is looked up only when the report is made."""

    count = 0
    first = Counterexample("")
    earlier: EarlierBlockQuery | None = None

    def add(
        self, description: str, *places: Place, earlier: EarlierBlockQuery | None = None, count: int = 1, hint: str = ""
    ) -> None:
        """Add a violation (or `count` of one kind)."""
        if not self.count:
            self.first = Counterexample(description, places, hint=hint)
            self.earlier = earlier
        self.count += count


class RuleResult(NamedTuple):
    """The violations that a rule found, and how much its evidence covers. `check` derives the status from these.

    `needs` names the evidence that is missing for the rest. `damaged` names evidence that is at fault instead of the file.
    """

    rule: str
    detail: str
    findings: Violations
    coverage: Coverage
    needs: str = ""
    damaged: str = ""
    remark: str = ""
    has_compared_nothing: bool = False  # as in `Verdict`


def describe_missing_histories(uncovered: Collection[bytes], disputed: Collection[bytes], noun: str) -> str:
    """Name the histories that would cover the blocks of the `uncovered` sessions, and why they are missing, if that is known.

    The `disputed` sessions lack no history: the file contradicts theirs. `noun` is the user's word for a session.
    """
    sessions = {*uncovered} - {*disputed}
    if not sessions:
        return NEEDS_INTACT_FILE if uncovered else NEEDS_BLOCK
    session_names = join_names([printable_text(name) or "(no name)" for name in sorted(sessions)])
    if len(sessions) == 1:
        missing = f"the complete history of {noun} {session_names}"
    else:
        missing = f"the complete histories of {noun}s {session_names}"
    if all(name.startswith(b"bench-") for name in sessions):
        return f"{missing} (`bench` saves up to 64 MB of history when it ends, and none with --no-history)"
    return missing
