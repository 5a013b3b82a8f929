"""What TCP and UDP share: the address, the faults and the traffic of each link between two custom nodes.

Links to the same node may share an address, and are then told apart by the IP address of the sender. Replies on a connection
count as traffic on the reverse link.
"""

import asyncio
from collections import defaultdict
from collections.abc import Coroutine, Mapping

from node_runtime.clock import steady_ticks
from node_runtime.net.faults.rate_limit import RateLimiter
from node_runtime.net.faults.rules import LinkFaults
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import NodeId
from node_runtime.relay.late import LateMessages
from node_runtime.relay.presence import Presence
from node_runtime.relay.traffic import Route, TrafficLog, TrafficMeter

POLL_S = 0.02  # between checks whether a node that is down is listening again
NEW_NODE_S = 3.0  # how long it may take to learn the IP address of a node that has just started


class LinkTable:
    """All links of a cluster. `peers` has the address of each node, and `links` the address at which each link listens."""

    def __init__(self, peers: Mapping[NodeId, Address], links: Mapping[Route, Address], log: TrafficLog | None) -> None:
        self.links = links
        self.nodes = {node: Presence(address) for node, address in peers.items()}
        self.faults = {node: LinkFaults(node, peers) for node in peers}
        self.late = {node: LateMessages() for node in peers}
        self.meter = TrafficMeter(peers, log)
        self.limiters = {(source, target): RateLimiter(self.faults[source], target) for source, target in self.meter.traffic}
        self.routes_at = defaultdict[Address, list[Route]](list)
        for route, address in links.items():
            self.routes_at[address].append(route)
        self._recheck_events = {node: asyncio.Event() for node in peers}
        self._tasks: set[asyncio.Task[None]] = set()

    def spawn(self, coroutine: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Run a coroutine until it finishes or the relay closes. An exception in it ends the process."""
        loop = asyncio.get_running_loop()

        def on_task_done(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and (error := task.exception()) is not None:
                loop.call_exception_handler({"message": "a task failed", "exception": error})

        task = loop.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(on_task_done)
        return task

    def recheck(self, node: NodeId, *, was_refused: bool = False) -> None:
        """Check again whether a node is up, because a connection with it has failed or closed."""
        self.nodes[node].suspect(was_refused=was_refused)
        self._recheck_events[node].set()

    def blocks_handshake(self, route: Route) -> bool:
        """Return whether a link is cut in either direction."""
        source, target = route
        now = steady_ticks()
        return self.faults[source].is_cut_to(target, now) or self.faults[target].is_cut_to(source, now)

    def find_route(self, address: Address, sender_ip: str) -> Route | None:
        """Return the link that a sender uses at one of the relay's addresses, or None if the sender is unknown."""
        routes = self.routes_at[address]
        if len(routes) > 1:
            routes = [(source, target) for source, target in routes if self.nodes[source].ip == sender_ip]
        return routes[0] if len(routes) == 1 else None

    async def wait_for_route(self, address: Address, sender_ip: str) -> Route | None:
        """Like `find_route`, but give the relay time to learn the address of a node that has just started."""
        for _ in range(int(NEW_NODE_S / POLL_S)):
            if (route := self.find_route(address, sender_ip)) is not None:
                return route
            await asyncio.sleep(POLL_S)
        return None
