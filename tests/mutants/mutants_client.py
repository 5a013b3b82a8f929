"""Mutants for the client library: each call has its own line in the file (invariant 58), and new credentials are used (120)."""

from tests.mutants.mutant import Mutant

WRITERS = "tests/simulation/test_writers.py"
SESSION = "tests/unit/node/client/test_session.py"
BEHAVIORS = "tests/component/node/client/test_log_behaviors.py"
CREDENTIALS = "tests/component/node/client/test_log_credentials.py"
RESTARTS = "tests/component/node/client/test_log_restarts.py"
INTAKE = "tests/unit/node/core/test_intake.py"

MUTANTS = (
    Mutant(
        "an equal text of another writer counts as a retry",
        "58",
        "protocol/blocks.py",
        "    if type(block) is TimedBlock:\n",
        "    if False:\n",
        (WRITERS, INTAKE),
    ),
    Mutant(
        "a writer keeps a session that another one has taken over",
        "58",
        "net/clients/json_protocol.py",
        "            owner._lost_session = session\n",
        "",
        (WRITERS,),
    ),
    Mutant(
        "a session is taken from a writer that waits for an answer",
        "58",
        "net/clients/json_protocol.py",
        "if owner._writer != writer and owner.is_waiting():",
        "if False:",
        ("tests/unit/node/net/test_json_protocol.py",),
    ),
    Mutant(
        "a writer changes its name while messages are in flight",
        "58",
        "client/session.py",
        "        if self._is_name_shared and self._invoked == self.acked_seq:\n            self.rename()\n            return\n",
        "        if self._is_name_shared:\n            self.rename()\n            return\n",
        (SESSION,),
    ),
    Mutant(
        "a message that lost its number is dropped",
        "58",
        "client/session.py",
        "        self.pending.extendleft(reversed(self._displaced))\n",
        "",
        (WRITERS,),
    ),
    Mutant(
        "a refused copy counts for the earlier copies too",
        "58",
        "client/session.py",
        'is_certain = code == "conflict" or first > link.resent_seq',
        "is_certain = True",
        (SESSION,),
    ),
    Mutant(
        "a writer hears of a conflict before the number is decided",
        "58",
        "core/intake.py",
        "elif type(message.block) is TimedBlock:",
        "elif False:",
        (INTAKE,),
    ),
    Mutant(
        "send writes without an identity",
        "58",
        "load/sender.py",
        "writer=writer, follows_leader=False",
        "follows_leader=False",
        (f"{BEHAVIORS}::test_invariant_58_overlapping_writers_of_one_name_and_text_get_a_line_each",),
    ),
    Mutant(
        "a numbered message that this run has not sent counts as not written",
        "58",
        "../votesync/log.py",
        "(seq := message.number or message.seq)",
        "(seq := message.seq)",
        (f"{RESTARTS}::test_without_an_answer_the_outcome_is_unknown_since_an_earlier_run_may_have_written_it",),
    ),
    Mutant(
        "a call fails for its credentials before they are looked up again",
        "120",
        "client/writer.py",
        "            if call.was_refused:\n",
        "            if True:\n",
        (f"{CREDENTIALS}::test_invariant_120_the_first_call_after_the_file_has_changed_is_written",),
    ),
)
