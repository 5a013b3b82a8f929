"""What can be done on the page: each order is one or several verbs of the command line, and answers with a sentence."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence

from votesync_cli.actions.faults import heal_faults, start_fault
from votesync_cli.actions.services import act_on
from votesync_cli.common import Common
from votesync_cli.engines.context import open_project
from votesync_cli.engines.node_status import ask_nodes
from votesync_cli.engines.polling import POLL
from votesync_cli.engines.readiness import leader
from votesync_cli.errors import CommandFailed
from votesync_cli.votes.text import nodes_text

SLOW_LINKS = ("delay", "all", "300ms")  # most of the span of the election timeouts
SLOW_FOR = 2.5  # seconds: two or three elections
ELECTION = 5.0  # seconds
MOST_WORDS = 64


def run_order(common: Common, verb: str, words: Sequence[str]) -> str:
    """Do what somebody clicked on; returns what was done.

    Raises: VotesyncError.
    """
    match verb, words:
        case "kill" | "stop" | "start" | "pause" | "unpause", [_]:
            return " ".join(f"{result.text}." for result in act_on(common, verb, words))
        case "cut" | "delay", [_, *_] if len(words) <= MOST_WORDS:
            for link in words:
                start_fault(common, [verb, link.replace("-", "<->"), *(["100ms"] if verb == "delay" else [])])
            return f"{'Cut' if verb == 'cut' else 'Slowed down'}: {', '.join(words)}."
        case "skew", [node]:
            start_fault(common, ["skew", node, "+10s"])
            return f"The clock of node {node} is 10 seconds ahead."
        case "partition", ["minority"]:
            return _split_cluster(common)
        case "partition", [node]:
            start_fault(common, ["partition", node])
            return f"Cut off node {node}."
        case "heal", _:
            heal_faults(common)
            return "All faults are healed."
        case "recover", _:
            return _recover(common)
        case "split-vote", _:
            return _split_vote(common)
    raise CommandFailed("The page asked for something that does not exist.", "Load it again.")


def _split_cluster(common: Common) -> str:
    """Cut off the largest minority that includes the leader, if there is one."""
    with open_project(common) as (engine, project):
        ids, first = [node.id for node in project.nodes], leader(ask_nodes(engine, project, 2.0)) or 0
    others = [node for node in ids if node != first]
    minority = sorted([first, *others[: max(0, (len(ids) - 1) // 2 - 1)]])
    start_fault(common, ["partition", ",".join(map(str, minority))])
    return f"Cut off {nodes_text(minority)}."


def _recover(common: Common) -> str:
    for verb in ("unpause", "start"):
        with contextlib.suppress(CommandFailed):  # there may be nothing to do
            list(act_on(common, verb, ["all"]))
    heal_faults(common)
    return "All nodes run, and all faults are healed."


def _split_vote(common: Common) -> str:
    """On slow links, several nodes stand for election before they hear of each other."""
    _, first = standing(common)
    start_fault(common, SLOW_LINKS, SLOW_FOR)
    list(act_on(common, "kill", [str(first)]))
    return f"Killed node {first} while all links are slow: several nodes will stand for election at once."


def standing(common: Common) -> tuple[list[int], int]:
    """The nodes that run, and the one that leads; an election gets a moment to end.

    Raises: CommandFailed.
    """
    deadline = time.monotonic() + ELECTION
    with open_project(common) as (engine, project):
        while (first := leader(statuses := ask_nodes(engine, project, 2.0))) is None:
            if time.monotonic() > deadline:
                raise CommandFailed("There is no leader now.", "Heal the cluster first.")
            time.sleep(POLL)
    return [node.node for node in statuses if node.state == "running"], first
