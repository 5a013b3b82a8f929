"""Members change one at a time, through the log (invariants 75 to 83)."""

import pytest

from node_runtime.core.members import is_single_change, rejection_reason, revoked_keys_in_effect
from node_runtime.core.state import MemberChange
from node_runtime.core.steps import AddMember, HandOver, LinkBusy, RemoveMember
from node_runtime.protocol.messages import (
    ANY_JOURNAL,
    Ballot,
    Grant,
    HardState,
    Invite,
    Member,
    PeerMessage,
    TimeoutNow,
    Vote,
    VoteReply,
    VoteRequest,
    VoteResult,
)
from node_runtime.protocol.round_codec import decode_round, encode_member_round
from node_runtime.status import check_health
from tests.scenarios.harness import Group, Peer, step
from tests.support.node_builders import make_message


def member(node_id: int, *, voter: bool = True, journal: bytes | None = None) -> Member:
    return Member(node_id, bytes([node_id + 1]) * 16 if journal is None else journal, voter)


def group(nodes: int = 5, first: int = 3) -> Group:
    """Node 0 leads the first members, and their journals are named; the others wait."""
    made = Group(nodes, first=first)
    made.elect()
    return made


def add(made: Group, node_id: int, leader: int = 0) -> None:
    """A node joins and becomes a voter."""
    made.peers[leader].feed(AddMember(node_id, f"node:{node_id}"))
    made.advance(2000)
    assert node_id in made.peers[leader].state.voters


def without(*nodes: int) -> object:
    """Drop everything that these nodes say or are told."""
    return lambda sender, receiver, message: sender in nodes or receiver in nodes


def test_a_cluster_grows_and_shrinks_and_all_know_it():
    made = group()
    add(made, 3)
    add(made, 4)
    made.submit(4, make_message("a", 1, 1, 4))
    made.advance(500)
    assert made.peers[4].acks
    made.peers[0].feed(RemoveMember(1))
    made.advance(2000)
    assert {peer.state.voters for peer in made.peers} == {(0, 2, 3, 4)}, "the one that was removed is told too"


def test_invariant_75_a_node_that_is_only_invited_votes_for_nobody():
    guest = group().peers[3]
    step(guest, (0, Invite(1, (member(0), member(1), member(2), member(3)))))
    ((_, reply),) = step(guest, (1, VoteRequest(9, 9, 9, False))).early
    assert not reply.granted


def test_invariant_75_a_node_that_is_no_first_member_is_silent_until_it_is_invited():
    made = group()
    outsider = made.peers[3]
    last = made.peers[0].state.log.last
    requests: list[PeerMessage] = [VoteRequest(9, 9, 9, False), Ballot(9, 1, 0, 0, bytes(16), 0, 0, 0, (last,))]
    for request in requests:
        out = step(outsider, (1, request))
        assert (out.early, out.replies, out.rounds, outsider.state.term) == ([], [], [], 0)
    made.advance(5000)
    assert not any(sender == 3 for sender, _, _ in made.sent), "it stands for no election either"


def test_invariant_75_a_new_node_elects_nobody_before_its_log_names_it():
    """Node 2 was away when it was removed. With the new node 1 it would be two of three, while node 0 is one of one."""
    made = group(4)
    made.drop = without(2)
    for node_id in (2, 1):
        made.peers[0].feed(RemoveMember(node_id))
        made.advance(2000)
    assert made.peers[0].state.voters == (0,)
    new = made.restart(1, hard=made.peers[3].hard, journal=(), decided=0, synced=0)  # as empty as node 3
    new.state.identity.is_new, new.state.identity.journal = True, b"another journal!"
    step(new, (0, Invite(made.peers[0].state.term, (Member(1, ANY_JOURNAL, False, "node:1"),))))
    made.drop = without(0)
    made.advance(3000)
    assert made.leaders == [0]


def test_invariant_76_a_removed_journal_never_returns():
    made = group()
    add(made, 3)
    made.peers[0].feed(RemoveMember(3))
    made.advance(2000)
    made.peers[0].feed(AddMember(3, "node:3"))
    made.advance(2000)
    assert 3 not in [each.node_id for each in made.peers[0].state.members]


