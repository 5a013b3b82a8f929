"""Transfers checkpoints, parts of the file and old rounds between nodes, in chunks. The receiver requests each and retries.

Any member serves chunks, on the connection for bulk data. This module does not verify them: its callers check the hashes.
"""

from itertools import islice

from node_runtime.checkpoints.task import CHUNK_BYTES, SECOND, Task, TaskContext, TaskState, split_range
from node_runtime.disk.checkpoint_files import CheckpointFile
from node_runtime.errors import FileDiskError, PeerProtocolError
from node_runtime.protocol.messages import FETCH_FILE, FETCH_ROUNDS, Fetch, FetchReply, NodeId, Round
from node_runtime.protocol.round_codec import pack_rounds, unpack_rounds

TRANSFER_CHUNK_BYTES = 64 * 1024
WINDOW = 32  # chunks in flight: half of what a link may queue
REPLY_TIMEOUTS = (SECOND, 2 * SECOND, 4 * SECOND)  # for each attempt; after the last one, the caller tries another node


class Transfers:
    """Serves and downloads chunks. Only one download runs at a time."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._chunk_bytes = min(TRANSFER_CHUNK_BYTES, context.core.compaction.checkpoint_bytes // 2)
        self._source: NodeId | None = None
        self._replies: list[FetchReply] = []
        self._serving: dict[NodeId, tuple[int, int]] = {}  # by peer: the checkpoint that it reads, and its last request's time

    @property
    def checkpoints_being_served(self) -> set[int]:
        """The checkpoints that other nodes are fetching."""
        now = self._context.core.now
        return {index for index, requested_at in self._serving.values() if now - requested_at < sum(REPLY_TIMEOUTS)}

    def receive(self, sender: NodeId, message: Fetch | FetchReply) -> None:
        """Answer a request, or store a reply for the download that is waiting for it."""
        if isinstance(message, Fetch):
            self._context.broadcast([sender], self._serve(sender, message))
        elif sender == self._source:
            self._replies.append(message)

    def _serve(self, sender: NodeId, request: Fetch) -> FetchReply:
        """Return the reply to a request. A request of size 0 asks for the round and size of the newest checkpoint."""
        core = self._context.core
        files = self._context.journal.checkpoints
        size = min(request.size, TRANSFER_CHUNK_BYTES)
        empty_reply = FetchReply(core.term, request.checkpoint, request.offset, 0, b"")
        if request.checkpoint == FETCH_ROUNDS:
            return self._serve_rounds(request.offset, size)
        if size and request.checkpoint == FETCH_FILE:
            try:
                return FetchReply(core.term, FETCH_FILE, request.offset, 0, self._context.file.read(request.offset, size))
            except FileDiskError:
                return empty_reply  # the peer tries another node; this node's own file checks report the error
        file = files.files.get(request.checkpoint) if size else files.newest
        if file is None:
            return empty_reply
        self._serving[sender] = file.round.index, core.now
        data = files.read_if_possible(file, request.offset, size)
        return FetchReply(core.term, file.round.index, request.offset, file.size, data)

    def _serve_rounds(self, first: int, size: int) -> FetchReply:
        core = self._context.core
        rounds = []
        if core.log.base.index < first <= core.log.decided:
            rounds = [round_ for round_ in core.log.batch_if_intact(first, size) if round_.index <= core.log.decided]
        return FetchReply(core.term, FETCH_ROUNDS, first, len(rounds), b"".join(pack_rounds(rounds)))

    def sources(self) -> list[NodeId]:
        """Return the peers to download from, in order of preference. The leader is last, because it is the busiest."""
        core = self._context.core
        leader = core.role.leader
        peers = [peer for peer in core.peers if peer != leader and peer not in core.links.down]
        if leader is not None and leader != core.me:
            peers.append(leader)
        return peers

    def ask_newest_checkpoint(self, source: NodeId) -> Task[FetchReply | None]:
        """Return a reply with the round and size of a node's newest checkpoint, or None if it does not answer."""
        self._request(source, FETCH_FILE, 0, 0)
        replies = yield from self._wait_for_replies(source, REPLY_TIMEOUTS[1])
        return next((chunk for chunk in reversed(replies) if chunk.checkpoint != FETCH_ROUNDS), None)

    def download_rounds(self, source: NodeId, first: int) -> Task[tuple[Round, ...]]:
        """Return some of a node's decided rounds from `first` on; none if it does not have them or does not answer."""
        self._request(source, FETCH_ROUNDS, first, TRANSFER_CHUNK_BYTES)
        replies = yield from self._wait_for_replies(source, REPLY_TIMEOUTS[1])
        for chunk in replies:
            if chunk.checkpoint == FETCH_ROUNDS and chunk.offset == first:
                try:
                    return unpack_rounds(chunk.data, chunk.total)
                except PeerProtocolError:
                    break  # the caller tries another node
        return ()

    def download_checkpoint(self, source: NodeId, index: int, total: int, draft_name: str) -> Task[CheckpointFile | None]:
        """Download a checkpoint of `total` bytes into a draft. Return None if it is incomplete or damaged."""
        files = self._context.journal.checkpoints
        for offset, size in split_range(0, total, 4 * CHUNK_BYTES):
            data = yield from self.download(source, index, offset, offset + size)
            if data is None:
                return None
            files.write_draft(draft_name, offset, bytes(data))
        return files.read_and_verify(f"{files.directory}/{draft_name}")

    def download(self, source: NodeId, checkpoint: int, start: int, end: int) -> Task[bytearray | None]:
        """Return bytes [start, end) of a node's checkpoint or file, or None if it lacks them or does not answer."""
        data = bytearray(end - start)
        unrequested = split_range(start, end, self._chunk_bytes)
        in_flight: dict[int, int] = {}  # size by offset
        timeouts = 0  # in a row
        while timeouts < len(REPLY_TIMEOUTS):
            new_requests = dict(islice(unrequested, WINDOW - len(in_flight)))
            in_flight |= new_requests
            if not in_flight:
                return data
            to_send = in_flight if timeouts else new_requests  # after a timeout, repeat all open requests
            for offset, size in to_send.items():
                self._request(source, checkpoint, offset, size)
            replies = yield from self._wait_for_replies(source, REPLY_TIMEOUTS[timeouts])
            timeouts = 0 if replies else timeouts + 1
            for chunk in replies:
                if chunk.checkpoint == checkpoint and chunk.offset in in_flight:
                    requested_size = in_flight.pop(chunk.offset)
                    if len(chunk.data) != requested_size:
                        return None
                    position = chunk.offset - start
                    data[position : position + requested_size] = chunk.data
        return None

    def _request(self, source: NodeId, checkpoint: int, offset: int, size: int) -> None:
        self._context.broadcast([source], Fetch(self._context.core.term, checkpoint, offset, size))

    def _wait_for_replies(self, source: NodeId, ticks: int) -> Task[list[FetchReply]]:
        core = self._context.core
        self._source = source
        self._replies = []
        deadline = core.now + ticks
        while not self._replies and core.now < deadline:
            yield TaskState.IDLE
        self._source = None
        return self._replies
