"""Pieces of checkpoints, of the file and of the log between nodes: whoever needs them asks, and asks again without a reply.

Any member serves them, on the connection for bulk data. Nothing here trusts a piece: its receiver checks the hashes.
"""

from __future__ import annotations

from itertools import islice

from node_runtime.checkpoints.job import BLOCK, SECOND, Job, Pause, Workplace, blocks
from node_runtime.disk.checkpoint_files import CheckpointFile
from node_runtime.errors import FileDiskError, PeerProtocolError
from node_runtime.protocol.messages import THE_FILE, THE_ROUNDS, Fetch, NodeId, Piece, Round
from node_runtime.protocol.round_codec import pack_rounds, unpack_rounds

PIECE = 64 * 1024
WINDOW = 32  # pieces on their way: half of what a link may queue
PATIENCE = (SECOND, 2 * SECOND, 4 * SECOND)  # without a reply, before asking again, and at last another node


class Transfers:
    """Both sides of a node's transfers. It fetches one thing at a time."""

    def __init__(self, place: Workplace) -> None:
        self._place = place
        self._piece = min(PIECE, place.core.compaction.every // 2)
        self._source: NodeId | None = None
        self._replies: list[Piece] = []
        self._serving: dict[NodeId, tuple[int, int]] = {}  # who reads which checkpoint, and when it last did

    @property
    def being_read(self) -> set[int]:
        """The checkpoints that other nodes are fetching."""
        return {index for index, at in self._serving.values() if self._place.core.now - at < sum(PATIENCE)}

    def receive(self, sender: NodeId, message: Fetch | Piece) -> None:
        """Answer a request, or keep a reply for whoever waits for it."""
        if isinstance(message, Fetch):
            self._place.broadcast([sender], self._serve(sender, message))
        elif sender == self._source:
            self._replies.append(message)

    def _serve(self, sender: NodeId, request: Fetch) -> Piece:
        core, files = self._place.core, self._place.journal.checkpoints
        size, nothing = min(request.size, PIECE), Piece(core.term, request.checkpoint, request.offset, 0, b"")
        if request.checkpoint == THE_ROUNDS:
            return self._serve_rounds(request.offset, size)
        if size and request.checkpoint == THE_FILE:
            try:
                return Piece(core.term, THE_FILE, request.offset, 0, self._place.file.read(request.offset, size))
            except FileDiskError:
                return nothing  # the other node turns to the next one, and this one's own upkeep reports the error
        file = files.files.get(request.checkpoint) if size else files.newest
        if file is None:
            return nothing
        self._serving[sender] = file.round.index, core.now
        return Piece(core.term, file.round.index, request.offset, file.size, files.read_if_possible(file, request.offset, size))

    def _serve_rounds(self, first: int, size: int) -> Piece:
        core = self._place.core
        rounds = []
        if core.log.base.index < first <= core.log.decided:
            rounds = [round_ for round_ in core.log.batch_if_sound(first, size) if round_.index <= core.log.decided]
        return Piece(core.term, THE_ROUNDS, first, len(rounds), b"".join(pack_rounds(rounds)))

    def sources(self) -> list[NodeId]:
        """Whom to ask, in this order: the leader last, for it has the most to do."""
        core = self._place.core
        leader = [] if core.role.leader is None or core.role.leader == core.me else [core.role.leader]
        return [peer for peer in core.peers if peer not in leader and peer not in core.links.down] + leader

    def offer_of(self, source: NodeId) -> Job[Piece | None]:
        """Round and size of a node's newest checkpoint; None if it does not answer."""
        self._ask(source, THE_FILE, 0, 0)
        replies = yield from self._await(source, PATIENCE[1])
        return next((piece for piece in reversed(replies) if piece.checkpoint != THE_ROUNDS), None)

    def download_rounds(self, source: NodeId, first: int) -> Job[tuple[Round, ...]]:
        """Return some of a node's decided rounds from `first` on; none if it does not have them or does not answer."""
        self._ask(source, THE_ROUNDS, first, PIECE)
        for piece in (yield from self._await(source, PATIENCE[1])):
            if piece.checkpoint == THE_ROUNDS and piece.offset == first:
                try:
                    return unpack_rounds(piece.data, piece.total)
                except PeerProtocolError:
                    break  # the caller turns to the next node
        return ()

    def download_checkpoint(self, source: NodeId, index: int, total: int, draft: str) -> Job[CheckpointFile | None]:
        """Copy a node's checkpoint of `total` bytes into a draft; None if it does not arrive complete and sound."""
        files = self._place.journal.checkpoints
        for offset, size in blocks(0, total, 4 * BLOCK):
            data = yield from self.download(source, index, offset, offset + size)
            if data is None:
                return None
            files.write_draft(draft, offset, bytes(data))
        return files.examine(f"{files.directory}/{draft}")

    def download(self, source: NodeId, checkpoint: int, start: int, end: int) -> Job[bytearray | None]:
        """Bytes [start, end) of a node's checkpoint or of its file; None if it does not have them or does not answer."""
        data, unasked = bytearray(end - start), blocks(start, end, self._piece)
        awaited: dict[int, int] = {}  # size by offset
        silences = 0
        while silences < len(PATIENCE):
            more = dict(islice(unasked, WINDOW - len(awaited)))
            awaited |= more
            if not awaited:
                return data
            for offset, size in (awaited if silences else more).items():
                self._ask(source, checkpoint, offset, size)
            replies = yield from self._await(source, PATIENCE[silences])
            silences = 0 if replies else silences + 1
            for piece in replies:
                if piece.checkpoint == checkpoint and piece.offset in awaited:
                    if len(piece.data) != awaited.pop(piece.offset):
                        return None
                    data[piece.offset - start : piece.offset - start + len(piece.data)] = piece.data
        return None

    def _ask(self, source: NodeId, checkpoint: int, offset: int, size: int) -> None:
        self._place.broadcast([source], Fetch(self._place.core.term, checkpoint, offset, size))

    def _await(self, source: NodeId, ticks: int) -> Job[list[Piece]]:
        core = self._place.core
        self._source, self._replies, until = source, [], core.now + ticks
        while not self._replies and core.now < until:
            yield Pause.IDLE
        self._source = None
        return self._replies
