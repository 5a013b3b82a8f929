"""Reads what is left of a cluster's journals, and decides whether they can still elect a leader. Nothing here writes."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from node_runtime.core.log import ORIGIN
from node_runtime.core.quorum import majority
from node_runtime.disk.checkpoint_files import BASE, CheckpointFiles
from node_runtime.disk.data_dir import JOURNAL_DIR, WATERMARK_NAME
from node_runtime.disk.frames import WATERMARK_BYTES, JournalOwner, decode_watermark
from node_runtime.disk.replay import JOURNAL_START, JournalScan, TailState
from node_runtime.disk.state_file import STATE_NAME, read_slot
from node_runtime.disk.storage import OsStorage, Storage, open_file
from node_runtime.errors import JournalError, NewerFormatError
from node_runtime.protocol.messages import ANY_JOURNAL, Member, Round

LOCAL_DISK: Storage = OsStorage()


@dataclass(frozen=True, slots=True)
class OldJournal:
    """The data directory of an old member. `state_dir` has its `state` and `promised` files, and is usually the same."""

    storage: Storage
    owner: JournalOwner
    data_dir: str
    state_dir: str

    @property
    def directory(self) -> str:
        """The directory of the segments and checkpoints."""
        return f"{self.data_dir}/{JOURNAL_DIR}"

    def load_checkpoints(self) -> CheckpointFiles:
        """Load its checkpoints.

        Raises: JournalError if the journal is compacted and its base is damaged; OSError.
        """
        files = CheckpointFiles(self.storage, self.directory, self.owner.tag)
        files.load(JournalScan(self.storage, self.directory, self.owner, None, _ignore_frame).can_resume)
        if files.base is None and files.list_rounds(BASE):
            raise JournalError("its oldest checkpoint is damaged")
        return files

    def read_rounds(self, files: CheckpointFiles, on_decided: Callable[[Round], None]) -> list[Round]:
        """Pass each round after the base that is known to be decided to `on_decided`, and return the later ones.

        Reading ends at the first damage. Raises: JournalError, OSError.
        """
        undecided: deque[Round] = deque()

        def on_frame(after: int, rounds: Sequence[Round], decided: int) -> None:
            while undecided and undecided[-1].index > after:
                undecided.pop()
            undecided.extend(rounds)
            while undecided and undecided[0].index <= decided:
                on_decided(undecided.popleft())

        base = 0 if files.base is None else files.base.round.index
        JournalScan(self.storage, self.directory, self.owner, None, on_frame).replay(
            base, files.resume_position(base) or JOURNAL_START
        )
        return list(undecided)


def local_journal(tag: bytes, node: int, data_dir: str, state_dir: str) -> OldJournal:
    """Return an `OldJournal` on this machine's disk."""
    return OldJournal(LOCAL_DISK, JournalOwner(tag, node), data_dir, state_dir)


@dataclass(slots=True)
class Survivor:
    """What can be read of one journal. `problem` says why its node cannot vote, and is empty if it can."""

    journal: OldJournal
    is_readable: bool = False
    last: Round = ORIGIN
    last_decided: Round = ORIGIN  # the last decided round that has messages
    members: tuple[Member, ...] = ()  # the newest list; empty if the log has none
    identity: bytes = b""
    is_initial_member: bool = False
    problem: str = ""

    @property
    def node(self) -> int:
        """The id of the journal's node."""
        return self.journal.owner.node

    def add_round(self, round_: Round) -> None:
        """Record the next round of the log."""
        self.last = round_
        if round_.members:
            self.members = round_.members

    def add_decided(self, round_: Round) -> None:
        """Record the next round of the log, which is decided."""
        self.add_round(round_)
        if round_.size:
            self.last_decided = round_


def inspect_journal(journal: OldJournal) -> Survivor:
    """Read a journal from end to end, and check whether a node could vote with it.

    Raises: NewerFormatError, because a newer version may well be able to use that journal.
    """
    survivor = Survivor(journal)
    try:
        if journal.storage.stat(journal.directory) is None:
            return replace(survivor, problem="its journal is gone")
        survivor = _read_rounds(journal)
        _check_can_vote(survivor)
    except NewerFormatError:
        raise
    except (JournalError, OSError) as error:
        survivor.problem = str(error).partition(". ")[0]
    return survivor


