"""Linearizable reads (rules 57 and 113): a session's last number, or the end of the log, as of after the question arrived.

The node asks the leader up to which round the log is decided. The leader confirms with a majority that it still leads, and
replies when these rounds are in the file; the node answers once it knows them too. That is Raft's read index, without a lease
and without a clock. One request is in flight at a time; the next one serves everybody who asked in the meantime.
"""

from __future__ import annotations

from node_runtime.core import turns
from node_runtime.core.intake import Intake, Refused, Standing
from node_runtime.core.state import CoreState, Leader, Question, Read
from node_runtime.protocol.messages import NodeId, ReadReply, ReadRequest, Written

LOG_END = ""  # in place of a session's name, asks for the end of the log


def readable_end(core: CoreState) -> int:
    """Return the offset up to which this node's file holds whole, decided rounds."""
    return core.log.round(min(core.upto.answered, core.in_file)).end


def ask_leader(core: CoreState) -> None:
    """Send a request for the questions that wait, unless one is under way; repeat one that was lost or whose leader is gone."""
    reads, leader = core.reads, core.role.leader
    if leader is None or not (reads.waiting or reads.under_way):
        return
    is_repeated = bool(reads.under_way) and reads.term == core.term
    if is_repeated and core.now < reads.again:
        return
    if not is_repeated:  # one that is repeated keeps its number: on a slow link, the reply to the first one comes last
        reads.under_way += reads.waiting
        reads.waiting = []
        reads.number += 1
    reads.term, reads.again = core.term, core.now + core.timing.retry
    request = ReadRequest(core.term, reads.number)
    if leader == core.me:
        on_request(core, core.me, request)
    else:
        core.out.early.append((leader, request))


def on_request(core: CoreState, sender: NodeId, request: ReadRequest) -> None:
    """A node wants to know how far the log is decided."""
    leader = core.role
    if isinstance(leader, Leader):
        leader.reads.append(Read(sender, request.number, leader.ask(), max(core.log.decided, leader.noop)))


def on_reply(core: CoreState, _: NodeId, reply: ReadReply) -> None:
    """The leader has confirmed it: the rounds up to this one are decided and in the file."""
    reads = core.reads
    if reply.number == reads.number and reads.under_way:
        reads.confirmed.append((reply.round, reads.under_way))
        reads.under_way = []
    if not isinstance(core.role, Leader):
        turns.on_written(core, core.me, Written(reply.term, reply.round, reply.digest, 0, 0, last=True))


def answer(core: CoreState) -> None:
    """Reply to the nodes that asked this leader, and answer this node's clients as soon as it knows enough itself."""
    leader, reads = core.role, core.reads
    if isinstance(leader, Leader) and leader.reads and core.leads:
        confirmed = leader.confirmed
        while leader.reads and leader.reads[0].question <= confirmed and leader.reads[0].upto <= core.upto.written:
            _reply(core, leader.reads.popleft())
    while reads.confirmed and reads.confirmed[0][0] <= core.upto.answered >= core.log.sessions.final:
        for question in reads.confirmed.popleft()[1]:
            _answer(core, question)
    if reads:
        give_up_late(core, core.now)


def _reply(core: CoreState, read: Read) -> None:
    upto = max(read.upto, core.log.base.index)
    reply = ReadReply(core.term, read.number, upto, core.log.round(upto).digest)
    if read.sender == core.me:
        on_reply(core, core.me, reply)
    else:
        core.out.replies.append((read.sender, reply))


def _answer(core: CoreState, question: Question) -> None:
    intake = core.intake
    if not question.messages and question.session == LOG_END:
        intake.answers.append(Standing(question.client, core.log.round(core.upto.answered).end))
        return
    if not question.messages:
        intake.answers.append(Standing(question.client, core.log.sessions.last_in(question.session, core.upto.answered)))
        return
    intake.release(question.messages)
    for message in intake.submit(question.messages, question.client, core.upto.answered, core.now):
        intake.refuse_gap(message, question.client)


def give_up_late(core: CoreState, now: int) -> None:
    """Give up questions that have waited too long, or all of them if there is no leader."""
    reads = core.reads
    late = now if core.role.leader is None else now - core.timing.ack_timeout
    for questions in (reads.waiting, reads.under_way, *(questions for _, questions in reads.confirmed)):
        if questions and questions[0].since <= late:
            for question in questions:
                _refuse(core.intake, question)
            questions.clear()


def _refuse(intake: Intake, question: Question) -> None:
    if not question.messages:
        intake.answers.append(Standing(question.client, None))
    intake.release(question.messages)
    intake.answers += [Refused(question.client, message.session, message.seq, "no_quorum") for message in question.messages]
