"""Reads what is left of a cluster's journals, and decides whether they can still elect a leader. Nothing here writes."""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from node_runtime.core.log import ORIGIN
from node_runtime.core.quorum import majority
from node_runtime.disk.checkpoint_files import BASE, CHECKPOINT, RESTART, RESTART_INDEX, CheckpointFile, CheckpointFiles
from node_runtime.disk.data_dir import JOURNAL_DIR, WATERMARK_NAME
from node_runtime.disk.frames import WATERMARK_BYTES, Frame, FrameReader, JournalOwner, decode_watermark
from node_runtime.disk.replay import JOURNAL_START, JournalScan, TailState
from node_runtime.disk.shared_file import find_last_message
from node_runtime.disk.state_file import Slot, read_slot
from node_runtime.disk.storage import OsStorage, Storage, open_file
from node_runtime.errors import JournalError, NewerFormatError
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.layout import STATE_NAME
from node_runtime.protocol.messages import ANY_JOURNAL, Member, Round
from node_runtime.protocol.round_codec import decode_round, unpack_rounds
from node_runtime.recovery.old_file import OldFile
from node_runtime.recovery.quorum import Quorum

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
        files.load(JournalScan(self.storage, self.directory, self.owner, None, _ignore_frame, decode_round).can_resume)
        if files.base is None and files.list_rounds(BASE):
            raise JournalError("its oldest checkpoint is damaged")
        return files

    def read_rounds(self, files: CheckpointFiles, on_decided: Callable[[Round], None], *, quick: bool = False) -> list[Round]:
        """Pass each round after `first_checkpoint` that is known to be decided to `on_decided`, and return the later ones.

        Reading ends at the first damage. Raises: JournalError, OSError.
        """
        undecided: deque[Round] = deque()

        def on_frame(after: int, rounds: Sequence[Round], decided: int) -> None:
            for round_ in _apply_frame(undecided, after, rounds, decided):
                on_decided(round_)

        first = first_checkpoint(files, quick=quick)
        start = 0 if first is None else first.round.index
        JournalScan(self.storage, self.directory, self.owner, None, on_frame, decode_round).replay(
            start, files.resume_position(start) or JOURNAL_START
        )
        return list(undecided)

    def scan_decided_rounds(self) -> Iterator[Round]:
        """Yield the rounds that intact frames show to be decided, also after damage and in `.broken` files.

        Raises: OSError.
        """
        undecided: deque[Round] = deque()
        previous = 0
        for frame in self._scan_frames():
            if frame.number != previous + 1:
                undecided.clear()  # a missing frame may have replaced them
            previous = frame.number
            yield from _apply_frame(undecided, frame.after, unpack_rounds(frame.payload, frame.round_count), frame.decided)

    def scan_checkpoints(self) -> list[CheckpointFile]:
        """Return every intact checkpoint and restart point, whether a replay could use it or not.

        Raises: NewerFormatError, OSError.
        """
        files = CheckpointFiles(self.storage, self.directory, self.owner.tag)
        paths = [path for path in self._list_files(BASE, CHECKPOINT, RESTART) if f"/{RESTART_INDEX}" not in path]
        return [file for path in paths if (file := files.read_and_verify(path))]

    def _scan_frames(self) -> Iterator[Frame]:
        for path in self._list_files("log"):
            with open_file(self.storage, path) as handle:
                reader = FrameReader(self.storage, handle, self.storage.fstat(handle).size, self.owner.checksum_seed)
                yield from reader.all_frames()

    def _list_files(self, *kinds: str) -> list[str]:
        """Return the sorted paths of the files that have one of `kinds` as a part of their name."""
        if self.storage.stat(self.directory) is None:
            return []
        return [f"{self.directory}/{name}" for name in self.storage.listdir(self.directory) if {*kinds} & {*name.split(".")}]


def first_checkpoint(files: CheckpointFiles, *, quick: bool) -> CheckpointFile | None:
    """Return where reading begins: at the base, or with `quick` at the newest checkpoint, which takes a bounded time."""
    return files.newest if quick else files.base


def _apply_frame(undecided: deque[Round], after: int, rounds: Sequence[Round], decided: int) -> Iterator[Round]:
    """Let `rounds` replace everything after round `after`. Remove and yield the rounds that are now decided."""
    while undecided and undecided[-1].index > after:
        undecided.pop()
    undecided.extend(rounds)
    while undecided and undecided[0].index <= decided:
        yield undecided.popleft()


def locate_journal(storage: Storage, tag: bytes, node: int, data_dir: str, state_dir: str | None = None) -> OldJournal:
    """Return the `OldJournal` in a data directory. Its state file is there too, unless `state_dir` is given."""
    return OldJournal(storage, JournalOwner(tag, node), data_dir, state_dir or data_dir)


@dataclass(slots=True)
class Survivor:
    """What can be read of one journal. `problem` says why its node cannot vote, and is empty if it can."""

    journal: OldJournal
    is_readable: bool = False
    last: Round = ORIGIN
    last_decided: Round = ORIGIN  # as far as the journal knows
    members: tuple[Member, ...] = ()  # the newest list; empty if the log has none
    identity: bytes = b""
    is_initial_member: bool = False
    problem: str = ""

    @property
    def node(self) -> int:
        """The id of the journal's node."""
        return self.journal.owner.node

    @property
    def rank(self) -> tuple[int, int]:
        """What an election compares: the term and the index of the last round."""
        return self.last.term, self.last.index

    def add_round(self, round_: Round) -> None:
        """Record the next round of the log."""
        self.last = round_
        if round_.members:
            self.members = round_.members

    def add_decided(self, round_: Round) -> None:
        """Record the next round of the log, which is decided."""
        self.add_round(round_)
        self.last_decided = round_


