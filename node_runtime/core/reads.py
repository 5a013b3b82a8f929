"""Linearizable reads of a session's last number, or of the end of the log (invariants 57 and 113).

This is Raft's read index (thesis section 6.4), which needs no lease and no clock:

1. The node asks the leader how far the log is decided. That round is the read index.
2. The leader confirms with a majority that it is still the leader, and replies once the read index is in the file.
3. The node answers its client once it has caught up to the read index itself.

A node has one request in flight at a time. The next one serves all clients that asked in the meantime.
"""

from node_runtime.core import turns
from node_runtime.core.answers import ReadResult, Refused
from node_runtime.core.intake import Intake
from node_runtime.core.state import CoreState, Leader, PendingRead, ReadQuery
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.messages import NodeId, ReadReply, ReadRequest, Written

LOG_END = ""  # used as the name of the session to ask for the end of the log


def readable_end(core: CoreState) -> int:
    """Return the offset up to which this node's file holds whole, decided rounds."""
    return core.log.round(min(core.upto.answered, core.last_in_file)).end


def correct_from_log(core: CoreState, start: int, data: bytes) -> bytes:
    """Return `data`, which the file has at `start`, with the log's own bytes wherever its rounds are still in memory.

    Nobody may have noticed yet that the file was altered. The rounds in memory are the newest, so they cover the end of `data`.
    """
    end = start + len(data)
    rounds = [round_ for round_ in core.log.rounds_in_memory(start, end) if round_.size]
    if not rounds:
        return data
    offset = rounds[0].offset
    logged = SEPARATOR.join([round_.blocks for round_ in rounds]) + SEPARATOR
    return data[: max(0, offset - start)] + logged[max(0, start - offset) : end - offset]


def request_read_index(core: CoreState) -> None:
    """Send the leader a request for the waiting queries, unless one is in flight. Resend after a timeout or in a new term."""
    reads = core.reads
    leader = core.role.leader
    if leader is None or not (reads.waiting or reads.in_flight):
        return
    is_retry = bool(reads.in_flight) and reads.term == core.term
    if is_retry and core.now < reads.retry_at:
        return
    # A retry keeps its number, because on a slow link the reply to the first attempt may still arrive.
    if not is_retry:
        reads.in_flight += reads.waiting
        reads.waiting = []
        reads.number += 1
    reads.term = core.term
    reads.retry_at = core.now + core.timing.retry
    request = ReadRequest(core.term, reads.number)
    if leader == core.me:
        on_request(core, core.me, request)
    else:
        core.out.early.append((leader, request))


def on_request(core: CoreState, sender: NodeId, request: ReadRequest) -> None:
    """On the leader, record the read index for a request and start confirming leadership."""
    leader = core.role
    if isinstance(leader, Leader):
        # A new leader does not know how far the log is decided, but everything decided comes before its no-op.
        read_index = max(core.log.decided, leader.noop_index)
        leader.reads.append(PendingRead(sender, request.number, leader.request_confirmation(), read_index))


def on_reply(core: CoreState, _: NodeId, reply: ReadReply) -> None:
    """Mark the queries in flight as confirmed. The reply also shows that its round is decided and written."""
    reads = core.reads
    if reply.number == reads.number and reads.in_flight:
        reads.confirmed.append((reply.round, reads.in_flight))
        reads.in_flight = []
    if not isinstance(core.role, Leader):
        turns.on_written(core, core.me, Written(reply.term, reply.round, reply.digest, 0, 0, is_last=True))


def finish_reads(core: CoreState) -> None:
    """Finish the reads that are ready: reply to other nodes if this is the leader, and answer this node's own clients."""
    leader = core.role
    if isinstance(leader, Leader) and leader.reads and core.is_ready_leader:
        confirmed = leader.confirmed_request
        while leader.reads:
            read = leader.reads[0]
            if read.confirmation > confirmed or read.read_index > core.upto.written:
                break
            _send_reply(core, leader.reads.popleft())

    reads = core.reads
    while reads.confirmed:
        read_index, queries = reads.confirmed[0]
        # The session table is exact only for rounds from `final_round` on.
        if core.upto.answered < max(read_index, core.log.sessions.final_round):
            break
        reads.confirmed.popleft()
        for query in queries:
            _answer_query(core, query)
    if reads:
        expire_reads(core, core.now)


def _send_reply(core: CoreState, read: PendingRead) -> None:
    index = max(read.read_index, core.log.base.index)
    reply = ReadReply(core.term, read.number, index, core.log.round(index).digest)
    if read.sender == core.me:
        on_reply(core, core.me, reply)
    else:
        core.out.replies.append((read.sender, reply))


def _answer_query(core: CoreState, query: ReadQuery) -> None:
    """Answer a query, now that this node has caught up to its read index."""
    intake = core.intake
    if query.messages:
        # If there is still a gap before these messages, it is real.
        intake.release(query.messages)
        for message in intake.submit(query.messages, query.client, core.upto.answered, core.now):
            intake.refuse_gap(message, query.client)
    elif query.session == LOG_END:
        end = core.log.round(core.upto.answered).end
        intake.answers.ready.append(ReadResult(query.client, end))
    else:
        last_seq = core.log.sessions.last_seq_up_to(query.session, core.upto.answered)
        intake.answers.ready.append(ReadResult(query.client, last_seq))


def expire_reads(core: CoreState, now: int) -> None:
    """Refuse the queries that have timed out, or all queries if no leader is known. A batch expires with its oldest query."""
    reads = core.reads
    cutoff = now if core.role.leader is None else now - core.timing.ack_timeout
    confirmed = [queries for _, queries in reads.confirmed]
    for queries in (reads.waiting, reads.in_flight, *confirmed):
        if queries and queries[0].asked_at <= cutoff:
            for query in queries:
                _refuse_query(core.intake, query)
            queries.clear()


def _refuse_query(intake: Intake, query: ReadQuery) -> None:
    if not query.messages:
        intake.answers.ready.append(ReadResult(query.client, None))
    intake.release(query.messages)
    for message in query.messages:
        intake.answers.ready.append(Refused(query.client, message.session, message.seq, "no_quorum"))
