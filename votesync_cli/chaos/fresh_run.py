"""Runs `chaos --kinds slow --fresh`: a thread holds the first writes while `up` still starts the services."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import NamedTuple

from votesync_cli.advice import format_command
from votesync_cli.chaos.run import list_known_clients
from votesync_cli.chaos.slow_plan import FEW_WRITES, Write, choose_first_hold
from votesync_cli.chaos.slow_run import SlowRun
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, make_directory
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.reading.stall import STALL_SECONDS
from votesync_cli.progress import print_note
from votesync_cli.system import treat_termination_as_interrupt
from votesync_cli.verify.run_facts import Ending

_EMPTY_FILE_HINT = "The nodes have to be able to start with an empty file."
_COMPARED_BYTES = 4096
_START_WAIT_S = 3.0  # for which two nodes are held until `up` has ended


class _Content(NamedTuple):
    size: int
    start: bytes


@dataclass(kw_only=True)
class FreshRun(SlowRun):
    """A run that begins before the nodes. A node may open the file only to create or empty it, which is no write."""

    _is_starting: bool = True
    _openers: set[int] = field(default_factory=set)  # the nodes that have opened the file for writing
    _writers: set[int] = field(default_factory=set)  # those of them that have changed it, other than to set it up
    _meetings: int = 0  # how often two nodes have waited at once
    _worker: Future[None] = field(init=False)

    @contextlib.contextmanager
    def watch_start(self) -> Iterator[None]:
        """Take the lease, and test while the block starts the services. `execute` waits for the rest of the test."""
        make_directory(self.record)
        with suppress_and_log(OSError):  # it exists, or only a node can create it, and gets the lease then
            self.project.output.touch(exist_ok=False)
            self.project.output.chmod(0o666)  # the nodes may run as any user
            chown_to_invoking_user(self.project.output)
        self.lease.send_request("take")
        self._wait_for_lease()
        with treat_termination_as_interrupt(), contextlib.ExitStack() as on_failure:
            self._worker = ThreadPoolExecutor(1).submit(super()._inject_all)
            on_failure.callback(self._mention_empty_file)
            on_failure.callback(self.cancel)
            yield
            on_failure.pop_all()
        self._is_starting = False

    def cancel(self) -> None:
        """End the thread, which frees the writers and unpauses the nodes."""
        self._is_cancelled = True
        self._worker.exception()

    def _may_need_content(self) -> bool:
        """Return whether a node may have crashed because its declared file was emptied."""
        return bool(self.project.declared_file and self.unexpected_exits and not self.growth.sizes[-1])

    def _mention_empty_file(self) -> None:
        if self._may_need_content():
            print_note(_EMPTY_FILE_HINT)

    def wait_for_round(self, limit: float) -> Ending:
        """A file of another format has no rounds. Without clients, only its end shows that the nodes are done."""
        if self.growth.count_messages() or not self.growth.sizes[-1]:
            return super().wait_for_round(limit)
        if self.unexpected_exits:
            return "crashed"
        if not self._has_file_stopped(self.read_time() - self.growth.times[-1]):
            return "writing"
        may_hang = self.project.declared_file or list_known_clients(self.project.repeatable_clients)
        return "stalled" if may_hang and not (self.have_clients_ended or self.have_nodes_ended) else "finished"

    def _inject_all(self) -> None:
        try:
            self._worker.result()
        finally:
            self.cancel()
        if self._may_need_content():
            raise CommandFailed(
                f"Before the first write, {'; '.join(self.unexpected_exits.values())}.",
                f"See {format_command('tail --no-follow')}. {_EMPTY_FILE_HINT}",
            )

    def _inject_delays(self, seconds: float) -> None:
        """Hold each write while there are few, and then follow the plan. Its pauses would let writes pass untested."""
        growth = self.growth
        writes = self.delays.writes
        changes = 0  # of the file's size, until the last hold
        resumed_at = self.read_time()
        deadline = resumed_at + seconds
        for _ in self._poll(float("inf")):
            if self._is_starting and not writes:  # a download or a job may come before the nodes
                deadline = self.read_time() + seconds
            self._look_for_finding()
            waiting = self._list_waiting_nodes()
            seconds_left = deadline - self.read_time()
            has_stopped = not waiting and self._has_file_stopped(self.read_time() - max(resumed_at, growth.times[-1]))
            if self._has_finding or seconds_left <= 0 or (has_stopped and not self._is_starting):
                return
            few = self.delays.nodes if growth.count_messages() else FEW_WRITES  # the plan is made for rounds
            misses_writes = self.lease.problem or len(growth.sizes) > changes + 2 * self.delays.nodes
            if not self._is_starting and (len(writes) >= few or misses_writes):
                super()._inject_delays(seconds_left)
                return
            if waiting:
                before = self._read_content()
                write = Write(waiting[0], growth.count_open_messages())
                hold = choose_first_hold(len(writes), self.delays.nodes)
                meetings = self._meetings
                resumed_at = self._delay_write(write.node, min(hold, round(seconds_left, 2)))
                if self._meetings == meetings and self._has_written(write.node, before):
                    writes.append(write)
                changes = len(growth.sizes)
            elif self.lease.waiting:
                self.lease.send_request("take")

    def _wait_for_lease(self) -> None:
        for _ in self._poll(STALL_SECONDS):
            self._list_waiting_nodes()
            if self.lease.size is not None or self.lease.problem:
                return

    def _read_content(self) -> _Content:
        start = b""
        with suppress_and_log(OSError), self.project.output.open("rb") as file:  # a container may keep it private
            start = file.read(_COMPARED_BYTES)
        return _Content(self.lease.size or 0, start)

    def _has_written(self, node: int, before: _Content) -> bool:
        """Return whether a node that was let go has written, once it has closed the file.

        Its first `open` may only set the file up, so that counts only if it appends. A later one may rewrite a counter. Once
        a node has changed the file, each of its opens counts, because a lost update changes nothing.
        """
        self._wait_for_lease()
        after = self._read_content()
        has_appended = after.size > before.size and after.start.startswith(before.start)
        if has_appended or (node in self._openers and after.size > 0 and after != before):
            self._writers.add(node)
        self._openers.add(node)
        return node in self._writers

    def _count_tested_faults(self) -> int:
        return max(super()._count_tested_faults(), len(self.delays.writes))  # a counter does not grow

    def _confirm_writers(self, first: int, second: int) -> tuple[float, bool]:
        """Unless both nodes have written before, see what each one does with the file."""
        self._meetings += 1
        have_written = {first, second} <= self._writers
        if not any(self._may_pause() for _ in self._poll(_START_WAIT_S)):  # `up` may be waiting for these two
            self._openers.update(self._list_waiting_nodes())
            self.lease.send_request("take")
            return self.read_time(), have_written
        if have_written:
            return super()._confirm_writers(first, second)
        are_writers = self._release_alone(second) and self._release_alone(first)
        return self.read_time(), are_writers

    def _may_pause(self) -> bool:
        """Return False while a service that depends on a node may have to be started, which fails if that is paused."""
        services = self.project.services if self._is_starting else ()
        return not any(node.name in service.depends_on for node in self.project.nodes for service in services)

    def _release_alone(self, node: int) -> bool:
        """Let a node open the file while the others that wait are paused. Return whether it has written."""
        others = set(self._list_waiting_nodes()) - {node}
        before = self._read_content()
        pauses = [self._add_fault("pause", other, STALL_SECONDS) for other in others]
        for pause in pauses:
            self._begin(pause)
        self.lease.send_request("take")
        has_written = self._has_written(node, before)
        for pause in pauses:
            self._end(pause)
        for _ in self._poll(STALL_SECONDS):  # a pause interrupts an `open`, which then begins again
            if others.issubset(self._list_waiting_nodes()) or self.lease.size is None:
                break
        return has_written
