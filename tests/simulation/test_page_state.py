"""What the page would show of a simulated cluster, computed from its vote logs alone, is what the nodes had."""

import random
from bisect import bisect_right

import pytest

from node_runtime.protocol.votelog import encode
from node_runtime.status import role_name
from tests.simulation.checkers import Checker, Violation
from tests.simulation.plan import MILLI, Plan
from tests.simulation.runner import run_plan
from tests.simulation.world import World
from votesync_cli.evidence.votelog.cluster_state import ClusterTracker, term_at
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.views.timeline.history import DECIDED, UNKNOWN, ProcessChange, StateHistory, describe_frame


class PageShowsTheTruth(Checker):
    """Compares at random moments. `old_logs` reads the logs as a release wrote them, without `state` events."""

    def __init__(self, *, old_logs=False):
        self.moments = 0
        self.known_rounds = 0
        self.known_indexes = 0
        self._indexes = {}  # by leader: what it had last, and its heartbeats since then
        self._old_logs = old_logs
        self.history = StateHistory(origin=0)
        self._states = {}  # by time: what was compared with the truth
        self._fold = ClusterTracker()
        self._reader = LogReader()
        self._random = None

    def on_trace(self, world, node, event):
        if self._random is None:
            self._random = random.Random(world.plan.seed)
            self._compare_later(world)
        if event["event"] == "start":
            event = event | {"nodes": len(node.state.voters), "pid": 1, "joins": node.state.identity.is_new}
        if event["event"] != "state" or not self._old_logs:
            line = encode({"ts": world.now / 1e6, "mono": world.now, "node": node.id, **event})
            event = self._reader.read(line)
            self._fold.apply(event)
            self.history.add(event)
            self._states.pop(world.now, None)

    def at_end(self, world):
        """The page looks up in its rows what was compared."""
        rows = self.history.take_new_rows()
        tracks = {
            node: [point for point in rows.progress if point.node == node] for node in (DECIDED, *range(len(world.nodes)))
        }
        for t, state in self._states.items():
            without_caption = look_up(rows.frames, t).content | {"caption": "", "headline": "", "namedRounds": []}
            self._expect(without_caption, describe_frame(state), f"the frame at {t}")
            rounds = {number: node.last for number, node in state.nodes.items()} | {DECIDED: state.decided}
            for node, index in rounds.items():
                point = look_up(tracks[node], t)
                self._expect(None if point is None or point.round == UNKNOWN else point.round, index, f"round of {node} at {t}")

    def _compare_later(self, world):
        def compare():
            self._compare(world)
            self._compare_later(world)

        world.after(self._random.randint(1, 60) * MILLI, compare)

    def _compare(self, world):
        if any(node.core and node.frozen for node in world.nodes):
            return  # stopped in the middle of a step, whose events are not logged yet
        for node in world.nodes:
            process = "paused" if node.paused else "running"
            if node.core is None:
                process = "down"
            self._fold.set_process(node.id, process)
            self.history.add(ProcessChange(world.now, node.id, process))
        shown = self._fold.state()
        self._states[world.now] = shown
        self.moments += 1
        for node in world.nodes:
            if node.core is not None:
                self._compare_node(node, shown.nodes[node.id])
        self._compare_cluster(world, shown)
        for node in world.nodes:
            if node.core is not None and role_name(node.state) == "leader" and not self._old_logs:
                self._compare_indexes(node.state, shown)

    def _compare_node(self, node, shown):
        core = node.state
        self._expect(shown.is_leader, role_name(core) == "leader", f"whether node {node.id} leads")
        if self._old_logs:
            self._expect(shown.last, None, f"the log of node {node.id}")
            if shown.term is not None:
                self._expect((shown.term, shown.role), (core.term, role_name(core)), f"node {node.id}")
            return
        truth = ("paused" if node.paused else "running", role_name(core), core.term, core.role.leader, core.log.last.index)
        self._expect((shown.process, shown.role, shown.term, shown.leader, shown.last), truth, f"node {node.id}")
        self._expect(shown.voted_for, core.voted_for, f"the vote of node {node.id}")
        learners = tuple(member.node_id for member in core.members if not member.voter)
        self._expect((shown.voters, shown.learners), (core.voters, learners), f"the members at node {node.id}")
        for index in range(max(1, shown.last - 12), shown.last + 1):
            term = term_at(shown.terms, index)
            if core.log.is_in_memory(index) and (term is not None or index == shown.last):
                self._expect(term, core.log.round(index).term, f"round {index} of node {node.id}")
                self.known_rounds += 1

    def _compare_indexes(self, core, shown):
        """Compare a leader's next and match indexes once they have stood still for a while, as in `indexesOf`."""
        truth = {peer: (progress.next_index, progress.match_index) for peer, progress in core.role.peers.items()}
        logged = shown.nodes[core.me].followers  # it shows a change that came and went between two comparisons
        facts = (core.term, truth, logged, core.log.last.index, shown.decided, [node.last for node in shown.nodes.values()])
        if self._indexes.get(core.me, (None,))[0] != facts:
            self._indexes[core.me] = (facts, set())
        heartbeats = self._indexes[core.me][1]
        heartbeats.add(core.role.heartbeat_at)
        if len(heartbeats) < 6 or core.log.decided != shown.decided:
            return
        leader = shown.nodes[core.me]
        for peer, indexes in truth.items():
            last = shown.nodes[peer].last if peer in shown.nodes else None
            if peer in leader.followers or last is not None:
                next_index, match_index = leader.followers.get(peer) or (None, min(last, shown.decided))
                self._expect((next_index or leader.last + 1, match_index), indexes, f"node {peer} at leader {core.me}")
                self.known_indexes += 1

    def _compare_cluster(self, world, shown):
        decided = world.truth.rounds
        self._expect(min(shown.decided, len(decided)), shown.decided, "the last decided round")
        for round_ in decided[max(0, shown.decided - 12) : shown.decided]:
            self._expect(
                term_at(shown.decided_terms, round_.index) or round_.term, round_.term, f"decided round {round_.index}"
            )
        leaders = [node.state for node in world.nodes if node.core and node.state.is_ready_leader]
        newest_term = max(node.term or 0 for node in shown.nodes.values())
        for leader in leaders:
            if leader.term == newest_term and not self._old_logs:
                self._expect((shown.voters, shown.decided), (leader.voters, leader.log.decided), "the voters and the decision")
                running = [number for number in leader.voters if world.nodes[number].core and not world.nodes[number].paused]
                self._expect(shown.has_majority, 2 * len(running) > len(leader.voters), "whether a majority runs")

    def _expect(self, shown, truth, what):
        if shown != truth:
            raise Violation(self, f"{what}: the page shows {shown}, but it is {truth}")


