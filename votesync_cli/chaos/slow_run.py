"""Runs `chaos --kinds slow`: holds one node inside its `open` of the file, and sees whether a second one opens it too.

The idea of aiming a delay at the shared operation is from TSVD (Li and others, SOSP 2019).
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import takewhile
from typing import NamedTuple

from node_runtime.client.history import now_mono
from votesync_cli.chaos.lease import Lease
from votesync_cli.chaos.plan import PlannedFault
from votesync_cli.chaos.run import ActiveFault, ChaosRun
from votesync_cli.chaos.slow_plan import SLOW_KIND, SlowPlan, Write
from votesync_cli.cluster.engines.context import last_lines
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.project.project_files import make_directory
from votesync_cli.cluster.project.services import Service
from votesync_cli.escapes import escape_codes
from votesync_cli.evidence.reading.stall import IDLE_SECONDS, STALL_SECONDS
from votesync_cli.result import PagePart, plural
from votesync_cli.sections.reader import CriticalSection
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.findings import join_names, printable_text
from votesync_cli.verify.run_facts import ChaosFacts, Ending, FileFacts, summarize_file
from votesync_cli.verify.verdict import Report

_POLL_S = 0.01
_CHECK_INTERVAL_S = 1.0  # between two checks of the services and the file
_HEAD_START_S = 3.0  # in which a second writer can write before the first one
_AFTERMATH_S = 1.0  # after a delay, in which the nodes catch up
_QUOTED_LINES = 4  # of each of two writers


class TwoWriters(NamedTuple):
    """Two nodes were inside their `open` at this Unix time. `text` is a clause with their names and the delay."""

    seen_at: float
    text: str

    def is_confirmed_by(self, sections: Iterable[CriticalSection]) -> bool:
        """Return whether two nodes were then between their ENTER and their LEAVE."""
        return len({section.node for section in sections if section.start < self.seen_at * 1e6 < section.end}) > 1


@dataclass(kw_only=True)
class SlowRun(ChaosRun):
    """A run of at most `seconds`, whose `plan` grows with each delay. `check_run` checks the file with all the evidence."""

    stop_grace = 1.0  # most clients of students ignore SIGTERM
    may_repeat_clients = False
    delays: SlowPlan
    lease: Lease
    check_run: Callable[[], Report]
    two_writers: TwoWriters | None = None
    _has_finding: bool = False
    _is_cancelled: bool = False  # by another thread
    _has_file_changed: bool = False  # while writes could be held
    _has_awaited_download: bool = False  # of the holder's image, while the nodes ran
    _checked_at: float = 0.0
    _checked_signs: set[str] = field(default_factory=set)

    @property
    def nodes(self) -> Sequence[Service]:
        """The nodes, with each replica as one of its own."""
        return list_replicas(self.project.nodes)

    @property
    def only_pauses(self) -> bool:
        """True, because a delayed write is a pause to the program."""
        return True

    @property
    def noun(self) -> str:
        """The word for one of its faults."""
        return "delay"

    def describe_plan(self, seed: int) -> Iterator[PagePart]:
        """Yield one sentence, since the times of the delays are not known yet."""
        yield self._summarize_plan(seed)

    @contextlib.contextmanager
    def record_schedule(self) -> Iterator[None]:
        """Record the delays afterwards, if there were any, and how long they took."""
        make_directory(self.record)
        try:
            yield
        finally:
            if self.plan:
                self._save_schedule()
        self.seconds = round(self.read_time() - self.started_at, 1)  # it may end early

    def wait_for_round(self, limit: float) -> Ending:
        """After a finding, wait only until the delayed node has had time to write."""
        if not (self._has_finding and self.growth.has_ended_round(self.growth.times[0])):
            return super().wait_for_round(limit)
        ending = super().wait_for_round(min(limit, STALL_SECONDS))
        self._lagging_clients = ()
        return "crashed" if ending == "crashed" else "writing"

    def prove_two_writers(self, file: FileFacts, evidence: Evidence) -> str:
        """Return the two writers as a failure if the printed sections confirm them, and the file shows no mistake."""
        sections = evidence.sections.sections if evidence.sections else ()
        if self.two_writers and self.two_writers.is_confirmed_by(sections) and not file.broken_rules:
            return f"{self.two_writers.text}, and both had printed ENTER"
        return ""

    def gather_facts(self, file: FileFacts, ending: Ending, under_load: int) -> ChaosFacts:
        """Add the writes that were tested, and what was left out."""
        writes = [] if self.lease.is_ineffective else self.delays.writes
        writers = {write.node for write in writes}
        others = [node.display_name for index, node in enumerate(self.nodes) if index not in writers]
        gaps = []
        if self.lease.problem or not (writes or self.two_writers):
            gaps.append(f"{'Later writes' if writes else 'Writes'} were not tested. {self._explain_untested_writes()}")
        elif others and not self.two_writers:
            gaps.append(f"No write of {join_names(others)} was tested.")
        if reasons := [outcome.skipped for outcome in self.outcomes if outcome.skipped]:
            gaps.append(f"{plural(len(reasons), 'pause')} failed: {reasons[0]}")
        if count := self.delays.count_long_delays():
            remedy = (
                "raise --for"
                if ending == "writing"
                else f"let the {'clients send' if self.project.clients else 'nodes write'} more"
            )
            gaps.append(f"The test ended before {count} of its longer delays. To get those too, {remedy}.")
        facts = super().gather_facts(file, ending, under_load)
        return facts._replace(
            tested=self._count_tested_faults(),
            minimum=1,
            delays_writes=True,
            required_delays=len(self.nodes),
            tested_writes=len(writes),
            tested_writers=len(writers),
            writes_by_node=dict(Counter(self.nodes[write.node].name.partition("#")[0] for write in writes)),
            gaps=gaps,
            has_awaited_download=self._has_awaited_download and not (writes or self.two_writers or self.lease.problem),
            two_writers=self.two_writers.text if self.two_writers else "",
        )

    def _explain_untested_writes(self) -> str:
        """Return why no write was held, and the remedy if one is known."""
        if self.lease.problem:
            return self.lease.problem
        if self._has_awaited_download and (self.lease.was_held or not self._has_file_changed):
            return f"The test began only after the download of the image {self.project.python_image}. Add --fresh."
        if not self._has_file_changed:
            return "The file did not grow during the test."
        if self.lease.was_held and any(fault.kind == SLOW_KIND for fault in self.plan):
            return "The opens that were held may only have set the file up. Let each node open it for several writes."
        if self.lease.was_held:
            return "The test ended before it could hold one."
        reason = "The file seems to stay open, and a write can be held only while a node opens it."
        if self.project.node_kind.is_built_in:
            return reason
        return f"{reason} If your nodes keep it open, let them open it for each write, and close it afterwards."

    def _inject_all(self) -> None:
        self.started_at = self.read_time()
        containers = self.engine.containers
        self._has_awaited_download = bool(containers and not containers.has_image(self.project.python_image))
        with contextlib.closing(self.lease):
            self.lease.send_request("take")
            self._inject_delays(self.seconds)
        self._has_file_changed = len(self.growth.sizes) > 1
        self._check_services()

    def _poll(self, seconds: float) -> Iterator[None]:
        return takewhile(lambda _: not self._is_cancelled, poll_for(seconds, _POLL_S))

    def _inject_delays(self, limit: float) -> None:
        """Delay one node at a time. The file has to grow before each delay, so emptying it at the start is no write."""
        growth = self.growth
        earlier_messages = growth.count_entries()
        resumed_at = growth.times[0]
        deadline = self.read_time() + limit
        for _ in self._poll(limit):
            self._look_for_finding()
            if self._has_finding or self.start_errors:
                return
            waiting = self._list_waiting_nodes()
            messages = growth.count_entries()
            earlier_messages = min(earlier_messages, messages)  # a program may empty the file
            messages -= earlier_messages
            quiet_seconds = self.read_time() - max(resumed_at, growth.times[-1])
            has_grown = growth.times[-1] > resumed_at and growth.sizes[-1] > 0
            if (has_grown and self.delays.has_covered_enough(messages)) or self._has_file_stopped(quiet_seconds):
                return
            if waiting[1:] and self.outcomes:  # the previous delay has brought them together
                resumed_at = self._delay_write(waiting[0], _POLL_S)
                continue
            write = Write(waiting[0], growth.count_open_messages()) if waiting else None
            delay = self.delays.choose_delay(write, messages, quiet_seconds) if has_grown else None
            if delay:
                seconds = round(max(_POLL_S, min(delay.lasts, deadline - self.read_time())), 2)
                if delay.kind == "write":
                    resumed_at = self._delay_write(waiting[0], seconds)
                else:
                    resumed_at = self._pause(delay.node, seconds)
            elif self.lease.waiting:
                self.lease.send_request("take")

    def _list_waiting_nodes(self) -> Sequence[int]:
        """Return the indexes of the nodes that wait to open the file, the earliest first. Also measure the file."""
        self.lease.send_request("look")
        self.print_news()
        if any(set(family).isdisjoint(self._pids.values()) for family in self.lease.waiting):
            self._check_services()  # a node may have started since the last check
        indexes = {self._pids.get(node.name): index for index, node in enumerate(self.nodes)}
        return list(dict.fromkeys(indexes[pid] for family in self.lease.waiting for pid in family if pid in indexes))

    def _has_file_stopped(self, quiet_seconds: float) -> bool:
        if self.have_nodes_ended:
            return True
        if self.have_clients_ended:  # the nodes may still have messages, if the clients wait for no answers
            return quiet_seconds > STALL_SECONDS
        return quiet_seconds > IDLE_SECONDS and self.growth.sizes[-1] > 0

    def _look_for_finding(self) -> None:
        """Check the services and the file, unless that has just been done."""
        if not self._has_finding and self.read_time() > self._checked_at + _CHECK_INTERVAL_S:
            self._check_services()
            self.engine.fetch_files(self.project)
            self._has_finding = bool(self.unexpected_exits) or self._has_file_finding()
            self._checked_at = self.read_time()

    def _has_file_finding(self) -> bool:
        """Check the file alone, which is quick. The other evidence may explain what that finds, such as a client's restart."""
        if self.project.node_kind.is_built_in or not self.growth.file.is_file():
            return False
        signs = _list_signs(check(self.growth.file, Evidence(is_running=True, node_kind=self.project.node_kind)))
        if signs <= self._checked_signs:
            return False
        self._checked_signs |= signs
        return bool(_list_signs(self.check_run()))

    def _add_fault(self, kind: str, node: int, seconds: float) -> PlannedFault:
        fault = PlannedFault(len(self.plan) + 1, round(self.read_time() - self.started_at, 2), seconds, kind, "one", (node,), 0)
        self.plan = (*self.plan, fault)
        return fault

    def _pause(self, node: int, seconds: float, *, ends_at_write: bool = False) -> float:
        """Pause a node while all others may write. Return the time from which it could go on."""
        size = self.growth.sizes[-1]
        fault = self._add_fault("pause", node, seconds)
        self._begin(fault)
        self.lease.send_request("free")
        for _ in self._poll(seconds):
            self.print_news()
            if ends_at_write and self.growth.sizes[-1] != size:
                break
        self.lease.send_request("take")
        resumed_at = self.read_time()
        self._end(fault)
        return resumed_at

    def _delay_write(self, node: int, seconds: float) -> float:
        """Hold a node inside its `open` for so long, or until another node comes. Return the time from which it could go on."""
        fault = self._add_fault(SLOW_KIND, node, seconds)
        first = self.nodes[node]
        active = ActiveFault((first,), self.read_time(), now_mono(), f"hold a write of {first.display_name}")
        self._active[fault.number] = active
        self._print_fault(active.begun, f"{active.title}, for up to {seconds:g} s")
        for _ in self._poll(seconds):
            waiting = self._list_waiting_nodes()
            if node not in waiting or waiting[1:]:
                break
        now = self.read_time()
        self._record_end(fault.number)
        if node not in waiting or not waiting[1:]:
            self.lease.send_request("take")
            return now
        other = next(index for index in waiting if index != node)
        second = self.nodes[other]
        text = self._describe_two_writers(first, second)
        lines = [*self._quote_output(first), *self._quote_output(second)]  # both are still held
        resumed_at, are_writers = self._confirm_writers(node, other)
        if are_writers:
            self.two_writers = TwoWriters(now, text)
            self.writers_lines = lines
            self._has_finding = True
        return resumed_at

    def _confirm_writers(self, first: int, second: int) -> tuple[float, bool]:
        """Let the second of two waiting nodes go first. Return when the first could go on, and whether both were writing."""
        now = self.read_time()
        size = self.growth.sizes[-1]
        resumed_at = self._pause(first, _HEAD_START_S, ends_at_write=True)  # the file then shows a wrong order too
        return resumed_at, self.growth.find_size(now) == size  # otherwise the second has just started, and emptied the file

    def _describe_two_writers(self, first: Service, second: Service) -> str:
        """Return a clause with the write that has just been held, or with a longer delay that has brought them together."""
        hold = self.outcomes[-1]
        recent = [fault for fault in self.injected if fault.ended > hold.begun - _AFTERMATH_S]
        longest = max(recent, key=lambda fault: fault.ended - fault.begun)
        length = f"{max(_POLL_S, longest.ended - longest.begun):.2f} s"
        arrival = f"{second.display_name} opened the file for writing too"
        if longest is hold:
            return f"while a write of {first.display_name} was delayed by {length}, {arrival}"
        return f"just after a delay of {length} ({longest.title}), {first.display_name} was about to write, and {arrival}"

    def _quote_output(self, node: Service) -> list[tuple[str, str]]:
        """Return the last lines that a node has printed, each with its name."""
        lines = [escape_codes(line).strip() for line in last_lines(self.engine, self.project, node.name, 5 * _QUOTED_LINES)]
        return [(node.display_name, printable_text(line.encode())) for line in lines if line][-_QUOTED_LINES:]


def list_replicas(nodes: Iterable[Service]) -> list[Service]:
    """Return a service for each container of these nodes, by the name under which an engine finds it."""
    return [
        replace(node, name=f"{node.name}#{number}") if node.replicas > 1 else node
        for node in nodes
        for number in range(1, node.replicas + 1)
    ]


def _list_signs(report: Report) -> set[str]:
    """Return what is or may be wrong with a file that is still being written, whatever its format is."""
    file = summarize_file(report)
    return {*file.problems, *file.writer_problems, *file.broken_rules}