def test_invariant_21_a_new_member_whose_journal_lost_the_list_is_let_in_again():
    made = group(4)
    add(made, 3)
    damaged = HardState(made.peers[3].state.term + 1, None, recovering=True)
    made.restart(3, hard=damaged, journal=(), decided=0, synced=0)
    made.advance(5000)
    assert not made.peers[3].state.recovering


def test_invariant_76_a_node_whose_list_was_cut_off_can_still_join():
    made = group(4)
    made.drop = lambda sender, receiver, message: (sender in (1, 2)) != (receiver in (1, 2))
    made.peers[0].feed(AddMember(3, "node:3"))
    made.advance(200)
    assert made.peers[3].state.log.members_round > made.peers[3].state.log.decided
    made.advance(3000)
    made.drop = lambda sender, receiver, message: False
    made.advance(2000)
    assert 3 not in made.peers[0].state.peers
    add(made, 3, leader=made.leaders[-1])


def test_invariant_76_votes_of_another_journal_with_the_same_node_id_do_not_count():
    made = group(4)
    add(made, 3)
    made.drop = lambda sender, receiver, message: True
    leader = made.peers[0]
    made.submit(0, make_message("a", 1, 1, 0))
    made.advance(20)
    last, term = leader.state.log.last.index, leader.state.term
    other = b"another journal!"
    step(leader, *[(node, Vote(term, leader.leader_state.request, last, VoteResult.YES, other)) for node in (1, 2, 3)])
    assert leader.state.log.decided < last
    standing = made.peers[1]
    standing.set_election_deadline(made.now)
    standing.feed()
    step(standing, *[(node, VoteReply(term, term + 1, True, True, other)) for node in (0, 2, 3)])
    assert standing.state.term == term


def test_invariant_77_a_list_counts_when_it_is_appended_and_no_longer_when_it_is_cut_off():
    made = group(4)
    made.drop = without(0)
    made.peers[0].leader_state.change = MemberChange(2, None)
    made.peers[0].feed()
    assert len(made.peers[0].state.voters) == 2, "the old leader alone has the list, and goes by it"
    made.advance(3000)
    assert made.leaders[-1] != 0
    made.drop = lambda sender, receiver, message: False
    made.advance(2000)
    assert len(made.peers[0].state.log.members) == len(made.peers[0].state.voters) == 3


@pytest.mark.parametrize("second", [MemberChange(0, None), MemberChange(4, "node:4", bytes(range(16)))], ids=["remove", "add"])
@pytest.mark.parametrize(
    "first", [MemberChange(1, None), MemberChange(5, "node:5", bytes(range(1, 17)))], ids=["remove", "add"]
)
def test_invariant_78_two_leaders_of_different_terms_never_change_the_same_list(first, second):
    """The mistake that was found in Raft's single-server changes in 2015: each builds on a list the other one has left."""
    made = group(6, first=4)
    made.advance(100)
    old = made.peers[0]
    made.drop = without(0)
    old.leader_state.change = first
    old.feed()
    assert len(old.state.log.member_lists) == 2, "it has decided a round of its term, so it may"
    new = made.peers[1]
    made.drop = lambda sender, receiver, message: sender == 0 or receiver == 0 or isinstance(message, Ballot)
    new.set_election_deadline(made.now)
    for peer in (made.peers[2], made.peers[3]):
        peer.set_election_deadline(made.now + 10**9)
    new.feed()
    made.deliver()
    new.leader_state.change = second
    new.feed()
    assert len(new.state.log.member_lists) == 1, "nothing of its own term is decided yet"


def test_invariant_78_nothing_else_is_proposed_until_a_list_is_decided():
    made = group(4)
    made.drop = lambda sender, receiver, message: isinstance(message, Vote)
    made.peers[0].leader_state.change = MemberChange(3, "node:3", bytes([4]) * 16)
    made.peers[0].feed()
    listed = made.peers[0].state.log.members_round
    made.submit(0, make_message("a", 1, 1, 0))
    made.advance(100)
    assert made.peers[0].state.log.last.index == listed > made.peers[0].state.log.decided
    assert rejection_reason(made.peers[0].state, RemoveMember(1)) == "another membership change is in progress"


