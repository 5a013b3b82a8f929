"""How long a node takes to start if each round of its log has one message. Such a log is the slowest to replay."""

from pathlib import Path

from benchmarks.store import Result, fact, say
from benchmarks.systems.base import Mode, Span
from benchmarks.systems.votesync import prepared

NODES = 3
ROUNDS = (18_000, 120_000)  # the first checkpoint comes at about 125,000
ONE_AT_A_TIME = Mode("closed", 1, 1)


def start(directory: Path, repetitions: int) -> Result:
    """Write one message a round, and restart a follower at several lengths of the log."""
    facts = []
    with prepared(directory, NODES, "winner") as cluster:
        for node, environment in cluster.environments.items():
            environment["ROUND_WINDOW_MS"] = "0"
            cluster.start(node)
        cluster.form()
        for rounds in ROUNDS:
            leader = cluster.leader()
            while cluster.status(leader)["decided"] < rounds:
                cluster.load(ONE_AT_A_TIME, Span(2.0, 0.0, 16), [leader])
            follower = next(node for node in cluster.configs if node != leader)
            seconds = [cluster.restart(follower).loaded for _ in range(repetitions)]
            what = f"{cluster.status(leader)['decided']:,} rounds of one message"
            say(f"{what}: {seconds}")
            facts.append(fact(what, "s", seconds))
    return {"facts": facts, "notes": ["From the start of the process until the node has loaded its journal and answers."]}
