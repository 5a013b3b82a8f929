"""The scenarios about elections. Each step waits until the nodes' traffic shows that the one before has worked.

Nothing here reads a message or asks a node for its role: the leader is the node that sends to everybody. A step whose condition
does not come true ends after the timeout. The run may then miss a bug, but no verdict depends on the steps having worked.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from votesync_cli.lab.grade.clients import JsonClient
from votesync_cli.lab.grade.fault_log import FaultLog
from votesync_cli.lab.grade.reader import FileWatcher
from votesync_cli.lab.grade.setup import GradeSetup
from votesync_cli.lab.grade.traffic import LEADER_MESSAGES, Link, Traffic, find_broadcasters
from votesync_cli.lab.grade.trial_cluster import TrialCluster
from votesync_cli.lab.grade.waiting import Waiter
from votesync_cli.lab.testbed import LinksRequest

LEADER_CHANGES = 5
POLL = 0.05  # seconds between two looks at the traffic
FAST_POLL = 0.005
HEARTBEATS = 8  # looks with new traffic after which a link carries more than the requests and refusals of failed elections
FIRST_CUT = 0.15  # seconds; the shortest election timeout in common use
CUT_GROWTH = 1.4  # less than 2, so that the first cut that is long enough for one election is too short for two


class NoLeader(Exception):
    """No single node sends to all the others."""


class Steering:
    """Leads a cluster into the situations in which the classic mistakes of leader-based algorithms damage the file.

    The public methods are the scripts that a `Phase` can name. They raise NoLeader and VotesyncError.
    """

    def __init__(
        self,
        setup: GradeSetup,
        trial_cluster: TrialCluster,
        faults: FaultLog,
        clients: Mapping[int, JsonClient],
        reader: FileWatcher,
        stop: threading.Event,
    ) -> None:
        self._setup = setup
        self._trial_cluster = trial_cluster
        self._faults = faults
        self._clients = clients
        self._reader = reader
        self._stop = stop
        self._waiter = Waiter(trial_cluster.lag, stop, POLL)
        self._nodes = sorted(clients)

    def change_leaders(self) -> None:
        """Cut off one leader after the other, each until the others have a new one."""
        for _ in range(LEADER_CHANGES):
            _, *others = self._find_leader()
            self._connect_only(others)
            has_successor = self._await_heartbeats([(node, other) for node in others for other in others], HEARTBEATS // 2)
            self._faults.inject("heal")
            if not has_successor:
                return

    def replace_old_entries(self) -> None:
        """Let two leaders take turns with the same voters, each with an entry that the other lacks: figure 8 of Raft's paper.

        The logs decide who wins each election, so only the first leader has to be found.
        """
        first, second, *others = self._find_leader()
        majority = len(self._nodes) // 2 + 1
        voters = others[-(majority - 1) :]
        self._connect_only([first, second, *others[: majority - 2]])
        self._offer_message(first, self._setup.timeout)  # the voters miss this one, so none of them can beat `second`
        self._connect_only([second, *voters])
        self._offer_message(first)
        self._await_heartbeats([(second, voters[-1])])
        self._connect_only([])
        self._offer_message(second)
        for leader in first, second:  # `first` copies its old entry to a majority, and `second` replaces it there
            self._connect_only([leader, *voters])
            self._await_heartbeats([(leader, voters[-1])])
            self._reader.check_prefix()
        self._offer_message(second, self._setup.timeout)

    def restart_voters(self) -> None:
        """Restart the nodes that have elected a leader, then let a node that missed the election ask them for the same term."""
        old, late, new, *others = self._find_leader()
        self._faults.inject(f"pause {late}")
        self._provoke_election(old, new, late)
        self._await_heartbeats([(new, old)], HEARTBEATS // 2)
        self._faults.inject(f"kill {late}")  # with all that it was sent during the pause
        self._faults.inject(f"cut {new}<->{late}")
        voters = _join([old, *others])
        self._faults.inject(f"kill {voters}")
        self._start(voters)
        if self._trial_cluster.has_waited_for_ports:
            return
        self._await_heartbeats([(old, new)], HEARTBEATS // 2)  # the heartbeats of `new` keep the voters in its term
        self._start(str(late))
        self._await_heartbeats([(late, old)])
        self._offer_message(late, self._setup.failover_after)
        self._offer_message(new, self._setup.failover_after)

    def restart_voter_behind_cut(self) -> None:
        """Like `restart_voters`, but a cut keeps the new leader's first entry from its voter."""
        self._restart_voter_before_first_entry({"kind": "cut"})

    def restart_voter_behind_loss(self) -> None:
        """The same with lost messages, for nodes that open a connection for their vote, which a cut would not allow."""
        self._restart_voter_before_first_entry({"kind": "drop", "amount": 100, "transport": True})

    def _restart_voter_before_first_entry(self, fault: Mapping[str, object]) -> None:
        """Restart a voter that has not heard from the leader whom it elected, and let another node ask for the same term.

        Most leaders begin with an empty entry. A voter that has it refuses the other node for its older log, whether it has
        forgotten its vote or not. Each step has to fit into an election timeout, which needs signals to local processes.
        """
        cluster = self._trial_cluster.cluster
        if len(self._nodes) != 3 or not cluster.is_local or self._trial_cluster.has_waited_for_ports:
            return
        old, late, new = self._find_leader()
        self._faults.inject(f"kill {late}")
        self._faults.inject(f"cut {new}<->{late}")
        with cluster.open_links() as request:
            self._trial_cluster.set_frozen(old, is_frozen=True)
            election_timeout = self._await_vote_request(request, new, old)
            rule = request({"op": "fault", "node": new, "from": [new], "to": [old], **fault})["fault"]
            self._trial_cluster.set_frozen(old, is_frozen=False)
            self._stop.wait(election_timeout / 3)  # long enough to vote, and too short to become a candidate
            self._trial_cluster.set_frozen(old, is_frozen=True)
            self._faults.add(rule["kind"], f"nothing gets from {new} to {old}, once {new} has asked for its vote")
            self._faults.inject(f"kill {old}")
            for client in self._clients.values():
                client.close_ended_connections()
            self._trial_cluster.start_staggered([late, old], election_timeout / 3)  # `late` has to time out first
            self._start(_join([late, old]))
            self._await_heartbeats([(late, old)])
            self._offer_message(late, self._setup.failover_after)
            self._offer_message(new)
            request({"op": "heal", "node": new, "id": rule["id"]})
        self._await_heartbeats([(new, old)], 1)
        self._offer_message(new)

    def _await_vote_request(self, request: LinksRequest, follower: int, leader: int) -> float:
        """Wait until a follower sends something to its frozen leader. Return how many seconds that took."""

        def count_messages() -> int:
            return Traffic.parse(request({"op": "traffic"})["links"]).messages[follower, leader]

        began = time.monotonic()
        self._stop.wait(POLL)  # for the reply to the last heartbeat
        before = count_messages()
        waiter = Waiter(self._trial_cluster.lag, self._stop, FAST_POLL)
        waiter.wait_until(lambda: count_messages() > before, self._setup.timeout / 2)
        self._stop.wait(FAST_POLL)  # the request may have several parts
        return time.monotonic() - began

    def _find_leader(self) -> list[int]:
        """Return the nodes, beginning with the only one that keeps sending to everybody. Raises: NoLeader."""
        before = self._count_messages()
        leaders: list[int] = []

        def has_leader() -> bool:
            nonlocal before, leaders
            current = self._count_messages()
            leaders = find_broadcasters(current - before, self._nodes, LEADER_MESSAGES)
            if len(find_broadcasters(current - before, self._nodes, 1)) > 1:  # an election, or its aftermath: count again
                before = current
                return False
            return bool(leaders)

        if not self._waiter.wait_until(has_leader, self._setup.timeout / 2):
            raise NoLeader
        position = self._nodes.index(leaders[0])
        return self._nodes[position:] + self._nodes[:position]

    def _provoke_election(self, leader: int, follower: int, witness: int) -> None:
        """Hold back the leader's messages to a follower, longer each time, until the follower asks `witness` for its vote."""
        before = self._count_messages()[follower, witness]
        seconds = FIRST_CUT
        while seconds < self._setup.timeout / 2:
            self._faults.inject(f"cut {leader}:{follower}", seconds)
            if self._stop.wait(seconds + POLL) or self._count_messages()[follower, witness] > before:
                return
            seconds *= CUT_GROWTH

    def _await_heartbeats(self, links: Sequence[Link], count: int = HEARTBEATS) -> bool:
        """Wait until these links have had new messages `count` times. Return whether they did."""
        totals = set()

        def is_steady() -> bool:
            messages = self._count_messages()
            totals.add(sum(messages[link] for link in links))
            return len(totals) > count

        return self._waiter.wait_until(is_steady, self._setup.timeout_after_start)

    def _connect_only(self, group: Sequence[int]) -> None:
        """Cut every link but those within the group."""
        sides = [str(node) for node in self._nodes if node not in group]
        if group:
            sides.append(_join(group))
        self._faults.inject(f"partition {'/'.join(sides)}")

    def _start(self, nodes: str) -> None:
        for client in self._clients.values():
            client.close_ended_connections()
        self._faults.inject(f"start {nodes}")

    def _offer_message(self, node: int, seconds: float | None = None) -> None:
        """Send one message to a node, and wait `seconds` for the answer; by default just long enough for it to be read."""
        self._clients[node].offer_message(self._stop, seconds or self._setup.failover_after / 3)

    def _count_messages(self) -> Counter[Link]:
        traffic = self._trial_cluster.read_traffic()
        return Counter() if traffic is None else traffic.messages


def _join(nodes: Iterable[int]) -> str:
    return ",".join(map(str, nodes))
