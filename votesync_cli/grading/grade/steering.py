"""The scenarios about elections. Each step waits until the nodes' traffic shows that the one before has worked.

Nothing here reads a message or asks a node for its role: the leader is the node that sends to everybody. A step whose condition
does not come true ends after the timeout. The run then keeps nothing, but what it breaks still counts.
"""

import threading
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial

from node_runtime.client.history import now_mono
from node_runtime.protocol.faults import join_ids
from node_runtime.relay.late import MAX_HELD
from votesync_cli.grading.grade.clients import JsonClient
from votesync_cli.grading.grade.fault_log import FaultLog
from votesync_cli.grading.grade.reader import FileWatcher
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.traffic import LEADER_MESSAGES, Link, Traffic, find_broadcasters
from votesync_cli.grading.grade.trial_cluster import TrialCluster
from votesync_cli.grading.grade.waiting import Waiter
from votesync_cli.lab.testbed import LinksRequest
from votesync_cli.support.majority import count_majority

LEADER_CHANGES = 5
POLL = 0.05  # seconds between two looks at the traffic
FAST_POLL = 0.005
HEARTBEATS = 8  # looks with new traffic after which a link carries more than the requests and refusals of failed elections
FIRST_CUT = 0.15  # seconds; the shortest election timeout in common use
CUT_GROWTH = 1.4  # less than 2, so that the first cut that is long enough for one election is too short for two
OVERTAKING_MESSAGES = 3  # of a client, which are committed while older messages of the leader are held back

NO_LEADER = "no single node keeps sending to all the others, as a leader does"
ONE_CONNECTION = "the leader keeps its connections open, and one TCP connection keeps its order"
FUTILE = (NO_LEADER, ONE_CONNECTION)  # another script or seed would end in the same way
BLOCKED_PORTS = "the voters could not listen again in time"
PAUSED_TOO_LATE = "a voter could not be paused quickly enough, so a forgotten vote would not have shown"
STEP_FAILED = "the nodes did not take a step that the scenario waited for, such as electing a new leader"


class CannotSteer(Exception):
    """A script cannot go on. The message is the reason."""


