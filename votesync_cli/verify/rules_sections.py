"""`one-writer` for nodes that print ENTER and LEAVE: no two of them are in their critical sections at once.

The overlaps are found by the rule that `grade` and the displays use, in `evidence/votelog/sections`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.findings import RuleResult, Violations
from votesync_cli.verify.verdict import Counterexample, Coverage


class PrintedSections(NamedTuple):
    """How many critical sections the nodes printed, and how many of them began while another node was in its own.

    `obstacle` says why the sections cannot show that there was no overlap. It is empty if they can.
    """

    total: int = 0
    overlaps: int = 0
    first_overlap: Counterexample | None = None
    obstacle: str = ""


def check_sections(sections: PrintedSections, blocks: int) -> RuleResult:
    """Return the result of `one-writer` for a file of so many blocks.

    A section does not say what was written in it. Each one counts for one message, so that lost output never gives a PASS.
    """
    findings = Violations()
    if overlap := sections.first_overlap:
        findings.add(overlap.what, *overlap.places, count=sections.overlaps, hint=overlap.hint)
    coverage = Coverage(0 if sections.obstacle else min(sections.total, blocks), blocks, "message")
    detail = plural(sections.total, "critical section") if sections.total else ""
    needs = "an ENTER and a LEAVE line for each message"
    return RuleResult("one-writer", detail, findings, coverage, needs)


def describe_sections(sections: PrintedSections, *, has_votes: bool) -> Iterator[str]:
    """Yield what the sections show if none overlap. Nodes that log their votes need not print any."""
    if sections.overlaps:
        return
    if not sections.obstacle:
        yield f"No two nodes were in the critical section at once ({plural(sections.total, 'section')})."
    elif sections.total or not has_votes:
        yield f"Mutual exclusion was not checked: {sections.obstacle}."


def choose_result(by_votes: RuleResult | None, by_sections: RuleResult) -> RuleResult:
    """Return the result of `one-writer` that proves more. A violation counts, whichever evidence shows it."""
    if by_votes is None:
        return by_sections
    return max(by_votes, by_sections, key=lambda result: (result.findings.count > 0, result.coverage.is_complete))
