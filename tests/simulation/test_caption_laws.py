"""Whatever a teacher does to a simulated cluster, what the page says of majorities, leaders and processes is true.

The oracle is the simulator: its processes, its cuts, and the cores of its nodes.
"""

import re
from collections import Counter
from dataclasses import dataclass, replace
from functools import cache
from itertools import permutations
from random import Random

import pytest

from node_runtime.core.steps import ForceTimeout, HoldTimer
from node_runtime.protocol.votelog import encode
from node_runtime.status import role_name
from tests.simulation.checkers import Checker
from tests.simulation.clients import SimClient
from tests.simulation.fault_schedules import NODES, join, make_controller
from tests.simulation.plan import MILLI, SECOND, Plan
from tests.simulation.world import World
from votesync_cli.chaos.fault_parser import parse_fault
from votesync_cli.chaos.inject import identify_requests
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.views.timeline.history import ProcessChange, StateHistory

SEEDS = range(18)
ELECTION_SEEDS = SEEDS[12:]  # these lectures have rival candidates, and then lose one node after the other
STEPS = 10
STEP_US = 4 * SECOND  # longer than a message may wait at a simulated node
MAJORITY = 3


@dataclass(frozen=True)
class Facts:
    """The true state at one moment. `leaders` has the term of each node that considers itself the leader."""

    running: set
    paused: set
    held: set
    cuts: set
    leaders: dict
    votes: dict  # (term, candidate) by node

    def reach(self, node):
        """Return the running nodes with which a node can exchange messages, including itself."""
        return {peer for peer in self.running if not self.cuts & {(node, peer), (peer, node)}}

    def has_majority(self, node):
        return node in self.running and len(self.reach(node)) >= MAJORITY

    def count_votes(self, term):
        """Return the votes of each candidate in a term, and how many nodes that are not down can still vote in it."""
        cast = {node: choice for node, (its_term, choice) in self.votes.items() if its_term == term and choice is not None}
        return Counter(cast.values()), len((self.running | self.paused) - cast.keys())

    def can_be_won(self, term):
        counts, undecided = self.count_votes(term)
        return max(counts.values()) + undecided >= MAJORITY


class OneMessage(SimClient):
    """Sends a message, and leaves it at its node."""

    def start(self):
        self._fill_window()

    def on_failure(self, connection, code):
        pass


