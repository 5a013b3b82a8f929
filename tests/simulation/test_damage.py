"""Damage that a running node finds and repairs, rule by rule, on the real journal and a simulated disk."""

import errno
import json

import pytest

from node_runtime.core.members import rejection_reason
from node_runtime.core.rounds import build_round
from node_runtime.core.steps import AddMember, RemoveMember
from node_runtime.disk.journal import MAX_BROKEN_FILES
from node_runtime.protocol.messages import FETCH_ROUNDS, Fetch, FetchReply, Policy
from node_runtime.protocol.round_codec import pack_rounds
from node_runtime.status import build_status, check_health
from tests.simulation.clients import build_message
from tests.simulation.damage import clear_sector, flip_round
from tests.simulation.graphs import add_messages
from tests.simulation.long_lived import files, restart
from tests.simulation.membership import KEY
from tests.simulation.node_disk import COPY, PlannedDeath
from tests.simulation.plan import SECOND
from tests.support.damaged_copies import harm, running

NO_CHECKPOINTS = {"keep": "all", "checkpoint_bytes": 1 << 24}


def count(node, name):
    return node.state.counters[name]


def until_repaired(node, part="journal"):
    node.world.until(lambda: count(node, f"repaired_{part}") and not node.state.damage and not node.journal.unreadable_rounds)


def events(node, kind):
    lines = [line.split(" ", 2) for line in node.world.lines]
    return [event for _, who, text in lines if int(who) == node.id and (event := json.loads(text))["event"] == kind]


def serve_no_rounds(world, nodes):
    """Lose the rounds that these nodes send for a repair."""
    world.network.lose = lambda link, message: (
        link[0] in nodes and isinstance(message, FetchReply) and message.checkpoint == FETCH_ROUNDS
    )


def has_whole_log(node):
    return [node.journal.read(round_.index, 1)[0].digest for round_ in node.world.truth.rounds] == [
        round_.digest for round_ in node.world.truth.rounds
    ]


# --- the journal ---

