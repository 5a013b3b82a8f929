"""Mutants of terms, votes and elections."""

from tests.mutants.mutant import Mutant

VOTES = "tests/scenarios/test_terms_and_votes.py"
LIVENESS = "tests/scenarios/test_liveness.py"
TIME = "tests/scenarios/test_time.py"
EFFECTS = "tests/scenarios/test_effects.py"
QUORUM = "tests/unit/node/core/test_quorum.py"
READ_INDEX = "tests/scenarios/test_read_index.py"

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
    Mutant("two votes a term", "2", "core/election.py", "if core.voted_for not in (None, sender):", "if False:", (VOTES,)),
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
    Mutant("old votes counted", "4", "core/election.py", " and reply.requested_term == term", "", (VOTES,)),
    Mutant(
        "answers to a question counted as votes",
        "4",
        "core/election.py",
        "    if tally is not None and reply.requested_term",
        "    tally = role.pre_votes or role.votes\n"
        "    term = core.term + (role.pre_votes is not None)\n"
        "    if tally is not None and reply.requested_term",
        (VOTES,),
    ),
    Mutant(
        "lower terms accepted", "6", "core/consensus.py", "elif message.term < core.term:", "elif message.term < 0:", (VOTES,)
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
        "majority of the live links",
        "18",
        "core/replication.py",
        "leader.peers.values() if peer.is_voter]",
        "leader.peers.values() if peer.is_voter and peer.is_connected]",
        ("tests/scenarios/test_rounds_and_ballots.py",),
    ),
    Mutant(
        "recovering node votes",
        "21",
        "core/election.py",
        "    if core.recovering:\n",
        "    if core.recovering and request.pre:\n",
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
        "no CheckQuorum", "30", "core/consensus.py", "if not replication.check_quorum(core, role):", "if False:", (LIVENESS,)
    ),
    Mutant("time steps back", "48", "core/consensus.py", "core.now = max(core.now, now)", "core.now = now", (TIME,)),
    Mutant(
        "leadership confirmed by older answers",
        "57",
        "core/state.py",
        "        self.confirmation_wanted = self.request + 1\n",
        "        self.confirmation_wanted = self.request\n",
        (READ_INDEX,),
    ),
)