class Lecture(Checker):
    """Plays random commands, and notes the facts at each event. Without an engine, the page learns of a kill from the peers."""

    def __init__(self, seed):
        self.has_engine = seed % 3 > 0
        self.world = World(Plan.calm(seed, nodes=len(NODES), clients=0, messages=1), [self])
        self.history = StateHistory(origin=0)
        self.facts = {}  # by time
        self.votes = {}
        self.cuts = set()
        self.controllers = {node: make_controller(node) for node in NODES}
        self.random = Random(seed)
        self._reader = LogReader()

    def play(self, commands):
        self.world.start()
        self.wait(STEP_US)
        for step, command in enumerate(commands):
            command()
            for node in self.list_running():
                OneMessage(self.world, f"s{step}n{node.id}", node.id).start()
            self.wait(STEP_US)
        self.frames = self.history.take_new_rows().frames
        return self

    def draw_commands(self):
        commands = [self.kill_leader, self.kill_any, self.hold, self.split, self.cut, self.close_link, self.heal, self.heal]
        return self.random.choices(commands + [self.pause] * self.has_engine, k=STEPS)

    def wait(self, us):
        end = self.world.now + us
        self.world.after(us, lambda: None)
        self.world.run_until(lambda: self.world.now >= end)

    def list_running(self):
        return [node for node in self.world.nodes if node.core and not node.paused]

    # --- what the page gets ---

    def on_trace(self, world, node, event):
        if event["event"] == "start":
            event = event | {"nodes": len(NODES), "pid": 1}
        self.add(self._reader.read(encode({"ts": world.now / 1e6, "mono": world.now, "node": node.id, **event})))

    def log(self, node, event, **fields):
        self.on_trace(self.world, node, {"event": event, "term": node.state.term, **fields})

    def add(self, item):
        self.history.add(item)
        alive = [node for node in self.world.nodes if node.core]
        self.votes |= {node.id: (node.state.term, node.state.voted_for) for node in alive}
        self.facts[item.t] = Facts(
            running={node.id for node in alive if not node.paused},
            paused={node.id for node in alive if node.paused},
            held={node.id for node in alive if node.state.election.is_held or node.has_queued(HoldTimer)},
            cuts={*self.cuts},
            leaders={node.id: node.state.term for node in alive if role_name(node.state) == "leader"},
            votes=dict(self.votes),
        )

    def find_facts(self, t):
        """Return the facts of a frame. One that is inserted before an election has the new processes, and the old leaders."""
        if t in self.facts:
            return self.facts[t]
        before = self.facts[max(earlier for earlier in self.facts if earlier < t)]
        return replace(self.facts[t + 1], leaders=before.leaders)

    # --- the commands ---

    def kill_leader(self):
        self.kill([node for node in self.list_running() if role_name(node.state) == "leader"])

    def kill_any(self):
        self.kill(self.list_running())

    def kill(self, candidates):
        if not candidates or len(self.list_running()) == 1:
            return
        node = self.random.choice(candidates)
        node.kill()
        self.controllers[node.id] = make_controller(node.id)
        if self.has_engine:
            self.add(ProcessChange(self.world.now, node.id, "down"))
        for peer in self.list_running():
            self.log(peer, "peer_down", peer=node.id, reason="connection lost")

    def pause_follower(self):
        self.pause([node for node in self.list_running() if role_name(node.state) == "follower"])

    def pause(self, candidates=()):
        if len(running := self.list_running()) > 1:
            node = self.random.choice(candidates or running)
            node.pause(True)
            self.add(ProcessChange(self.world.now, node.id, "paused"))

    def close_link(self):
        if len(running := self.list_running()) > 1:
            node, peer = self.random.sample(running, 2)
            self.log(node, "peer_down", peer=peer.id, reason="another journal", closed=True)

    def hold(self):
        for node in self.list_running():
            node.enqueue_input(HoldTimer(is_held=True))
        self.inject("hold")

    def time_out_two(self):
        for node in self.random.sample(self.list_running(), 2):
            node.enqueue_input(ForceTimeout())

    def depose(self):
        for node in self.list_running():
            if role_name(node.state) == "leader":
                node.enqueue_input(ForceTimeout())

    def split(self):
        side = self.random.sample(NODES, self.random.randint(1, 2))
        if not self.cuts:  # a second partition would replace the first
            self.cut_links({(a, b) for a, b in permutations(NODES, 2) if (a in side) != (b in side)})
            self.inject(f"partition {join(side)}")

    def cut(self):
        node, *peers = self.random.sample(NODES, self.random.randint(2, 4))
        self.cut_links({(node, peer) for peer in peers})
        self.inject(f"cut {node}:{join(peers)}")

    def cut_links(self, links):
        self.cuts |= links
        self.world.network.cut(links)

    def inject(self, words):
        requests = identify_requests(parse_fault(words.split(), NODES, None))
        for node in self.list_running():
            for request in requests:
                reply = self.controllers[node.id].handle(request, self.world.now)
                if reply["applied"]:
                    self.log(node, "fault", fault=reply["fault"]["kind"], detail=reply["fault"])

    def heal(self):
        """Do what the button does: heal all faults, and let all nodes run."""
        self.cuts = set()
        self.world.network.heal()
        for node in self.world.nodes:
            node.enqueue_input(HoldTimer(is_held=False))
            for rule in self.controllers[node.id].handle({"op": "heal"}, self.world.now)["healed"]:
                self.log(node, "heal", fault=rule["kind"], detail=rule)
            if node.paused:
                node.pause(False)
                self.add(ProcessChange(self.world.now, node.id, "running"))
            node.boot()
        self.wait(MILLI)


