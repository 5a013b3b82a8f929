"""Settles a round whose messages are in the file: removes them from the intake, and answers the clients that wait for them.

A pending message is accepted only if the round has the same text under its number. Otherwise another client has used that
number, and the message is refused as a conflict (invariant 58).

Every message passes through these functions. For speed, they prefer `map` and `itertools`, whose loops run in C.
"""

from collections import defaultdict
from itertools import accumulate, compress, repeat

from node_runtime.core.answers import new_accepted
from node_runtime.core.intake import Intake, RoundCursor, SessionQueue
from node_runtime.protocol.blocks import is_same_message
from node_runtime.protocol.messages import Round


def settle_round(intake: Intake, round_: Round, count: int, now: int) -> None:
    """Answer the clients that wait for the first `count` messages of a decided round, which are in the file now.

    This function may be called after each turn, with a growing `count`. Each message is looked at only once.
    """
    intake.settled_at = now
    cursor = intake.cursor
    if cursor is None or cursor.round.index != round_.index:
        queues = list(map(intake.queues.get, round_.sessions.names))
        if not any(queues):
            return
        cursor = intake.cursor = RoundCursor(round_, queues, list(round_.sessions.firsts), round_.offset)

    for session_index, offsets in _advance_cursor(cursor, count).items():
        queue = cursor.queues[session_index]
        if queue:
            seq = cursor.next_seqs[session_index]
            is_settled = len(queue) == 1 and _try_settle_single(intake, queue, seq, round_, offsets[0])
            if not is_settled:
                _settle_session(intake, queue, seq, round_, offsets)
            intake.answered_at = now
            queue.progress_at = now
            queue.retry_at = now + intake.retry_interval
        cursor.next_seqs[session_index] += len(offsets)

    if count >= round_.count:
        intake.cursor = None
        has_queue = map(intake.queues.__contains__, round_.sessions.names)
        for session, first_seq, message_count in compress(round_.sessions, has_queue):
            queue = intake.queues[session]
            if queue and queue.first_seq < first_seq + message_count:
                # These messages were submitted while the round was being written.
                _look_up_before(intake, queue, first_seq + message_count)
            if not queue:
                del intake.queues[session]


def settle_checkpoint(intake: Intake) -> None:
    """Answer the clients whose messages are covered by the checkpoint that has just replaced the log."""
    intake.cursor = None
    for session, queue in intake.queues.items():
        _look_up_before(intake, queue, intake.sessions.last_seq(session) + 1)


def _advance_cursor(cursor: RoundCursor, stop: int) -> dict[int, list[int]]:
    """Move the cursor to message `stop` of its round, and return the file offsets of the messages that it has passed.

    The offsets are grouped by the index of their session. Sessions without a queue on this node are left out.
    """
    round_ = cursor.round
    start = cursor.next_message
    offsets = list(accumulate(round_.lengths[start:stop], initial=cursor.next_offset))
    cursor.next_offset = offsets.pop()
    cursor.next_message = max(start, stop)

    session_indexes = round_.session_indexes[start:stop]
    if offsets and session_indexes.count(session_indexes[0]) == len(session_indexes):
        # Fast path: most turns have messages of only one session.
        session_index = session_indexes[0]
        if cursor.queues[session_index] is None:
            return {}
        return {session_index: offsets}

    session_has_queue = [queue is not None for queue in cursor.queues]
    message_has_queue = map(session_has_queue.__getitem__, session_indexes)
    offsets_by_session: defaultdict[int, list[int]] = defaultdict(list)
    for session_index, offset in compress(zip(session_indexes, offsets, strict=True), message_has_queue):
        offsets_by_session[session_index].append(offset)
    return offsets_by_session


def _try_settle_single(intake: Intake, queue: SessionQueue, seq: int, round_: Round, offset: int) -> bool:
    """Acknowledge the only message of a queue, and return whether that was possible.

    This is the fast path of `_settle_session`. It needs the round to have exactly this message at `offset`, and it cannot be
    used while any client waits for the answer to a duplicate. If the result is False, nothing was changed.
    """
    message, client = queue[0]
    _, _, session, pending_seq, block = message
    if pending_seq != seq or intake.answers.waiters:
        return False
    position = offset - round_.offset + round_.blocks_start
    if not round_.encoded.startswith(block, position):
        return False
    queue.pop()
    queue.first_seq += 1
    intake.count -= 1
    intake.bytes -= len(block)
    intake.answers.ready.append(new_accepted((client, session, [(seq, round_.index, offset)], False)))
    return True


def _settle_session(intake: Intake, queue: SessionQueue, seq: int, round_: Round, offsets: list[int]) -> None:
    """Remove the written messages of one session from its queue, and answer the clients that wait for them.

    The message with the number `seq` is in the file at `offsets[0]`, the message `seq + 1` at `offsets[1]`, and so on.
    """
    if queue.first_seq < seq:
        _look_up_before(intake, queue, seq)
    if not queue:
        return
    first_seq = queue.first_seq
    skipped = first_seq - seq  # how many of the session's messages in this round come before the first one in the queue
    taken = intake.dequeue(queue, len(offsets) - skipped)
    if not taken:
        return
    offsets = offsets[skipped : skipped + len(taken)]
    seqs = range(first_seq, first_seq + len(taken))
    rows = list(zip(seqs, repeat(round_.index), offsets, strict=False))

    # Fast path: if the messages are adjacent in the round, one comparison checks them all.
    blocks = [pending.message.block for pending in taken]
    joined = b"".join(blocks)
    position = offsets[0] - round_.offset + round_.blocks_start
    are_adjacent = offsets[-1] + len(blocks[-1]) == offsets[0] + len(joined)
    if are_adjacent and round_.encoded.startswith(joined, position):
        intake.answers.answer(taken, rows)
        return

    codes = []
    for block, offset in zip(blocks, offsets, strict=True):
        codes.append("" if is_same_message(block, _block_at(round_, offset)) else "conflict")
    intake.answers.answer(taken, rows, codes)


def _look_up_before(intake: Intake, queue: SessionQueue, seq: int) -> None:
    """Remove the messages with numbers below `seq` from a queue, and start a search for them in the log.

    These messages are already in the file. Their clients are answered when the search has found the positions.
    """
    intake.answers.look_up(intake.dequeue(queue, seq - queue.first_seq))


def _block_at(round_: Round, offset: int) -> bytes:
    """Return the two lines of the block that begins at `offset` of the file. The block has to belong to this round."""
    start = offset - round_.offset + round_.blocks_start
    first_newline = round_.encoded.index(b"\n", start)
    second_newline = round_.encoded.index(b"\n", first_newline + 1)
    return round_.encoded[start : second_newline + 1]