def inspect_journal(journal: OldJournal, *, quick: bool = False) -> Survivor:
    """Read a journal, with `quick` only from its newest checkpoint on, and check whether a node could vote with it.

    Raises: NewerFormatError, because a newer version may well be able to use that journal.
    """
    survivor = Survivor(journal)
    try:
        if journal.storage.stat(journal.directory) is None:
            return replace(survivor, problem="its journal is gone")
        survivor = _read_rounds(journal, quick=quick)
        _check_can_vote(survivor)
    except NewerFormatError:
        raise
    except (JournalError, OSError) as error:
        survivor.problem = error.problem if isinstance(error, JournalError) else str(error)
    return survivor


def inspect_live_journal(journal: OldJournal) -> Survivor:
    """Read the end of a journal that its node may be writing, and check that it has all that the node had promised before.

    Raises: NewerFormatError.
    """
    survivor = Survivor(journal)
    undecided: deque[Round] = deque()

    def on_checkpoint(checkpoint: Checkpoint, *_: object) -> None:
        for round_ in (*checkpoint.changes, checkpoint.round):
            survivor.add_decided(round_)

    def on_frame(after: int, rounds: Sequence[Round], decided: int) -> None:
        for round_ in _apply_frame(undecided, after, rounds, decided):
            survivor.add_decided(round_)

    try:
        slot = _read_state(survivor)
        watermark = _read_watermark(journal)
        scan = JournalScan(journal.storage, journal.directory, journal.owner, watermark, on_frame, decode_round)
        files = CheckpointFiles(journal.storage, journal.directory, journal.owner.tag)
        end = scan.replay_from_checkpoint(files, on_checkpoint, is_compacted=slot.is_compacted)
    except NewerFormatError:
        raise
    except (JournalError, OSError) as error:
        return replace(survivor, problem=error.problem if isinstance(error, JournalError) else str(error))
    for round_ in undecided:
        survivor.add_round(round_)
    if slot.state.recovering or end is None or watermark is None or end.frame_number < watermark:
        survivor.problem = "its journal is damaged or incomplete"
    return replace(survivor, is_readable=True)


def _read_rounds(journal: OldJournal, *, quick: bool) -> Survivor:
    survivor = Survivor(journal, is_readable=True)
    files = journal.load_checkpoints()
    if (first := first_checkpoint(files, quick=quick)) is not None:
        for round_ in (*first.checkpoint.changes, first.round):
            survivor.add_decided(round_)
    for round_ in journal.read_rounds(files, survivor.add_decided, quick=quick):
        survivor.add_round(round_)
    return survivor


def _read_state(survivor: Survivor) -> Slot:
    """Return the content of the state file, and record which member the journal belongs to.

    Raises: JournalError, OSError.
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
    return slot


def _check_can_vote(survivor: Survivor) -> None:
    """Run the checks that the node would run at startup.

    Raises: JournalError if the node could not vote; OSError.
    """
    journal = survivor.journal
    storage = journal.storage
    slot = _read_state(survivor)
    scan = JournalScan(storage, journal.directory, journal.owner, _read_watermark(journal), _ignore_frame, decode_round)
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
    """Return the journal that would win an election among these: the latest term, then the most rounds (invariant 110).

    A journal that ends before the decided messages of another is an older copy, whatever its term.
    """
    readable = [survivor for survivor in survivors if survivor.is_readable]
    decided_end = max((survivor.last_decided.end for survivor in readable), default=0)
    complete = [survivor for survivor in readable if survivor.last.end >= decided_end]
    return max(complete, key=lambda survivor: survivor.rank, default=None)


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


def find_newer_data(survivors: Sequence[Survivor], quorum: Quorum, files: Sequence[OldFile], *, quick: bool = False) -> str:
    """Return the path of a file or journal with decided data that a possible leader lacks, or "" (invariant 116).

    Raft rules that out, so it proves that journals were restored from an older copy.

    Raises: JournalError, OSError.
    """
    able = [survivor for survivor in survivors if survivor.node in quorum.able_to_vote]
    for candidate in able:
        if sum(voter.rank <= candidate.rank for voter in able) < majority(len(quorum.voters)):
            continue
        for file in files:
            if find_last_message(file.read, candidate.last.end, file.size) >= 0:
                return file.path
        if other := _find_journal_with_other_rounds(candidate, survivors, quick=quick):
            return other.journal.directory
    return ""


def _find_journal_with_other_rounds(candidate: Survivor, survivors: Sequence[Survivor], *, quick: bool) -> Survivor | None:
    """Return a journal whose last decided round is not in the log of `candidate`."""
    checkpoints = candidate.journal.load_checkpoints()
    first = first_checkpoint(checkpoints, quick=quick)
    start = 0 if first is None else first.round.index
    missing = {other.last_decided.digest: other for other in survivors if other.last_decided.index > start}

    def on_round(round_: Round) -> None:
        missing.pop(round_.digest, None)

    for round_ in candidate.journal.read_rounds(checkpoints, on_round, quick=quick):
        on_round(round_)
    return next(iter(missing.values()), None)


def _is_member(survivor: Survivor, member: Member) -> bool:
    """Return whether a survivor has the journal that the member list expects of it."""
    if member.journal == ANY_JOURNAL:
        return survivor.is_initial_member
    return member.journal == survivor.identity
