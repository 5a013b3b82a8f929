"""Checkers of what nodes say about themselves (invariants 99, 104 and 106)."""

from collections import Counter

from node_runtime.core.reads import LOG_END
from node_runtime.core.steps import ReadRequested, Submitted
from node_runtime.status import check_health
from tests.simulation.checkers import Checker, Violation
from tests.simulation.clients import SimConnection
from tests.simulation.plan import SECOND

TOO_LONG = 5 * SECOND


class HealthIsTrue(Checker):
    """A node that has waiting messages and reports itself healthy for seconds acknowledges one of them (invariant 99)."""

    def __init__(self):
        self.healthy_for = Counter()  # by node: since the last acknowledgement, while messages were waiting
        self.looked_at = {}

    def on_ack(self, world, connection, session, seq, round_, offset):
        del self.healthy_for[connection.node]

    def on_read(self, world, content, node):
        if node == 0:  # once for all copies
            for process in world.nodes:
                self._check_node(world, process)

    def _check_node(self, world, node):
        if node.core is None or not node.state.intake.count or not check_health(node.state)[0]:
            del self.healthy_for[node.id]
            self.looked_at.pop(node.id, None)
            return
        world_before, clock_before = self.looked_at.get(node.id, (world.now, node.state.now))
        self.looked_at[node.id] = world.now, node.state.now
        self.healthy_for[node.id] += min(world.now - world_before, node.state.now - clock_before)  # clocks jump, nodes pause
        if self.healthy_for[node.id] > TOO_LONG + node.state.election.slack:
            raise Violation(self, f"node {node.id} has been healthy for {TOO_LONG} us without acknowledging what waits")


class NoFalseAlarm(Checker):
    """A node reports damage in its journal or checkpoints only if its disk was damaged (invariant 104)."""

    def on_trace(self, world, node, event):
        is_harmed = node.rot or world.plan.kinds & {"disk_error"} or not world.plan.kinds  # scenarios harm disks themselves
        if event["event"] == "damage" and event["part"] != "file" and not is_harmed:
            raise Violation(self, f"node {node.id} reports {event}, and nobody has touched its disk")


class EveryRequestIsAnswered(Checker):
    """Every request to a process that is still running gets an answer (invariant 106)."""

    def __init__(self):
        self.messages = {}  # by node: connection, session and number of each
        self.questions = Counter()

    def on_boot(self, world, node, before):
        self.messages[node.id] = set()
        del self.questions[node.id]

    def on_request(self, world, node, request):
        if isinstance(request, ReadRequested) and request.session != LOG_END:  # readers check their own answers
            self.questions[node.id] += 1
        elif isinstance(request, Submitted) and type(request.client) is SimConnection:
            self.messages[node.id] |= {(request.client, message.session, message.seq) for message in request.messages}

    def on_ack(self, world, connection, session, seq, round_, offset):
        self.messages[connection.node].discard((connection, session, seq))

    def on_refused(self, world, connection, session, seq, code):
        self.messages[connection.node].discard((connection, session, seq))

    def on_last_seq(self, world, connection, session, last):
        self.questions[connection.node] -= 1

    def unanswered(self, world):
        running = [node.id for node in world.nodes if node.core is not None]
        return [node for node in running if self.messages[node] or self.questions[node] > 0]

    def at_end(self, world):
        # The time of a core stands still until a clock that was set back has caught up.
        running = [node for node in world.nodes if node.core is not None]
        standstill = max([0, *(int((node.state.now - node.ticks()) / node.rate) for node in running)])
        limit = world.now + standstill + 2 * TOO_LONG
        world.run_until(lambda: world.now > limit or not self.unanswered(world))
        for node in self.unanswered(world):
            waiting = sorted(key[1:] for key in self.messages[node])
            raise Violation(self, f"node {node} never answered {waiting} and {self.questions[node]} questions")


def health_checkers():
    """Return the checkers of this module."""
    return [HealthIsTrue(), NoFalseAlarm(), EveryRequestIsAnswered()]