def test_invariant_79_a_list_that_is_more_than_one_voter_away_is_refused():
    made = group(5)
    follower, leader = made.peers[1], made.peers[0].state
    for members, reason in ((range(5), VoteResult.MEMBERS), (range(4), VoteResult.YES)):
        round_ = encode_member_round(leader.log.last, leader.term, tuple(map(member, members)))
        assert decode_round(round_.encoded) == round_
        last = leader.log.last
        ballot = Ballot(leader.term, 99, last.index, last.term, last.digest, 0, 0, 0, (round_,))
        (_, vote), *_ = step(follower, (0, ballot)).replies
        assert isinstance(vote, Vote)
        assert vote.reason is reason


def test_invariant_79_a_voter_is_never_exchanged_in_one_step():
    old = (member(0), member(1), member(2, journal=ANY_JOURNAL))
    assert is_single_change(old, (member(0), member(1), member(2))), "naming a journal changes nobody"
    assert not is_single_change(old, (member(0), member(1, journal=b"x" * 16), member(2)))
    assert not is_single_change(old, (member(0), member(1), member(3)))


def test_invariant_80_a_learner_votes_only_when_it_keeps_up():
    made = group(4)
    made.peers[0].feed(AddMember(3, "node:3"))
    made.advance(200)
    assert 3 in made.peers[0].state.peers
    made.paused = {3}
    made.advance(3000)
    assert 3 not in made.peers[0].state.voters
    made.paused = {1}
    made.submit(0, make_message("a", 1, 1, 0))
    made.advance(100)
    assert made.peers[0].acks, "a learner changes no majority"
    made.advance(2000)
    assert 3 in made.peers[0].state.voters


def test_invariant_80_a_learner_keeps_up_with_rounds_that_are_split_for_each_writer():
    made = group(6, first=5)
    made.peers[0].feed(AddMember(5, "node:5"))
    made.advance(200)
    for seq in range(1, 61):
        made.paused = {5}  # the others are always a little faster
        for node in range(5):
            made.submit(node, *[make_message(f"{node}-{each}", seq, 100 * seq + 5 * each + node, node) for each in range(3)])
        made.advance(15)
        made.paused = set()
        made.advance(15)
    assert 5 in made.peers[0].state.voters


def test_invariant_81_nobody_is_removed_without_whom_there_is_no_majority():
    made = group(3)
    made.paused = {2}
    made.advance(1500)
    assert rejection_reason(made.peers[0].state, RemoveMember(1)) == "removing node 1 would leave no reachable majority"
    assert not rejection_reason(made.peers[0].state, RemoveMember(2)), "a dead one may go"
    assert "is the leader" in rejection_reason(made.peers[0].state, RemoveMember(0))


def test_invariant_17_a_learner_that_is_slow_to_read_holds_up_nobody():
    made = group(2, first=1)
    made.peers[0].feed(AddMember(1, "node:1"))
    made.advance(200)
    assert made.peers[0].state.peers == (1,)
    made.peers[0].feed(LinkBusy(1, True))
    made.submit(0, make_message("a", 1, 1, 0))
    made.advance(200)
    assert made.peers[0].acks


def test_invariant_82_a_voter_that_is_behind_votes_for_a_member_it_does_not_know():
    made = group(5)
    made.drop = without(2)
    add(made, 3)
    add(made, 4)
    made.drop = without(0, 1)
    made.advance(5000)
    assert made.leaders[-1] in (3, 4), "with node 2 they are three of five"
    assert any(isinstance(message, Invite) and receiver == 2 for _, receiver, message in made.sent)


def test_invariant_81_nobody_is_removed_before_the_others_have_caught_up():
    made = group(4)
    made.drop = lambda sender, receiver, message: receiver == 1 and isinstance(message, Ballot) and bool(message.rounds)
    for seq in range(1, 31):
        made.submit(0, make_message("a", seq, seq, 0))
        made.advance(20)
    made.peers[0].feed(RemoveMember(2))
    made.submit(0, make_message("a", 31, 31, 0))
    made.advance(500)
    assert len(made.peers[0].acks) == 31, "clients do not wait for node 1"
    made.drop = lambda sender, receiver, message: False
    made.advance(2000)
    assert made.peers[0].state.voters == (0, 1)


