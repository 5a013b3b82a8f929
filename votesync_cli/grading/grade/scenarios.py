"""The scenarios of `votesync grade`, from the easiest to the hardest. Data only.

Faults use the syntax of the command line. `$one` and `$two` stand for two nodes, `$others` for all but `$one`, and
`$each` for every node on its own. Each node is `$one` for one seed, so the leader is hit whichever node it is.
"""

from dataclasses import dataclass, replace
from string import Template

from votesync_cli.grading.grade import promises as named
from votesync_cli.grading.grade.promises import ANSWERED, CLOCKS, MINORITY, RECOVERY
from votesync_cli.grading.grade.setup import GradeSetup

LEVELS = ("calm", "rough", "cruel")
LINK_DELAY_MS = 40


@dataclass(frozen=True, slots=True)
class Phase:
    """One phase of a scenario: every client sends `messages` messages, and once some are answered, `faults` are injected.

    `proves` is the promise that is kept if all are answered, or "" if no answers are required. `behavior` is a key
    of `BEHAVIORS`. With `faults_first`, the faults are injected before anything is sent. With `stalls`, the disk is
    slow. `script` names a method of `Steering`, which injects faults that depend on what the nodes do.
    """

    faults: tuple[str, ...] = ()
    proves: str = ANSWERED
    messages: int = 6
    behavior: str = "plain"
    faults_first: bool = False
    stalls: bool = False
    script: str = ""

    @property
    def has_faults(self) -> bool:
        """Whether it injects or ends any fault."""
        return bool(self.faults or self.script)

    @property
    def promises(self) -> set[str]:
        """The promises that it can exercise."""
        promises = {named.NO_LOSS, named.NO_INVENTION, named.PREFIX, self.proves} - {""}
        if self.behavior != "alone":
            promises |= {named.ORDER, named.REAL_TIME, named.ONE_WRITER}
        interrupts_clients = self.script or (self.faults and not (self.faults_first and self.proves))
        if interrupts_clients or self.behavior in ("again", "twins"):
            promises.add(named.NO_DUPLICATE)
        return promises


BEHAVIORS = {
    "plain": "each client sends to its own node",
    "alone": "only one client sends",
    "uneven": "one client gets its first answers before the others begin",
    "shared": "several clients send to each node, which may also serve one connection after the other",
    "texts": "accents, quotes, number signs, an empty text and a very long one",
    "ties": "all messages have the same time",
    "skewed": "the clients' clocks are years apart, and jump",
    "slow": "one client sends half a line, and the rest of it only when all others have their answers",
    "again": "each client sends once more what was answered already, to its own node and to the next one",
    "twins": "each message is sent to two nodes at once",
    "stay": "each client keeps sending to its own node, for as long as the timeout; once both sides of a cut answer, to both",
}


@dataclass(frozen=True, slots=True)
class Scenario:
    """`summary` is what happens, in one sentence. `seeds` is how many there are to try.

    `needs_json`: it is about sequence numbers, lines or several clients of a node, which the text protocol does not have.
    `needs_links`: it has a meaning only for custom nodes. `link_delay`: the seconds that every message between the nodes takes
    at least, from before the first message of a client. `is_contest`: all nodes want to write at once, and nothing else is
    unusual, so nodes that stop here have a faulty lock.
    """

    level: str
    summary: str
    phases: tuple[Phase, ...]
    seeds: int = 3
    needs_json: bool = False
    needs_links: bool = False
    link_delay: float = 0.0
    is_contest: bool = False
    clients_per_node: int = 1

    @property
    def promises(self) -> tuple[str, ...]:
        """The promises that it can exercise, in the order of `PROMISES`."""
        return tuple(promise for promise in named.PROMISES if any(promise in phase.promises for phase in self.phases))

    def seeds_for(self, setup: GradeSetup) -> range:
        """Return the seeds to play. If a node is the victim, there is one for each node."""
        has_victim = any("$" in fault for phase in self.phases for fault in phase.faults)
        return range(1, (setup.nodes if has_victim else self.seeds) + 1)

    def is_playable(self, setup: GradeSetup) -> bool:
        """Return whether the node's protocol can express the scenario, and whether there are links if it needs them."""
        if any(phase.script for phase in self.phases):
            return setup.protocol == "json" and setup.command is not None
        if self.needs_links and setup.command is None:
            return False
        return setup.protocol == "json" or not self.needs_json

    def phases_for(self, seed: int, setup: GradeSetup) -> tuple[Phase, ...]:
        """Return the phases that the node's protocol can express, with the victims of this seed filled in."""
        nodes = [str((seed - 1 + offset) % setup.nodes) for offset in range(setup.nodes)]
        names = {"one": nodes[0], "two": nodes[1], "others": ",".join(nodes[1:]), "each": "/".join(nodes)}
        phases = []
        for phase in self.phases:
            if setup.protocol == "json" or phase.behavior != "again":
                faults = tuple(Template(fault).substitute(names) for fault in phase.faults)
                phases.append(replace(phase, faults=faults))
        return tuple(phases)


