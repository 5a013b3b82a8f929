"""Checkpoints and compaction, rule by rule, on the real journal and a simulated disk."""

import errno
import hashlib
import json
from dataclasses import replace
from itertools import count

import pytest

from node_runtime.checkpoints.creation import CheckpointDelta
from node_runtime.core.log import ORIGIN
from node_runtime.core.rounds import build_round
from node_runtime.core.steps import AddMember, Fetched, Received, RemoveMember
from node_runtime.errors import ConfigError, SharedFileError
from node_runtime.protocol.checkpoint import Checkpoint, encode_head, seal
from node_runtime.protocol.messages import FETCH_FILE, LEVEL, Ballot, Fetch, FetchReply, Member, Policy, Vote, VoteResult
from node_runtime.protocol.round_codec import encode_member_round
from node_runtime.startup import open_node
from node_runtime.status import build_status, check_health
from tests.simulation.clients import build_message
from tests.simulation.graphs import add_messages
from tests.simulation.long_lived import CheckpointingWorld, files, restart
from tests.simulation.membership import KEY
from tests.simulation.node_disk import COPY, OUTPUT, NodeDisk, PlannedDeath
from tests.simulation.plan import SECOND
from tests.simulation.rot import flip_first_frame
from tests.support.damaged_copies import harm, running

# --- making them, and starting from them ---