def test_a_turn_of_a_dead_node_that_is_removed_is_written_by_the_leader_at_once():
    made = group(3)
    made.drop = lambda sender, receiver, message: isinstance(message, Grant)
    made.submit(2, make_message("c", 1, 1, 2))
    made.submit(0, make_message("a", 1, 2, 0))
    made.advance(15)
    made.paused = {2}
    made.peers[0].feed(RemoveMember(2))
    made.advance(300)
    assert made.peers[0].state.voters == (0, 1)
    assert made.peers[0].acks


@pytest.mark.parametrize("change", [AddMember(3, "node:3"), RemoveMember(2)])
def test_invariants_80_and_81_members_change_under_load_though_a_disk_is_slow(change):
    """The answers of a node take 100 ms, in which the others decide twenty rounds."""
    made = group(4)
    slow = 3 if isinstance(change, AddMember) else 1
    late: list[tuple[int, tuple[int, int, PeerMessage]]] = []

    def delay(sender, receiver, message):
        late.extend([(made.now + 100_000, (sender, receiver, message))] if sender == slow else [])
        return sender == slow

    made.drop = delay
    for seq in range(1, 201):
        if seq == 20:
            made.peers[0].feed(change)
        for node in (0, 2):
            made.submit(node, *[make_message(f"{node}-{each}", seq, 100 * seq + 5 * each + node, node) for each in range(3)])
        while late and late[0][0] <= made.now:
            made.in_transit.append(late.pop(0)[1])
        made.advance(10)
    assert made.peers[0].state.voters == ((0, 1, 2, 3) if isinstance(change, AddMember) else (0, 1))


def test_invariant_86_the_key_of_a_removed_member_is_expelled_for_good():
    made = group()
    key = b"k" * 32
    made.peers[0].feed(RemoveMember(2, key))
    made.advance(20)
    assert made.peers[2].state.voters == (0, 1), "it is told before it is cut off"
    made.advance(2000)
    assert [revoked_keys_in_effect(peer.state) for peer in made.peers[:3]] == [{key}] * 3
    assert revoked_keys_in_effect(made.restart(1).state) == {key}
    made.peers[0].feed(AddMember(3, "node:3"))
    made.advance(2000)
    assert revoked_keys_in_effect(made.peers[3].state) == {key}, "members that come later know it too"


def test_invariant_86_a_key_is_expelled_only_if_its_removal_is_decided():
    made = group()
    made.drop = without(0)
    made.peers[0].feed(RemoveMember(2, b"k" * 32))
    made.advance(10)
    assert made.peers[0].state.log.revoked_keys
    assert not revoked_keys_in_effect(made.peers[0].state)
    made.advance(3000)
    made.drop = lambda sender, receiver, message: False
    made.advance(2000)
    assert not made.peers[0].state.log.revoked_keys, "another leader cut it off"


def test_invariant_86_a_follower_does_not_expel_a_key_before_it_knows_the_decision():
    made = group()
    made.drop = lambda sender, receiver, message: isinstance(message, Vote)
    made.peers[0].feed(RemoveMember(2, b"k" * 32))
    made.advance(10)
    assert made.peers[1].state.log.revoked_keys
    assert not revoked_keys_in_effect(made.peers[1].state)


def test_invariant_86_a_withdrawn_invitation_expels_the_key_too():
    made = group()
    made.drop = without(3)
    made.peers[0].feed(AddMember(3, "node:3"))
    made.advance(100)
    made.peers[0].feed(RemoveMember(3, b"k" * 32))
    made.advance(2000)
    assert revoked_keys_in_effect(made.peers[1].state) == {b"k" * 32}
    assert made.peers[1].state.voters == (0, 1, 2)


def empty(made: Group, node_id: int) -> Peer:
    """The node's disk is gone without a word: it starts over, as if the cluster had never begun."""
    peer = made.restart(node_id, hard=HardState(), journal=(), decided=0, synced=0)
    peer.state.identity.journal = b"another journal!"
    return peer


def test_invariant_84_the_first_leader_names_the_journals_before_any_message():
    made = group(4)
    made.submit(0, make_message("a", 1, 1, 0))
    made.advance(200)
    log = made.peers[1].state.log
    assert [each.journal for each in log.round(2).members] == [member(node_id).journal for node_id in range(3)]
    assert log.round(3).count == 1


