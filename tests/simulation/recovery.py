"""Simulates the loss of a majority: one run stops amid its faults, and a second one continues from what is left.

The real recovery code builds the second cluster. Its clients send all their messages again, under new faults, and all the
usual checkers watch it.
"""

import random
from dataclasses import replace
from types import SimpleNamespace

from node_runtime.disk.frames import JournalOwner
from node_runtime.disk.shared_file import REPLACED_MARKER
from node_runtime.errors import JournalError, PeerProtocolError
from node_runtime.protocol.codec import encode_frame, read_header
from node_runtime.protocol.messages import VoteRequest
from node_runtime.recovery.old_file import OldFile
from node_runtime.recovery.rebuild import NewNode, rebuild
from node_runtime.recovery.survivors import OldJournal, count_voters, inspect_journal, most_up_to_date
from node_runtime.startup import open_node
from tests.simulation.checkers import Violation
from tests.simulation.clients import SimClient
from tests.simulation.disk import SimDisk
from tests.simulation.faults import FaultInjector
from tests.simulation.file_checkers import ByPermission
from tests.simulation.plan import DEAD, VANISH, Plan
from tests.simulation.process import SimNode
from tests.simulation.world import World

# No journal covers old parts of the file, so changes there go unnoticed. Lost and dead nodes are injected by this module.
EXCLUDED_KINDS = frozenset({"file_cut", "file_gone", "usurp", "wander", DEAD, VANISH})
STAGED = "/staged/output.txt"


def draw_plan(seed):
    """Draw a cluster and its faults; every second one has copies of the file."""
    plan = Plan.draw(seed, copies=seed % 2 == 1)
    return replace(
        plan, nodes=min(plan.nodes, 5), kinds=plan.kinds - EXCLUDED_KINDS, crowd=0, fault_until=plan.fault_until // 2
    )


class RecoveredNode(SimNode):
    """A node of the next generation."""

    def config(self):
        return replace(super().config(), generation=1)


class RepeatingClient(SimClient):
    """Starts again with its first message, and sends the same text under each number as before the recovery."""

    def _fill_window(self):
        world = self.world
        repeated = []
        while (self.session, self.next) in world.texts and len(self.unanswered) < world.plan.window:
            self.unanswered[self.next] = world.texts[self.session, self.next]
            world.invoked.setdefault((self.session, self.next), world.now)
            repeated.append(self.next)
            self.next += 1
        self._send(repeated)
        super()._fill_window()


