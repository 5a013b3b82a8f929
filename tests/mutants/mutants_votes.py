"""Invariants 1 to 8, 18, 21 and 29 to 31, 48, 49 and 66 switched off: terms, votes, elections, time."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

VOTES = "tests/scenarios/test_terms_and_votes.py"
LIVENESS = "tests/scenarios/test_liveness.py"
TIME = "tests/scenarios/test_time.py"
EFFECTS = "tests/scenarios/test_effects.py"
QUORUM = "tests/unit/node/core/test_quorum.py"
READ_INDEX = "tests/scenarios/test_read_index.py"
SLOW_DISKS = "tests/scenarios/test_slow_disks.py"

MUTANTS = (
    Mutant(
        "vote not saved",
        "1",
        "core/election.py",
        "core.voted_for = sender\n            core.save_hard_state()",
        "core.voted_for = sender",
        (VOTES,),
    ),
    Mutant(
        "own vote not saved",
        "1",
        "core/election.py",
        "core.voted_for = core.me\n        core.save_hard_state()",
        "core.voted_for = core.me",
        (VOTES,),
    ),
    Mutant(
        "term not saved",
        "1",
        "core/election.py",
        "core.voted_for = None\n        core.save_hard_state()",
        "core.voted_for = None",
        (VOTES,),
    ),
    Mutant(
        "term said before it is saved",
        "1",
        "effects.py",
        "        state_us = self._save_state(output.hard_states[-1]) if output.hard_states else 0\n        if output.early:",
        "        self._send(output.early)\n"
        "        state_us = self._save_state(output.hard_states[-1]) if output.hard_states else 0\n"
        "        if False:",
        (EFFECTS,),
    ),
    Mutant(
        "vote said before the journal has it",
        "1",
        "effects.py",
        "            self._driver.flush()  #",
        "            self._send(output.replies)\n            output.replies.clear()\n            self._driver.flush()  #",
        (EFFECTS,),
    ),
    Mutant(
        "stepping down clears the vote",
        "2",
        "core/election.py",
        "    if not isinstance(role, Follower):\n",
        "    if not isinstance(role, Follower):\n        core.voted_for = None\n",
        (VOTES,),
    ),
    Mutant("two votes a term", "2", "core/election.py", "        and core.voted_for in (None, sender)\n", "", (VOTES,)),
    Mutant(
        "vote for a candidate behind",
        "3",
        "core/election.py",
        "return (request.last_term, request.last_index) >= (last.term, last.index)",
        "return True",
        (VOTES,),
    ),
    Mutant(
        "index before term",
        "3",
        "core/election.py",
        "return (request.last_term, request.last_index) >= (last.term, last.index)",
        "return (request.last_index, request.last_term) >= (last.index, last.term)",
        (VOTES,),
    ),
    Mutant(
        "doubles counted",
        "4",
        "core/quorum.py",
        "self.granted.add(voter)",
        "self.granted.add(voter if voter not in self.granted else -len(self.granted) - 1)",
        (QUORUM, VOTES),
    ),
    Mutant("non-voters counted", "4", "core/quorum.py", "if voter in self._voters:", "if True:", (QUORUM,)),
    Mutant(
        "unknown peers heard",
        "4",
        "core/consensus.py",
        " or sender not in core.links.known_nodes:",
        ":",
        (VOTES,),
    ),
    Mutant("old votes counted", "4", "core/election.py", " and reply.requested_term == term", "", (VOTES,)),
    Mutant(
        "answers to a question counted as votes",
        "4",
        "core/election.py",
        "    if tally is not None and reply.requested_term",
        "    tally = role.pre_votes or role.votes\n"
        "    term = core.term + role.pre\n"
        "    if tally is not None and reply.requested_term",
        (VOTES,),
    ),
    Mutant(
        "lower terms accepted", "6", "core/consensus.py", "elif message.term < core.term:", "elif message.term < 0:", (VOTES,)
    ),
    Mutant(
        "stale leader not answered",
        "6, 31",
        "core/consensus.py",
        "core.out.replies.append((sender, Vote(core.term, message.request, 0, VoteResult.STALE_TERM, core.identity.journal)))",
        "return",
        (VOTES, LIVENESS),
    ),
    Mutant(
        "higher terms not followed",
        "6",
        "core/consensus.py",
        "        if message.term > core.term:\n            election.become_follower(",
        "        if message.term > core.term + 99:\n            election.become_follower(",
        (VOTES,),
    ),
    Mutant(
        "every question puts the election off",
        "7",
        "core/election.py",
        "    if request.pre:\n",
        "    if isinstance(core.role, Follower):\n"
        "        core.role.deadline = core.new_election_deadline()\n"
        "    if request.pre:\n",
        (VOTES, LIVENESS),
    ),
    Mutant(
        "own copy counted before it is durable",
        "8",
        "core/replication.py",
        "core.out.rounds.append(round_)\n    leader.proposals",
        "core.out.rounds.append(round_)\n    core.upto.persisted = round_.index\n    leader.proposals",
        (VOTES,),
    ),
    Mutant("all instead of a majority", "18", "core/quorum.py", "return nodes // 2 + 1", "return nodes", (QUORUM,)),
    Mutant("half is a majority", "18", "core/quorum.py", "return nodes // 2 + 1", "return (nodes + 1) // 2", (QUORUM,)),
    Mutant(
        "half has reached it",
        "18",
        "core/quorum.py",
        "ordered[(len(ordered) - 1) // 2]",
        "ordered[len(ordered) // 2]",
        (QUORUM,),
    ),
    Mutant(
        "majority of the live links",
        "18",
        "core/replication.py",
        "leader.peers.values() if peer.is_voter]",
        "leader.peers.values() if peer.up]",
        ("tests/scenarios/test_rounds_and_ballots.py",),
    ),
    Mutant(
        "recovering node votes",
        "21",
        "core/election.py",
        "        and _is_up_to_date(core, request)\n        and not core.recovering\n",
        "        and _is_up_to_date(core, request)\n",
        (VOTES,),
    ),
    Mutant("recovering node stands", "21", "core/election.py", "    if core.recovering or ", "    if ", (VOTES,)),
    Mutant(
        "recovered too early",
        "21",
        "core/replication.py",
        "if index and core.log.round(index).term == core.term:",
        "if index:",
        (VOTES,),
    ),
    Mutant(
        "recovered before it is durable",
        "21",
        "core/replication.py",
        "if core.recovering and confirmed <= core.upto.persisted:",
        "if core.recovering:",
        (VOTES,),
    ),
    Mutant(
        "asking takes the term",
        "29",
        "core/election.py",
        "    if not pre:\n        core.term",
        "    if True:\n        core.term",
        (LIVENESS,),
    ),
    Mutant(
        "being asked takes the term",
        "29",
        "core/election.py",
        "    if request.pre:\n",
        '    if request.pre:\n        become_follower(core, max(core.term, request.term - 1), None, "asked")\n',
        (VOTES, LIVENESS),
    ),
    Mutant(
        "no PreVote", "29", "core/election.py", "    campaign(core, pre=True)\n", "    campaign(core, pre=False)\n", (LIVENESS,)
    ),
    Mutant(
        "no CheckQuorum", "30", "core/consensus.py", "if not replication.check_quorum(core, role):", "if False:", (LIVENESS,)
    ),
    Mutant(
        "CheckQuorum counts links",
        "30",
        "core/members.py",
        "leader.peers[node].heard_at >= cutoff",
        "leader.peers[node].up",
        (LIVENESS,),
    ),
    Mutant(
        "no stickiness",
        "31",
        "core/election.py",
        "if request.term > core.term and _leader_is_heard(core) and not request.handover:",
        "if False:",
        (LIVENESS,),
    ),
    Mutant(
        "a leader is unseated by a request",
        "31",
        "core/election.py",
        "    if isinstance(role, Leader):\n        return True\n    return isinstance(role, Follower)",
        "    return isinstance(role, Follower)",
        (LIVENESS,),
    ),
    Mutant("time steps back", "48", "core/consensus.py", "core.now = max(core.now, now)", "core.now = now", (TIME,)),
    Mutant(
        "timers before the inputs",
        "49",
        "core/consensus.py",
        "        for item in inputs:\n            _HANDLERS",
        "        _time_out(core)\n        for item in inputs:\n            _HANDLERS",
        (TIME,),
    ),
    Mutant(
        "one deadline for all",
        "D",
        "core/state.py",
        "return self.now + self.random_int(self.timing.election_min, self.timing.election_max)",
        "return self.now + self.timing.election_min",
        (LIVENESS,),
    ),
    Mutant(
        "leadership confirmed by older answers",
        "57",
        "core/state.py",
        "        self.confirmation_wanted = self.request + 1\n",
        "        self.confirmation_wanted = self.request\n",
        (READ_INDEX,),
    ),
    Mutant(
        "leadership confirmed by itself",
        "57",
        "core/replication.py",
        "    progress.answered_request = max(progress.answered_request, vote.request)\n",
        "    progress.answered_request = leader.request + 1\n",
        (READ_INDEX,),
    ),
    Mutant(
        "timers run while the disk is at work",
        "66",
        "core/replication.py",
        "core.election.slack = 2 * min(persisted.waited, MAX_DISK_WAIT)",
        "core.election.slack = 0",
        (SLOW_DISKS,),
    ),
    Mutant(
        "late votes are thrown away",
        "66",
        "core/election.py",
        "            role.votes = core.role.votes\n",
        "",
        (SLOW_DISKS,),
    ),
    Mutant(
        "a voter encourages the next term",
        "66",
        "core/election.py",
        "not _is_recent(core, core.election.voted_at)",
        "True",
        (SLOW_DISKS,),
    ),
)