def look_up(rows, t):
    index = bisect_right(rows, t, key=lambda row: row.t)
    return rows[index - 1] if index else None


def run_seeds(seeds, *, copies=False, old_logs=False):
    checkers = []
    for seed in seeds:
        checkers.append(PageShowsTheTruth(old_logs=old_logs))
        result = run_plan(Plan.draw(seed, copies=copies), lambda plan: World(plan, checkers[-1:]))
        assert not result.broken, f"seed {seed}: {result.text}"
    return checkers


@pytest.mark.parametrize(
    ("seeds", "copies"),
    [
        pytest.param([3, 5, 10, 19, 125], False, id="faults and changes of members"),
        pytest.param([15, 54], True, id="checkpoints and lost disks"),
        pytest.param(range(100, 140), False, id="many", marks=pytest.mark.long),
        pytest.param(range(100, 130), True, id="many with copies", marks=pytest.mark.long),
    ],
)
def test_the_page_shows_what_the_nodes_had(seeds, copies):
    checkers = run_seeds(seeds, copies=copies)
    assert sum(checker.moments for checker in checkers) > 200 * len(seeds)
    assert sum(checker.known_rounds for checker in checkers) > 200 * len(seeds)
    assert sum(checker.known_indexes for checker in checkers) > 20 * len(seeds)


@pytest.mark.parametrize("seeds", [[3, 10, 202], pytest.param(range(200, 215), marks=pytest.mark.long)], ids=["few", "many"])
def test_of_the_logs_of_a_release_it_shows_the_truth_or_unknown(seeds):
    assert sum(checker.moments for checker in run_seeds(seeds, old_logs=True)) > 100 * len(seeds)
