"""Mutants of who the members are."""

from tests.mutants.mutant import Mutant

MEMBERS = "core/members.py"
TESTS = ("tests/scenarios/test_members.py",)
TWO_LEADERS = ("tests/simulation/test_two_leaders.py",)
LOCAL_ADDRESSES = ("tests/component/node/net/peers/test_local_addresses.py",)

MUTANTS = (
    Mutant(
        "a new node takes part uninvited",
        "75",
        "core/consensus.py",
        "if core.identity.is_new and members.is_uninvited(core):",
        "if False:",
        TESTS,
    ),
    Mutant(
        "a removed journal comes back",
        "76",
        MEMBERS,
        "if _was_listed(core, core.log.decided):",
        "if False:",
        TESTS,
    ),
    Mutant(
        "another journal's votes for a candidate",
        "76",
        "core/election.py",
        " and members.has_expected_journal(core, sender, reply.journal)",
        "",
        TESTS,
    ),
    Mutant(
        "another journal's votes for rounds",
        "76",
        "core/replication.py",
        "    if progress.journal != vote.journal:\n",
        "    if False:\n",
        TESTS,
    ),
    Mutant(
        "a list counts after it was cut off",
        "77",
        "core/log.py",
        "            if removed.members:\n                self.member_lists.pop()\n",
        "",
        TESTS,
    ),
    Mutant(
        "members changed behind undecided rounds",
        "78",
        MEMBERS,
        "if log.decided < log.last.index:",
        "if False:",
        TWO_LEADERS,
    ),
    Mutant(
        "any list accepted", "79", MEMBERS, "    if not is_single_change(core.members, members):\n", "    if False:\n", TESTS
    ),
    Mutant(
        "the majority removed",
        "81",
        MEMBERS,
        "if not has_heard_majority(core, leader, remaining):",
        "if False:",
        TESTS,
    ),
    Mutant(
        "a local node also dials the address in its log",
        "122",
        "net/peers/outbound.py",
        "        return (address,)\n",
        "        return (address, *self.addresses)\n",
        LOCAL_ADDRESSES,
    ),
    Mutant(
        "a local node dials a port that its project has given up",
        "122",
        "net/peers/local_addresses.py",
        'if port in state["ports"].get(name, {}).values():',
        "if True:",
        LOCAL_ADDRESSES,
    ),
)
