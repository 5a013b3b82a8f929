"""`one-writer` for nodes that print ENTER and LEAVE: no two of them are in their critical sections at once."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from math import inf

from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.result import plural
from votesync_cli.sections.markers import parse_unix_time
from votesync_cli.sections.reader import (
    CriticalSection,
    Overlap,
    PrintedSections,
    describe_ambiguous_marker,
    find_overlaps,
)
from votesync_cli.verify.finding import Code, Finding, Findings, on_writers
from votesync_cli.verify.readers.history import Histories
from votesync_cli.verify.readers.quoting import parse_number, printable_text
from votesync_cli.verify.rules.file import FramingChecker
from votesync_cli.verify.rules.rule_result import RuleResult, Violations
from votesync_cli.verify.verdict import Coverage, Place

_OVERLAP_HINT = "A node may print ENTER only after it has got the permission, and has to print LEAVE before it passes that on."
_PRINT_ALIKE = "Let each node print one ENTER and one LEAVE for each message, with six digits after the point, or print none."


def check_sections(
    printed: PrintedSections, file: FramingChecker, histories: Histories | None, *, is_mixed: bool, since: float | None = None
) -> tuple[RuleResult, str]:
    """Return the result of `one-writer` for a file that has been read, and a remark, which may be empty.

    Nodes keep their logs when a file is deleted, so only the overlaps since this file began are violations.
    A section does not say what was written in it. Each one counts for one message, so that lost output never gives a PASS.
    If the file `is_mixed`, its own lines show that two writes overlapped, and the remark says what the sections add to that.
    For a file whose format cannot show when it began, `since` says from when overlaps count, in Unix microseconds.
    """
    total = len(printed.sections)
    overlaps = find_overlaps(printed.sections)
    file_start = _find_file_start(file, histories) if overlaps else None
    if since is None:
        since = file_start or _count_back(printed.sections, file)
    findings = Violations()
    obstacle = printed.obstacle
    if own := [overlap for overlap in overlaps if overlap.intruder.start >= since]:
        what = _describe_overlap(own[0], printed.names)
        findings.add(what, *_quote_markers(own[0], printed), count=len(own), hint=_OVERLAP_HINT)
    elif overlaps:
        reason = "that was before its first message was sent"
        if file_start is None:
            reason = "neither a client's history nor a Unix timestamp says when its first message was sent"
        what = _describe_overlap(overlaps[-1], printed.names)
        obstacle = f"{what}, but it cannot be told whether that concerns this file: {reason}"
    coverage = Coverage(0 if obstacle else min(total, file.blocks), file.blocks, "message")
    detail = plural(total, "critical section") if total else ""
    result = RuleResult("one-writer", detail, findings, coverage, "an ENTER and a LEAVE line for each message")
    if findings.count:
        return result, ""
    if not obstacle and printed.ignored and total < file.blocks:  # the missing sections may be among them
        obstacle = describe_ambiguous_marker(printed.ignored[0], printed.names)
    if is_mixed and (obstacle or not total):
        reason = obstacle or "there are no ENTER and LEAVE lines"
        return result, f"The file shows that writes overlapped. `one-writer` checks only what is printed: {reason}."
    if is_mixed:
        sentence = f"The writes overlapped, but none of the {plural(total, 'printed critical section')} did."
        return result, f"{sentence} Check that each node writes, and flushes the file, between its ENTER and its LEAVE."
    if obstacle:
        return result, f"The ENTER and LEAVE lines were not checked: {obstacle}."
    sentence = f"No two nodes were in the critical section at once ({plural(total, 'section')})."
    return result, "" if coverage.is_complete or not total else f"{sentence} That covers only {coverage}."


def doubt_unchecked_sections(printed: PrintedSections, file: FramingChecker) -> Findings:
    """Yield a doubt if several nodes have printed markers with times, which could not be checked and may hide an overlap."""
    has_obstacle = printed.obstacle or (printed.ignored and len(printed.sections) < file.blocks)
    if has_obstacle and len({marker.node for marker in (*printed.markers, *printed.ignored)}) > 1:
        yield on_writers(Code.POSSIBLE_TWO_WRITERS, "the ENTER and LEAVE lines could not be checked", advice=_PRINT_ALIKE)


def withdraw_overlaps(result: RuleResult) -> tuple[RuleResult, Finding]:
    """Return a failed result as one that is not checked, and a doubt for its overlaps.

    Nothing says that nodes without PEERS print LEAVE before they pass the permission on, so their overlap proves nothing.
    """
    sentence = (
        f"By the ENTER and LEAVE lines, {result.findings.first.what}. Either both had the permission, or a node prints LEAVE"
        " only after it has passed the permission on. An overlap fails `one-writer` only if the nodes have ID and PEERS."
    )
    doubt = on_writers(Code.POSSIBLE_TWO_WRITERS, "two nodes may have had the permission at once", detail=sentence)
    coverage = replace(result.coverage, checked=0)
    return result._replace(findings=Violations(), coverage=coverage, needs="ENTER and LEAVE lines without an overlap"), doubt


def describe_extra_sections(printed: PrintedSections, file: FramingChecker) -> str:
    """Return sentences if the nodes have finished more sections than the file has messages. It proves no violation."""
    count = sum(section.has_left for section in printed.sections)
    if count <= file.blocks or file.findings.count:  # malformed lines may be the other messages
        return ""
    return (
        f"The nodes printed {plural(count, 'critical section')}, but the file has only {plural(file.blocks, 'message')}. "
        "If each section wrote a message to this file, the others were overwritten or lost."
    )


def _find_file_start(file: FramingChecker, histories: Histories | None) -> int | None:
    """Return when the first message was sent, in Unix microseconds, if its client's history or its own timestamp says so."""
    if file.first_message is None:
        return None
    session, timestamp, text = file.first_message
    history = histories.sessions.get(session) if histories else None
    if history and (indexes := history.find(parse_number(timestamp) or 0, text)):
        # A number that was sent twice may have been used for two files, and the history has only its first time.
        is_sent_once = all(resend.first > history.first + max(indexes) for resend in history.resends)
        if is_sent_once and (sent_at := history.sent_at(max(indexes))):
            return sent_at
    unix_time = parse_unix_time(timestamp.decode())
    return unix_time[0] if unix_time else None


