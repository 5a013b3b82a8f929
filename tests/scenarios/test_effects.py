"""The execution of an output, in order, by the real `Executor`, journal and shared file on a simulated disk."""

import errno
import random
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pytest

from node_runtime.core.consensus import Core
from node_runtime.core.steps import Compared, Input, Received, Submitted
from node_runtime.disk.shared_file import REPLACED_MARKER
from node_runtime.effects import Executor
from node_runtime.errors import DiskError, SharedFileError
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.protocol.messages import NodeId, PeerMessage, Vote, VoteReply, VoteRequest, VoteResult, Written
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.startup import open_node
from node_runtime.status import check_health
from tests.scenarios.harness import MILLISECOND, heartbeat
from tests.simulation.disk import SimDisk
from tests.support.node_builders import chain_rounds, make_log, make_message

FILE = "/shared/output.txt"
FSYNC = 1000  # ticks
KINDS = {"/data/state": "state", "/data/journal/": "journal", FILE: "file"}


class Process:
    """One node on a disk; `done` is what it did to the disk and said to others, in order."""

    def __init__(self, disk: SimDisk, me: NodeId = 0, nodes: int = 3, *, has_copy: bool = False) -> None:
        self.disk = disk
        self.me = me
        self.now = 0
        self.fsyncs = 0
        self.done: list[str] = []
        self.logged: list[tuple[str, tuple[str, ...]]] = []  # each event, and what was done before it
        self.inbox: list[Input] = []
        self.said: list[PeerMessage] = []
        self.acks: list[tuple[str, int]] = []
        self.storage = disk.mount()
        peers = {node: Address("127.0.0.1", 6000 + node) for node in range(nodes)}
        config = NodeConfig(me, "duties", Address("", 5000), Address("", 6000), peers, "/shared", "/data", seed=1)
        config = replace(config, has_copy=has_copy)
        self.core, self.journal, self.file = open_node(config, self.storage, self.ticks)
        self.executor = Executor(self.core, self.journal, self.file, self)
        self._note_disk()
        self.done.clear()

    def connect(self, members):
        """There is no network."""

    def broadcast(self, peers: Iterable[NodeId], message: PeerMessage, *, bulk: bool = False) -> None:
        self._note_disk()
        self.said.append(message)
        self.done += [f"say {type(message).__name__}"]

    def flush(self) -> None:
        self._note_disk()
        self.done.append("flush")

    def enqueue_input(self, item: Input) -> None:
        self.inbox.append(item)

    def defer_input(self, item: Input) -> None:
        self.inbox.append(item)

    def start_file_sync(self, index: int) -> None:
        self.inbox.append(self.executor.sync_file(index))

    def trace(self, event: dict[str, Any]) -> None:
        self._note_disk()
        self.logged.append((event["event"], tuple(self.done)))

    def ticks(self) -> int:
        self._note_disk()
        return self.fsyncs * FSYNC

    def committed(self, session: str, rows: list[tuple[int, int | None, int | None]], *, is_duplicate: bool = False) -> None:
        self._note_disk()
        self.done.append("answer")
        self.acks += [(session, row[0]) for row in rows]

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        raise AssertionError(code)

    def run(self, *inputs: Input, after: int = 0) -> list[str]:
        """Step the core and execute its output until no input is left. Return what was done."""
        self.now += after * MILLISECOND
        owed = list(inputs)
        while True:
            owed = self.executor.execute(self.core.step(self.now, owed))
            if not owed and self.inbox:
                owed, self.inbox = self.inbox, []
            if not owed:
                break
        self._note_disk()
        done, self.done = self.done, []
        return done

    def _note_disk(self) -> None:
        for call, path in self.disk.calls:
            self.fsyncs += call == "fdatasync"
            kind = next((kind for start, kind in KINDS.items() if path.startswith(start)), None)
            if kind is not None and call in {"pwrite", "fdatasync"}:
                self.done.append(f"{call} {kind}")
        self.disk.calls.clear()


@pytest.fixture
def disk():
    return SimDisk(random.Random(1))


def from_leader(rounds: Any = (), before: Any = (), request: int = 1, **more: int) -> Received:
    return Received(1, heartbeat(make_log(list(before)), 1, *rounds, request=request, **more))


