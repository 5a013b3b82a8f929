"""The sentences about rounds and votes that both `votesync tail --plain` and a node with LOGS=text print. Does no I/O."""

from collections.abc import Iterable, Mapping

from node_runtime.protocol.formatting import plural

ROUND_EXPLANATION = (
    'Nodes vote on each round: "yes" accepts its messages, sorted by timestamp.',
    "Then one writer at a time holds the permission to write, and passes it on.",
)

# Why a follower votes no, by the `reason` in its log.
REJECTION_REASONS = {
    "unsorted": "the messages are not sorted",
    "session": "messages are out of sequence",
    "offset": "the round starts at the wrong byte",
    "parent": "the round does not continue its log",
    "members": "the change of members is not allowed",
}

# Why a node refuses a vote or a pre-vote, by the `reason` of `vote_refused`. The templates use the fields of the event.
VOTE_REFUSALS = {
    "leader": "node {rival} still leads",
    "term": "it is already in term {term}",
    "voted": "it has already voted for node {rival}",
    "just_voted": "it has just voted, and that election may still be won",
    "campaigning": "it is asking for pre-votes itself",
    "older_log": "the log of node {candidate} ends in an older term than its own",
    "shorter_log": "the log of node {candidate} is shorter than its own",
    "lacks_decided": "the log of node {candidate} lacks decided rounds",
    "recovering": "its journal is damaged",
    "joining": "it is not a member yet",
}


def build_round_sentence(index: int, term: int | None, phrases: Iterable[str]) -> str:
    """Return the sentence about a round, from phrases about its steps."""
    in_term = "" if term is None else f", term {term}"
    return f"round {index}{in_term}: {'; '.join(phrases)}"


def describe_empty_rounds(rounds: range) -> list[str]:
    """Return a sentence about rounds that have numbers but no messages, if there are any."""
    if len(rounds) > 1:
        return [f"Rounds {rounds[0]} to {rounds[-1]} have no messages, so they are not in the file."]
    return [f"Round {index} has no messages, so it is not in the file." for index in rounds]


def describe_proposal(leader: int | None, count: int | None, shares: Mapping[int, tuple[int, int]]) -> str:
    """Say who proposed how many messages. `shares` has their number and earliest time by node; None means unknown."""
    messages = "? messages" if count is None else plural(count, "message")
    proposal = f"proposed {messages}"
    if leader is not None:
        proposal = f"node {leader} {proposal}"
    in_order = sorted((time, node, share) for node, (share, time) in shares.items())
    parts = [f"{share} from node {node} {'starting ' if share > 1 else ''}with time {time}" for time, node, share in in_order]
    return f"{proposal} ({', '.join(parts)})" if parts else proposal


def describe_vote_against(node: int, index: int, reason: str) -> str:
    """Return a sentence about a follower that rejects a round."""
    why = REJECTION_REASONS.get(reason, reason)
    return f"node {node} votes no on round {index}: {why}. It accepts no later round, and the leader keeps sending this one."
