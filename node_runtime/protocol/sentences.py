"""The sentences about rounds and events that both `votesync tail --plain` and a node with LOGS=text print. Does no I/O.

An `event` is any object that has the fields of a vote-log event as attributes, and its name as `kind`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from node_runtime.protocol.formatting import describe_damaged_part, format_duration, format_list, format_nodes, plural
from node_runtime.protocol.votelog import VOTE_REFUSALS

VOTE_EXPLANATION = 'Nodes vote on each round: "yes" accepts its messages, sorted by timestamp.'

_VOTE_PHRASES = {"yes": "voted yes", "late": "voted yes after the decision", "silent": "did not answer"}
_PHRASES = {
    "start": "starts with rounds up to {e.last} in its journal",
    "stop": "stop{s}{because}",
    "peer_down": "lost node {e.peer}{because}",
    "step_down": "steps down{because}",
    "restored": "recovered its journal up to round {e.last}",
    "refused": "rejected input on its {e.port} port{because}",
    "fault": "{e.detail}",
    "heal": "{e.fault} healed",
    "repair": "checked the file up to byte {e.end:,}, rewrote {e.changed:,} bytes",
    "file_error": "cannot use the shared file: {e.error}",
    "file_recovered": "can use the shared file again",
    "kept": "kept bytes {e.start:,} to {e.end:,} of the file, which are not in the log, in {e.file}",
    "rolled_back": "finds that node {e.peer} has lost rounds up to {e.confirmed}, and sends them again",
    "checkpoint_delayed": "cannot write a checkpoint: {e.error}",
    "installed": "caught up to round {e.last} with the checkpoint of node {e.source}",
    "level": "raises the log to level {e.level}: journals may be compacted",
}


def fill_phrase(template: str, event: Any, *, several_nodes: bool) -> str:
    """Fill in a template: `e` is the event, `s` is "s" for one node and empty for several, `because` is ": <reason>"."""
    return template.format(e=event, s="" if several_nodes else "s", because=format_reason(getattr(event, "reason", "")))


def format_reason(reason: str) -> str:
    """Return ": <reason>", or "" if there is none."""
    return f": {reason}" if reason else ""


def describe_refused_vote(event: Any) -> str:
    """Return what follows "refuses" for a `vote_refused` event. A reason that is not known here is shown as it is."""
    template = VOTE_REFUSALS.get(event.reason)
    reason = template.format(candidate=event.candidate, rival=event.rival, term=event.term) if template else event.reason
    return f"node {event.candidate} its {'pre-vote' if event.pre else 'vote'} for term {event.for_term}{format_reason(reason)}"


def build_phrase(event: Any, *, several_nodes: bool = False) -> str | None:
    """Return the phrase that follows the name of a node. None for the events of a round, and for routine kinds of events."""
    s = "" if several_nodes else "s"
    match event.kind:
        case "start" if event.last == 0:
            return "starts with an empty journal"
        case "election" if event.forced:
            return f"time{s} out on request, and start{s} a pre-vote"
        case "election":
            return f"start{s} a pre-vote" if event.pre else f"start{s} an election"
        case "vote_refused":
            return f"refuses {describe_refused_vote(event)}"
        case "leader":
            voters = f" by {format_nodes(event.votes)}" if event.votes else ""
            return f"is elected leader{voters}"
        case "damage":
            return f"found damage in {describe_damaged_part(event.part, event.start, event.end)}"
        case "repaired":
            return f"repaired {describe_damaged_part(event.part, event.start, event.end)}"
        case "no_quorum":
            return f"has no majority and rejected {plural(event.waiting, 'waiting message')}"
        case "dropped":
            return f"could not write {plural(event.count, 'event')} to the vote log"
        case "thinned":
            return f"had {plural(event.count, 'older event')} removed from its vote log, which had grown too long"
        case "members":
            text = f"proposes a new list of members: {format_list(event.voters)}"
            if event.learners:
                text += f"; {format_nodes(event.learners)} will vote after catching up"
            return text
        case "handover" if event.ok:
            return f"hands leadership over to node {event.to}"
        case "handover":
            return f"remains leader because node {event.to} did not take over"
    template = _PHRASES.get(event.kind)
    return template and fill_phrase(template, event, several_nodes=several_nodes)


def build_sentence(event: Any, nodes: Sequence[int]) -> str | None:
    """Return the sentence about an event that these nodes have logged, or None as `build_phrase` does."""
    subject = format_nodes(nodes)
    is_plural = len(nodes) > 1
    match event.kind:
        case "start" if event.recovering:
            return f"{subject} started with its journal damaged after round {event.last:,}"
        case "start" if event.last == 0:
            return f"{subject} started with an empty journal"
        case "start":
            return f"{subject} started with rounds up to {event.last:,} in {'their journals' if is_plural else 'its journal'}"
        case "leader":
            voters = f" with the votes of {format_list(event.votes)}" if event.votes else ""
            after = f" after {format_duration(event.took_us)}" if event.took_us is not None else ""
            return f"{subject} leads term {event.term}{voters}{after}"
        case "timeout":
            waited = format_duration(event.waited_us)
            return f"turn {event.turn} of round {event.round} stalled: no answer from node {event.writer} for {waited}"
        case "repair" if event.changed == 0:
            return f"{subject} found the file correct up to byte {event.end:,}"
        case "repair":
            return f"{subject} wrote {event.changed:,} bytes from its log to the file, now correct up to byte {event.end:,}"
        case "repaired" if event.part == "file":
            return f"{subject} repaired the file: bytes {event.start:,} to {event.end:,} were missing or wrong"
        case "refused":
            return f"{subject} {build_phrase(event)} ({event.count} so far)"
        case "fault":
            return f"{subject}: fault injected: {event.detail}"
        case "heal":
            return f"{subject}: fault healed: {event.fault}"
    phrase = build_phrase(event, several_nodes=is_plural)
    return phrase and f"{subject} {phrase}"


# --- rounds ---


def build_round_sentence(index: int, term: int | None, phrases: Iterable[str]) -> str:
    """Return the sentence about a round, from the phrases of the functions below."""
    in_term = "" if term is None else f", term {term}"
    return f"round {index}{in_term}: {'; '.join(phrases)}"


def describe_empty_rounds(rounds: range) -> list[str]:
    """Return a sentence about rounds that have numbers but no messages, if there are any."""
    if len(rounds) > 1:
        return [f"Rounds {rounds[0]} to {rounds[-1]} have no messages, so they are not in the file."]
    return [f"Round {index} has no messages, so it is not in the file." for index in rounds]


def describe_proposal(leader: int | None, count: int | None, shares: Mapping[int, int]) -> str:
    """Say who proposed how many messages. `shares` has their number by node; None stands for what is not known."""
    messages = "? messages" if count is None else plural(count, "message")
    proposal = f"proposed {messages}"
    if leader is not None:
        proposal = f"node {leader} {proposal}"
    if shares:
        proposal += f" ({', '.join(f'{share} from node {node}' for node, share in sorted(shares.items()))})"
    return proposal


def describe_voters(kind: str, nodes: Collection[int]) -> list[str]:
    """Return a phrase about the nodes whose vote is `yes`, `late` or `silent`, if there are any."""
    return [f"{format_nodes(sorted(nodes))} {_VOTE_PHRASES[kind]}"] if nodes else []


def describe_majority(quorum_us: int | None) -> list[str]:
    """Return a phrase about how long the majority took, if that is known."""
    return [] if quorum_us is None else [f"majority after {format_duration(quorum_us)}"]


def describe_writes(turns: Sequence[tuple[int, int | None]], unlisted: int, start: int | None, end: int | None) -> list[str]:
    """Return phrases about who wrote a round, and where. A turn is its owner, and the node that wrote in its place, if any."""
    phrases = []
    if turns:
        names = [f"node {owner}" if other is None else f"node {other} in place of node {owner}" for owner, other in turns]
        more = f" and {unlisted} more" if unlisted else ""
        phrases.append(f"written by {' then '.join(names)}{more}")
    if start is not None and end is not None:
        phrases.append(f"bytes {start:,} to {end:,}")
    return phrases
