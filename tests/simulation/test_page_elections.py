"""The messages of elections that the page draws from the vote logs are those that the simulated nodes exchanged."""

import pytest

from node_runtime.protocol.messages import VoteReply, VoteRequest
from node_runtime.protocol.votelog import encode
from tests.simulation.checkers import Checker
from tests.simulation.plan import Plan
from tests.simulation.runner import run_plan
from tests.simulation.world import World
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.views.timeline.history import StateHistory


def describe(sender, receiver, message):
    """Return a message of the simulator as `ElectionMessage.route` would."""
    if isinstance(message, VoteRequest):
        return ("asks", sender, receiver, message.term, message.pre)
    return ("elects" if message.granted else "denies", sender, receiver, message.requested_term, message.pre)


class Wiretap(Checker):
    """Collects the messages of elections that leave and reach the nodes, and gives their logs to the page."""

    def __init__(self):
        self.sent = set()
        self.restarted = set()
        self.delivered = set()
        self.history = StateHistory(origin=0)
        self._reader = LogReader()

    def on_boot(self, world, node, before):
        def receive(sender, message):
            if isinstance(message, VoteRequest | VoteReply):
                self.delivered.add(describe(sender, node.id, message))
            type(node).receive(node, sender, message)

        node.receive = receive
        if node.starts > 1:
            self.restarted.add(node.id)

    def on_send(self, world, node, receiver, message):
        if isinstance(message, VoteRequest | VoteReply):
            self.sent.add(describe(node.id, receiver, message))

    def on_trace(self, world, node, event):
        if event["event"] == "start":
            event = event | {"nodes": len(node.state.voters), "pid": 1, "joins": node.state.identity.is_new}
        self.history.add(self._reader.read(encode({"ts": world.now / 1e6, "mono": world.now, "node": node.id, **event})))


def tap(seed):
    wiretap = Wiretap()
    result = run_plan(Plan.draw(seed), lambda plan: World(plan, [wiretap]))
    assert not result.broken, result.text
    moments = wiretap.history.take_new_rows().moments
    return wiretap, [arrow for moment in moments for arrow in moment.arrows if arrow.kind in ("asks", "elects", "denies")]


@pytest.mark.parametrize("seed", [5, 10, 19, 27, 44, 102, 106, 109])
def test_the_page_draws_each_request_and_answer_and_invents_none(seed):
    wiretap, arrows = tap(seed)
    drawn = {arrow.route for arrow in arrows}
    assert len(wiretap.sent) > 10
    assert wiretap.sent <= drawn
    # A node may die after it has logged a message, and before its disk lets the message leave.
    assert {sender for _, sender, *_ in drawn - wiretap.sent} <= wiretap.restarted
    assert {arrow.route for arrow in arrows if arrow.fate in ("", "released")} <= wiretap.delivered
    assert all(arrow.label for arrow in arrows if arrow.kind == "denies" and arrow.fate in ("held", "dropped"))
    refused = {("asks", receiver, sender, *rest) for kind, sender, receiver, *rest in wiretap.sent if kind == "denies"}
    assert refused <= {arrow.route for arrow in arrows if arrow.fate in ("", "released")}, "a refused request has arrived"
