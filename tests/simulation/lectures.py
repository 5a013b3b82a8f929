"""Made-up runs in which faults are injected through the real parser and the real rules of each node."""

import re
from random import Random

from tests.simulation.fault_schedules import NODES, make_controller
from tests.support.run_builders import FakeCluster
from votesync_cli.chaos.fault_parser import parse_fault
from votesync_cli.chaos.inject import identify_requests

SECOND = 1_000_000
ELECTIONS = 4
LIST_OF_ACTIVE = re.compile(r" ?(Active (then|later|at first):|No fault was active).*?(\.$|\.(?= [A-Z]))")


class Lecture:
    """A run in which each leader loses the lead in a random way. `causes` has how the report has to begin to tell of that.

    A `mild` fault begins and ends at two of the moments between the steps, which are counted from 0.
    """

    def __init__(self, seed=None, mild="", moments=()):
        self.maker = FakeCluster(len(NODES))
        self.controllers = {node: make_controller(node) for node in NODES}
        self.causes = []
        self.mild = mild
        self.moments = moments
        self.moment = 0
        random = Random(seed)
        for _ in range(0 if seed is None else ELECTIONS):
            self.change_leader(random)

    def change_leader(self, random):
        maker = self.maker
        leader = maker.leader
        others = random.sample([node for node in NODES if node != leader], 4)
        maker.round(leader)
        self.wait()
        way = random.choice(["kill", "partition", "cuts", "unknown"])
        if way == "kill":
            maker.kill(leader)
            self.causes.append(f"Node {leader} went down at")
        elif way == "partition":
            self.causes.append(f"A {self.inject(f'partition {leader},{others[1]}')} began at")
        elif way == "cuts":
            titles = [self.inject(f"cut {peer}:{leader}") for peer in others[1:]]
            self.causes.append(f'The fault "{titles[0]}" began at')
        else:
            self.inject(f"cut {others[1]}:{leader}")
            self.causes.append(f"Node {leader} lost the lead (")
        self.wait()
        if way != "kill":
            maker.log_event(leader, "step_down", reason="no majority was heard")
        self.wait()
        maker.elect(others[0])
        self.heal("cut")
        if way == "kill":
            maker.start(leader)
        self.wait()

    def wait(self):
        """Let three seconds pass, in the middle of which the mild fault may begin or end."""
        end = self.maker.now + 3 * SECOND
        self.maker.now += SECOND
        if self.moment in self.moments[:1]:
            self.inject(self.mild)
        elif self.moment in self.moments[1:]:
            self.heal(self.mild.split()[0])
        self.moment += 1
        self.maker.now = end

    def inject(self, words, seconds=None, *, is_repeated=False):
        fault = parse_fault(words.split(), NODES, None)
        self.maker.now += 100
        for request in identify_requests(fault, is_repeated=is_repeated):
            for node in self.maker.alive:
                reply = self.controllers[node].handle(request | {"for_ms": seconds and seconds * 1000}, self.maker.now)
                if reply["applied"]:
                    self.maker.log_event(node, "fault", fault=request["kind"], detail=reply["fault"])
        return fault.describe()

    def heal(self, kind, count=None):
        """Heal the oldest `count` rules of a kind at each node, or all of them."""
        for node in self.maker.alive:
            rules = self.controllers[node].handle({"op": "faults"}, self.maker.now)["faults"]
            for rule in [rule for rule in rules if rule["kind"] == kind][:count]:
                self.controllers[node].handle({"op": "heal", "id": rule["id"]}, self.maker.now)
                self.maker.log_event(node, "heal", fault=kind, detail=rule)

    def read_causes(self, directory):
        """Return what the report says of the cause and the end of each outage, without its lists of what was active."""
        outages = self.maker.report(directory).outages
        return [LIST_OF_ACTIVE.sub("", f"{outage.cause} {outage.ending}") for outage in outages]
