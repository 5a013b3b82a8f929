"""What can be done on the page: each order is one or several verbs of the command line, and answers with a sentence."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Mapping, Sequence

from votesync_cli.commands import fault, nodes
from votesync_cli.common import Common
from votesync_cli.engines.context import open_project
from votesync_cli.engines.node_status import ask_nodes
from votesync_cli.engines.polling import POLL
from votesync_cli.engines.readiness import leader
from votesync_cli.errors import CommandFailed
from votesync_cli.result import Said

ASLEEP = 2.0  # seconds in which all nodes but the leader are frozen, which is longer than any of them waits for a leader
ELECTION = 5.0  # seconds
MOST_WORDS = 64


def carry_out(common: Common, verb: str, words: Sequence[str]) -> dict[str, str]:
    """Do what somebody clicked on; returns what was done.

    Raises: VotesyncError.
    """
    if verb not in ORDERS or len(words) > MOST_WORDS:
        raise CommandFailed("The page asked for something that does not exist.", "Load it again.")
    return {"text": ORDERS[verb](common, words)}


def _nodes(verb: str) -> Callable[[Common, Sequence[str]], str]:
    def act(common: Common, words: Sequence[str]) -> str:
        said: Iterable[Said] = getattr(nodes, verb)(common, list(words))
        return ". ".join(one.text for one in said) + "."

    return act


def _links(kind: str, *amount: str) -> Callable[[Common, Sequence[str]], str]:
    def act(common: Common, words: Sequence[str]) -> str:
        for link in words:
            fault.inject_fault(common, kind, [link.replace("-", "<->"), *amount], fault.How())
        return f"Done: {kind} {', '.join(words)}{' by ' + amount[0] if amount else ''}."

    return act


def _skew(common: Common, words: Sequence[str]) -> str:
    fault.inject_fault(common, "skew", [*words, "+10s"], fault.How())
    return f"The clock of node {words[0]} is 10 seconds ahead."


def _partition(common: Common, words: Sequence[str]) -> str:
    """Cut a node off, or with `minority` the leader and as many others as are no majority."""
    apart = list(words)
    if apart == ["minority"]:
        ids, first = standing(common)
        others = [node for node in ids if node != first]
        apart = [str(node) for node in (first, *others[: (len(ids) - 1) // 2 - 1])]
    fault.inject_fault(common, "partition", [",".join(apart)], fault.How())
    return f"Cut off: {', '.join(apart)}. The others cannot hear them."


def _heal(common: Common, _: Sequence[str]) -> str:
    fault.heal(common)
    return "All faults are healed."


def _recover(common: Common, _: Sequence[str]) -> str:
    """Start what is down, let go on what is frozen, heal what is broken."""
    for verb in (nodes.unpause, nodes.start):
        with contextlib.suppress(CommandFailed):  # there may be nothing to do
            list(verb(common, ["all"]))
    fault.heal(common)
    return "All nodes run, and all faults are healed."


def _split_vote(common: Common, _: Sequence[str]) -> str:
    """All nodes but the leader sleep while it dies. They wake at the same moment, and each has waited too long."""
    ids, first = standing(common)
    others = [str(node) for node in ids if node != first]
    list(nodes.pause(common, others))
    try:
        list(nodes.kill(common, [str(first)]))
        time.sleep(ASLEEP)
    finally:
        list(nodes.unpause(common, others))
    return f"Node {first} is dead, and all others stand for election at the same time."


def standing(common: Common) -> tuple[list[int], int]:
    """The nodes that run, and the one that leads; an election gets a moment to end.

    Raises: CommandFailed.
    """
    deadline = time.monotonic() + ELECTION
    with open_project(common) as (engine, project):
        while (first := leader(found := ask_nodes(engine, project, 2.0))) is None:
            if time.monotonic() > deadline:
                raise CommandFailed("There is no leader now.", "Heal the cluster first.")
            time.sleep(POLL)
    return [node.node for node in found if node.state == "running"], first


ORDERS: Mapping[str, Callable[[Common, Sequence[str]], str]] = {
    **{verb: _nodes(verb) for verb in ("kill", "stop", "start", "pause", "unpause")},
    "cut": _links("cut"),
    "delay": _links("delay", "100ms"),
    "skew": _skew,
    "partition": _partition,
    "heal": _heal,
    "recover": _recover,
    "split-vote": _split_vote,
}
