"""`votesync verify` judges the vote logs of each simulated run. The other checkers know better, so a FAIL is its mistake."""

import random
from collections import defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from node_runtime.protocol.votelog import encode
from tests.simulation.checkers import Checker, Violation
from tests.simulation.plan import Plan
from tests.simulation.runner import run_plan
from tests.simulation.world import World
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.verdict import Status
from votesync_cli.verify.vote_evidence import load_votes


class NoFalseVerdict(Checker):
    """`majority` and `one-writer` never fail, though each killed process loses up to three of its last lines."""

    def __init__(self):
        self._logs = defaultdict(list)

    def on_trace(self, world, node, event):
        log = self._logs[node.id]
        if event["event"] == "start":
            event = event | {"nodes": len(node.state.nodes), "joins": node.state.seat.is_new}
            for _ in range(random.Random(f"{world.plan.seed} {len(log)}").randrange(4)):
                if log and log[-1]["event"] != "start":
                    log.pop()
        log.append({"ts": world.now / 1e6, "mono": world.now, "node": node.id, **event})

    def at_end(self, world):
        votes = load_votes(encode(event) for log in self._logs.values() for event in log)
        with TemporaryDirectory() as directory:
            file = Path(directory, "output.txt")
            file.write_bytes(world.truth.file)
            for verdict in check(file, Evidence(votes=votes)).verdicts:
                if verdict.rule in ("majority", "one-writer") and verdict.status is Status.FAIL:
                    raise Violation(self, f"{verdict.rule}: {verdict.counterexample.what}")


@pytest.mark.parametrize(
    ("seeds", "copies"),
    [
        pytest.param([763], False, id="a late grant reaches the next process"),
        pytest.param([54], True, id="a disk is lost without a word"),
        pytest.param(range(150), False, id="many", marks=pytest.mark.long),
        pytest.param(range(100), True, id="many with copies", marks=pytest.mark.long),
    ],
)
def test_verify_finds_nothing_in_a_run_that_kept_every_promise(seeds, copies):
    results = (run_plan(Plan.draw(seed, copies=copies), lambda plan: World(plan, [NoFalseVerdict()])) for seed in seeds)
    assert {result.plan.seed: result.text for result in results if result.broken} == {}
