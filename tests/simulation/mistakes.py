"""Simulates an operator's mistakes, and checks the law of repair (invariants 115 to 117).

A cluster writes, and is backed up now and then. Each journal and each file is then kept, lost, damaged, or restored from any
backup. The operator starts the cluster, and recovers it whenever a node stops or there is no majority.

The law: every acknowledged message that was intact in a file, or decided in a journal, is afterwards in the file or in a file
that the output names. No message is altered unless the output says so, or nothing intact was left to compare it with.
"""

import json
import random
import re
from contextlib import suppress
from dataclasses import dataclass, field, replace

from node_runtime.disk.frames import JournalOwner
from node_runtime.disk.shared_file import REPLACED_MARKER
from node_runtime.errors import JournalError, SharedFileError
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.recovery.old_file import OldFile
from node_runtime.recovery.rebuild import NewNode, rebuild
from node_runtime.recovery.survivors import OldJournal, count_voters, find_newer_data, inspect_journal
from node_runtime.status import check_health
from tests.simulation.checkers import Notifier, Violation
from tests.simulation.clients import SimClient
from tests.simulation.disk import SimDisk
from tests.simulation.graphs import add_messages
from tests.simulation.plan import SECOND, Plan
from tests.simulation.process import SimNode
from tests.simulation.recovery import STAGED
from tests.simulation.two_leaders import run_for, until
from tests.simulation.world import World

BLOCK = re.compile(rb"Container \d+ \nMensagem: ([^\n]*)\n")
MARKERS = "/shared/.votesync/sim"
NEW_MESSAGES = 3
PATIENCE = 20 * SECOND


@dataclass
class Backup:
    """The content of each node's data directory by path, and of each output file."""

    journals: list[dict[str, bytes]]
    files: list[bytes]

    @classmethod
    def of(cls, world):
        journals = []
        for node in world.nodes:
            journals.append({path: node.disk.content(path) for path in node.disk.names if path.startswith("/data/")})
        return cls(journals, [world.content(node) for node in world.file_owners])


class StoppingNode(SimNode):
    """A node that may refuse to continue. Its log may be any history, so it is not compared with the truth."""

    def config(self):
        return replace(super().config(), generation=self.world.generation)

    def decided_up_to(self, base):
        return dict.fromkeys(range(1, base.index + 1), b"")

    def boot(self):
        self._run(super().boot)

    def pump(self):
        self._run(super().pump)

    def _run(self, action):
        try:
            action()
        except (SharedFileError, JournalError) as error:
            self.kill()
            self.storage.kill()
            if "Restart the node" in str(error):
                self._schedule_reboot()
            else:
                self.world.refusals.append(str(error))
                self.is_dead = True


