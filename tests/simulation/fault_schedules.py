"""Random schedules of faults, outages and changes of members, with the logs that they leave. The schedule is the oracle.

Its commands pass through the real parser and the real rules of each node. All of its times are in steps.
"""

import json
from dataclasses import dataclass, field
from itertools import permutations
from random import Random

from node_runtime.net.faults.rules import FaultController, LinkFaults
from node_runtime.protocol.faults import FaultRule
from tests.support.run_builders import FakeCluster
from votesync_cli.chaos.fault_parser import parse_fault
from votesync_cli.chaos.inject import add_identity, identify_requests
from votesync_cli.cluster.engines.base import NodeStatus

NODES = range(5)
SPARE = 4  # the node that is removed and added
STEP_US = 2_000_000
END = 20
VERSIONS = ("0.6.0", "0.7.0", "current")


@dataclass(eq=False)
class Planned:
    """A fault of the schedule. `held` has the (node, step) pairs at which it is active."""

    words: str
    title: str
    nodes: set
    links: set
    sides: list = field(default_factory=list)
    start: int = 0
    end: int = END
    lasts: int | None = None
    named: set = field(default_factory=set)  # the members when it began
    held: set = field(default_factory=set)
    replaces: list = field(default_factory=list)
    is_replaced: bool = False

    @property
    def kind(self):
        return self.words.split()[0]

    @property
    def is_repetition(self):
        return bool(self.replaces) and all(sorted(old.sides) == sorted(self.sides) for old in self.replaces)

    @property
    def has_expired(self):
        return self.lasts is not None and self.end == self.start + self.lasts

    def holders(self, step):
        return {node for node in NODES if (node, step) in self.held}

    def active_links(self, step):
        """A node disturbs what it sends, and a cut also what it receives."""
        ends = 2 if self.kind in ("cut", "partition") else 1
        return {link for link in self.links if self.holders(step) & {*link[:ends]}}


def join(nodes):
    return ",".join(map(str, sorted(nodes)))


def plan_partition(group, members, version):
    sides = [sorted(group), sorted({*members} - {*group})]
    title = " / ".join(map(join, sides if version == "current" else sorted(sides)))  # older logs do not have the order
    links = {(a, b) for a, b in permutations(members, 2) if (a in group) != (b in group)}
    return Planned(f"partition {join(group)}", f"partition {title}", {*members}, links, sides)


def draw_fault(random, members, version):
    a, b = random.sample(members, 2)
    every_link = {*permutations(members, 2)}
    around = {link for link in every_link if a in link}
    ms = random.choice([20, 300])
    choices = [
        (f"cut {a}:{b}", f"cut {a} -> {b}", {a, b}, {(a, b)}),
        (f"delay {a}:{b} {ms}ms", f"delay {ms} ms on {a} -> {b}", {a}, {(a, b)}),
        (f"delay all {ms}ms", f"delay {ms} ms on every link", {*members}, every_link),
        (f"skew {a} +{ms}s", f"skew +{ms},000 ms on the clock of {a}", {a}, set()),
    ]
    # The logs of 0.6.0 lack the order of two directions, those of a node that is down, and whether two cuts are a partition.
    if version != "0.6.0":
        choices += [
            (f"cut {a}<->{b}", f"cut {a} <-> {b}", {a, b}, {(a, b), (b, a)}),
            (f"cut {a}", f"cut every link of {a}", {*members}, around),
            (f"drop {a} 5%", f"drop 5 % on every link of {a}", {*members}, around),
        ]
    return Planned(*random.choice(choices))


def make_controller(node):
    return FaultController(LinkFaults(node, NODES), NODES, allowed=True, on_change=id)


