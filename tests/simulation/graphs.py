"""Tests a cluster in which only some links work: writes continue if a majority is connected, and are refused otherwise.

The time limits are generous: an old leader has to step down, a new one has to be elected, and a turn may stall.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from tests.simulation.checkers import Violation
from tests.simulation.clients import SimClient
from tests.simulation.plan import SECOND, Plan
from tests.simulation.shapes import Link, all_links, connected_majority
from tests.simulation.world import World

# How many messages each client sends before, during and after the partition.
BEFORE = 2
DURING = 3
AFTER = 2
FIRST_BOUND = 6 * SECOND  # until the first message is answered
BOUND = 30 * SECOND  # until all are answered, even if their clients have to try several nodes
SILENCE = 4 * SECOND  # longer than a message may wait for its answer


class RoundRobinClient(SimClient):
    """Waits longer than a node does, so that it receives the refusal, and then tries the next node."""

    patience = 5 * SECOND

    def choose_node(self) -> int:
        return (self.connection.node + 1) % self.world.plan.nodes


@dataclass(frozen=True)
class Outcome:
    """The result for one graph. `took` is the time until the first message was answered, or None if all were refused."""

    took: int | None
    events: int


def try_graph(nodes: int, links: Iterable[Link], seed: int, writer: str = "turns") -> Outcome:
    """Start a cluster, cut all but these links, and restore them, with all checkers active.

    Each node has a client that goes on to another node when it is refused.

    Raises: Violation.
    """
    working = frozenset(links)
    plan = Plan.calm(seed, nodes=nodes, clients=nodes, messages=BEFORE, writer=writer, kinds=frozenset({"failover"}))
    world = World(plan, client=RoundRobinClient)
    world.start()
    _wait_for_all_answers(world, "before any link was cut")
    world.network.cut(all_links(nodes) - working)
    start = world.now
    decided = len(world.truth.rounds)
    has_majority = connected_majority(nodes, working) is not None
    for client in world.clients:
        client.codes.clear()
        add_messages(client, DURING)
    took = None
    if has_majority:
        took = _wait_for_first_answer(world, working)
        _wait_for_all_answers(world, f"with the links {sorted(working)}")
    else:
        world.run_until(lambda: world.now > start + SILENCE)
        _check_all_refused(world, decided, working)
    world.network.heal()
    for client in world.clients:
        add_messages(client, AFTER)
    _wait_for_all_answers(world, f"after the links {sorted(working)} were healed")
    limit = world.now + BOUND
    world.run_until(lambda: world.settled() or world.now > limit)
    world.finish()
    return Outcome(took, world.totals.events)


def add_messages(client: SimClient, count: int) -> None:
    """Make a client send `count` more messages."""
    done = client.finished
    client.message_limit += count
    if done:
        client.start()


def _wait_for_first_answer(world: World, links: frozenset[Link]) -> int:
    start = world.now
    acked = world.totals.acked
    world.run_until(lambda: world.totals.acked > acked or world.now > start + FIRST_BOUND)
    if world.totals.acked == acked:
        raise Violation("ConnectedMajorityGoesOn", f"nothing was answered for {FIRST_BOUND} us with the links {sorted(links)}")
    return world.now - start


def _wait_for_all_answers(world: World, when: str) -> None:
    limit = world.now + BOUND
    if not world.run_until(lambda: all(client.finished for client in world.clients) or world.now > limit) or world.now > limit:
        waiting = [client.session for client in world.clients if not client.finished]
        raise Violation("ConnectedMajorityGoesOn", f"clients {waiting} were not answered within {BOUND} us {when}")


def _check_all_refused(world: World, decided: int, links: frozenset[Link]) -> None:
    if len(world.truth.rounds) > decided + 1:  # the ballot that was under way may have been confirmed already
        raise Violation("MinorityDecidesNothing", f"rounds were decided with the links {sorted(links)}")
    silent = [client.session for client in world.clients if "no_quorum" not in client.codes]
    if silent:
        raise Violation("MinoritySaysSo", f"clients {silent} were not told with the links {sorted(links)}")