def _read_rounds(journal: OldJournal) -> Survivor:
    survivor = Survivor(journal, is_readable=True)
    files = journal.load_checkpoints()
    if files.base is not None:
        for round_ in (*files.base.checkpoint.changes, files.base.round):
            survivor.add_decided(round_)
    for round_ in journal.read_rounds(files, survivor.add_decided):
        survivor.add_round(round_)
    return survivor


def _check_can_vote(survivor: Survivor) -> None:
    """Run the checks that the node would run at startup.

    Raises: JournalError if the node could not vote; OSError.
    """
    journal = survivor.journal
    storage = journal.storage
    if storage.stat(f"{journal.state_dir}/{STATE_NAME}") is None:
        raise JournalError("its state file is gone")
    slot = read_slot(storage, journal.state_dir, journal.owner.tag, survivor.node)
    if slot is None:
        raise JournalError("its state file is damaged")
    survivor.identity = slot.identity
    survivor.is_initial_member = slot.members is None or survivor.node in slot.members
    scan = JournalScan(storage, journal.directory, journal.owner, _read_watermark(journal), _ignore_frame)
    files = CheckpointFiles(storage, journal.directory, journal.owner.tag)
    end = scan.replay_from_checkpoint(files, None, is_compacted=slot.is_compacted)
    if slot.state.recovering or end is None or scan.classify_tail(end) is TailState.CORRUPT:
        raise JournalError("its journal is damaged")
    if scan.term > slot.state.term:
        raise JournalError("its state file is older than its journal")


def _read_watermark(journal: OldJournal) -> int | None:
    path = f"{journal.state_dir}/{WATERMARK_NAME}"
    if journal.storage.stat(path) is None:
        return None
    with open_file(journal.storage, path) as handle:
        return decode_watermark(journal.owner.checksum_seed, journal.storage.pread(handle, WATERMARK_BYTES, 0), path)


def _ignore_frame(after: int, rounds: Sequence[Round], decided: int) -> None:
    """Discard a frame, for scans that only look for damage."""


def most_up_to_date(survivors: Iterable[Survivor]) -> Survivor | None:
    """Return the journal that would win an election among these: the latest term, then the most rounds (invariant 110)."""
    readable = [survivor for survivor in survivors if survivor.is_readable]
    return max(readable, key=lambda survivor: (survivor.last.term, survivor.last.index), default=None)


@dataclass(frozen=True, slots=True)
class Quorum:
    """The voters of the old cluster, and those of them that can still vote."""

    voters: tuple[int, ...]
    able_to_vote: tuple[int, ...]

    @property
    def is_reached(self) -> bool:
        """Whether the old cluster can still decide, so that it must not be recovered (invariant 112)."""
        return len(self.able_to_vote) >= majority(len(self.voters))


def count_voters(survivors: Sequence[Survivor], initial_members: Collection[int]) -> Quorum:
    """Count the voters in the member list of the most likely leader, and those whose journals are intact."""
    intact = {survivor.node: survivor for survivor in survivors if not survivor.problem}
    leader = most_up_to_date(intact.values()) or most_up_to_date(survivors)
    members = tuple([Member(node, ANY_JOURNAL, True) for node in sorted(initial_members)])
    if leader is not None and leader.members:
        members = leader.members
    voters = [member for member in members if member.voter]
    able = []
    for voter in voters:
        survivor = intact.get(voter.node_id)
        if survivor is not None and _is_member(survivor, voter):
            able.append(voter.node_id)
    return Quorum(tuple([voter.node_id for voter in voters]), tuple(able))


def _is_member(survivor: Survivor, member: Member) -> bool:
    """Return whether a survivor has the journal that the member list expects of it."""
    if member.journal == ANY_JOURNAL:
        return survivor.is_initial_member
    return member.journal == survivor.identity
