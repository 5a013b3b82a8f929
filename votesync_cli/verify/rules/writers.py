"""`one-writer`: valid grants never overlap, so one node writes at a time.

A grant is (term, round, attempt); a higher one supersedes a lower one. These are violations, going by log order alone:

1. Two nodes lead one term, or one node's term goes back.
2. A leader grants the same attempt twice, or a lower one after a higher one, or another round while the round that it
   granted before, and had proposed itself, was neither reported written nor found by comparing the file.
3. A turn has two writers under one grant.
4. A turn is written by a node that is neither its owner nor the leader, who writes for absent owners.
5. A turn is written at bytes that are not its own.
6. A turn was never granted, though the leader's log is complete where the grant would be.
7. A node writes under a grant after its own log shows that the same process knew of a newer one.

1, 2 and 7 are found while the logs are read, see `log_order`.

These are not violations: A writer that does not know yet that its grant was superseded rewrites decided bytes at their
offset. A node's `turn` line may list turns that it wrote under an earlier attempt of the same round.
"""

import json
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence

from votesync_cli.result import plural
from votesync_cli.verify.readers.vote_evidence import LoggedGrant, VoteIndex, WrittenTurns
from votesync_cli.verify.rules.rule_result import RuleResult, Violations
from votesync_cli.verify.verdict import Coverage, Place

_SOURCE = "vote log"


def check_writers(votes: VoteIndex, starts: Sequence[int]) -> RuleResult:
    """Return the result of `one-writer`. `starts` are the offsets of the file's rounds, followed by the end of the last."""
    violations: dict[WrittenTurns, str] = {}
    writers: dict[tuple[int, int, int, int], int] = {}  # by (term, round, attempt, turn)
    uncertain_offsets = set(votes.order.uncertain_offsets)
    for turns in votes.written_turns():
        attempt, grant = _find_grant(votes, turns)
        if grant is None:
            if votes.order.has_all_grants_around((turns.term, turns.round, max(attempt, 0))):
                violations[turns] = f"was written by node {turns.node} but never granted"
            else:
                uncertain_offsets.add(turns.start)
            continue
        violation = _describe_violation(turns, grant)
        if violation:
            violations[turns] = violation
            continue
        first_writer = writers.setdefault((turns.term, turns.round, attempt, turns.turn), turns.node)
        if first_writer != turns.node:
            violations[turns] = f"was written by nodes {first_writer} and {turns.node} under one grant"
    findings = Violations()
    for what, events in votes.order.violations.items():
        findings.add(what, *(Place(0, json.dumps(event), _SOURCE) for event in events))
    for turns, violation in violations.items():
        _add_violation(findings, violation, turns)
    if votes.grants:
        detail = f"{plural(len(votes.grants), 'grant')}, {plural(len(writers), 'turn')} written"
        needs = "the complete logs of all nodes"
    else:
        detail = ""
        needs = "logs with grants"
    coverage = _measure_coverage(votes, starts, uncertain_offsets)
    return RuleResult("one-writer", detail, findings, coverage, needs)


def _measure_coverage(votes: VoteIndex, starts: Sequence[int], uncertain_offsets: Iterable[int]) -> Coverage:
    """Count the rounds of the file that were granted or repaired, except those whose writer is uncertain."""
    covered = bytearray(len(starts))  # the last item stands for everything after the checked part of the file
    for start, end in votes.repairs:
        first = bisect_left(starts, start)
        count = len(covered[first : bisect_left(starts, end)])
        covered[first : first + count] = b"\1" * count
    for grant in votes.grants.values():
        covered[bisect_right(starts, grant.turns[1]) - 1] = 1
    for offset in uncertain_offsets:
        covered[bisect_right(starts, offset) - 1] = 0
    return Coverage(covered[:-1].count(1), len(starts) - 1, "round")


def _find_grant(votes: VoteIndex, turns: WrittenTurns) -> tuple[int, LoggedGrant | None]:
    """Return the latest attempt, up to the logged one, that granted these turns. If a grant is missing, stop there."""
    attempt = turns.attempt
    grant = votes.grants.get((turns.term, turns.round, attempt))
    while grant is not None and grant.turn > turns.turn:
        attempt -= 1
        grant = votes.grants.get((turns.term, turns.round, attempt))
    return attempt, grant


def _describe_violation(turns: WrittenTurns, grant: LoggedGrant) -> str:
    """Return how written turns contradict their grant, or an empty string. A grant may list only its first turns."""
    first = (turns.turn - grant.turn) * 3  # each turn is three numbers
    if first >= len(grant.turns):
        return ""
    offset = turns.start
    for index in range(first, len(grant.turns), 3):
        if offset >= turns.end:
            break
        owner, start, end = grant.turns[index : index + 3]
        if start != offset:
            return f"was written at byte {offset:,} instead of byte {start:,}"
        if turns.node not in (owner, grant.leader):
            return f"was written by node {turns.node}, but belongs to node {owner} (leader: node {grant.leader})"
        offset = end
    if offset > turns.end or (offset < turns.end and not grant.more):
        return f"was written up to byte {turns.end:,}, but ends at byte {offset:,}"
    return ""


def _add_violation(findings: Violations, violation: str, turns: WrittenTurns) -> None:
    name = f"turn {turns.turn} of round {turns.round} (term {turns.term}, attempt {turns.attempt})"
    findings.add(f"{name} {violation}", Place(0, json.dumps({"event": "turn", **turns._asdict()}), _SOURCE))