def test_invariant_90_all_nodes_make_the_same_bytes_whenever_they_make_them():
    world = running(5, keep="all", crowd=80)
    late = world.followers[0]
    late.kill()
    world.write(60)
    late.boot()
    world.wait(3 * SECOND)
    contents = [[node.disk.content(name) for name in files(node, ".checkpoint")] for node in world.nodes]
    assert len(contents[0]) == 2
    crossing = [round_.index for round_ in world.truth.rounds if round_.offset // 1024 < round_.end // 1024]
    assert [hashed.last for hashed in late.journal.checkpoints.newest.checkpoint.hashed_ranges()] == crossing
    assert contents[0] == contents[1] == contents[2]
    world.end()


def test_invariant_91_nothing_undecided_gets_into_a_checkpoint():
    world = running(0, window=60)
    leader = world.leader
    before = files(leader, ".checkpoint")
    world.network.lose = lambda link, message: isinstance(message, Ballot) and bool(message.rounds)
    add_messages(world.clients[0], 60)
    world.wait(2 * SECOND)
    assert leader.state.log.last.end > len(world.truth.file) + 1024
    assert files(leader, ".checkpoint") == before


@pytest.mark.parametrize("keep", ["all", "recent"])
def test_invariant_91_a_start_reads_only_the_last_segments_and_knows_every_session(keep):
    world = running(300, keep=keep, crowd=80)
    node = world.nodes[0]
    node.kill()
    node.disk.calls.clear()
    log = open_node(node.config(), NodeDisk(0, node.disk, world.shared, world), lambda: 0)[0].state.log
    assert int(files(node, ".log")[-1][-12:-4]) > 10
    assert len({path for call, path in node.disk.calls if call == "pread" and path.endswith(".log")}) <= 3 + 4 * (keep == "all")
    assert {session: log.sessions.last_seq(session) for session in world.truth.last} == world.truth.last
    assert (len(log.sessions), log.member_lists) == (81, world.truth.lists)


def test_invariant_91_damage_in_a_checkpoint_is_not_passed_on_to_the_next():
    world = running(keep="all")
    node = world.nodes[0]
    newest = node.journal.checkpoints.newest
    node.disk.flip(newest.path, newest.sessions.start)
    world.write(40)
    world.until(lambda: not node.state.damage)
    assert node.state.counters["repaired_checkpoint"] == 1
    assert node.journal.checkpoints.newest.round.index > newest.round.index
    world.end()


@pytest.mark.parametrize("keep", ["all", "recent"])
@pytest.mark.parametrize("ending", [".checkpoint", ".index", ".base"])
@pytest.mark.parametrize("is_removed", [False, True])
def test_invariant_92_a_damaged_checkpoint_costs_time_and_nothing_else(keep, ending, is_removed):
    world = running(keep=keep)
    node = world.followers[0]
    node.kill()
    is_all_lost = node.rot = keep == "recent" and ending != ".checkpoint"
    for name in files(node, ending):
        node.disk.mount().unlink(name) if is_removed else node.disk.flip(name, len(node.disk.content(name)) - 40)
    node.boot()
    assert node.state.recovering == is_all_lost
    world.write(20)
    world.end()
    assert not node.state.recovering


def test_invariant_21_damage_before_a_checkpoint_is_repaired_once_it_is_read():
    world = running(keep="all")
    node = world.followers[0]
    node.kill()
    flip_first_frame(node)
    restart(node)
    assert node.state.recovering
    world.end()


def test_a_shared_file_that_was_changed_before_a_checkpoint_is_refused_by_the_byte():
    world = running(keep="all", copies=False)
    world.write(1)
    world.shared.flip(OUTPUT, 1500)
    with pytest.raises(SharedFileError, match="at byte 1500:"):
        restart(world.nodes[0])


def test_without_room_for_a_checkpoint_a_node_goes_on_and_makes_it_later():
    world = running(0)
    node = world.leader
    node.disk.fail("pwrite", errno.ENOSPC, times=1 << 30, path="made.tmp")
    world.write(60)
    assert (node.starts, files(node, ".base")) == (1, [])
    assert any("checkpoint_delayed" in line for line in world.lines)
    node.disk.faults.clear()
    world.until(lambda: files(node, ".base"))


def test_terms_ascend_in_the_vote_log_of_a_leader_that_steps_down_while_it_makes_a_checkpoint():
    world = running(0)
    leader = world.leader
    term = leader.state.term
    add_messages(world.clients[0], 30)
    world.until(lambda: files(leader, "made.tmp"))
    world.lines.clear()
    leader.receive(world.followers[0].id, Vote(term + 1, 0, 0, VoteResult.STALE_TERM))
    leader.pump()
    events = [json.loads(line.split(" ", 2)[2]) for line in world.lines]
    assert [(event["event"], event["term"]) for event in events] == [("step_down", term), ("checkpoint", term + 1)]


# --- forgetting ---


def test_invariant_93_nothing_is_forgotten_unless_the_operator_asks():
    world = running(keep="all")
    assert all(files(node, ".log")[0].endswith("/00000001.log") and not node.state.log.level for node in world.nodes)
    assert world.nodes[0].disk.content("/data/state")[4] == 2, "released versions can still open it"
    world = running()
    node = world.nodes[0]
    world.plan, base = replace(world.plan, keep="all"), files(node, ".base")
    restart(node)
    world.write(60)
    assert files(node, ".base") == base


def test_invariant_93_the_journal_stays_small():
    world = running(300)
    for node in world.nodes:
        assert len(files(node, ".log")) <= 3
        assert [len(files(node, ending)) for ending in (".base", ".checkpoint", ".index")] == [1, 1, 2]
    world.end()


def test_invariant_93_a_compacted_journal_cannot_serve_a_shared_file():
    world = running()
    world.plan = replace(world.plan, keep="all", copies=False)
    with pytest.raises(ConfigError, match="this journal is compacted"):
        restart(world.nodes[0])


def test_invariant_93_a_leader_keeps_what_a_member_is_about_to_need_but_not_for_ever():
    world = running(0)
    leader, slow = world.leader, world.followers[-1]
    world.network.lose = lambda link, message: (
        link[1] == slow.id and (isinstance(message, FetchReply) or getattr(message, "rounds", ()))
    )
    world.write(60)
    assert leader.state.log.base.index <= slow.state.log.last.index
    world.write(250)
    assert leader.state.log.base.index > slow.state.log.last.index


def test_invariant_96_the_level_waits_for_every_member():
    world = CheckpointingWorld()
    old = world.nodes[2]
    old.level, old.is_dead = 0, True
    world.write(0)
    old.is_dead = False
    old.boot()
    world.write(60)
    status = build_status(world.leader.state, {})
    assert (status["level"], status["level_waits_for"], status["compacted"]) == (0, [2], 0)
    old.level = LEVEL
    old.kill()
    world.after(SECOND, old.boot)
    world.until(lambda: all(files(node, ".base") for node in world.nodes))
    assert old.disk.content("/data/state")[4] == 3, "released versions refuse it"


# --- catching up ---


def test_invariant_94_a_node_that_was_away_fetches_only_what_it_lacks_and_spares_the_leader():
    world = running()
    world.write(1)
    away, other = world.followers
    had, requests = world.file_size(away.id), []
    world.leave_behind(away)
    world.network.lose = lambda link, message: isinstance(message, Fetch) and requests.append((link[1], message))
    away.boot()
    world.end()
    assert {source for source, _ in requests} == {other.id}
    assert min(fetch.offset for _, fetch in requests if fetch.size and fetch.checkpoint == FETCH_FILE) > had - 3000


@pytest.mark.parametrize("trouble", ["file", "checkpoint", "silence"])
def test_invariant_94_what_one_node_cannot_deliver_comes_from_another(trouble):
    world = running(0)
    away, other = world.followers
    world.leave_behind(away)
    world.wait(2 * SECOND)
    if trouble == "file":
        harm(other, 1500)
    elif trouble == "checkpoint":
        newest = other.journal.checkpoints.newest
        other.disk.flip(newest.path, newest.sessions.start)
    lost = FetchReply if trouble == "silence" else Fetch  # or else it would repair itself
    world.network.lose = lambda link, message: link[0] == other.id and isinstance(message, lost)
    away.boot()
    world.until(lambda: world.content(away.id) == world.truth.file)
    world.network.lose = None
    world.end()


def test_invariant_95_a_new_member_joins_from_a_checkpoint_and_knows_who_was_expelled():
    world = running(nodes=4, spares=1)
    world.leader.enqueue_input(RemoveMember(world.followers[-1].id, KEY))
    world.write(60)
    world.until(lambda: world.leader.state.log.base.index > world.leader.state.log.members_round)
    world.leader.enqueue_input(AddMember(4, "node:4"))
    world.write(60)
    new = world.nodes[4].state
    assert 4 in new.voters
    assert world.totals.happened["installed"]
    assert (new.log.member_lists, [key for _, key in new.log.revoked_keys], new.log.level) == (world.truth.lists, [KEY], 1)
    world.end()


def test_invariant_95_a_checkpoint_replaces_an_undecided_list_of_members():
    world = running(0)
    away, other = world.followers
    state = away.state
    last = state.log.last
    stray = encode_member_round(last, state.term, (*state.members, Member(7, b"7" * 16, False)))
    away.core.step(
        away.ticks(), [Received(world.leader.id, Ballot(state.term, 0, last.index, last.term, last.digest, 0, 0, 0, (stray,)))]
    )
    core, vote = away.core, (state.term, state.voted_for)
    assert 7 in state.peers
    world.leave_behind(away)
    newest = other.journal.checkpoints.newest
    assert core.step(0, [Fetched(newest.checkpoint, other.journal.read_sessions(newest), other.id)]).install
    assert (state.log.member_lists, state.log.last.digest) == (world.truth.lists, newest.round.digest)
    assert (state.term, state.voted_for) == vote


@pytest.mark.parametrize("is_decided", [True, False])
def test_invariant_95_a_checkpoint_never_replaces_a_log_that_has_its_round(is_decided):
    world = running()
    node = world.followers[0]
    checkpoint = node.journal.checkpoints.newest.checkpoint
    if is_decided:
        world.write(60)
    else:
        node.state.log.decided = checkpoint.round.index - 1
    last = node.state.log.last
    assert not node.core.step(0, [Fetched(checkpoint, (), 0)]).install
    assert node.state.log.last is last


def test_invariant_95_a_node_that_is_recovering_does_not_vote_because_of_an_old_checkpoint():
    world = running()
    node = world.followers[0]
    node.kill()
    node.rot = 1
    for name in files(node, ".index"):
        node.disk.flip(name, 9)
    node.boot()
    world.until(lambda: node.state.log.base.index)
    assert node.state.recovering
    world.end()


def test_a_client_that_waits_at_a_node_which_catches_up_is_answered():
    world = running(0, clients=2)
    away = world.followers[-1]
    away.kill()
    world.write(1, client=1)
    world.write(60)
    world.wait(10 * SECOND)
    away.boot()
    answers = world.repeat(away, "c1", [6])
    world.until(lambda: answers)
    assert answers == [(6, None, None)]


@pytest.mark.parametrize("loses_power", [True, pytest.param(False, marks=pytest.mark.long)])
@pytest.mark.parametrize(
    "call",
    [
        "rename",
        *(pytest.param(call, marks=pytest.mark.long) for call in ("pwrite", "fdatasync", "fsync_dir", "truncate", "unlink")),
    ],
)
def test_invariant_92_a_node_may_die_at_every_write_of_a_transfer_a_checkpoint_and_a_compaction(call, loses_power):
    for number in count():
        world = running(0)
        node = world.followers[-1]
        world.leave_behind(node)
        node.boot()
        node.storage.planned_death = PlannedDeath(call, number // 2, ("before", "after")[number % 2])
        world.after(SECOND, lambda world=world: add_messages(world.clients[0], 30))
        world.until(lambda node=node, end=world.now + 4 * SECOND: node.core is None or node.world.now > end)
        if node.core is not None:
            break
        if loses_power:
            node.crash()
        world.write(10)
        world.end()
        node.crash()
        node.boot()
        world.end()
    assert number > 6
    assert world.totals.happened["installed"] == 1
    assert any(f' {node.id} {{"event": "compacted"' in line for line in world.lines)


# --- the file is all that is left ---


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("damage", ["changed", "cut", "removed"])
def test_invariant_97_the_old_part_of_a_copy_is_repaired_from_the_other_copies(damage, role, is_running):
    world = running()
    node = world.leader if role == "leader" else world.followers[0]
    harm(node, 1500)
    if damage == "cut":
        del world.file_of(node.id).seen[1400:]
    elif damage == "removed":
        node.disk.mount().unlink(COPY)
    if not is_running:
        restart(node)
    world.write(10)
    world.end()


def test_invariant_97_a_node_says_what_it_lacks_if_no_other_copy_has_it():
    world = running(nodes=1)
    world.file_was_cut = True
    world.nodes[0].disk.mount().unlink(COPY)
    world.wait(3 * SECOND)
    assert "output.txt lacks bytes 0 to" in check_health(world.nodes[0].state)[1]


def test_invariant_98_old_messages_are_compared_with_the_file():
    world = running(clients=2)
    world.write(40, client=1)
    world.write(3)
    node, size = world.nodes[1], len(world.truth.file)
    restart(node)
    world.wait(SECOND)
    same, other = world.repeat(node, "c0", range(1, 69)), world.repeat(node, "c1", [2], text=world.texts["c1", 3][1])
    world.until(lambda: len(same) == 68 and other)
    assert same[:65] == [(seq, None, None) for seq in range(1, 66)]
    assert same[-1] == (68, *world.truth.placed["c0", 68][1:3])
    assert other == [(2, "conflict")]
    assert len(world.truth.file) == size


def test_invariant_98_a_damaged_copy_is_repaired_before_it_is_believed():
    world = running()
    node, placed = world.nodes[0], world.truth.placed["c0", 3]
    harm(node, placed.offset + len(placed.block) - 2)
    answers = world.repeat(node, "c0", [3])
    world.until(lambda: answers)
    assert answers == [(3, None, None)]


def test_the_bytes_of_a_checkpoint_are_those_of_format_1():
    """A change here needs a new CHECKPOINT_VERSION, and a reader for the old one."""
    difference = CheckpointDelta(Checkpoint(ORIGIN, (), b""), interval_bytes=100)
    change = encode_member_round(ORIGIN, 1, (Member(0, b"j" * 16, True, "a:1"),), KEY, LEVEL)
    difference.add(
        [change, build_round(change, 1, Policy.TURNS, [build_message(0, name, 1, 5, "x") for name in "abc"])], upto=2
    )
    content = encode_head(difference.build_checkpoint(), b"cluster!") + b"".join(difference.sessions.merged_with(()))
    assert seal(hashlib.sha256(content)).hex() == "48ae138f99c8932c16b513570e1797070195de9ddbdd3b4dad00c0c1e5a68d8956534e44"