# Each claim that the page can make, and when it is true. The test gets the facts, and the nodes or the term that it names.
NAMED = r"[Nn]odes? (\d(?:(?:, | and )\d)*),?"
CLAIMS = {
    f"{NAMED} ha(?:s|ve) no majority": lambda facts, nodes: not any(map(facts.has_majority, nodes)),
    f"{NAMED} ha(?:s|ve) no leader": lambda facts, nodes: not any(facts.reach(node) & {*facts.leaders} for node in nodes),
    f"{NAMED} still leads, but": lambda facts, nodes: nodes <= {*facts.leaders} and not facts.has_majority(*nodes),
    f"{NAMED} still thinks that it leads": lambda facts, nodes: facts.leaders[min(nodes)] < max(facts.leaders.values()),
    f"{NAMED} proposes [^.]* but reaches only": lambda facts, nodes: not facts.has_majority(*nodes),
    f"{NAMED} (?:is|are) down": lambda facts, nodes: not nodes & (facts.running | facts.paused),
    f"{NAMED} (?:is|are) frozen": lambda facts, nodes: nodes <= facts.paused,
    f"{NAMED} (?:is|are) silent": lambda facts, nodes: not nodes & facts.running,
    f"{NAMED} (?:is|are) running(?! again)": lambda facts, nodes: nodes <= facts.running,
    f"{NAMED} catch(?:es)? up": lambda facts, nodes: bool(facts.running & {*facts.leaders} - nodes),
    f"nodes, {NAMED} leads term": lambda facts, nodes: nodes <= {*facts.leaders},
    "()nodes, two leaders": lambda facts, _: len(facts.leaders) == 2,
    "()so nothing can be decided": lambda facts, _: not any(map(facts.has_majority, NODES)),
    "()With three of five nodes": lambda facts, _: len(facts.running) <= 2,
    "()With four of five nodes": lambda facts, _: len(facts.running) <= 1,
    "()nodes, no majority": lambda facts, _: not any(map(facts.has_majority, NODES)),
    r"The vote in term (\d+) is split": lambda facts, terms: not facts.can_be_won(*terms),
    r"The vote in term (\d+) is still open": lambda facts, terms: facts.can_be_won(*terms),
    r"A majority has voted for node \d in term (\d+)": lambda facts, terms: (
        max(facts.count_votes(*terms)[0].values()) >= MAJORITY
    ),
    "()Nobody leads": lambda facts, _: not facts.leaders,
    "()until a leader is elected": lambda facts, _: not facts.leaders,
    "()nodes, no leader": lambda facts, _: not facts.leaders,
    "()the cluster keeps working": lambda facts, _: any(map(facts.has_majority, facts.leaders)),
    "()election timers are held": lambda facts, _: facts.running <= facts.held,
}


def list_claims(lecture):
    """Yield (claim, the nodes that it names, the facts, the whole text) for all that the page says in a lecture."""
    for t, frame in lecture.frames:
        text = " ".join((frame["summary"], frame["caption"], frame["outlook"]))
        for claim in CLAIMS:
            for named in re.findall(claim, text):
                yield claim, {*map(int, re.findall(r"\d+", named))}, lecture.find_facts(t), text


@cache
def play(seed):
    lecture = Lecture(seed)
    if seed in ELECTION_SEEDS:
        return lecture.play(
            [lecture.hold, lecture.kill_leader, *[lecture.time_out_two, lecture.depose] * 2, *[lecture.kill_any] * 3]
        )
    return lecture.play(lecture.draw_commands())


@pytest.mark.parametrize("seed", SEEDS)
def test_what_the_page_says_is_true(seed):
    for claim, nodes, facts, text in list_claims(play(seed)):
        assert CLAIMS[claim](facts, nodes), f"{text!r} is not true of {facts}"


@pytest.mark.parametrize("seed", SEEDS)
def test_the_label_of_a_side_is_true(seed):
    lecture = play(seed)
    for t, frame in lecture.frames:
        for side in frame["sides"]:
            has_majority = any(map(lecture.find_facts(t).has_majority, side["nodes"]))
            assert side["label"] in ("majority" if has_majority else "no majority", "majority unknown")


@pytest.mark.parametrize("seed", SEEDS)
def test_without_a_majority_each_caption_says_so_and_counts_all_nodes_that_are_away(seed):
    lecture = play(seed)
    for t, frame in lecture.frames:
        facts = lecture.find_facts(t)
        if lecture.has_engine and frame["voters"] and 0 < len(facts.running) < MAJORITY and frame["hasMajority"] is False:
            away = {2: "three", 1: "four"}[len(facts.running)]
            assert re.search(f"With {away} of five nodes [a-z ]+, so nothing can be decided.$", frame["caption"])


def test_the_lectures_make_every_claim():
    assert {claim for seed in SEEDS for claim, *_ in list_claims(play(seed))} == {*CLAIMS}


def test_a_node_that_wakes_up_and_reads_the_rounds_of_a_dead_leader_catches_up_with_nobody():
    lecture = Lecture(1)

    def wake():
        (node,) = (node for node in lecture.world.nodes if node.paused)
        lecture.add(ProcessChange(lecture.world.now, node.id, "running"))
        lecture.wait(MILLI)  # a real process takes a moment to read what has waited
        node.pause(False)

    lecture.play([lecture.hold, lecture.pause_follower, lecture.kill_leader, wake])
    assert [frame["caption"] for _, frame in lecture.frames if "catches up" in frame["caption"]] == []


def test_connected_nodes_whose_timers_are_held_have_no_leader():
    lecture = Lecture(1)
    _, frame = lecture.play([lecture.hold, lecture.kill_leader]).frames[-1]
    a, b, c, d = (node.id for node in lecture.list_running())
    assert frame["caption"] == f"Nodes {a}, {b}, {c} and {d} have no leader, so the messages that wait there are rejected."
