"""With quiet spells, slow disks and outages, all displays tell the same story. What was done to the run is the oracle."""

import json
from datetime import UTC, datetime
from random import Random

import pytest

from tests.simulation.fault_schedules import NODES
from tests.simulation.lectures import SECOND, Lecture
from tests.support.display_laws import Displays
from tests.support.run_builders import EPOCH
from votesync_cli.evidence.runs import store

RECORDING_US = 60_000  # how long after its effect a command is recorded


class Story(Lecture):
    """A random run, with the record of what `chaos`, or else somebody at the command line, did to it."""

    def __init__(self, seed, *, is_chaos):
        super().__init__()
        self.random = Random(seed)
        self.is_chaos = is_chaos
        self.faults = []  # (kind, nodes, begun, ended)
        self.waits = {}  # for a majority, by message
        scenes = [self.be_quiet, self.slow_disk, self.kill_leader, self.lose_majority, self.kill_two_in_turn, self.delay]
        if is_chaos:
            scenes += [self.kill_client, self.inject_unlogged]
        self.maker.now += self.random.choice([1, 3600]) * SECOND
        self.maker.round(0)
        for scene in self.random.choices(scenes, k=9):
            scene()
            self.maker.now += 3 * SECOND
            if self.random.random() < 0.5:
                self.maker.round(self.maker.leader)
        self.maker.round(self.maker.leader)

    def draw_followers(self, count):
        return self.random.sample(sorted({*NODES} - {self.maker.leader}), count)

    def be_quiet(self):
        self.maker.now += self.random.randint(5, 60) * SECOND

    def slow_disk(self):
        maker = self.maker
        (slow,) = self.draw_followers(1)
        proposal = maker.propose([maker.send(maker.leader)])
        maker.vote(proposal, silent={slow})
        rounds = {"first": maker.last_rounds[slow] + 1, "round": proposal.index, "digest": proposal.digest}
        maker.log_event(slow, "vote", **rounds, ok=True, reason="yes", persist_us=400_000)
        maker.last_rounds[slow] = proposal.index
        maker.decide(proposal)
        maker.write(proposal)

    def kill(self, *nodes):
        begun = self.maker.now
        self.maker.alive -= {*nodes}
        for node in nodes:
            self.maker.kill(node)
        return begun

    def kill_leader(self):
        maker = self.maker
        leader = maker.leader
        begun = self.kill(leader)
        maker.now += SECOND // 2
        maker.elect(*self.draw_followers(1))
        maker.now += SECOND
        maker.start(leader)
        self.faults.append(("kill", [leader], begun, maker.now))

    def lose_majority(self):
        """The first node that is back makes the majority. The others take a little longer to start."""
        maker = self.maker
        first, *others = nodes = self.draw_followers(3)
        begun = self.kill(*nodes)
        maker.log_event(maker.leader, "step_down", after=SECOND // 2, reason="no majority was heard")
        waiting = maker.send(maker.leader)
        sent_at = maker.now
        maker.now += self.random.randint(2, 20) * SECOND
        maker.start(first)
        maker.elect(maker.leader)
        self.waits[f"{waiting[1]}:{waiting[3]}"] = maker.now - sent_at
        maker.now += 20_000
        for node in others:
            maker.start(node)
        self.faults.append(("kill", nodes, begun, maker.now))
        maker.round(waiting)

    def kill_two_in_turn(self):
        nodes = self.draw_followers(2)
        begun = {}
        for node in nodes:
            begun[node] = self.kill(node)
            self.maker.now += SECOND
        for node in nodes:
            self.maker.start(node)
            self.faults.append(("kill", [node], begun[node], self.maker.now))
            self.maker.now += SECOND

    def kill_a_node_that_starts(self, seconds):
        """Two nodes are killed and started, and one of them is killed again before it has logged its start."""
        maker = self.maker
        early, late = nodes = self.draw_followers(2)
        begun = self.kill(*nodes)
        maker.now += 2 * SECOND
        self.faults.append(("kill", nodes, begun, maker.now))
        killed_again = maker.now + SECOND // 2
        maker.now += SECOND
        maker.start(early)
        maker.elect(early)
        maker.now += seconds * SECOND
        maker.start(late)
        self.faults.append(("kill", [late], killed_again, maker.now))
        return early, late

    def delay(self):
        begun = self.maker.now
        self.inject("delay 0 5ms")
        self.maker.now += SECOND
        self.heal("delay")
        self.faults += [("delay", [0], begun, self.maker.now)] if self.is_chaos else []

    def kill_client(self):
        self.faults.append(("client", [0, 3], self.maker.now, self.maker.now + SECOND))

    def inject_unlogged(self):
        self.faults.append(("fsync", [1], self.maker.now, self.maker.now + SECOND))

    def record(self, directory):
        self.maker.write_run(directory)
        chaos = ("seed",) if self.is_chaos else ()
        store.write_run(store.Run(directory, "p", "local", len(NODES), 1, datetime.fromtimestamp(EPOCH, UTC), chaos=chaos))
        files = {"chaos/seed/schedule.jsonl": [], "chaos/seed/deeds.jsonl": []} if self.is_chaos else {store.MANUAL_ACTIONS: []}
        for step, (kind, nodes, begun, ended) in enumerate(self.faults):
            if self.is_chaos:
                times = {"begun": EPOCH + begun / 1e6, "ended": EPOCH + (ended + RECORDING_US) / 1e6}
                files["chaos/seed/schedule.jsonl"].append({"number": step, "kind": kind})
                files["chaos/seed/deeds.jsonl"].append({"step": step, "nodes": nodes, **times, "skipped": ""})
                continue
            for verb, t in ("kill", begun + RECORDING_US), ("start", ended + RECORDING_US):
                rows = ({"ts": EPOCH + t / 1e6, "mono": t, "verb": verb, "what": f"cluster_sync_{node + 1}"} for node in nodes)
                files[store.MANUAL_ACTIONS] += rows
        for name, rows in files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text("".join(json.dumps(row) + "\n" for row in rows), "utf-8")
        return directory


@pytest.mark.parametrize("seed", range(12))
def test_the_page_the_report_explain_and_chaos_agree(seed, tmp_path):
    story = Story(seed, is_chaos=seed % 2 == 0)
    displays = Displays(tmp_path, "--run", str(story.record(tmp_path / "run")))
    displays.check()
    assert displays.shift == pytest.approx(0, abs=1000)
    assert "went down" not in displays.report_text
    assert displays.report["wait"]["maximum"] >= max(story.waits.values(), default=0)
    for message, wait in story.waits.items():
        longest = displays.explain(message)["longest"]
        assert longest["text"] == "to be put into a round, while no node had a majority"
        assert longest["us"] == pytest.approx(wait, abs=50_000)
    if story.is_chaos:
        displays.check_chaos(len(story.faults))


@pytest.mark.parametrize("is_chaos", [True, False])
@pytest.mark.parametrize("seconds", [1, 5])
def test_a_node_that_is_killed_while_it_starts_has_a_downtime_for_each_kill(is_chaos, seconds, tmp_path):
    story = Story(1, is_chaos=is_chaos)
    early, late = story.kill_a_node_that_starts(seconds)
    story.maker.round(early)
    displays = Displays(tmp_path, "--run", str(story.record(tmp_path / "run")))
    displays.check()
    spans = {(span["title"], span["ending"]): (span["end"] - span["start"]) / 1e6 for span in displays.report["stretches"][-3:]}
    expected = {
        (f"node {early} killed", "started"): 3,
        (f"node {late} killed", "killed"): 2.5,
        (f"node {late} killed", "started"): seconds + 0.5,
    }
    assert spans == pytest.approx(expected, abs=0.1)
    if is_chaos:
        displays.check_chaos(len(story.faults))