DAMAGE = {
    "old round": lambda node: flip_round(node, 5),
    "last round": lambda node: flip_round(node, node.state.log.last.index),
    "first sector": lambda node: clear_sector(node, files(node, ".log")[0], 0),
    "header": lambda node: node.disk.flip(files(node, ".log")[1], 10),
    "segment": lambda node: node.disk.mount().unlink(files(node, ".log")[1]),
    "state": lambda node: node.disk.flip("/data/state", 20),
    "watermark": lambda node: node.disk.flip("/data/promised", 10),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_invariant_102_a_running_node_finds_and_repairs_damage_and_a_replay_of_everything_passes_it(damage):
    world = running(40, **NO_CHECKPOINTS)
    node, term = world.leader, world.leader.state.term
    DAMAGE[damage](node)
    until_repaired(node)
    world.write(5)
    assert (node.starts, node.state.term, node.state.is_ready_leader) == (1, term, True)
    restart(node)
    assert not node.state.recovering
    assert has_whole_log(node)
    world.end()


@pytest.mark.parametrize("ending", [".index", ".patch", "bad sector"])
def test_invariant_102_an_old_index_a_patch_and_a_sector_that_cannot_be_read_are_replaced_too(ending):
    world = running(keep="all", checkpoint_bytes=2048)
    node = world.followers[0]
    if ending == ".patch":
        flip_round(node, 5)
        until_repaired(node)
        node.state.counters.clear()
    if ending == "bad sector":
        node.disk.fail("pread", errno.EIO, times=1 << 30, path="00000001.log")
    else:
        node.disk.flip(files(node, ending)[0], 70)
        node.journal.checkpoints.map_containing(
            node.journal.checkpoints.newest.round.index
        )  # the damaged index is no longer cached
    until_repaired(node)
    assert node.starts == 1
    assert all(node.journal.is_readable(round_.index) for round_ in world.truth.rounds)


@pytest.mark.parametrize("keep", ["all", "recent"])
def test_invariant_102_a_checkpoint_may_lie_inside_a_patch(keep):
    world = running(0, keep=keep, kept_bytes=1 << 20)
    node = world.followers[0]
    node.disk.fail("pwrite", errno.ENOSPC, times=1 << 30, path="made.tmp")
    world.write(30)
    flip_round(node, world.leader.state.compaction.checkpoints[0].index)
    world.until(lambda: files(node, ".patch"))
    node.disk.faults.clear()
    world.until(lambda: node.state.compaction.checkpoints == world.leader.state.compaction.checkpoints)
    world.wait(SECOND)
    restart(node)
    assert not node.state.recovering
    world.write(10)
    world.end()


def test_invariant_102_rounds_that_do_not_lead_to_the_known_digest_are_never_stored():
    world = running(5, **NO_CHECKPOINTS)
    node, last = world.followers[0], world.truth.rounds[-3]
    forged = list(world.truth.rounds[: last.index])
    for seq in (98, 99):
        forged.append(build_round(forged[-1], last.term, Policy.TURNS, [build_message(0, "c0", seq, 1, "forged")]))
    flip_round(node, last.index + 1)
    requests = []

    def answer_with_forgery(link, message):
        is_request = isinstance(message, Fetch) and message.checkpoint == FETCH_ROUNDS
        if is_request:
            requests.append(message)
            rounds = forged[message.offset - 1 :]
            node.receive(
                link[1], FetchReply(message.term, FETCH_ROUNDS, message.offset, len(rounds), b"".join(pack_rounds(rounds)))
            )
        return is_request

    world.network.lose = answer_with_forgery
    world.until(lambda: len(requests) > 3 or files(node, ".patch"))
    assert node.state.damage
    assert not files(node, ".patch")
    world.network.lose = None
    until_repaired(node)
    assert has_whole_log(node)


def test_invariant_102_a_patch_does_not_outlive_the_frames_that_it_points_to():
    world = running(40, **NO_CHECKPOINTS)
    node = world.followers[0]
    flip_round(node, 30)
    until_repaired(node)
    node.kill()
    flip_round(node, 3)
    node.boot()
    assert node.state.recovering
    assert not files(node, ".patch")
    world.end()


@pytest.mark.parametrize("call", ["pwrite", "fdatasync", "rename", "fsync_dir"])
def test_invariant_102_a_node_may_lose_power_at_every_write_of_a_repair(call):
    for number in range(100):
        world = running(10, **NO_CHECKPOINTS)
        node = world.followers[0]
        flip_round(node, 5)
        node.storage.planned_death = PlannedDeath(call, number // 2, ("before", "after")[number % 2])
        world.until(lambda node=node: node.core is None or count(node, "repaired_journal"))
        if node.core is not None:
            break
        node.crash()
        world.write(3)
        world.end()
        assert has_whole_log(node)
    assert 2 <= number < 99


# --- changes of members ---


def test_invariants_102_and_103_a_leader_with_old_damage_replaces_a_follower():
    world = running(keep="all", copies=False)
    leader, replaced = world.leader, world.followers[0]
    leader.enqueue_input(RemoveMember(replaced.id, KEY))
    world.until(lambda: not replaced.is_member)
    flip_round(leader, 5)
    replaced.lose_disk()
    replaced.boot()
    leader.enqueue_input(AddMember(replaced.id, "node:1"))
    world.until(lambda: replaced.id in leader.state.voters)
    assert (leader.starts, count(leader, "repaired_journal")) == (1, 1)
    world.write(5)
    world.end()


def test_invariant_103_a_leader_with_damage_keeps_the_members_that_may_have_the_sound_copy():
    world = running(10, nodes=5, **NO_CHECKPOINTS)
    leader, (alive, dead, *_) = world.leader, world.followers
    serve_no_rounds(world, range(5))
    dead.kill()
    flip_round(leader, 5)
    world.until(lambda: leader.state.damage)
    assert "may have the only intact copy" in rejection_reason(leader.state, RemoveMember(alive.id))
    assert not rejection_reason(leader.state, RemoveMember(dead.id))
    world.network.lose = None
    until_repaired(leader)
    assert not rejection_reason(leader.state, RemoveMember(alive.id))


@pytest.mark.parametrize("damaged", [pytest.param(1, id="the next round"), pytest.param(8, id="a later round")])
def test_invariant_103_a_member_gets_a_checkpoint_if_only_the_leader_has_kept_its_rounds_and_they_are_damaged(damaged):
    world = running(0)
    leader, (other, slow) = world.leader, world.followers
    world.network.lose = lambda link, message: link[1] == slow.id and getattr(message, "rounds", ())
    world.write(60)
    index = slow.state.log.last.index + damaged
    assert leader.state.log.base.index < index <= other.state.log.base.index
    flip_round(leader, index)
    world.network.lose = None
    world.until(lambda: world.content(slow.id) == world.truth.file)
    world.until(lambda: not any(node.state.damage for node in world.nodes))
    world.end()


# --- events and counters ---


def test_invariants_104_and_106_damage_in_all_copies_is_reported_and_a_client_that_meets_it_is_answered():
    world = running()
    offset = world.truth.placed["c0", 3].offset + 30
    for node in world.nodes:
        harm(node, offset)
    world.until(lambda: all(node.state.damage for node in world.nodes))
    node = world.nodes[0]
    (damage,) = build_status(node.state, {})["damage"]
    assert damage["part"] == "file"
    assert damage["start"] <= offset < damage["end"]
    answers = world.repeat(node, "c0", [3])
    world.until(lambda: answers)
    assert answers == [(3, "damaged")]
    assert [event["part"] for event in events(node, "damage")] == ["file"]
    assert check_health(node.state) == (True, ""), "new messages are still written"

    world.nodes[1].disk.flip(COPY, offset)  # as from a backup
    world.until(lambda: not any(node.state.damage for node in world.nodes))
    assert [(count(node, "damage_file"), count(node, "repaired_file")) for node in world.nodes] == [(1, 1)] * 3
    world.end()


@pytest.mark.parametrize("nodes", [2, 3])
def test_invariant_97_copies_that_are_damaged_in_different_places_of_one_range_repair_each_other(nodes):
    world = running(nodes=nodes)
    for node in world.nodes:
        harm(node, 30 + 200 * node.id)
    for node in world.nodes:
        until_repaired(node, "file")
        assert world.content(node.id) == world.truth.file
    world.end()


def test_invariant_104_damage_that_is_repaired_at_once_or_found_at_a_start_counts_too():
    world = running(10, **NO_CHECKPOINTS)
    node = world.followers[0]
    harm(node, 100)
    until_repaired(node, "file")
    assert (count(node, "damage_file"), count(node, "repairs")) == (1, 1)
    node.kill()
    flip_round(node, 3)
    node.boot()
    until_repaired(node)
    assert (count(node, "damage_journal"), node.state.recovering) == (1, False)


def test_invariant_106_a_repeated_message_whose_round_is_damaged_is_answered():
    world = running(10, nodes=1, **NO_CHECKPOINTS)
    node = world.nodes[0]
    flip_round(node, world.truth.placed["c0", 3].round)
    answers = world.repeat(node, "c0", [3])
    world.until(lambda: answers)
    assert answers == [(3, "damaged")]
    world.write(5)
    assert node.starts == 1


# --- deleting ---


def test_invariant_105_a_copy_is_repaired_from_the_journal_before_its_rounds_are_deleted():
    world = running(0, nodes=1, window=1)
    node = world.nodes[0]
    node.state.file.sync_at = node.state.now  # from here on, the copy is fsynced but never compared with the journal
    node.executor._compare = lambda order: None
    harm(node, 100)
    world.write(40)
    assert node.state.log.base.end > 100
    assert count(node, "repaired_file") == 1
    world.end()


def test_invariant_105_a_copy_is_checked_before_a_fetched_checkpoint_replaces_the_journal():
    world = running(40)
    world.write(1)
    away = world.followers[0]
    world.leave_behind(away)
    away.boot()
    away.executor._compare = lambda order: None if order.scrub else type(away.executor)._compare(away.executor, order)
    offset = away.state.log.base.end + 10
    harm(away, offset)
    world.until(lambda: events(away, "installed"))
    assert world.content(away.id)[: offset + 1] == world.truth.file[: offset + 1]


def test_invariant_109_damaged_rounds_that_the_peers_have_deleted_do_not_stop_compaction():
    world = running(0)
    node = world.followers[0]
    node.disk.fail("pwrite", errno.ENOSPC, times=1 << 30, path="made.tmp")
    world.write(40)
    lost = world.leader.state.log.base.index - 1
    flip_round(node, lost)
    world.until(lambda: node.state.damage)
    node.disk.faults.clear()
    world.write(20)
    world.until(lambda: max(node.journal.checkpoints.files, default=0) > lost)
    world.write(20)
    until_repaired(node)
    assert node.starts == 1
    world.end()


def test_invariant_109_a_compacted_journal_keeps_few_broken_files():
    world = running(0, nodes=1)
    node = world.nodes[0]
    storage = node.disk.mount()
    for number in range(2 * MAX_BROKEN_FILES):
        storage.open(f"/data/journal/{number:08d}.log.broken", create=True)
    world.write(40)
    assert files(node, ".broken") == [
        f"/data/journal/{number:08d}.log.broken" for number in range(MAX_BROKEN_FILES, 2 * MAX_BROKEN_FILES)
    ]


# --- checkpoints and restart points ---


@pytest.mark.parametrize(("nodes", "ending"), [(3, ".base"), (1, ".checkpoint"), (1, ".index")])
def test_invariant_108_a_damaged_checkpoint_gets_its_bytes_back(nodes, ending):
    world = running(nodes=nodes)
    node = world.nodes[0]
    name = files(node, ending)[-1]
    content = node.disk.content(name)
    node.disk.flip(name, len(content) - 40)
    until_repaired(node, "checkpoint")
    assert (node.disk.content(name), node.starts) == (content, 1)


@pytest.mark.parametrize("copies", [True, False])
def test_invariant_107_a_start_replays_few_rounds_however_small_they_are(copies):
    world = running(70, keep="all", copies=copies, window=1, checkpoint_bytes=32_768, kept_bytes=1 << 20)
    node = world.followers[0]
    assert not files(node, ".checkpoint")
    node.crash()
    node.boot()
    log = node.state.log
    assert not log.is_in_memory(log.last.index - 9), "only what was replayed is in memory"
    assert log.sessions.last_seq("c0") == 75
    assert has_whole_log(node)


def test_invariant_107_restart_points_leave_checkpoints_as_they_are():
    world = running(20, keep="all", window=1, checkpoint_bytes=4096)
    node = world.followers[0]
    assert files(node, "/restart")
    restart(node)
    world.write(60)
    crossing = [round_.index for round_ in world.truth.rounds if round_.offset // 4096 < round_.end // 4096]
    assert [hashed.last for hashed in node.journal.checkpoints.newest.checkpoint.hashed_ranges()] == crossing
    restart(node)
    assert has_whole_log(node)
    world.end()


def test_invariant_107_a_restart_point_from_before_the_newest_checkpoint_is_deleted():
    world = running(20, keep="all", window=1, checkpoint_bytes=4096)
    node = world.followers[0]
    assert files(node, "/restart")
    add_messages(world.clients[0], 30)
    world.until(lambda: files(node, ".checkpoint"))
    restart(node)
    assert not files(node, "/restart")


@pytest.mark.parametrize("ending", ["/restart", "/restart.index"])
def test_invariant_107_a_damaged_restart_point_costs_time_and_nothing_else(ending):
    world = running(20, keep="all", window=1, checkpoint_bytes=4096)
    node = world.followers[0]
    node.kill()
    node.disk.flip(files(node, ending)[0], 30)
    node.boot()
    assert not node.state.recovering
    assert node.state.log.last.digest == world.truth.rounds[-1].digest
