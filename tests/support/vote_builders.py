"""Makes the vote logs that nodes would have written beside a file."""

from itertools import chain

from node_runtime.protocol.votelog import Event, encode
from tests.support.run_builders import FakeCluster
from tests.support.verify_builders import Row
from votesync_cli.verify.readers.vote_evidence import VoteIndex, load_votes

NODES = 5
Logs = dict[int, list[Event]]


def start(node: int, last: int = 0) -> Event:
    """Return the first line of a node's log."""
    return {"ts": 1.0, "mono": 1, "node": node, "event": "start", "term": 0, "nodes": NODES, "last": last, "recovering": False}


def logs_of(rounds: list[list[Row]], term: int = 1, leader: int = 0, voters: tuple[int, ...] = (1, 2, 3, 4)) -> Logs:
    """Return the logs of a run without faults: `leader` proposes and grants, `voters` vote, each node writes."""
    maker = FakeCluster(NODES, leader)
    maker.logs = {node: [start(node)] for node in range(NODES)}
    maker.terms = dict.fromkeys(range(NODES), term)
    maker.index = 0
    for rows in rounds:
        maker.run_overlapping_rounds(1, rows, silent=maker.alive - {*voters})
    for node in range(NODES):
        maker.log_event(node, "stop", reason="SIGTERM")
    return maker.logs


def load_logs(logs: Logs) -> VoteIndex:
    """Load the logs as `verify` does, highest node first. Lines without a number are numbered consecutively."""
    numbered = ({"line": line} | event for node in sorted(logs, reverse=True) for line, event in enumerate(logs[node], 1))
    return load_votes(map(encode, numbered))


def number_lines(logs: Logs) -> Logs:
    """Give the lines their numbers now, so that removing one leaves a gap."""
    return {node: [event | {"line": line} for line, event in enumerate(log, 1)] for node, log in logs.items()}


def events(logs: Logs, kind: str, index: int) -> list[Event]:
    """Return the events of one kind about one round."""
    all_events = chain.from_iterable(logs.values())
    return [event for event in all_events if event["event"] == kind and event.get("round") == index]


def drop_events(logs: Logs, *unwanted: Event) -> None:
    """Remove these events from the logs."""
    for log in logs.values():
        log[:] = [event for event in log if all(event is not other for other in unwanted)]