RECOVERY_PHASE = Phase(("heal", "start all"), proves=RECOVERY, faults_first=True)
# Gives a lock time to split, and then gives both halves work to do.
SPLIT_PHASE = Phase(proves="", messages=60, behavior="stay")


def _steer_and_recover(script: str) -> tuple[Phase, Phase]:
    return Phase(script=script, proves="", messages=0, faults_first=True), RECOVERY_PHASE


SCENARIOS = {
    "one-client": Scenario("calm", "One client sends to one node.", (Phase(behavior="alone"),)),
    "all-at-once": Scenario(
        "calm", "Every node has a client, and all send at once.", (Phase(messages=13, stalls=True),), is_contest=True
    ),
    "any-text": Scenario("calm", "Messages have accents, quotes and number signs.", (Phase(messages=9, behavior="texts"),), 1),
    "slow-client": Scenario(
        "calm",
        "One client stops in the middle of a line, while the others continue.",
        (Phase(behavior="slow"),),
        needs_json=True,
    ),
    "equal-times": Scenario(
        "calm",
        "All messages have the same time, and the links are slow, so that all nodes want to write at once. "
        "Then one client sends a few messages before the others begin.",
        (
            Phase((f"delay all {LINK_DELAY_MS}ms",), messages=4, behavior="ties", faults_first=True, stalls=True),
            Phase(messages=5, behavior="uneven", stalls=True),
        ),
        link_delay=LINK_DELAY_MS / 1000,
        is_contest=True,
    ),
    "two-per-node": Scenario(
        "calm",
        "Every node has two clients, and all send at once.",
        (Phase(messages=8, behavior="shared", stalls=True),),
        needs_json=True,
        is_contest=True,
        clients_per_node=2,
    ),
    "clocks": Scenario("rough", "The clients' clocks are years apart, and jump.", (Phase(proves=CLOCKS, behavior="skewed"),)),
    "retry": Scenario(
        "rough", "Clients resend messages that are already in the file.", (Phase(), Phase(behavior="again")), needs_json=True
    ),
    "twins": Scenario(
        "rough",
        "Each message is sent to two nodes at once.",
        (Phase(behavior="twins", messages=40, stalls=True),),
        needs_json=True,
    ),
    "late-node": Scenario(
        "rough",
        "All nodes start. One is killed before the clients send, and starts again later.",
        (Phase(("kill $one",), proves=MINORITY, faults_first=True), RECOVERY_PHASE),
    ),
    "dead-node": Scenario(
        "rough",
        "A node is killed, and starts again.",
        (Phase(("kill $one",), proves=MINORITY), RECOVERY_PHASE),
    ),
    "dead-writer": Scenario(
        "rough",
        "The node that has just written is killed, again and again.",
        (Phase(("kill writer",), proves=MINORITY), RECOVERY_PHASE, Phase(("kill writer",), proves=MINORITY), RECOVERY_PHASE),
    ),
    "frozen-node": Scenario(
        "rough",
        "A node is paused under load, and resumes after the others have continued without it.",
        (Phase(("pause $one",), proves=MINORITY), Phase(("unpause $one",), proves=RECOVERY)),
    ),
    "restart": Scenario(
        "cruel",
        "All nodes are killed at once and start again; then clients resend messages that were acknowledged.",
        (Phase(("kill all",), proves=""), RECOVERY_PHASE, Phase(proves=RECOVERY, behavior="again")),
    ),
    "full-disk": Scenario(
        "cruel",
        "The disk is full in the middle of a line; later, the nodes start again with enough space.",
        (
            Phase(),
            Phase(
                ("fill-disk 40",), proves="", faults_first=True
            ),  # under load, the file would outgrow the limit before it is set
            Phase(("kill all", "start all"), proves=RECOVERY, faults_first=True),
        ),
    ),
    "minority-cut": Scenario(
        "cruel",
        "A node is cut off from the others and comes back, once while they work and once while they are idle.",
        (
            Phase(("partition $one/$others",), proves=MINORITY),
            SPLIT_PHASE,
            RECOVERY_PHASE,
            replace(SPLIT_PHASE, faults=("partition $one/$others",), faults_first=True),
            RECOVERY_PHASE,
        ),
    ),
    "majority-cut": Scenario(
        "cruel",
        "Every node is cut off from every other.",
        (replace(SPLIT_PHASE, faults=("partition $each",)), RECOVERY_PHASE),
    ),
    "one-way": Scenario(
        "cruel",
        "A link between two nodes works in only one direction.",
        (Phase(("cut $one:$two",), proves=MINORITY), SPLIT_PHASE, RECOVERY_PHASE),
    ),
    "resets": Scenario(
        "cruel",
        "Connections between the nodes are reset, and what was in flight is lost. One in five datagrams is lost too.",
        (Phase(("drop all 20% transport",), messages=20, faults_first=True), RECOVERY_PHASE),
        needs_links=True,
    ),
    "overtaking": Scenario(
        "cruel",
        "What a node sends over one connection arrives after what it sends later over another. Datagrams are reordered too.",
        (Phase(("reorder all 50% transport",), messages=20, faults_first=True), RECOVERY_PHASE),
        needs_links=True,
    ),
    "loss": Scenario(
        "cruel",
        "One in five messages between the nodes is lost.",
        (Phase(("drop all 20%",), faults_first=True), RECOVERY_PHASE),
    ),
    "duplicates": Scenario(
        "cruel", "Half of the nodes' messages arrive twice.", (Phase(("dup all 50%",), faults_first=True), RECOVERY_PHASE)
    ),
    "reordering": Scenario(
        "cruel", "The nodes' messages arrive out of order.", (Phase(("reorder all 50%",), faults_first=True), RECOVERY_PHASE)
    ),
    "leader-changes": Scenario(
        "cruel",
        "Under load, one leader after the other is cut off, and comes back as soon as the others have a new one.",
        (Phase(script="change_leaders", proves=RECOVERY),),
        seeds=2,
    ),
    "old-entries": Scenario(
        "cruel",
        "Two leaders each get a message while they are cut off, and then lead the same followers one after the other.",
        (Phase(), *_steer_and_recover("replace_old_entries")),
    ),
    "election-restart": Scenario(
        "cruel",
        "The nodes that have elected a leader restart; then a node that missed the election asks for their votes.",
        (
            Phase(),
            *_steer_and_recover("restart_voters"),
            *_steer_and_recover("restart_voter_behind_cut"),
            *_steer_and_recover("restart_voter_behind_loss"),
            Phase(proves=RECOVERY, behavior="again"),  # a node that has missed a message may write it once more
        ),
    ),
    "old-messages": Scenario(
        "cruel",
        "Messages of a leader arrive after its later ones, once just before it is replaced and once afterwards.",
        (Phase(), *_steer_and_recover("deliver_late_before_election"), *_steer_and_recover("deliver_late_after_election")),
        seeds=2,
    ),
}

# What a Raft node usually does wrong if it fails in a scenario.
RAFT_BUGS = {
    "restart": "forgets its log",
    "old-entries": "commits entries of an old term by counting replicas, acknowledges before a majority has the entry, "
    "or compares entries by index alone",
    "election-restart": "forgets its vote, or votes for an older log",
    "old-messages": "cuts its log at a late `AppendEntries`",
}


def select_scenarios(level: str | None, scenario: str | None) -> list[str]:
    """Return the names of the scenarios that `--only` and `--scenario` select."""
    if scenario is not None:
        return [scenario]
    highest = LEVELS.index(level or LEVELS[-1])
    return [name for name, candidate in SCENARIOS.items() if LEVELS.index(candidate.level) <= highest]


def list_scenarios_testing(promise: str) -> list[str]:
    """Return the names of the scenarios that can exercise a promise, the easiest first."""
    return [name for name, scenario in SCENARIOS.items() if promise in scenario.promises]
