"""The live page of a simulated cluster does not depend on when each node's log arrives, and never contradicts itself."""

import math
import random
import re
from functools import cache
from itertools import pairwise

import pytest

from node_runtime.protocol.votelog import encode
from tests.simulation.checkers import Checker
from tests.simulation.plan import MILLI, Plan
from tests.simulation.runner import run_plan
from tests.simulation.world import World
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.live.feed import MAX_WAIT, WRITE_TIMEOUT, RoundFeed
from votesync_cli.live.watch import UPDATE_INTERVAL
from votesync_cli.views.timeline.history import StateRows

SEEDS = [3, 10, *range(100, 130)]
OBSERVE_EVERY_US = 700 * MILLI


class Recorder(Checker):
    """Records the vote logs, and now and then what an engine would say of the processes."""

    def __init__(self):
        self.logs = {}
        self.observations = []

    def on_trace(self, world, node, event):
        if not self.logs:
            self._observe(world)
        if event["event"] == "start":
            event = event | {"nodes": len(node.state.voters), "pid": 1, "joins": node.state.identity.is_new}
        self.logs.setdefault(node.id, []).append({"ts": world.now / 1e6, "mono": world.now, "node": node.id, **event})

    def _observe(self, world):
        processes = {node.id: "paused" if node.paused else "running" for node in world.nodes}
        processes |= {node.id: "down" for node in world.nodes if node.core is None}
        self.observations.append((world.now, processes))
        world.after(OBSERVE_EVERY_US, lambda: self._observe(world))


@cache
def record(seed):
    recorder = Recorder()
    result = run_plan(Plan.draw(seed), lambda plan: World(plan, [recorder]))
    assert not result.broken, result.text
    return recorder


def deliver_in_batches(log, chance, max_delay):
    """Yield (second, event). Events arrive in order, in batches that are at most `max_delay` seconds late."""
    arrival = -math.inf
    for event in log:
        if event["ts"] > arrival:
            arrival = event["ts"] + chance.uniform(0, max_delay)
        yield arrival, event


class Viewer:
    """Applies the updates as the page does, and plays at once each moment that is not in its past."""

    def __init__(self, logs):
        # A node that crashes before a term is on its disk really starts in an earlier one.
        self._forgetful = {node for node, log in logs.items() if any(a["term"] > b["term"] for a, b in pairwise(log))}
        self.states = StateRows()
        self.rows = {}
        self.time = -1
        self.terms = {}
        self.wins = []

    def receive(self, update):
        assert update.end >= self.time, "time goes back"
        self.rows |= {row[0]: row for row in update.rows}
        if update.states:
            self.states = self.states.extended(update.states, math.inf)
        for frame in self.states.frames:
            if self.time < frame.t <= update.end:
                self._look_at(frame.content)
        self.time = update.end

    def _look_at(self, frame):
        nodes = frame["nodes"]
        for number, node in nodes.items():
            if node["term"] is not None and number not in self._forgetful:
                assert node["term"] >= self.terms.get(number, 0), f"the term of node {number} goes back"
            self.terms[number] = node["term"] or 0
        assert frame["caption"].count(". ") <= 1, "three sentences"
        assert ". " not in frame["headline"] + frame["outlook"], "three sentences together"
        if re.search(r"asks? for votes in term", frame["caption"]):
            lists = re.findall(r"Nodes? ([\d, and]+) (?:is a candidate|are candidates)", frame["caption"])
            running = {number: node for number, node in nodes.items() if node["process"] == "running"}
            drawn = [number for number, node in running.items() if node["role"] == "candidate" and not node["isPreCandidate"]]
            assert sorted(map(int, re.findall(r"\d+", " ".join(lists)))) == sorted(drawn), frame["caption"]
        if won := re.search(r"Node (\d+) (?:has .* votes, and )?leads term (\d+)", frame["caption"]):
            winner, term = map(int, won.groups())
            assert (nodes[winner]["role"], nodes[winner]["term"]) == ("leader", term)
            assert winner in frame["leaders"]
            if term not in self.wins[-1:]:
                self.wins.append(term)


def watch(seed, max_delay):
    """Return the viewer of a run whose logs are delayed."""
    recorder = record(seed)
    chance = random.Random(seed)
    arrivals = [pair for log in recorder.logs.values() for pair in deliver_in_batches(log, chance, max_delay)]
    arrivals.sort(key=lambda pair: pair[0])
    arrivals.reverse()
    observations = recorder.observations[::-1]
    feed = RoundFeed(lambda *_: [], sorted(recorder.logs))
    feed.origin = 0
    reader = LogReader()
    viewer = Viewer(recorder.logs)
    for step in range(math.ceil((arrivals[0][0] + 2 * WRITE_TIMEOUT) / UPDATE_INTERVAL)):
        now = step * UPDATE_INTERVAL
        while arrivals and arrivals[-1][0] <= now:
            feed.add_event(reader.read(encode(arrivals.pop()[1]), now))
        while observations and observations[-1][0] <= now * 1e6:
            t, processes = observations.pop()
            feed.record_processes(processes, t, t / 1e6, now)
        viewer.receive(feed.take_update(now))
    return viewer


@cache
def watch_promptly(seed):
    return watch(seed, 0)


@pytest.mark.parametrize("max_delay", [MAX_WAIT - UPDATE_INTERVAL, 10])
@pytest.mark.parametrize("seed", SEEDS)
def test_late_logs_give_the_same_moments_and_states_as_prompt_ones(seed, max_delay):
    prompt = watch_promptly(seed)
    late = watch(seed, max_delay)
    assert late.states.moments == prompt.states.moments
    assert late.states == prompt.states
    assert late.rows == prompt.rows
    assert len(late.wins) == len(set(late.wins)), "an election is played twice"
    if max_delay < MAX_WAIT:
        assert late.wins == prompt.wins


@pytest.mark.parametrize("seed", SEEDS)
def test_each_election_is_played_once_and_moments_do_not_overlap(seed):
    viewer = watch_promptly(seed)
    events = sorted((event for log in record(seed).logs.values() for event in log), key=lambda event: event["mono"])
    won = [event["term"] for event in events if event["event"] == "leader"]
    assert won
    assert viewer.wins == won
    assert [moment.term for moment in viewer.states.moments if moment.kind == "election"] == won
    assert all(one.end < other.start for one, other in pairwise(viewer.states.moments))


@pytest.mark.parametrize("seed", SEEDS)
def test_a_process_changes_only_in_a_moment_that_a_live_page_plays_at_once(seed):
    states = watch_promptly(seed).states
    urgent = [moment for moment in states.moments if moment.kind in ("down", "paused", "up", "fault", "heal")]
    for before, after in pairwise(states.frames):
        nodes = after.content["nodes"]
        changed = [number for number, node in before.content["nodes"].items() if node["process"] != nodes[number]["process"]]
        if {*changed} & {*before.content["members"]} & {*after.content["members"]}:
            assert any(moment.start <= after.t <= moment.end for moment in urgent), after.content["caption"]
