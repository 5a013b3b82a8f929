"""Finds the messages that have no answer in the clients' histories. They break no rule, but the run has not finished."""

from collections.abc import Iterator

from votesync_cli.support.unanswered_message import UnansweredMessage
from votesync_cli.verify.readers.history import NEVER, Histories, SessionHistory
from votesync_cli.verify.readers.reader import BlockBatch

MIN_WAIT_SECONDS = 1.0  # a cluster that works always has some messages in flight
Block = tuple[bytes, bytes, bytes]  # the session, the time and the text of a message, as the file has them


def find_unanswered(histories: Histories | None, now: float | None) -> list[UnansweredMessage]:
    """Return the messages that were neither acknowledged nor refused, by session. `now` is in Unix seconds."""
    sessions = sorted(histories.sessions.items()) if histories else []
    return [message for _, history in sessions for message in _find_in_session(history, now)]


def _find_in_session(history: SessionHistory, now: float | None) -> Iterator[UnansweredMessage]:
    for index in (index for index, acked in enumerate(history.acked) if acked == NEVER):
        is_refused = history.versions[index][-1].failed if index in history.versions else index in history.failed
        if is_refused or index in history.holes:
            continue
        seq = history.first + index
        is_skipped = seq < history.highest_acked
        is_given_up = is_skipped or not history.may_continue
        sent_at = history.sent_at(index)
        until = history.done_at if is_given_up else now
        seconds = None
        if sent_at and until and 1e9 < until < 1e10 and not is_skipped:
            seconds = max(0.0, until - sent_at / 1e6)
        if is_given_up or seconds is None or seconds >= MIN_WAIT_SECONDS:
            block = (history.name, b"%d" % history.times[index], history.sent(index).text)
            yield UnansweredMessage(history.name, seq, history.nodes[index], seconds, is_given_up, block, (sent_at or 0) / 1e6)


def drop_written(blocks: set[Block], batch: BlockBatch) -> None:
    """Remove those of `blocks` that are in a batch of the file."""
    if blocks:
        blocks.difference_update(zip(batch.sessions, batch.times, batch.texts, strict=True))
