"""The choices of one seed: the shape of the cluster, the kinds of faults and their frequency (swarm testing)."""

import json
import random
from dataclasses import asdict, dataclass, replace
from typing import Any

SECOND = 1_000_000
MILLI = 1_000
NEVER = 65_536

KINDS = (
    "clock",
    "crash",
    "delay",
    "die",
    "disk_error",
    "disk_full",
    "duplicate",
    "endless",
    "failover",
    "file_cut",
    "file_gone",
    "freeze",
    "fsync_slow",
    "kill",
    "loss",
    "mount",
    "narrow",
    "one_way",
    "partition",
    "pause",
    "power",
    "reconnect",
    "reorder",
    "replay",
    "rot",
    "slow_cpu",
    "torn_write",
    "usurp",
    "wander",
    "write_back",
)
MEMBERS = "members"
OLD_DAMAGE = "old_damage"  # in the journal of a running node, behind its checkpoints
ROLLBACK = "rollback"  # a node returns from a snapshot
TIMERS = "timers"  # election timers are held, and made to expire
DEAD = "dead"  # processes that nobody starts again
VANISH = "vanish"  # a disk is lost with its journal's marker file; only with copies of the file


@dataclass(frozen=True)
class Plan:
    """All choices of one run; a failing one is printed as JSON, which `python -m tests.simulation --plan` takes."""

    seed: int
    nodes: int
    writer: str
    clients: int
    messages: int
    window: int
    round_window_ms: float
    rounds_in_flight: int
    round_messages: int
    segment_bytes: int
    kinds: frozenset[str]
    fault_until: int = 20 * SECOND
    heal_for: int = 60 * SECOND
    fault_every: int = SECOND
    turn_timeout_ms: float = 250.0
    kept_bytes: int = 4 * 1024 * 1024  # rounds that a node holds in memory; older ones it reads back from its journal
    think_ms: int = 0  # clients wait for up to this between two messages
    crowd: int = 0  # sessions of one message each
    writer_turns: int = NEVER  # a round with more turns for each writer is split
    copies: bool = False  # each node has a copy of the file
    spares: int = 0  # nodes that are no members at first
    history: str = ""  # what happens before the faults, see `histories`
    checkpoint_bytes: int = 16 * 1024 * 1024
    keep: str = "all"
    heartbeat_ms: float = 80.0  # elections begin after five to ten of them
    demo_rounds: bool = False  # the clients are demo clients, whose messages the leader holds back

    @classmethod
    def draw(cls, seed: int, *, copies: bool = False) -> Plan:
        """Draw a plan from the seed."""
        rng = random.Random(f"plan {seed}")
        share = rng.choice((0.0, 0.15, 0.3, 0.5, 0.8))
        kinds = {kind for kind in KINDS if rng.random() < share}
        if "power" in kinds and not copies:
            kinds -= {"file_cut", "file_gone"}  # a file that is rebuilt and loses power before its fsync is refused, loudly
        plan = cls(
            seed=seed,
            nodes=rng.choice((1, 2, 3, 3, 3, 4, 5, 5, 5, 6, 7, 8, 9)),
            writer=rng.choice(("turns", "winner")),
            clients=rng.randint(1, 6),
            messages=rng.choice((5, 20, 60)),
            window=rng.choice((1, 1, 4, 32)),
            round_window_ms=rng.choice((0, 1, 10, 50)),
            rounds_in_flight=rng.choice((1, 2, 4, 16)),
            round_messages=rng.choice((1, 3, 64, 4096)),
            segment_bytes=rng.choice((4_096, 8_192, 65_536)),
            kinds=frozenset(kinds),
            fault_until=rng.choice((4, 8, 12)) * SECOND,
            fault_every=rng.choice((200, 500, 1500)) * MILLI,
            turn_timeout_ms=rng.choice((60, 250)),
            think_ms=rng.choice((0, 50, 200, 600)),
            kept_bytes=rng.choice((0, 0, 2_000, 4 * 1024 * 1024)),
            crowd=rng.choice((0, 0, 0, 80)),
            writer_turns=rng.choice((0, 1, 2, NEVER)),
            copies=copies,
            checkpoint_bytes=rng.choice((1024, 1024, 4096) if copies else (4096, 1 << 24, 1 << 24)),
            keep=rng.choice(("all", "recent", "recent")) if copies else "all",
        )
        if copies and seed % 2 == 0:
            plan = replace(plan, kinds=plan.kinds - {"rot"} | {VANISH})  # one fault of a disk at a time
        elif seed % 7 == 1 and seed % 5:
            plan = replace(plan, kinds=plan.kinds - {"rot"} | {DEAD})
        if seed % 7 == 3:
            plan = replace(plan, kinds=plan.kinds | {TIMERS})
        if seed % 5 == 0:
            plan = plan.with_members()
        return plan.with_slow_damage()

    def with_slow_damage(self) -> Plan:
        """Return this plan, possibly with damage to old data or with rollbacks. Neither is added to permanent losses."""
        rng = random.Random(f"damage {self.seed}")
        if self.kinds & {DEAD, VANISH} or self.nodes < 3:
            return self
        if MEMBERS not in self.kinds and rng.random() < 0.3:
            return replace(self, kinds=self.kinds | {ROLLBACK})
        if rng.random() < (0.6 if MEMBERS in self.kinds else 0.2):
            return replace(self, kinds=self.kinds | {OLD_DAMAGE}, checkpoint_bytes=2048, segment_bytes=4096)
        return self

    def with_members(self) -> Plan:
        """Return this plan with membership changes."""
        rng = random.Random(f"members {self.seed}")
        return replace(self, spares=rng.choice((1, 2, 3)), kinds=self.kinds | {MEMBERS})

    @classmethod
    def calm(cls, seed: int, **changes: Any) -> Plan:
        """Return a plan for a small cluster without faults, for tests that inject their own."""
        plan = cls(
            seed=seed,
            nodes=3,
            writer="turns",
            clients=1,
            messages=5,
            window=1,
            round_window_ms=1,
            rounds_in_flight=4,
            round_messages=64,
            segment_bytes=65_536,
            kinds=frozenset(),
            fault_until=0,
        )
        return replace(plan, **changes)

    def to_json(self) -> str:
        """Return the plan as one line of JSON."""
        return json.dumps(asdict(self) | {"kinds": sorted(self.kinds)})

    @classmethod
    def from_json(cls, text: str) -> Plan:
        """Parse the output of `to_json`."""
        fields = json.loads(text)
        return cls(**fields | {"kinds": frozenset(fields["kinds"])})
