"""The cluster that a scenario is played on, with the faults that scenarios can inject into it."""

import os
import re
import signal
import sys
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple

from node_runtime.client.history import now_mono
from node_runtime.protocol.block_parser import BODY_START, find_blocks
from votesync_cli.cluster.engines.polling import poll_for, wait_until
from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.evidence.votelog.activity import PrintedLine
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.stall import PeerLog
from votesync_cli.grading.grade.traffic import Traffic
from votesync_cli.grading.grade.trial import SeenWrite
from votesync_cli.lab.capacity import measure_process_memory
from votesync_cli.lab.testbed import NodeControl, TemporaryCluster
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.sections.reader import PrintedSections, read_sections
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.printed_errors import excerpt_output
from votesync_cli.support.system import limit_file_size
lazy from votesync_cli.cluster.engines.local.listening import unexpected_ports
lazy from votesync_cli.cluster.engines.local.processes import list_descendants

LINKS_LIMIT = 60.0  # seconds for the service that holds the links to start
TIME_WAIT_LIMIT = 75.0  # seconds; Linux keeps a closed connection for 60
REUSE_ADVICE = "Set SO_REUSEADDR on its sockets before bind(), so that it can listen again at once."

_REQUIRED_STATES = {"kill": ("running", "paused"), "pause": ("running",), "unpause": ("paused",), "start": ("exited",)}


class InjectedFault(NamedTuple):
    """A description of an injected fault ("" if it had no effect), and the nodes that it separated from the others."""

    text: str
    victims: tuple[int, ...] = ()