def _count_back(sections: Sequence[CriticalSection], file: FramingChecker) -> float:
    """Return the time from which the sections are about a file, judged by its content.

    With one section for each message, none is left for another file. Otherwise, each round took one of the last sections.
    """
    count = file.blocks if file.blocks == len(sections) else file.rounds
    return min((section.start for section in sections[::-1][:count]), default=inf)


def _describe_overlap(overlap: Overlap, names: NodeNames) -> str:
    moment = datetime.fromtimestamp(overlap.intruder.start / 1e6).astimezone()
    return f"at {moment:%H:%M:%S}, {overlap.describe(names)}"


def _quote_markers(overlap: Overlap, printed: PrintedSections) -> list[Place]:
    """Return the ENTER and LEAVE lines of both sections as they were printed, in the order of time."""
    wanted = {(section.start, "ENTER", section.node) for section in overlap}
    wanted |= {(section.end, "LEAVE", section.node) for section in overlap if section.has_left}
    lines = {marker[:3]: marker.line.encode(errors="replace") for marker in printed.markers if marker[:3] in wanted}
    return [Place(0, printable_text(line), printed.names.name(node)) for (_, _, node), line in lines.items()]


def choose_result(by_votes: RuleResult | None, by_sections: RuleResult) -> RuleResult:
    """Return the result of `one-writer` that proves more. A violation counts, whichever evidence shows it."""
    if by_votes is None:
        return by_sections
    return max(by_votes, by_sections, key=lambda result: (result.findings.count > 0, result.coverage.is_complete))