def run_with_recovery(plan):
    """Run a plan until its majority is lost, recover it, and run it again. Returns what the recovery salvaged.

    Raises: Violation.
    """
    rng = random.Random(f"recovery {plan.seed}")
    old = World(plan)
    old.start()
    FaultInjector(old).start()
    disaster = rng.randint(plan.fault_until // 4, plan.fault_until)
    old.run_until(lambda: old.now >= disaster)
    voters = old.truth.voters(old, len(old.truth.rounds))
    kept = rng.sample(voters, rng.choice([0, *[len(voters) // 2] * 4]))
    new, salvage = recover(old, kept, keeps_shared_file=rng.random() < 0.7)
    new.run()
    return salvage


def recover(old, kept, *, keeps_shared_file=True):
    """Stop a world, and return one that is built from the disks of the `kept` nodes, with the salvaged log."""
    for node in old.nodes:
        node.kill()
        node.disk.faults.clear()
    old.shared.faults.clear()
    survivors = examine_nodes(old, kept)
    if old.plan.copies:
        file_owners = kept
    elif keeps_shared_file:
        file_owners = [0]
    else:
        file_owners = []
    files = []
    for node in file_owners:
        disk, path = old.file_location(node)
        file = OldFile(disk.mount(), path, old.file_size(node))
        if file.size:
            files.append(file)

    new = World(replace(old.plan, seed=old.plan.seed + 1_000_000), client=RepeatingClient)
    new.nodes = [RecoveredNode(new, node.id) for node in new.nodes]
    members = [NewNode(node.disk.mount(), node.config(), f"node:{node.id}") for node in new.nodes[: old.plan.nodes]]
    staging = SimDisk(random.Random(0))
    staging.add_directory("/staged")
    rebuilt = rebuild(survivors, files, members, staging.mount(), STAGED)
    staging.crash()
    for node in new.nodes:
        node.disk.crash()  # all of it has to be durable
    _install(new, staging.content(STAGED), rebuilt.identities)
    _initialize_checkers(old, new)
    _check_nothing_is_dropped(old, new, survivors, file_owners)
    _check_old_members_are_refused(old, new, kept)
    return new, rebuilt.salvage


def examine_nodes(world, nodes):
    """Examine the journals of these nodes."""
    return [inspect_journal(_journal_of(world.nodes[node])) for node in nodes]


def quorum_of(world, nodes):
    """Count the votes that the journals of these nodes still have."""
    return count_voters(examine_nodes(world, nodes), range(world.plan.nodes))


def _journal_of(node):
    return OldJournal(node.disk.mount(), JournalOwner(node.config().cluster_tag, node.id), "/data", "/data")


def _install(world, content, identities):
    for node in world.nodes:
        marker = identities[node.id].hex().encode() + b"\n" if node.id in identities else REPLACED_MARKER
        world.shared.put(f"/shared/.votesync/sim/node_{node.id}", marker)
        if node.id in identities:
            disk, path = world.file_location(node.id)
            disk.put(path, content)


def _initialize_checkers(old, new):
    """Feed the recovered log to `Truth`, which checks every message against what its client sent."""
    journal = _journal_of(new.nodes[0])
    checkpoints = journal.load_checkpoints()
    rounds = old.truth.rounds[: 0 if checkpoints.base is None else checkpoints.base.round.index]
    if journal.read_rounds(checkpoints, rounds.append):
        raise Violation("Recovery", "the recovered journal has rounds that do not count as decided")
    new.texts.update(old.texts)
    for round_ in rounds:
        new.truth.on_decided(new, SimpleNamespace(state=SimpleNamespace(term=0)), round_)
    new.invoked.update(dict.fromkeys(new.truth.placed, -1))
    for node in new.nodes[: new.plan.nodes]:
        node.durable = {round_.index: round_.digest for round_ in rounds}
    if new.content() != new.truth.file:
        raise Violation("Recovery", "the recovered file is not the text of the recovered log")
    for checker in new.checkers:
        if isinstance(checker, ByPermission):
            checker.furthest = len(new.truth.file)


def _check_nothing_is_dropped(old, new, survivors, file_owners):
    """Check that each decided message in a surviving file or the furthest journal keeps its offset (invariant 110)."""
    leader = most_up_to_date(survivors)
    durable = {}
    if leader is not None and not old.nodes[leader.node].rot:
        durable = old.nodes[leader.node].durable
    for name, placed in old.truth.placed.items():
        end = placed.offset + len(placed.block)
        is_in_file = any(old.seen(0, end, node) == old.truth.file[:end] for node in file_owners)
        is_in_journal = durable.get(placed.round) == old.truth.rounds[placed.round - 1].digest
        if (is_in_file or is_in_journal) and new.truth.file[placed.offset : end] != placed.block:
            raise Violation("Recovery", f"{name} survived, but is not at byte {placed.offset} of the recovered file")


def _check_old_members_are_refused(old, new, kept):
    """Check that the new cluster accepts neither the frames nor the journals of the old one (invariant 111)."""
    tag = new.nodes[0].config().cluster_tag
    for node in old.nodes:
        try:
            read_header(encode_frame(node.config().cluster_tag, node.id, VoteRequest(99, 99, 99, False, False)), 0, tag)
        except PeerProtocolError:
            continue
        raise Violation("Recovery", f"the new cluster listens to the old node {node.id}")
    for node in kept:
        if "/data/state" in old.nodes[node].disk.names:
            try:
                open_node(new.nodes[node].config(), old.nodes[node].disk.mount(), lambda: 0)
            except JournalError:
                continue
            raise Violation("Recovery", f"node {node} of the new cluster starts with its old journal")