class Aftermath(World):
    """A cluster that starts from whatever is on its disks. The usual checkers assume one history, so it has none."""

    def __init__(self, plan, disks, markers, generation=0):
        super().__init__(replace(plan, clients=0), kept=None)
        self.generation = generation
        self.notify = Notifier(self, [])
        self.nodes = [StoppingNode(self, node.id) for node in self.nodes]
        self.refusals = []
        for node, journal in zip(self.nodes, disks.journals, strict=True):
            for path, data in journal.items():
                node.disk.put(path, data)
            node.is_dead = not journal  # `up --no-wait` goes on without it
        for node, data in enumerate(disks.files):
            disk, path = self.file_location(node)
            disk.put(path, data)
        for node, marker in enumerate(markers):
            self.shared.put(f"{MARKERS}/node_{node}", marker)

    def cuts(self, node, size):
        """Allow every cut. The law says whether it lost anything."""

    def operate(self, *, is_eager):
        """Start the nodes and write a few messages. An eager client does not wait for health. Return whether all went well."""
        self.start()
        self._wait_for(lambda: is_eager or self._is_healthy())
        if not self.refusals and not all(node.is_dead for node in self.nodes) and (is_eager or self._is_healthy()):
            client = SimClient(self, f"new{self.generation}", 0)
            client.message_limit = NEW_MESSAGES
            client.start()
            self._wait_for(lambda: client.finished and self._is_healthy())
            self._wait_for(lambda: False, PATIENCE // 2)  # for the checks in the background
        is_well = not self.refusals and self._is_healthy()
        for node in self.nodes:
            node.kill()
        return is_well

    def _is_healthy(self):
        alive = [node for node in self.nodes if not node.is_dead]
        return bool(alive) and all(node.core is not None and check_health(node.state)[0] for node in alive)

    def _wait_for(self, condition, limit=PATIENCE):
        end = self.now + limit
        self.run_until(lambda: self.refusals or self.now > end or condition())

    def kept_files(self):
        """Return the content of the files that `kept` events name."""
        contents = []
        for _, node, text in (line.split(" ", 2) for line in self.lines):
            event = json.loads(text)
            if event["event"] == "kept":
                disk, path = self.file_location(int(node))
                contents.append(disk.content(path.replace("output.txt", event["file"])))
        return contents

    def old_journals(self):
        tag = self.nodes[0].config().cluster_tag
        return [OldJournal(node.disk.mount(), JournalOwner(tag, node.id), "/data", "/data") for node in self.nodes]

    def old_files(self):
        locations = [self.file_location(node) for node in self.file_owners]
        return [OldFile(disk.mount(), path, len(disk.content(path))) for disk, path in locations]


@dataclass
class Outcome:
    """What the operator is left with."""

    files: list[bytes] = field(default_factory=list)
    named: list[bytes] = field(default_factory=list)  # the content of everything that the output names as kept
    refusals: list[str] = field(default_factory=list)
    salvage: object = None
    is_running: bool = False


class History:
    """A cluster that has written in several phases, with a backup after each. The last backup is its present state."""

    def __init__(self, seed, **changes):
        self.plan = Plan.calm(seed, **{"clients": 2, "messages": 4, "window": 2, "segment_bytes": 4096} | changes)
        world = World(self.plan)
        world.start()
        self.backups = []
        for phase in range(3):
            for client in world.clients if phase else ():
                add_messages(client, 4)
            until(world, world.settled, "the messages are written")
            run_for(world, 3 * SECOND)
            self.backups.append(Backup.of(world))
        self.file = bytes(world.truth.file)
        self.blocks = [placed.block for placed in world.truth.placed.values()]
        self.markers = [world.shared.content(f"{MARKERS}/node_{node.id}") for node in world.nodes]

    def restore(self, journals, files):
        """Return disks with each journal and file from the backup with the given number, or lost if that is None."""
        return Backup(
            [{} if age is None else dict(self.backups[age].journals[node]) for node, age in enumerate(journals)],
            [b"" if age is None else self.backups[age].files[node] for node, age in enumerate(files)],
        )

    def continue_from(self, disks, *, is_eager=False):
        """Start a cluster on these disks, recover it if that fails, and check the law. Raises: Violation."""
        world = Aftermath(self.plan, disks, self.markers)
        intact = b"".join([*disks.files, *_decided_bytes(world)])
        outcome = Outcome(is_running=world.operate(is_eager=is_eager), refusals=world.refusals)
        outcome.named += world.kept_files()
        if not outcome.is_running and (recovered := self._recover(world, outcome)):
            world = recovered
            if not world.operate(is_eager=False):
                raise Violation("Repair", f"the recovered cluster does not run: {world.refusals}")
            outcome.is_running = True
            outcome.named += world.kept_files()
        outcome.files = [world.content(node) for node in world.file_owners]
        if not outcome.is_running:
            if self.plan.keep == "all" or self.file in disks.files:
                raise Violation("Repair", "the cluster neither runs nor can be recovered")
            outcome.named += _decided_bytes(world)  # compacted bytes are gone from every copy, and nothing was moved
        self._check_law(intact, world, outcome)
        return outcome

    def _recover(self, world, outcome):
        """Do what `votesync recover --yes` does. If it refuses, follow the nodes' other advice. Return the next cluster."""
        survivors = [inspect_journal(journal) for journal in world.old_journals()]
        files = world.old_files()
        quorum = count_voters(survivors, range(self.plan.nodes))
        if quorum.is_reached and not find_newer_data(survivors, quorum, files):
            if any("move the file away" in refusal for refusal in world.refusals):
                outcome.named.append(world.content())
                return Aftermath(self.plan, Backup(Backup.of(world).journals, [b""]), self.markers)
            if world.refusals:
                raise Violation("Repair", f"recover refuses, although a node says: {world.refusals}")
            return None
        empty = Backup([{}] * self.plan.nodes, [])
        new = Aftermath(self.plan, empty, [REPLACED_MARKER] * self.plan.nodes, generation=1)
        members = [NewNode(node.disk.mount(), node.config(), f"node:{node.id}") for node in new.nodes]
        staging = SimDisk(random.Random(0))
        staging.add_directory("/staged")
        try:
            rebuilt = rebuild(survivors, files, members, staging.mount(), STAGED)
        except SharedFileError:
            return None  # no copy has what the journals have deleted
        outcome.salvage = rebuilt.salvage
        content = staging.content(STAGED)
        outcome.named += _decided_bytes(world)  # the old journals
        outcome.named += [data for node in world.file_owners if not content.startswith(data := world.content(node))]
        markers = [rebuilt.identities[node.id].hex().encode() + b"\n" for node in new.nodes]
        return Aftermath(self.plan, Backup(Backup.of(new).journals, [content] * len(files)), markers, generation=1)

    def _check_law(self, intact, world, outcome):
        everything = b"".join([*outcome.files, *outcome.named])
        for block in self.blocks:
            if block in intact and block not in everything:
                raise Violation("Repair", f"{block!r} was intact, and is gone")
        if outcome.salvage is None:
            return  # a node writes only what is in its journal or matches a hash
        reported = [*outcome.salvage.damaged]
        reported += [range(item.start, item.end) for item in outcome.salvage.evidence.disagreements]
        for found in BLOCK.finditer(outcome.files[0]):
            original = self.file[found.start() : found.end()]
            is_altered = found[0] not in self.blocks and not found[1].startswith(b"client new")
            is_reported = any(span.start < found.end() and found.start() < span.stop for span in reported)
            if is_altered and original in intact and not is_reported:
                raise Violation("Repair", f"{original!r} has silently become {found[0]!r}")


def _decided_bytes(world):
    """Return the text of the rounds that each journal can replay and knows to be decided."""
    texts = []
    for journal in world.old_journals():
        with suppress(JournalError, OSError):
            journal.read_rounds(journal.load_checkpoints(), lambda round_: texts.append(file_bytes_of(round_)))
    return texts


def flip(data, offset, bit=0):
    return data[:offset] + bytes([data[offset] ^ 1 << bit]) + data[offset + 1 :]


def run_mistakes(seed):
    """Draw a cluster and the operator's mistakes from a seed, and check the law. Raises: Violation."""
    rng = random.Random(f"mistakes {seed}")
    copies = rng.random() < 0.75
    history = History(
        seed,
        nodes=rng.choice((1, 3, 3, 3, 5)),
        copies=copies,
        checkpoint_bytes=rng.choice((1024, 1 << 24)),
        keep=rng.choice(("all", "all", "recent")) if copies else "all",
    )
    present = history.backups[-1]

    def draw_ages(count):
        ages = (0, 1, 2, 2, None)
        common = rng.choice(ages)
        return [common if rng.random() < 0.6 else rng.choice(ages) for _ in range(count)]

    disks = history.restore(draw_ages(len(present.journals)), draw_ages(len(present.files)))
    for node, data in enumerate(disks.files):
        if data and rng.random() < 0.4:
            disks.files[node] = flip(data, rng.randrange(len(data)), rng.randrange(8))
    for journal in disks.journals:
        if journal and rng.random() < 0.2:
            path = rng.choice([path for path in journal if path.endswith(".log")])
            journal[path] = flip(journal[path], rng.randrange(len(journal[path].rstrip(b"\0"))))
    return history.continue_from(disks, is_eager=rng.random() < 0.3)