class TrialCluster:
    """A cluster for one run, started by the constructor. `seed` makes the random choices of its links repeatable.

    The custom nodes that are `absent` never run, and are not in `addresses`. Raises: VotesyncError.
    """

    def __init__(self, setup: GradeSetup, seed: int = 1, absent: Collection[int] = ()) -> None:
        self.cluster = TemporaryCluster(setup.nodes, setup.command, setup.engine)
        self.has_waited_for_ports = False
        self.has_cut_network = False  # at any time in this run
        self.has_cut_line = False  # a full disk has, at any time in this run
        self.sides: list[list[int]] = []  # of the partition on the links, while there is one
        self.writes: list[SeenWrite] = []  # those that `stall_file` has seen
        self._last_closed: tuple[int, int] | None = None  # when no node had the file open for writing, and its size then
        self._size_limit: int | None = None  # of a full disk
        self._is_network_cut = False
        self._has_links = setup.command is not None
        self._seed = seed
        self._clock_offset = now_mono() - time.time_ns() // 1000  # turns a Unix time into a moment on the clock of the clients
        self._pids: dict[int, int] = {}
        self._program_pids: dict[int, list[int]] = {}  # also those of the programs behind scripts
        self._killed: set[int] = set()
        self._exit_codes: dict[int, int] = {}
        if self._has_links:
            self.cluster.launch(absent)
        else:
            self.cluster.up()
        self.output: Path = self.cluster.output
        self.addresses = {node: address for node, address in self.cluster.peers.items() if node not in absent}

    def await_links(self) -> None:
        """Wait until every node that listens for its peers can be reached through the links. Raises: EnvironmentFault."""
        for _ in poll_for(LINKS_LIMIT, 0.05):
            with suppress_and_log(CommandFailed):  # the service is still starting
                if not self._has_links or self.cluster.request_links("open")["ok"]:
                    self._refresh_nodes()  # by now, scripts have started their programs
                    return
        raise EnvironmentFault(
            "The links between the nodes did not start.", f"Run {format_command('doctor')} to check this machine."
        )

    def inject(self, words: str, seconds: float | None = None) -> InjectedFault:
        """Inject or end a fault, given in the syntax of the command line. One on the links may end by itself after `seconds`.

        Raises: VotesyncError.
        """
        command, *rest = words.split()
        if command in _REQUIRED_STATES:
            return self._apply_action(command, rest[0])
        if command == "fill-disk":
            return InjectedFault(self._fill_disk(int(rest[0])))
        if command in ("heal", "partition") and self._has_links:
            self._restore_network()
            self.sides = [[int(node) for node in side.split(",")] for side in rest[0].split("/")] if rest else []
        try:
            done = self.cluster.heal() if command == "heal" else self.cluster.fault(words, seconds=seconds, seed=self._seed)
        except CommandFailed:
            if any(row["state"] == "running" for row in self._refresh_nodes()):
                raise
            log_suppressed_error()
            return InjectedFault("")  # all nodes have crashed, which the missing answers will show
        return InjectedFault(done.text if done.applied else "", _isolated_nodes(command, rest))

    def cut_network(self) -> None:
        """Extend the partition to the network of the containers, until it is healed. Raises: EnvironmentFault."""
        try:
            self.cluster.partition_network(self.sides)
        except EnvironmentFault:
            with suppress_and_log(EnvironmentFault):  # it fails again where nothing was cut
                self.cluster.partition_network([list(self.addresses)])
            raise
        self._is_network_cut = True
        self.has_cut_network = True

    def _restore_network(self) -> None:
        if self._is_network_cut:
            self._is_network_cut = False
            self.cluster.partition_network([list(self.addresses)])

    def read_sections(self) -> PrintedSections:
        """Return the critical sections that the nodes have printed so far, on the clock of the clients."""
        return read_sections(self.cluster.read_output(), self._clock_offset)

    def count_enter_words(self) -> int:
        """Return how often the nodes have printed ENTER so far, with or without a time after it."""
        return sum(part.count("ENTER") for _, parts in self.cluster.read_output() for part in parts)

    def read_traffic(self) -> Traffic | None:
        """Return what the links have seen so far; None for votesync's own nodes, which have no links to ask."""
        return Traffic.parse(self.cluster.request_links("traffic")["links"]) if self._has_links else None

    def peer_messages(self) -> int | None:
        """Count the messages that the nodes have sent each other; None for votesync's own."""
        traffic = self.read_traffic()
        return None if traffic is None else traffic.messages.total()

    def exit_codes(self) -> Mapping[int, int]:
        """Return the exit codes of the nodes that have ended by themselves so far."""
        self._refresh_nodes()
        return self._exit_codes

    def outputs(self) -> dict[int, NodeOutput]:
        """Return an excerpt of what each node has printed so far."""
        codes = self.exit_codes()
        return {node: NodeOutput(excerpt_output(parts), codes.get(node)) for node, parts in self.cluster.read_output()}

    def read_printed_lines(self) -> tuple[PrintedLine, ...]:
        """Return what custom nodes have printed, in the order of time, on the clock of the clients."""
        lines = self.cluster.read_printed_lines() if self._has_links else []
        return tuple(sorted((line._replace(t=line.t + self._clock_offset) for line in lines), key=attrgetter("t")))

    def read_peer_log(self) -> PeerLog | None:
        """Return the messages between custom nodes, on the clock of the clients; None for votesync's own nodes."""
        return PeerLog.parse(self.cluster.read_link_records(), self._clock_offset) if self._has_links else None

    def unexpected_ports(self, node: int) -> list[int]:
        """Return the ports on which a local node listens besides PORT and CLUSTER_PORT."""
        return unexpected_ports(self._pids[node]) if node in self._pids else []

    def lag(self) -> float:
        """Return how many seconds the running nodes have waited for a processor so far, or 0 if the system does not tell."""
        waited = 0
        for pid in chain(*self._program_pids.values()):
            with suppress_and_log(OSError):  # a process that has just ended
                waited += sum(map(_waiting_time, Path(f"/proc/{pid}/task").glob("*/schedstat")))
        return waited / 1e9

    def measure_node_memory(self) -> int:
        """Return the bytes of memory that the processes of the largest local node use; 0 for containers."""
        self._refresh_nodes()
        return max((sum(map(measure_process_memory, pids)) for pids in self._program_pids.values()), default=0)

    def stall_file(self, seconds: float) -> None:
        """Wait up to `seconds` for a node to open the shared file for writing, and delay it as long, as a slow disk would.

        It uses a lease (Linux), and does nothing while a node has the file open. The printed sections show whether it worked.
        """
        if sys.platform != "linux" or not self._has_links:
            return
        import fcntl

        with suppress_and_log(OSError), self.output.open("rb") as file:
            self._note_write()
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # ignored by default, unlike SIGIO, which would end this process
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
            try:
                if wait_until(lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) == fcntl.F_UNLCK, seconds, 0.002):
                    time.sleep(seconds)
                self._last_closed = time.time_ns() // 1000 + self._clock_offset, self.output.stat().st_size
            finally:
                fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)  # a child that is being started may share the descriptor

    def _note_write(self) -> None:
        """Note the first message since the last lease, if there is one. A separator may be written outside of a section."""
        if self._last_closed is None:
            return
        closed_at, size = self._last_closed
        data = self.output.read_bytes()
        if (position := data.find(BODY_START, size)) >= 0:
            now = time.time_ns() // 1000 + self._clock_offset  # Unix time, as in the sections: that clock may jump
            self.writes.append(SeenWrite(closed_at, now, data.count(b"\n", 0, position) + 1))
            self._last_closed = None

    def note_cut_line(self) -> None:
        """Note if the file ends in the middle of a line, just where the disk is full."""
        if self._size_limit is not None and self.output.exists():
            data = self.output.read_bytes()
            self.has_cut_line |= len(data) == self._size_limit and not data.endswith(b"\n")

    def set_frozen(self, control: NodeControl, node: int, *, is_frozen: bool) -> float:
        """Stop or resume a node at once, and return how many seconds that took. Raises: VotesyncError.

        The commands `pause` and `unpause` can outlast an election timeout.
        """
        began = time.monotonic()
        if self.cluster.is_local:
            self._signal_programs(node, is_frozen=is_frozen)
        else:
            with suppress_and_log(CommandFailed):  # the node has exited
                control.set_paused(node, is_paused=is_frozen)
        return time.monotonic() - began

    def _signal_programs(self, node: int, *, is_frozen: bool) -> None:
        assert sys.platform != "win32"
        for pid in self._program_pids.get(node, ()):
            with suppress_and_log(ProcessLookupError):
                if is_frozen:
                    os.kill(pid, signal.SIGSTOP)
                else:  # `pause` also stops processes whose parent has exited
                    os.killpg(os.getpgid(pid), signal.SIGCONT)

    def start_frozen(self, nodes: Sequence[int]) -> bool:
        """Start killed nodes and stop them at once. Return False if one was listening by then, so that its timers are running.

        Raises: VotesyncError.
        """
        for node in nodes:
            # One whose ports are blocked stays down, until the fault `start` has waited for them.
            with suppress_and_log(EnvironmentFault, CommandFailed):
                self.cluster.start_paused(node)
                self._killed.discard(node)
        self._refresh_nodes()
        return set(nodes).isdisjoint(self.cluster.request_links("open")["nodes"])

    def _apply_action(self, command: str, selector: str) -> InjectedFault:
        """Act on those nodes that are in the right state: some may have ended by themselves."""
        selected = self._select(selector)
        nodes = self._in_state(_REQUIRED_STATES[command], selected)
        if not nodes:
            return InjectedFault("", tuple(selected))
        if command == "start":
            self._start(nodes)
        else:
            self._signal(command, nodes)
        self._refresh_nodes()
        return InjectedFault(f"{command} {' '.join(map(str, nodes))}", tuple(selected))

    def _signal(self, command: str, nodes: Sequence[int]) -> None:
        try:
            getattr(self.cluster, command)(*nodes)
        except CommandFailed:
            if self._in_state(_REQUIRED_STATES[command], nodes):
                raise
            log_suppressed_error()
            # Otherwise a node has crashed at the same moment.
        if command == "kill":
            self._killed.update(nodes)

    def _start(self, nodes: Sequence[int]) -> None:
        """Start nodes again. Without SO_REUSEADDR, their ports are blocked by their own old connections for a while."""
        deadline = time.monotonic() + TIME_WAIT_LIMIT
        for attempt, _ in enumerate(poll_for(TIME_WAIT_LIMIT + 1, 1.0)):
            try:
                exited = self._in_state(_REQUIRED_STATES["start"], nodes)
                self.cluster.start(*(exited or nodes))
                break
            except EnvironmentFault:
                if not (self._has_links and self.cluster.is_local) or time.monotonic() > deadline:
                    raise
                log_suppressed_error()
            if attempt == 1:
                self.has_waited_for_ports = True
                print_progress(f"Waiting up to a minute for the ports of a node that was killed. {REUSE_ADVICE}")
        self._killed.difference_update(nodes)

    def _select(self, selector: str) -> list[int]:
        if selector == "all":
            return list(self.addresses)
        if selector == "writer":
            return [self._last_writer()]
        return [int(node) for node in selector.split(",")]

    def _in_state(self, states: Sequence[str], nodes: Sequence[int]) -> list[int]:
        return [row["id"] for row in self._refresh_nodes() if row["state"] in states and row["id"] in nodes]

    def _refresh_nodes(self) -> Sequence[Mapping[str, Any]]:
        """Return the nodes as they are now, and remember their processes and exit codes."""
        nodes = [row for row in self.cluster.ps() if row["role"] == "node"]
        self._pids = {row["id"]: row["pid"] for row in nodes if row["pid"] is not None and row["engine"] == "local"}
        self._program_pids = {node: _list_process_tree(pid) for node, pid in self._pids.items()}
        for row in nodes:
            if row["state"] == "exited" and row["exit_code"] is not None and row["id"] not in self._killed:
                self._exit_codes[row["id"]] = row["exit_code"]
        return nodes

    def _last_writer(self) -> int:
        """Return the node that wrote last."""
        data = self.output.read_bytes() if self.output.exists() else b""
        writers = [node for _, node, _ in find_blocks(data) if node in self.addresses]
        return writers[-1] if writers else 0

    def _fill_disk(self, free_bytes: int) -> str:
        """Simulate a full disk: let no node write more than `free_bytes` past the current end of the shared file."""
        self._refresh_nodes()
        if sys.platform != "linux" or not self._pids:
            return ""
        size = self.output.stat().st_size if self.output.exists() else 0
        self._size_limit = size + free_bytes
        for pid in chain(*self._program_pids.values()):
            with suppress_and_log(ProcessLookupError):
                limit_file_size(pid, self._size_limit)
        return f"the disk is full {free_bytes} bytes past the end of the file"


def _list_process_tree(pid: int) -> list[int]:
    return [pid, *(process.pid for process in list_descendants(pid))]


def _waiting_time(schedstat: Path) -> int:
    """Return the nanoseconds for which a thread has waited for a processor; 0 if it has just ended."""
    with suppress_and_log(OSError, IndexError):
        return int(schedstat.read_text("ascii").split()[1])
    return 0


def _isolated_nodes(command: str, arguments: Iterable[str]) -> tuple[int, ...]:
    """Return the first side of a partition, or both ends of a cut link."""
    if command not in ("partition", "cut"):
        return ()
    first_side = "".join(arguments).partition("/")[0]
    return tuple(int(node) for node in re.findall(r"\d+", first_side))