def test_invariant_84_a_node_without_its_disk_elects_nobody():
    """Host 1 is off when 0 and 2 decide. Then 2 loses its disk, and starts with 1 while 0 restarts."""
    made = group(4)
    made.advance(200)
    made.drop = without(1)
    made.submit(0, make_message("a", 1, 1, 0))
    made.advance(200)
    assert made.peers[0].acks
    empty(made, 2)
    made.drop = without(0)
    made.advance(5000)
    assert not made.leaders
    made.drop = lambda sender, receiver, message: False
    made.advance(5000)
    assert made.peers[1].state.log.sessions.last_seq("a") == 1
    healthy, why = check_health(made.peers[2].state)
    assert not healthy
    assert "votesync replace 2" in why


def test_invariant_84_a_node_that_is_late_is_named_when_it_comes():
    made = Group(4, first=3)
    made.drop = without(2)
    made.elect()
    made.advance(200)
    assert made.peers[0].state.log.members[2].journal == ANY_JOURNAL, "nobody waits for a node that is off"
    made.drop = lambda sender, receiver, message: False
    made.advance(200)
    assert ANY_JOURNAL not in [each.journal for each in made.peers[0].state.log.members]


@pytest.mark.parametrize("down", [pytest.param([], id="all nodes run"), pytest.param([2], id="a node is down")])
def test_invariant_84_a_stored_log_without_a_list_gets_one_before_its_next_message(down):
    earlier = Group(3)
    earlier.elect()
    earlier.submit(0, make_message("a", 1, 1, 0))
    earlier.advance(500)
    assert not earlier.peers[0].state.log.members
    made = Group(4, first=3)
    made.file[:] = earlier.file
    for old in earlier.peers:
        made.restart(old.me, hard=old.hard, journal=old.journal, decided=old.state.log.decided)
    made.drop = without(*down)
    leader = made.elect()
    made.submit(0, make_message("a", 2, 2, 0))
    made.advance(500)
    log = leader.state.log
    assert [each.node_id for each in log.members if each.journal == ANY_JOURNAL] == down
    assert [(seq, index > log.members_round > 0) for _, _, seq, index, _ in leader.acks] == [(2, True)]


def test_invariant_88_a_former_member_says_nothing_about_its_successor():
    made = group()
    made.advance(200)
    former = made.peers[1].state.members
    made.peers[0].feed(RemoveMember(2))
    made.advance(500)
    made.peers[0].feed(AddMember(2, "node:new"))
    made.peers[0].leader_state.change = MemberChange(2, "node:new", b"s" * 16)
    made.advance(500)
    out = step(made.peers[1], (2, Invite(1, former)))
    assert [each.journal for each in out.contacts if each.node_id == 2] == [b"s" * 16]
    newer = Member(2, b"n" * 16, True, "node:newer")
    assert newer in step(made.peers[1], (2, Invite(1, (*former[:2], newer)))).contacts


def heir_of(made: Group) -> Peer:
    made.peers[0].feed(HandOver(1))
    made.advance(20)
    return made.peers[1]


def test_invariant_83_a_leader_hands_over_within_a_moment():
    made = group(3)
    heir = heir_of(made)
    assert heir.state.is_ready_leader
    assert heir.state.term == 2


def test_invariant_83_a_leader_goes_on_if_its_successor_does_not_stand():
    made = group(3)
    made.drop = lambda sender, receiver, message: isinstance(message, TimeoutNow)
    assert not heir_of(made).state.is_ready_leader
    made.submit(0, make_message("a", 1, 1, 0))
    made.advance(1000)
    assert made.peers[0].state.is_ready_leader
    assert made.peers[0].acks


def test_invariant_83_a_successor_has_everything_before_it_stands():
    made = group(3)
    made.drop = lambda sender, receiver, message: receiver == 1 and isinstance(message, Ballot) and bool(message.rounds)
    made.submit(0, make_message("a", 1, 1, 0))
    made.advance(20)
    heir = heir_of(made)
    assert not any(isinstance(message, TimeoutNow) for _, _, message in made.sent)
    made.drop = lambda sender, receiver, message: False
    made.advance(300)
    assert heir.state.is_ready_leader