class Run:
    """Draws a schedule and plays it. The commands and the nodes behave as those of `version`."""

    def __init__(self, seed, version):
        self.version = version
        self.maker = maker = FakeCluster(len(NODES))
        self.faults = []
        self.kills = []  # (step, node)
        self.removals = []  # steps
        self.members = {0: list(NODES)}  # by step
        self.statuses = {}
        self.controllers = {node: make_controller(node) for node in NODES}
        random = Random(seed)
        maker.round(0)
        for step in range(1, END):
            maker.now = 1_000_000 + step * STEP_US
            self.members[step] = self.members[step - 1]
            self.play_step(random, step)
            for fault in self.faults:
                fault.held |= {(node, step) for node in fault.nodes & maker.alive if step < fault.end}
            self.statuses[step] = [self.report_status(node) for node in sorted(maker.alive)]
        maker.now = 1_000_000 + END * STEP_US
        maker.round(0)

    def play_step(self, random, step):
        for node, controller in self.controllers.items():
            self.log_rules(node, "heal", controller.poll(self.maker.now))
        members = self.members[step]
        action = random.choice(["fault"] * 4 + ["outage"] * 3 + ["partition"] * 3 + ["members"] * 2 + ["heal", "round"])
        if action == "fault":
            for _ in range(1 if self.version == "0.6.0" else random.randint(1, 2)):
                self.inject(draw_fault(random, members, self.version), step, random.choice([None, 1, 3, 6]))
        elif action == "partition":
            group = random.choice([[3], [3], [1, 2], [0]])  # few choices, so that some are repeated
            self.inject(plan_partition(group, members, self.version), step, random.choice([None, None, 3]))
        elif action == "outage":
            self.kill_or_start(random.choice([2, 3]), step)
        elif action == "members":
            self.remove_or_add(step)
        elif action == "heal":
            self.heal(step)
        else:
            self.maker.round(0)

    def log_rules(self, node, event, rules, **more):
        if node not in self.maker.alive:
            return
        is_old = self.version == "0.6.0"
        for rule in rules:  # a node sets its clock before it logs any of the rules
            if rule["kind"] == "skew":
                self.maker.skew[node] = self.maker.skew.get(node, 0) + rule["amount"] / (1000 if event == "fault" else -1000)
        for rule in rules:
            fields = {"detail": rule} if event == "fault" or not is_old else {}
            self.maker.log_event(node, event, after=10, fault=rule["kind"], **fields, **({} if is_old else more))

    def inject(self, fault, step, steps):
        members = self.members[step]
        fault.nodes &= self.maker.alive
        fault.named = {*members}
        fault.start = step
        fault.lasts = steps
        fault.end = min(END, step + (steps or END))
        if fault.sides:
            self.note_replaced(fault, step)
        self.faults += [fault] if fault.nodes else []
        parsed = parse_fault(fault.words.split(), members, None)
        requests = {"0.6.0": parsed.requests, "0.7.0": add_identity(parsed.kind, parsed.requests)}.get(self.version)
        requests = requests or identify_requests(parsed)
        for node in reversed(members):  # so the first to report may be a new node, which knows no earlier fault
            controller = self.controllers[node]
            earlier = controller.handle({"op": "faults"}, self.maker.now)["faults"]
            for request in requests if node in self.maker.alive else ():
                reply = controller.handle(request | {"for_ms": steps and steps * 2000 - 10}, self.maker.now)
                self.log_rules(node, "fault", [reply["fault"]] if reply["applied"] else [])
            for rule in earlier:
                if fault.sides and self.is_rule_replaced(FaultRule.parse(rule), FaultRule.parse(requests[0])):
                    self.log_rules(node, "heal", controller.handle({"op": "heal", "id": rule["id"]}, self.maker.now)["healed"])

    def is_rule_replaced(self, old, new):
        if self.version == "current":
            return old.is_replaced_by(new)
        return old.kind == "cut" and {*old.sources, *old.targets} == {*new.sources, *new.targets}

    def note_replaced(self, partition, step):
        for old in self.faults:
            isolates = old.title.startswith("cut every link")
            if self.version == "current":
                is_replaced = old.sides or (isolates and old.named >= partition.named)
            else:
                is_replaced = (old.sides or isolates) and old.named == partition.named
            if is_replaced and step < old.end:
                old.end = step
                old.is_replaced = True
                partition.replaces.append(old)

    def heal(self, step):
        for fault in self.faults:
            fault.end = min(fault.end, step)
        for node, controller in self.controllers.items():
            self.log_rules(node, "heal", controller.handle({"op": "heal"}, self.maker.now)["healed"])

    def kill_or_start(self, node, step):
        maker = self.maker
        if node in maker.alive:
            self.kills.append((step, node))
            maker.kill(node)
            return
        maker.skew[node] = 0
        maker.start(node)
        stored = json.loads(json.dumps(self.controllers[node].requests(maker.now)))
        self.controllers[node].handle({"op": "heal"}, maker.now)
        self.log_rules(node, "fault", self.controllers[node].restore(stored, maker.now), resumed=True)

    def remove_or_add(self, step):
        """Remove the spare node, or add it again. It comes back without its faults."""
        maker = self.maker
        if SPARE in maker.alive:
            self.members[step] = [node for node in NODES if node != SPARE]
            self.removals.append(step)
            self.log_members(step)
            maker.log_event(SPARE, "stop", reason="SIGTERM")
            maker.alive.discard(SPARE)
            self.controllers[SPARE] = make_controller(SPARE)
            for fault in self.faults:
                fault.nodes.discard(SPARE)
        else:
            self.members[step] = list(NODES)
            maker.skew[SPARE] = 0
            maker.start(SPARE)
            self.log_members(step)

    def log_members(self, step):
        self.maker.log_event(self.maker.leader, "members", round=self.maker.index, voters=self.members[step], learners=[])

    def report_status(self, node):
        rules = self.controllers[node].handle({"op": "faults"}, self.maker.now)["faults"]
        return NodeStatus(f"n{node}", node, "running", {"role": "follower", "healthy": True, "faults": rules})

    def list_active(self, step):
        return [fault for fault in self.faults if fault.holders(step)]

    def list_news(self):
        """Return (step, kind, subject) for each thing that a list of events has to tell, once."""
        news = [(step, "peer_down", str(node)) for step, node in self.kills]
        for fault in self.faults:
            subject = fault.title
            if fault.is_repetition:
                subject = f"again {subject}"
            elif fault.replaces:
                subject += f"; it replaces {' and '.join(sorted(old.title for old in fault.replaces))}"
            news.append((fault.start, "fault", subject))
            if fault.end < END and fault.holders(fault.end - 1) and not fault.is_replaced:
                news.append((fault.end, "heal", f"{fault.title} (expired)" if fault.has_expired else fault.title))
        return sorted(news)

    def list_periods(self):
        """Return (start, end, title) for each fault. A partition that is repeated continues the one before it."""
        periods = {}
        for fault in self.faults:
            repeated = [periods.pop(old) for old in fault.replaces if sorted(old.sides) == sorted(fault.sides)]
            start, _, title = repeated[0] if repeated else (fault.start, None, fault.title)
            periods[fault] = (start, max(step for _, step in fault.held) + 1, title)
        return sorted(periods.values())
