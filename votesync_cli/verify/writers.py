"""`one-writer`: valid grants never overlap (promise 6).

A grant is (term, round, attempt); a higher one supersedes a lower one. What is wrong, in the order of the logs alone:

1. Two nodes lead one term, or one node's term goes back.
2. A leader grants the same attempt twice, or a lower one after a higher one, or another round while the round that it
   granted before, and had proposed itself, was neither reported written nor found by comparing the file.
3. A turn has two writers under one grant.
4. A turn is written by a node that is neither its owner nor the leader, who writes for absent owners.
5. A turn is written at bytes that are not its own.
6. A turn was never granted, though the leader's log is complete where the grant would be.
7. A node writes under a grant after its own log shows that the same process knew of a newer one.

1, 2 and 7 are found while the logs are read, see `log_order`.

What is not wrong: a writer that has not heard yet that its grant was superseded repeats decided bytes where they
belong. A node's `turn` line may list turns that it wrote under an earlier attempt of the same round.
"""

from __future__ import annotations

import json
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence

from votesync_cli.result import plural
from votesync_cli.verify.findings import Findings, Judged
from votesync_cli.verify.verdict import Coverage, Place
from votesync_cli.verify.vote_evidence import Granted, VoteBook, WrittenTurns

_LOG = "vote log"


def judge_writers(book: VoteBook, starts: Sequence[int]) -> Judged:
    """Return the result of `one-writer`. `starts` are the offsets of the file's rounds, followed by the end of the last."""
    faults: dict[WrittenTurns, str] = {}
    writers: dict[tuple[int, int, int, int], int] = {}
    doubts = set(book.order.doubts)
    for turns in book.written_turns():
        attempt, grant = _find_grant(book, turns)
        if grant is None and book.order.has_all_grants_around((turns.term, turns.round, max(attempt, 0))):
            faults[turns] = f"was written by node {turns.node} but never granted"
        elif grant is None:
            doubts.add(turns.start)
        elif fault := _fault(turns, grant):
            faults[turns] = fault
        elif (other := writers.setdefault((turns.term, turns.round, attempt, turns.turn), turns.node)) != turns.node:
            faults[turns] = f"was written by nodes {other} and {turns.node} under one grant"
    findings = Findings()
    for what, events in book.order.violations.items():
        findings.add(what, *(Place(0, json.dumps(event), _LOG) for event in events))
    for turns, fault in faults.items():
        _add(findings, fault, turns)
    detail = f"{plural(len(book.granted), 'grant')}, {plural(len(writers), 'turn')} written" if book.granted else ""
    needs = "the complete logs of all nodes" if book.granted else "logs with grants"
    return Judged("one-writer", detail, findings, _measure_coverage(book, starts, doubts), needs)


def _measure_coverage(book: VoteBook, starts: Sequence[int], doubts: Iterable[int]) -> Coverage:
    """Count the rounds of the file that the logs show as granted or repaired, without a doubt about who wrote them."""
    covered = bytearray(len(starts))  # the last item stands for everything after the checked part of the file
    for start, end in book.repairs:
        first = bisect_left(starts, start)
        count = len(covered[first : bisect_left(starts, end)])
        covered[first : first + count] = b"\1" * count
    for grant in book.granted.values():
        covered[bisect_right(starts, grant.turns[1]) - 1] = 1
    for offset in doubts:
        covered[bisect_right(starts, offset) - 1] = 0
    return Coverage(covered[:-1].count(1), len(starts) - 1, "round")


def _find_grant(book: VoteBook, turns: WrittenTurns) -> tuple[int, Granted | None]:
    """Return the latest attempt, up to the line's own, that granted these turns; or the first one that is in no log."""
    attempt = turns.attempt
    while (grant := book.granted.get((turns.term, turns.round, attempt))) is not None and grant.turn > turns.turn:
        attempt -= 1
    return attempt, grant


def _fault(turns: WrittenTurns, grant: Granted) -> str:
    """What is wrong with turns that one node wrote at once; the grant lists only the first of its turns."""
    first = (turns.turn - grant.turn) * 3
    if first >= len(grant.turns):
        return ""
    at = turns.start
    for place in range(first, len(grant.turns), 3):
        if at >= turns.end:
            break
        owner, start, end = grant.turns[place : place + 3]
        if start != at:
            return f"was written at byte {at:,} instead of byte {start:,}"
        if turns.node not in (owner, grant.leader):
            return f"was written by node {turns.node}, but belongs to node {owner} (leader: node {grant.leader})"
        at = end
    if at > turns.end or (at < turns.end and not grant.more):
        return f"was written up to byte {turns.end:,}, but ends at byte {at:,}"
    return ""


def _add(findings: Findings, fault: str, turns: WrittenTurns) -> None:
    name = f"turn {turns.turn} of round {turns.round} (term {turns.term}, attempt {turns.attempt})"
    findings.add(f"{name} {fault}", Place(0, json.dumps({"event": "turn", **turns._asdict()}), _LOG))