def alone(disk: SimDisk) -> Process:
    """A cluster of one that leads and has looked at its file."""
    process = Process(disk, nodes=1)
    process.run(after=1000)
    assert process.core.state.is_ready_leader
    return process


def test_invariant_01_both_copies_of_the_vote_are_fsynced_before_it_is_sent(disk):
    done = Process(disk).run(Received(1, VoteRequest(3, 0, 0, pre=False)))
    assert done == ["pwrite state", "fdatasync state"] * 2 + ["say VoteReply"]


def test_a_ballot_is_logged_once_before_it_is_sent_or_stored_so_that_a_kill_cannot_lose_it(disk):
    process = alone(disk)
    done = process.run(Submitted([make_message()], process)) + process.run(after=100)
    assert "fdatasync journal" in done
    assert [before for event, before in process.logged if event == "ballot"] == [()]


def test_invariant_66_the_first_timer_starts_when_the_disk_is_done(disk):
    process = Process(disk)
    assert process.core.state.now == process.fsyncs * FSYNC > 0


def test_invariant_66_the_core_learns_how_long_the_disk_took(disk):
    process = Process(disk)
    process.run(Received(1, VoteRequest(1, 0, 0, pre=False)))
    assert process.core.state.election.slack == 2 * 2 * FSYNC, "the vote is fsynced twice"
    process.run(from_leader(chain_rounds((1, []))))
    assert process.core.state.election.slack == 2 * FSYNC


def test_invariant_01_a_vote_survives_a_power_failure_right_after_it_was_sent(disk):
    process = Process(disk)
    process.run(Received(1, VoteRequest(3, 0, 0, pre=False)))
    disk.crash()
    again = Process(disk)
    again.run(Received(2, VoteRequest(3, 0, 0, pre=False)))
    assert again.said == [VoteReply(3, 3, False, False, again.journal.identity)]


def test_invariant_01_rounds_are_fsynced_before_the_vote_for_them_is_sent(disk):
    done = Process(disk).run(from_leader(chain_rounds((1, []), (1, [make_message("b", 1, 1, 1)]))))
    assert [step for step in done if "state" not in step] == [
        "flush",
        "pwrite journal",
        "fdatasync journal",
        "say Vote",
    ]


def test_promise_1_accepted_rounds_survive_a_power_failure(disk):
    rounds = chain_rounds((1, []), (1, [make_message("b", 1, 1, 1)]))
    process = Process(disk)
    process.run(from_leader(rounds))
    assert any(isinstance(message, Vote) and message.index == 2 for message in process.said)
    disk.crash()
    log = Process(disk).core.state.log
    assert [log.round(index) for index in (1, 2)] == rounds


def test_invariant_08_a_leader_sends_its_ballots_before_its_own_fsync(disk):
    process = Process(disk)
    process.run(after=1000)
    process.run(Received(1, VoteReply(0, 1, True, True)))
    done = process.run(Received(1, VoteReply(1, 1, False, True)))
    assert done == ["say Ballot", "say Ballot", "flush", "pwrite journal", "fdatasync journal"]


def test_invariant_37_a_message_is_acknowledged_after_journal_and_file_are_written(disk):
    process = alone(disk)
    process.run(Submitted([make_message()], process))
    done = process.run(after=20)
    wanted = ["pwrite journal", "fdatasync journal", "pwrite file", "answer"]
    assert [step for step in done if step in wanted] == wanted
    assert process.acks == [("a", 1)]
    assert disk.content(FILE) == file_bytes_of(process.core.state.log.last)


def test_invariant_24_after_a_journal_error_nothing_is_sent_and_the_journal_is_not_used_again(disk):
    process = Process(disk)
    disk.fail("fdatasync", errno.EIO, path="/journal/")
    rounds = chain_rounds((1, []), (1, [make_message()]))
    with pytest.raises(DiskError):
        process.run(from_leader(rounds[:1]))
    with pytest.raises(DiskError):
        process.run(from_leader(rounds[1:], before=rounds[:1], request=2))
    assert not [message for message in process.said if isinstance(message, Vote)]


