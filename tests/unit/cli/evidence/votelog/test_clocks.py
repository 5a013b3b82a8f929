"""Setting the wall clock changes no duration: the same run with a steady clock is the oracle."""

import json

import pytest

from tests.support.cli import votesync
from tests.support.round_listener import Listener
from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.votelog.recording import parse_manual_actions
from votesync_cli.evidence.votelog.stream import VoteStream

STEPS = pytest.mark.parametrize("step", [-3600, -5, 3600])


def make_run(step):
    """Return a run whose clock is set while node 0 is down and node 2 is paused, and the lines of its manual actions."""
    maker = FakeCluster(3)
    actions = []

    def act(verb, node):
        maker.now += 500_000
        actions.append({"ts": maker.ts, "mono": maker.now, "boot": "made", "verb": verb, "what": f"cluster_sync_{node + 1}"})

    maker.round(0)
    act("kill", 0)
    maker.kill(0)
    act("pause", 2)
    set_at = maker.now
    act("unpause", 2)
    maker.elect(1)
    act("start", 0)
    maker.start(0)
    maker.round(1, 2)  # these clients begin after the step
    for log in (*maker.logs.values(), *maker.histories.values(), actions):
        for line in log:
            if line.get("event") == "start":
                line["boot"] = "made"
            if "ts" in line and line["mono"] > set_at:
                line["ts"] += step
    return maker, [json.dumps(action).encode() for action in actions]


@STEPS
def test_report_timeline_and_explain_are_those_of_a_steady_clock(tmp_path, step):
    def show(step):
        maker, actions = make_run(step)
        run = maker.write_run(tmp_path / str(step) / "run")
        (run / "faults.jsonl").write_bytes(b"\n".join(actions))
        commands = ("report --markdown report.md", "timeline --clients --plain", "explain 4")
        texts = [votesync(run, *command.split(), "--run", ".").stdout for command in commands]
        return [*texts, (run / "report.md").read_text("utf-8")]

    assert show(step) == show(0)


@STEPS
def test_the_live_page_is_that_of_a_steady_clock(step):
    def show(step):
        maker, actions = make_run(step)
        feed = Listener(maker)
        feed.listen(0.0)
        feed.set_manual_actions(parse_manual_actions(actions, feed.clocks), 0.0)
        return feed.take_update(60.0)

    assert len(show(0).rows) == 2
    assert show(step) == show(0)


@STEPS
def test_tail_keeps_the_order_and_shows_the_clock_as_it_was_set(step):
    def list_items(step):
        stream = VoteStream()
        for event in make_run(step)[0].merged_events():
            stream.add_line(json.dumps(event))
        return stream.close()

    items = list_items(step)
    steady = list_items(0)
    assert [item.kind for item in items] == [item.kind for item in steady]
    assert items[-1].ts - steady[-1].ts == pytest.approx(step)
