"""Pairs the events of an election into the messages that the page draws. Does no I/O.

Both ends log a message, and each of the two events yields it. The first yields it without an arrival, and the second with one:

| message | leaves with | arrives with |
| --- | --- | --- |
| `asks` | the candidate's `election` | the voter's `voted`, `pre_voted` or `vote_refused` |
| `elects`, `denies` | that event of the voter | the candidate's `vote_received` |
| `leads` | `leader` | `follow` |

So a message whose arrival nobody logs is drawn too, and ends halfway. Requests carry no number, so an answer belongs to the
newest equal request. If only the arrival is logged, the message takes no time.
"""

from typing import NamedTuple

from votesync_cli.evidence.votelog import events
from votesync_cli.evidence.votelog.cluster_state import ClusterState

Answer = events.Voted | events.PreVoted | events.VoteRefused
ElectionEvent = events.Election | Answer | events.VoteReceived | events.Leader | events.Follow

# What a voter says to the candidate, by the `reason` of `vote_refused`. It has to fit beside a node.
REFUSAL_LABELS = {
    "leader": "node {e.rival} still leads",
    "term": "already in term {e.term}",
    "voted": "already voted for {e.rival}",
    "just_voted": "I have just voted",
    "campaigning": "I am asking too",
    "older_log": "your log is older",
    "shorter_log": "your log is shorter",
    "lacks_decided": "you lack decided rounds",
    "recovering": "my journal is damaged",
    "joining": "not a member yet",
}


class ElectionMessage(NamedTuple):
    """A message from one node to another. `kind` is that of an arrow, and `term` the term that it is about.

    `fate` is empty if its arrival is logged. If not, it is `dropped` where the link is cut or the receiver is down, and
    `held` where the logs do not tell. `label` is the reason of a refusal.
    """

    kind: str
    sender: int
    receiver: int
    sent: int
    arrives: int
    term: int = 0
    is_pre_vote: bool = False
    fate: str = ""
    label: str = ""

    @property
    def identity(self) -> tuple[object, ...]:
        """A key for the message. The events of its sender and of its receiver yield it twice, with the same key."""
        return (*self.route, self.sent)

    @property
    def route(self) -> tuple[object, ...]:
        """The `identity` without the time of sending, which the receiver does not know."""
        return (self.kind, self.sender, self.receiver, self.term, self.is_pre_vote)


def label_refusal(event: events.VoteRefused) -> str:
    """Return the reason of a refusal in a few words. A reason that is not known here is returned as it is."""
    template = REFUSAL_LABELS.get(event.reason)
    return template.format(e=event) if template else event.reason


class ElectionMessages:
    """Takes the election events of all nodes in the order of time."""

    def __init__(self) -> None:
        self._under_way: dict[tuple[object, ...], ElectionMessage] = {}  # by route
        self._candidacies: dict[int, events.Election] = {}  # the last one of each node
        self._wins: dict[int, events.Leader] = {}

    def is_won(self, term: int) -> bool:
        """Return whether this term, or a later one, has had a leader."""
        return any(win.term >= term for win in self._wins.values())

    def add(self, event: ElectionEvent, state: ClusterState) -> list[ElectionMessage]:
        """Return the messages that arrive or leave with an event. `state` is that before it."""
        node = event.node
        t = event.t
        match event:
            case events.Election():
                self._candidacies[node] = event
                return [
                    self._send(ElectionMessage("asks", node, peer, t, t, event.for_term, event.pre), state)
                    for peer in event.asked
                ]
            case events.VoteReceived():
                kind = "elects" if event.granted else "denies"
                return [self._receive(ElectionMessage(kind, event.voter, node, t, t, event.for_term, event.pre))]
            case events.Leader():
                return self._add_win(event)
            case events.Follow():
                win = self._wins.get(event.leader)
                if win is None or win.term != event.term:
                    return []
                return [ElectionMessage("leads", event.leader, node, min(win.t, t), t, event.term)]
        return self._add_answer(event, state)

    def _add_answer(self, event: Answer, state: ClusterState) -> list[ElectionMessage]:
        answer = ElectionMessage("elects", event.node, event.candidate, event.t, event.t, event.term)
        if isinstance(event, events.PreVoted):
            answer = answer._replace(term=event.for_term, is_pre_vote=True)
        elif isinstance(event, events.VoteRefused):
            answer = answer._replace(kind="denies", term=event.for_term, is_pre_vote=event.pre, label=label_refusal(event))
        request = ElectionMessage("asks", event.candidate, event.node, event.t, event.t, answer.term, answer.is_pre_vote)
        answer = self._send(answer, state)
        candidacy = self._candidacies.get(event.candidate)
        if candidacy is not None and not candidacy.asked and (candidacy.for_term, candidacy.pre) == request.route[-2:]:
            # This candidate has logged neither whom it asks nor what arrives. Only its win names the votes that it got.
            return [request._replace(sent=min(candidacy.t, event.t))]
        return [self._receive(request), answer]

    def _add_win(self, win: events.Leader) -> list[ElectionMessage]:
        """Return the winner's votes whose arrival was not logged, and forget the messages about older terms."""
        self._wins[win.node] = win
        self._under_way = {route: message for route, message in self._under_way.items() if message.term >= win.term - 1}
        votes = [ElectionMessage("elects", voter, win.node, win.t, win.t, win.term) for voter in win.votes]
        return [self._receive(vote) for vote in votes if vote.route in self._under_way]

    def _send(self, message: ElectionMessage, state: ClusterState) -> ElectionMessage:
        receiver = state.nodes.get(message.receiver)
        rules = state.link_faults.get((message.sender, message.receiver), ())
        is_dropped = (receiver is not None and receiver.process == "down") or any(rule.kind == "cut" for rule in rules)
        message = message._replace(arrives=message.sent + 1, fate="dropped" if is_dropped else "held")
        if is_dropped:
            self._under_way.pop(message.route, None)
        else:
            self._under_way[message.route] = message
        return message

    def _receive(self, arrival: ElectionMessage) -> ElectionMessage:
        sent = self._under_way.pop(arrival.route, None)
        return arrival if sent is None else sent._replace(arrives=max(sent.sent, arrival.arrives), fate="")