def test_invariant_21_a_node_with_a_damaged_journal_starts_in_a_new_term(disk):
    process = Process(disk)
    process.run(from_leader(chain_rounds((1, []), (1, [make_message()]))))
    process.storage.kill()
    log = next(path for path in disk.names if path.endswith(".log"))
    disk.flip(log, disk.content(log).index(b"Mensagem"))
    again = Process(disk)
    assert (again.core.state.recovering, again.core.state.term, again.core.state.voted_for) == (True, 2, None)
    assert (again.journal.state.recovering, again.journal.state.term) == (True, 2)
    assert again.run(from_leader()) == ["say Vote"], "it answers the leader of term 1, but only that it is behind the times"
    assert again.said == [Vote(2, 1, 0, VoteResult.STALE_TERM, again.journal.identity)]


def test_invariant_45_after_a_failed_fsync_the_file_is_rewritten_and_the_node_continues(disk):
    process = alone(disk)
    process.run(Submitted([make_message()], process))
    process.run(after=20)
    whole = disk.content(FILE)
    disk.fail("fdatasync", errno.EIO, path="output")
    process.run(after=2000)
    assert "Input/output error" in process.core.state.file_error
    assert not check_health(process.core.state)[0]
    process.run(after=100)
    assert (process.core.state.file_error, check_health(process.core.state)) == ("", (True, ""))
    disk.crash()
    assert disk.content(FILE) == whole


@pytest.mark.parametrize("has_copy", [False, True])
def test_invariant_99_a_node_whose_fsyncs_of_the_file_fail_is_not_healthy_and_acknowledges_nothing(disk, has_copy):
    process = Process(disk, nodes=1, has_copy=has_copy)
    process.run(after=1000)
    disk.fail("fdatasync", errno.EIO, times=1 << 30, path="output")
    process.run(after=2000)
    process.run(Submitted([make_message()], process))
    for _ in range(6):
        process.run(after=300)
        assert (process.acks, check_health(process.core.state)[0]) == ([], False)
    assert disk.content(FILE)
    disk.faults.clear()
    process.run(after=2000)
    assert (process.acks, check_health(process.core.state)[0]) == ([("a", 1)], True)


@pytest.mark.parametrize("call", ["pwrite", "pread", "info_at", "open"])
def test_invariant_60_a_failing_disk_of_the_shared_file_delays_acks_until_it_recovers(disk, call):
    process = alone(disk)
    disk.fail(call, errno.ENOSPC, times=1 << 30, path="output")
    disk.fail("fdatasync", errno.ENOSPC, path="output")
    process.run(Submitted([make_message()], process))
    for _ in range(4):
        process.run(after=500)
    assert process.acks == ([] if call in {"pwrite", "info_at"} else [("a", 1)])
    disk.faults.clear()
    for _ in range(5):
        process.run(after=500)
    assert process.acks == [("a", 1)]
    assert process.core.state.file_error == ""


def test_invariant_60_a_new_leader_does_not_see_earlier_write_back_errors(disk):
    process = Process(disk, nodes=1)
    other = disk.mount()
    handle = other.open(FILE)
    other.pwrite(handle, b"", 0)
    disk.names[FILE].touch(0, 1)
    disk.fail_write_back(FILE)
    with pytest.raises(OSError, match="Input/output"):
        other.fdatasync(handle)
    process.run(after=1000)
    process.run(Submitted([make_message()], process))
    process.run(after=20)
    process.run(after=2000)
    assert process.core.state.upto.synced == process.core.state.log.last.index
    assert "file_errors" not in process.core.state.counters


def test_invariant_44_a_new_leader_completes_the_unfinished_writes_of_the_last_one(disk):
    process = alone(disk)
    process.run(Submitted([make_message("a", seq, seq) for seq in range(1, 30)], process))
    process.run(after=20)
    whole = disk.content(FILE)
    process.storage.kill()
    del disk.names[FILE].seen[100:]
    alone(disk)
    assert disk.content(FILE) == whole


def test_a_file_that_an_editor_has_saved_under_its_name_is_repaired_from_its_beginning(disk):
    process = alone(disk)
    process.run(Submitted([make_message("a", seq, seq) for seq in range(1, 30)], process))
    for _ in range(3):
        process.run(after=2000)
    whole = disk.content(FILE)
    assert process.core.state.upto.synced == process.core.state.log.last.index
    disk.put(FILE, whole.replace(b"Container", b"CONTAINER"))
    for _ in range(3):
        process.run(after=2000)
    assert disk.content(FILE) == whole


