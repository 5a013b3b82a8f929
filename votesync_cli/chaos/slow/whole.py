"""A run of `votesync test`: the slow test on a project that is its own, from the start until the nodes are done."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from votesync_cli.chaos.slow.accesses import Arrived, Done
from votesync_cli.chaos.slow.machine import Action, BeginDelay, Progress, SlowTest
from votesync_cli.chaos.slow.plan import Write
from votesync_cli.chaos.slow.run import SlowRun
from votesync_cli.evidence.reading.stall import STALL_SECONDS
from votesync_cli.output.advice import format_command
from votesync_cli.verify.finding import Code, Findings, on_run, on_writers
from votesync_cli.verify.result.run_facts import FileFacts
from votesync_cli.verify.result.stored_facts import ChaosFacts, Ending
from votesync_cli.verify.rules.check import Evidence

LONGEST_FREEZE_S = 2.6  # of a message, in `tracer_program`
_CROSSED_WRITE_S = 1.5  # for the first write after a freeze
_BRIEF_WRITE_S = 0.05
_SETTLE_S = 1.0  # after the last expected write of a slow run, for one too many


class Style(NamedTuple):
    """What a run delays, and for how many `seconds`. It ends after `idle` seconds without a write, or at its `limit`.

    `crossing` makes the nodes' messages cross, and `holding` holds their writes for long. Each would use up the other's time.
    """

    delays: Literal["none", "crossing", "holding"]
    seconds: float
    idle: float
    limit: float


class WholeTest(SlowTest):
    """Goes on after its delays, until the file has stopped. Does no I/O."""

    style: Style
    _began_at = math.inf
    _follows_freeze = False

    @property
    def is_delaying(self) -> bool:
        """Whether the time for delays is not over yet."""
        return not self.turns or self._now < self._deadline

    @property
    def has_file_stopped(self) -> bool:
        """Whether the nodes have ended, or have written nothing for so long that they are done or hang."""
        progress = self._progress
        if progress.have_nodes_ended or progress.is_starting:
            return not progress.is_starting
        quiet = self._count_quiet_seconds()
        if self._expected and self._count_added() == self._expected:
            return quiet > (_SETTLE_S if self._seconds else STALL_SECONDS)
        if progress.changed_at is None:
            return quiet > 2 * self.style.idle
        if self.style.delays == "crossing":  # the nodes may only be frozen
            quiet = min(quiet, self._now - self._deadline - LONGEST_FREEZE_S)
        is_done = progress.have_clients_ended and not self._expected
        return quiet > (min(STALL_SECONDS, self.style.idle) if is_done else self.style.idle)

    def handle_event(self, now: float, event: Arrived | Done | Progress) -> list[Action]:
        """Also hold the first write of a node that comes only after the time for delays."""
        if isinstance(event, Arrived) and event.operation != "read" and self._seconds and event.node not in self.tested:
            self._deadline = max(self._deadline, now + _CROSSED_WRITE_S)
        return super().handle_event(now, event)

    def _note_progress(self, progress: Progress) -> None:
        super()._note_progress(progress)
        if progress.is_starting or self._began_at == math.inf:
            self._began_at = self._resumed_at = self._now
        if not self.turns:
            self._deadline = self._now + self._seconds

    def _needs_more_time(self) -> bool:
        return not (self.finding or self.has_file_stopped or self._now > self._began_at + self.style.limit + self._seconds)

    def _follow_plan(self) -> Iterator[Action]:
        yield from super()._follow_plan()
        self.is_over = not self._needs_more_time()

    def _hold_turn(self, write: Arrived) -> Iterator[Action]:
        self._follows_freeze = write.follows_freeze
        return super()._hold_turn(write)

    def _choose_delay(self, write: Write | None) -> BeginDelay | None:
        if self.style.delays == "holding":
            return super()._choose_delay(write)
        seconds = _CROSSED_WRITE_S if self._follows_freeze else _BRIEF_WRITE_S
        return BeginDelay("write", self._nodes[write.node], seconds) if write else None


@dataclass(kw_only=True)
class WholeRun(SlowRun):
    """Leaves the clients alone, and only a crash or two writers end it early."""

    style: Style
    test_class = WholeTest

    def __post_init__(self) -> None:
        SlowRun.__post_init__(self)
        assert isinstance(self._test, WholeTest)
        self._whole = self._test
        self._whole.style = self.style
        if self.style.delays != "holding":
            self._test.plan.pending = ()

    @property
    def has_histories(self) -> bool:
        """False, because the file itself shows the load of a run that is seen whole."""
        return False

    def gather_facts(self, ending: Ending, under_load: int) -> ChaosFacts:
        """Add whether any write was delayed."""
        return replace(super().gather_facts(ending, under_load), delays_writes=bool(self.style.seconds))

    def list_findings(self, facts: ChaosFacts, file: FileFacts, evidence: Evidence) -> Findings:
        """Yield the answer on the writers, and whether the run has reached its limit."""
        if facts.delays_writes:
            yield from super().list_findings(facts, file, evidence)
        else:
            yield on_writers(Code.NO_EVIDENCE, "two writers show only in a slow run")
        if not (self._test.has_file_stopped or self._has_finding):
            advice = f"If they end later, raise --for. If they never end, use {format_command('chaos --kinds slow')}."
            yield on_run(Code.STILL_RUNNING, f"the nodes still wrote after {self.style.limit:g} seconds", advice=advice)

    def _update_observer(self) -> None:
        is_delaying = self.style.seconds and self._whole.is_delaying
        if self._tracer and not (is_delaying and self.style.delays == "holding"):
            self._tracer.freeze_sends([node.name for node in self.nodes] if is_delaying else [])
        super()._update_observer()
