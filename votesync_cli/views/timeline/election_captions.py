"""The page's sentences about an election: who asks, who votes, who refuses and why, and who wins. Does no I/O."""

from collections.abc import Iterable, Mapping, Sequence

from votesync_cli.evidence.votelog import events
from votesync_cli.evidence.votelog.cluster_state import ClusterState
from votesync_cli.evidence.votelog.events import Event
from votesync_cli.evidence.votelog.text import PRE_CANDIDATE, format_nodes, spell_number
from votesync_cli.support.majority import count_majority
from votesync_cli.verify.wording import capitalize
from votesync_cli.views.timeline.captions import list_running_nodes
from votesync_cli.views.timeline.election_messages import label_refusal

_MAX_NAMED_CANDIDATES = 3


def describe_win(win: events.Leader, state: ClusterState) -> str:
    """Return a sentence on an election, with the size that the cluster had then."""
    winner = state.nodes[win.node]
    if not winner.is_leader or winner.term != win.term:
        return f"Node {win.node} has won term {win.term}, but no longer leads."
    votes = len(win.votes)
    voters = len(winner.voters or state.voters)
    if count_majority(voters) <= votes <= voters:
        return f"Node {win.node} has {spell_number(votes)} of {spell_number(voters)} votes, and leads term {win.term}."
    return f"Node {win.node} leads term {win.term}."


def describe_open_election(logged: Sequence[Event], state: ClusterState) -> list[str]:
    """Return one or two sentences on the events of a moment in which nobody has won. The first one can stand alone."""
    candidates = list_running_nodes(state, "candidate")
    term = max((state.nodes[node].term or 0 for node in candidates), default=0)
    if candidates and any(_is_about_votes_in(event, term) for event in logged):
        return _describe_votes(term, logged, state)
    if refusal := _describe_refusals(logged):
        return [refusal, *_count_pre_votes(logged, state)]
    asking = _list_askers(logged, state)
    if not asking:
        return [_describe_last_event(logged[-1])]
    if grants := [event for event in logged if isinstance(event, events.PreVoted) and event.candidate in asking]:
        candidate = grants[-1].candidate
        willing = format_nodes(sorted({event.node for event in grants if event.candidate == candidate}))
        return [f"{capitalize(willing)} would vote for node {candidate} (PreVote).", *_count_pre_votes(logged, state)]
    is_forced = any(isinstance(event, events.Election) and event.forced for event in logged)
    if len(asking) > 1:
        timeout = "are made to time out" if is_forced else "time out"
        return [
            f"{capitalize(format_nodes(asking))} {timeout}, and ask whether they could win (PreVote).",
            "Their terms rise only if a majority agrees.",
        ]
    timeout = "is made to time out" if is_forced else "times out"
    return [
        f"Node {asking[0]} {timeout}, and asks whether it could win (PreVote).",
        "Its term rises only if a majority agrees.",
    ]


def _is_about_votes_in(event: Event, term: int) -> bool:
    """Whether an event belongs to the real election of a term, and not to a PreVote."""
    if isinstance(event, events.Election | events.VoteRefused | events.VoteReceived):
        return not event.pre and event.for_term == term
    return isinstance(event, events.Voted) and event.term == term


def _describe_votes(term: int, logged: Sequence[Event], state: ClusterState) -> list[str]:
    """Describe the election of the newest term that has a candidate."""
    standing = list_running_nodes(state, "candidate")
    candidates = [node for node in standing if state.nodes[node].term == term]
    chosen = {node.voted_for for node in state.nodes.values() if node.term == term and node.voted_for is not None}
    votes = {node: _list_voters(node, term, state) for node in sorted({*candidates, *chosen})}
    refusal = _describe_refusals([event for event in logged if _is_about_votes_in(event, term)])
    needed = f"A majority is {spell_number(state.majority)}, and a candidate votes for itself."
    if not refusal and all(voters == [node] for node, voters in votes.items()):
        asks = "are candidates, and ask" if len(candidates) > 1 else "is a candidate, and asks"
        request = f"{capitalize(format_nodes(candidates))} {asks} for votes in term {term} (RequestVote)."
        others = [node for node in standing if node not in candidates]
        if not others:
            return [request]
        stand = "are candidates" if len(others) > 1 else "is a candidate"
        return [request, f"{capitalize(format_nodes(others))} {stand} in another term."]
    if len(votes) == 1:
        voters = [voter for voter in votes[candidates[0]] if voter not in candidates]
        return [_name_voters(voters, candidates[0]), refusal or needed] if voters else [refusal, needed]
    return [_describe_shares(term, votes, state), refusal or needed]


def _describe_shares(term: int, votes: Mapping[int, Sequence[int]], state: ClusterState) -> str:
    """Describe the voters of several candidates. The vote is split only once the nodes that are left can elect none of them."""
    shares = f"{spell_number(len(votes))} candidates share the votes"
    if len(votes) <= _MAX_NAMED_CANDIDATES:
        shares = ", ".join(f"{spell_number(len(voters))} for node {node}" for node, voters in votes.items())
    favorite = max(votes, key=lambda node: len(votes[node]))
    if len(votes[favorite]) >= state.majority:
        return f"A majority has voted for node {favorite} in term {term}: {shares}."
    undecided = set(state.voters_in_state("running", "paused")).difference(*votes.values())
    is_open = len(votes[favorite]) + len(undecided) >= state.majority
    return f"The vote in term {term} is {'still open' if is_open else 'split'}: {shares}."


def _list_voters(candidate: int, term: int, state: ClusterState) -> list[int]:
    voters = {number for number, node in state.nodes.items() if (node.term, node.voted_for) == (term, candidate)}
    return sorted(voters | {candidate})


def _name_voters(voters: Sequence[int], candidate: int) -> str:
    return f"{capitalize(format_nodes(voters))} {'vote' if len(voters) > 1 else 'votes'} for node {candidate}."


def _describe_refusals(logged: Iterable[Event]) -> str:
    """Return a sentence on the last refusal, which names all who have told that candidate the same. It is empty if none has."""
    refusals = [event for event in logged if isinstance(event, events.VoteRefused)]
    if not refusals:
        return ""
    candidate = refusals[-1].candidate
    label = label_refusal(refusals[-1])
    voters = sorted({event.node for event in refusals if (event.candidate, label_refusal(event)) == (candidate, label)})
    return f"{capitalize(format_nodes(voters))} {'refuse' if len(voters) > 1 else 'refuses'} node {candidate}: “{label}”."


def _list_askers(logged: Iterable[Event], state: ClusterState) -> list[int]:
    """Return the nodes that have asked for PreVotes, and still wait for them."""
    asked = {event.node for event in logged if isinstance(event, events.Election)}
    return [node for node in list_running_nodes(state, PRE_CANDIDATE) if node in asked]


def _count_pre_votes(logged: Iterable[Event], state: ClusterState) -> list[str]:
    if not _list_askers(logged, state):
        return []
    return [f"A term rises only with {spell_number(state.majority)} PreVotes, a node's own included."]


def _describe_last_event(event: Event) -> str:
    """Describe an event whose candidate no longer waits for it."""
    match event:
        case events.Voted():
            return _name_voters([event.node], event.candidate)
        case events.PreVoted():
            return f"Node {event.node} would vote for node {event.candidate} (PreVote)."
        case events.VoteReceived():
            return f"The answer of node {event.voter} reaches node {event.node}."
        case events.Follow():
            return f"Node {event.node} follows node {event.leader}."
    return f"Node {event.node} is no longer a candidate."