def test_a_file_longer_than_the_decided_log_is_rejected_as_foreign(disk):
    process = Process(disk, nodes=1)
    handle = process.storage.open(FILE)
    process.storage.pwrite(handle, b"my diary\n", 0)
    with pytest.raises(SharedFileError, match="another program"):
        process.run(after=1000)
    assert disk.content(FILE) == b"my diary\n"


def test_invariant_40_bytes_after_the_decided_ones_are_left_alone(disk):
    process = alone(disk)
    process.run(Submitted([make_message()], process))
    process.run(after=20)
    whole = disk.content(FILE)
    disk.names[FILE].seen.extend(b"of a newer leader\n")
    process.run(after=3000)
    assert disk.content(FILE) == whole + b"of a newer leader\n"


def test_a_comparison_is_split_so_that_messages_are_handled_in_between(disk):
    process = alone(disk)
    seq = 0
    while process.core.state.log.last.end < 5 * 1024 * 1024:
        text = "x" * 16_000
        process.run(Submitted([make_message("a", seq := seq + 1, seq, text=text) for _ in range(60)], process))
        process.run(after=20)
    whole = disk.content(FILE)
    process.storage.kill()
    del disk.names[FILE].seen[1000:]
    again = Process(disk, nodes=1)
    parts: list[Compared] = []
    put = again.enqueue_input
    again.enqueue_input = lambda item: (parts.append(item), put(item))[1] if isinstance(item, Compared) else put(item)
    again.run(after=1000)
    assert disk.content(FILE) == whole
    assert len(parts) >= 2
    assert parts[-1].index == again.core.state.log.decided


@pytest.mark.parametrize("harm", ["changed", "cut", "continued", "as it was"])
def test_invariant_73_a_node_repairs_its_copy_when_it_starts(disk, harm):
    process = Process(disk, nodes=1, has_copy=True)
    process.run(after=1000)
    process.run(Submitted([make_message("a", 1), make_message("b", 1, 2)], process))
    process.run(after=20)
    process.run(after=2000)
    assert process.core.state.upto.synced == process.core.state.upto.copied == 3
    process.run(Submitted([make_message("c", 1)], process))
    process.run(after=20)  # the journal knows by now that three rounds are fsynced in the copy
    right = disk.content(FILE)
    changes = {"changed": right[:9] + b"?" + right[10:], "cut": right[:9], "continued": right + b"my diary\n"}
    process.storage.kill()
    disk.put(FILE, changes.get(harm, right))
    again = Process(disk, nodes=1, has_copy=True)
    assert again.core.state.upto.copied == (2 if harm in ("changed", "cut") else 3)
    again.run(after=2000)
    again.run(after=2000)
    assert disk.content(FILE) == right
    kept = [disk.content(path) for path in disk.names if "output-kept-" in path]
    first_round = file_bytes_of(again.core.state.log.round(3))
    assert kept == {"changed": [changes["changed"][: len(first_round)]], "continued": [b"my diary\n"]}.get(harm, [])


def test_invariant_73_a_new_node_does_not_cut_the_copy_of_its_predecessor(disk):
    disk.put("/shared/.votesync/duties/node_0", REPLACED_MARKER)
    disk.put(FILE, b"decided long ago\n")
    process = Process(disk, has_copy=True)
    assert process.core.state.identity.is_new
    for _ in range(3):
        process.run(after=2000)
    assert disk.content(FILE) == b"decided long ago\n"


def test_messages_to_several_peers_are_broadcast_once(disk):
    process = Process(disk, nodes=5)
    said: list[tuple[list[NodeId], PeerMessage]] = []
    message = Written(1, 1, bytes(16), 0, 0, is_last=True)

    def broadcast(peers, message, *, bulk=False):
        said.append((list(peers), message))

    process.broadcast = broadcast
    core: Core = process.core
    out = core.step(0, [])
    out.early.extend((peer, message) for peer in (1, 2, 3))
    process.executor.execute(out)
    assert said == [([1, 2, 3], message)]
