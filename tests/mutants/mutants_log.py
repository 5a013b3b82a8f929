"""Mutants of rounds, the log, sessions, and the answers to writers and readers."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

BALLOTS = "tests/scenarios/test_rounds_and_ballots.py"
ACKS = "tests/scenarios/test_sessions_and_acks.py"
READS = "tests/scenarios/test_reads.py"
LIVENESS = "tests/scenarios/test_liveness.py"
LOG = "tests/unit/node/core/test_log.py"
ROUNDS = "tests/unit/node/core/test_rounds.py"
SESSIONS = "tests/unit/node/core/test_sessions.py"
INTAKE = "tests/unit/node/core/test_intake.py"
READS = "tests/scenarios/test_reads.py"

MUTANTS = (
    Mutant(
        "decide rounds of older terms",
        "9",
        "core/replication.py",
        "if index <= core.log.decided or index < leader.noop_index:",
        "if index <= core.log.decided:",
        (BALLOTS,),
    ),
    Mutant(
        "turns before the no-op is decided",
        "10",
        "core/file_repair.py",
        "if core.is_ready_leader or not isinstance(role, Leader):",
        "if True:",
        (BALLOTS,),
    ),
    Mutant(
        "unconditional truncation",
        "11",
        "core/replication.py",
        "        if log.round(round_.index).digest == round_.digest:\n            return VoteResult.YES\n",
        "        if round_.index <= log.decided:\n            return VoteResult.YES\n",
        (BALLOTS,),
    ),
    Mutant(
        "decided rounds cut",
        "12",
        "core/log.py",
        "        assert index >= self.decided, f",
        "        self.decided = min(self.decided, index)\n        assert True, f",
        (LOG, BALLOTS),
    ),
    Mutant(
        "decided is the leader's",
        "13",
        "core/replication.py",
        "decided = min(ballot.decided, confirmed)",
        "decided = min(ballot.decided, log.last.index)",
        (BALLOTS,),
    ),
    Mutant(
        "durable is an index alone",
        "15",
        "core/replication.py",
        "if core.log.round(index).term != persisted.term:",
        "if False:",
        (BALLOTS,),
    ),
    Mutant(
        "terms compared for digests",
        "16",
        "core/replication.py",
        "log.round(ballot.prev_index).digest != ballot.prev_digest",
        "log.round(ballot.prev_index).term != ballot.prev_term",
        (BALLOTS,),
    ),
    Mutant(
        "parent not checked",
        "16",
        "core/rounds.py",
        "if round_.parent != last.digest or round_.term < last.term:",
        "if round_.term < last.term:",
        (ROUNDS, BALLOTS),
    ),
    Mutant(
        "decided hint trusted",
        "23",
        "core/log.py",
        "self.decide(max(self.decided, min(decided, self.last.index)))",
        "self.decide(max(self.decided, decided))",
        (LOG,),
    ),
    Mutant(
        "session table not reverted",
        "34",
        "core/log.py",
        "            self.sessions.revert(removed)\n",
        "",
        (
            LOG,
            ACKS,
        ),
    ),
    Mutant(
        "session table not replicated",
        "34",
        "core/replication.py",
        "        appended.append(round_)\n",
        "        appended.append(round_)\n        log.sessions.revert(round_)\n",
        (ACKS,),
    ),
    Mutant(
        "dedupe by text",
        "35",
        "core/rounds.py",
        "run = list(group)",
        "run = list({message.block: message for message in group}.values())",
        (ACKS,),
    ),
    Mutant(
        "decided messages are proposed again",
        "35",
        "core/rounds.py",
        "last_seq = queue[-1].seq if queue else sessions.last_seq(session)",
        "last_seq = queue[-1].seq if queue else min(sessions.last_seq(session), run[0].seq - 1)",
        (ROUNDS, ACKS),
    ),
    Mutant(
        "gaps allowed in a round",
        "36",
        "core/rounds.py",
        "    if not sessions.continues(round_):\n        return VoteResult.SESSION\n",
        "",
        (ROUNDS, ACKS),
    ),
    Mutant(
        "gaps allowed at the door",
        "36",
        "core/intake.py",
        "        if run[0].seq > last_seq + 1:\n            return list(run)\n",
        "",
        (
            INTAKE,
            ACKS,
        ),
    ),
    Mutant(
        "ack when decided",
        "37",
        "core/turns.py",
        "answerable = min(core.last_in_file, written)",
        "answerable = core.log.decided",
        (ACKS,),
    ),
    Mutant(
        "ack when the leader says written",
        "37",
        "core/turns.py",
        "written = min(core.upto.written, core.log.decided)",
        "written = min(core.upto.written, core.log.last.index)",
        (ACKS,),
    ),
    Mutant(
        "duplicates acked before they are written",
        "37",
        "core/consensus.py",
        "written = min(core.upto.answered, core.log.decided)",
        "written = core.log.last.index",
        (ACKS,),
    ),
    Mutant(
        "a turn acks the whole round",
        "37",
        "core/turns.py",
        "round_, turns[write.last_turn].stop, core.now)",
        "round_, round_.count, core.now)",
        (
            ACKS,
            "tests/scenarios/test_turns.py",
        ),
    ),
    Mutant(
        "control characters let in",
        "38",
        "protocol/blocks.py",
        "if control is not None:",
        "if False:",
        ("tests/unit/node/protocol/test_blocks.py",),
    ),
    Mutant(
        "unsorted rounds accepted",
        "50",
        "core/rounds.py",
        "    if not is_sorted(round_):\n        return VoteResult.UNSORTED\n",
        "",
        (ROUNDS, ACKS),
    ),
    Mutant(
        "session order broken by the sort",
        "36",
        "core/rounds.py",
        "if previous is not None and run[0] < previous:\n            run = []\n        elif not _is_ascending(run):",
        "if False:",
        (ROUNDS,),
    ),
    Mutant("offset not checked", "39", "core/rounds.py", "if round_.offset != last.end:", "if False:", (ROUNDS,)),
    Mutant(
        "nothing forwarded again to a new leader",
        "69",
        "core/election.py",
        "        core.intake.forward_again(core.now)\n",
        "",
        (
            ACKS,
            LIVENESS,
        ),
    ),
    Mutant(
        "hello answered from what the node happens to know",
        "57",
        "core/consensus.py",
        "    core.reads.waiting.append(ReadQuery(item.client, item.session, [], core.now))\n",
        "    core.reads.confirmed.append((0, [ReadQuery(item.client, item.session, [], core.now)]))\n",
        (READS,),
    ),
    Mutant(
        "a read index without a majority",
        "57",
        "core/reads.py",
        "read.confirmation > confirmed or ",
        "",
        (READS,),
    ),
    Mutant(
        "any message under a decided number is a duplicate",
        "58",
        "core/search.py",
        "if not is_same_message(self.messages[seq - self.first].block, block):",
        "if False:",
        (
            INTAKE,
            ACKS,
        ),
    ),
    Mutant(
        "whoever waits for a number is answered with it",
        "58",
        "core/settlement.py",
        "if are_adjacent and round_.encoded.startswith(joined, position):",
        "if True:",
        (INTAKE, ACKS),
    ),
    Mutant(
        "sessions forgotten",
        "65",
        "core/sessions.py",
        "self._idle.store(session, last_seq, last_round)",
        "pass",
        (SESSIONS,),
    ),
    Mutant(
        "a node names the end of the log without asking the leader",
        "113",
        "core/reads.py",
        "    leader = core.role.leader\n",
        "    leader = core.role.leader\n"
        "    ends = [query for query in reads.waiting if query.session == LOG_END and not query.messages]\n"
        "    reads.confirmed.append((0, ends))\n",
        (READS,),
    ),
    Mutant(
        "decided rounds are read before they are written",
        "113",
        "core/reads.py",
        "core.log.round(min(core.upto.answered, core.last_in_file)).end",
        "core.log.round(core.log.decided).end",
        (READS,),
    ),
    Mutant(
        "a single message is not compared with the log",
        "58",
        "core/settlement.py",
        "if not round_.encoded.startswith(block, position):",
        "if False:",
        ("tests/unit/node/core/test_intake.py", "tests/scenarios/test_sessions_and_acks.py"),
    ),
)