class Steering:
    """Leads a cluster into the situations in which the classic mistakes of leader-based algorithms damage the file.

    The public methods are the scripts that a `Phase` can name. They raise CannotSteer and VotesyncError.
    `missed_step` says why a script that has run to its end may not have brought about its situation.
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
        self.missed_step = ""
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
            has_successor = self._await_successor(others)
            self._faults.inject("heal")
            if not has_successor:
                return

    def replace_old_entries(self) -> None:
        """Let two leaders take turns with the same voters, each with an entry that the other lacks: figure 8 of Raft's paper.

        The logs decide who wins each election, so only the first leader has to be found.
        """
        first, second, *others = self._find_leader()
        majority = count_majority(len(self._nodes))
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
        voters = join_ids([old, *others])
        self._faults.inject(f"kill {voters}")
        self._start(voters)
        if self._trial_cluster.has_waited_for_ports:
            raise CannotSteer(BLOCKED_PORTS)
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
        forgotten its vote or not. Each step has to fit into an election timeout.
        """
        cluster = self._trial_cluster.cluster
        if len(self._nodes) != 3 or self._trial_cluster.has_waited_for_ports:
            return
        old, late, new = self._find_leader()
        self._faults.inject(f"kill {late}")
        self._faults.inject(f"cut {new}<->{late}")
        with cluster.open_links() as request, cluster.open_node_control() as control:
            set_frozen = partial(self._trial_cluster.set_frozen, control)
            delays = [set_frozen(old, is_frozen=True)]
            step = self._await_vote_request(request, new, old) / 3  # long enough to vote, and too short to become a candidate
            rule = request({"op": "fault", "node": new, "from": [new], "to": [old], **fault})["fault"]
            delays.append(set_frozen(old, is_frozen=False))
            self._stop.wait(step - delays[-1])
            delays.append(set_frozen(old, is_frozen=True))
            self._faults.add(rule["kind"], f"nothing gets from {new} to {old}, once {new} has asked for its vote")
            self._faults.inject(f"kill {old}")
            for client in self._clients.values():
                client.close_ended_connections()
            is_in_time = self._trial_cluster.start_frozen([late, old])
            delays.append(set_frozen(late, is_frozen=False))
            self._stop.wait(step - delays[-1])  # `late` has to time out first
            delays.append(set_frozen(old, is_frozen=False))
            if not is_in_time or max(delays) > 2 * step:
                self.missed_step = PAUSED_TOO_LATE
            self._start(join_ids([late, old]))
            self._await_heartbeats([(late, old)])
            self._offer_message(late, self._setup.failover_after)
            self._offer_message(new)
            request({"op": "heal", "node": new, "id": rule["id"]})
        self._await_heartbeats([(new, old)], 1)
        self._offer_message(new)

    def deliver_late_before_election(self) -> None:
        """Let a leader's old messages be the last ones that its followers get, and then replace it.

        A follower that takes them for the end of the log loses entries that only it and the leader had. It is restarted, since
        what it has applied in memory would hide that.
        """
        leader, *others = self._find_leader()
        followers = others[: count_majority(len(self._nodes)) - 1]
        with self._trial_cluster.cluster.open_links() as request:
            self._probe_connections(request, leader, followers[0])
            self._connect_only([leader, *followers])
            began = now_mono()
            self._hold_entry(request, leader, followers)
            old = _hold(request, leader, [])
            for _ in range(OVERTAKING_MESSAGES):
                self._offer_message(leader, self._setup.timeout / 2)
                if self._clients[leader].messages[-1].answered is None:
                    self.missed_step = STEP_FAILED
                    break
            _hold(request, leader, followers)  # or else the next heartbeat would repair the damage
            self._stop.wait(POLL)  # for the messages that are on their way
            before = self._count_messages()
            _hold(request, leader, followers, release=old)
            what = f"delay of some messages from {leader} to {join_ids(followers)}, which later ones overtake"
            self._faults.add("late", what, began, now_mono())

            def have_replied() -> bool:
                new = self._count_messages() - before
                return all(new[follower, leader] for follower in followers)

            self._waiter.wait_until(have_replied, self._setup.failover_after)
            self._faults.inject(f"kill {join_ids(followers)}")
            _hold(request, leader, [], release=MAX_HELD)
        self._connect_only(others)
        self._start(join_ids(followers))
        self._await_successor(others, HEARTBEATS)
        for node in others:
            self._offer_message(node, self._setup.failover_after)

    def deliver_late_after_election(self) -> None:
        """Hold back a leader's messages until the others have a new leader, and have written without the old one."""
        leader, *others = self._find_leader()
        with self._trial_cluster.cluster.open_links() as request:
            began = now_mono()
            self._hold_entry(request, leader, others)
            self._await_successor(others)
            for node in others:
                self._offer_message(node, self._setup.failover_after)
            _hold(request, leader, [], release=MAX_HELD)
            self._faults.add("late", f"delay of all messages from {leader} to {join_ids(others)}", began, now_mono())

    def _probe_connections(self, request: LinksRequest, leader: int, follower: int) -> None:
        """Check that the leader sends datagrams, or opens new connections. Raises: CannotSteer."""

        def count_carriers() -> int:
            totals = Traffic.parse([link for link in request({"op": "traffic"})["links"] if link["from"] == leader]).totals
            return totals["connections"] + totals["datagrams"]

        before = count_carriers()
        if self._await_heartbeats([(leader, follower)], HEARTBEATS // 2) and count_carriers() == before:
            raise CannotSteer(ONE_CONNECTION)

    def _hold_entry(self, request: LinksRequest, leader: int, followers: Sequence[int]) -> None:
        """Begin to hold back the leader's messages to its followers, and give it an entry to send."""
        _hold(request, leader, followers)
        self._offer_message(leader, POLL)
        waiter = Waiter(self._trial_cluster.lag, self._stop, FAST_POLL)
        if not waiter.wait_until(lambda: _hold(request, leader, followers) >= len(followers), self._setup.failover_after):
            self.missed_step = STEP_FAILED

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
        """Return the nodes, beginning with the only one that keeps sending to everybody. Raises: CannotSteer."""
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
            raise CannotSteer(NO_LEADER)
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

        has_happened = self._waiter.wait_until(is_steady, self._setup.timeout_after_start)
        if not has_happened:
            self.missed_step = STEP_FAILED
        return has_happened

    def _await_successor(self, nodes: Sequence[int], count: int = HEARTBEATS // 2) -> bool:
        """Wait until these nodes keep sending to each other, as they do with a leader among them. Return whether they do."""
        return self._await_heartbeats([(node, other) for node in nodes for other in nodes], count)

    def _connect_only(self, group: Sequence[int]) -> None:
        """Cut every link but those within the group."""
        sides = [str(node) for node in self._nodes if node not in group]
        if group:
            sides.append(join_ids(group))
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


def _hold(request: LinksRequest, source: int, targets: Sequence[int], release: int = 0) -> int:
    """Hold back a node's new connections and datagrams to `targets`, and release the oldest ones. Return how many are held."""
    return int(request({"op": "hold", "node": source, "to": list(targets), "release": release})["held"])
