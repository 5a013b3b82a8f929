"""`votesync explain`: how a message got its position in the file."""

import re
import sys
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Annotated

import typer

from node_runtime.file_system import file_size
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.commands.options import HistoryOption, RunOption, VotesOption
from votesync_cli.errors import Inconclusive, UsageError
from votesync_cli.evidence.reading.custom import read_custom_run
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.earlier_runs import have_same_bytes
from votesync_cli.evidence.reading.evidence import EvidenceOverrides
from votesync_cli.evidence.reading.finders import open_run_evidence
from votesync_cli.evidence.reading.locate import find_evidence_source
from votesync_cli.evidence.runs.logs import read_file_lines
from votesync_cli.evidence.votelog.blocks import RoundQuery, find_round
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.explain.custom import explain_custom
from votesync_cli.views.explain.explanation import Explanation
from votesync_cli.views.explain.lookup import (
    explain_message,
    explain_place,
    explain_round,
    find_original_line,
    is_covered,
)

TARGET_PATTERN = re.compile(
    r"[lL]?(?P<line>0*[1-9]\d{0,14})|[rR](?P<round>\d{1,15})|(?P<session>[\w.:-]{1,64}):(?P<seq>\d{1,16})", re.ASCII
)
_EMPTY_ROUNDS = 32  # a guess at how many rounds have a number and are not in the file

TargetArgument = Annotated[
    str, typer.Argument(metavar="LINE|rROUND|SESSION:SEQ", help="A line of output.txt (40), a round (r12), or a message (2:3).")
]


def explain(
    global_options: GlobalOptions,
    what: TargetArgument,
    run: RunOption = None,
    votes: VotesOption = None,
    history: HistoryOption = None,
) -> Explanation:
    """Explain how a message got into the file: when it was sent, proposed, voted on and written, and where it waited longest.

    Examples:
      votesync explain 40     the message in line 40 of output.txt
      votesync explain r12    round 12
      votesync explain 2:3    the third message of session 2
    """
    target = TARGET_PATTERN.fullmatch(what)
    if target is None:
        hint = "Use 40 for line 40, r12 for round 12, 2:3 for message 3 of client 2."
        raise UsageError(f"{what!r} is not a line, a round or a message.", hint)
    overrides = EvidenceOverrides(history, votes).validated()
    subject = find_evidence_source(global_options, run, needs_votes=votes is None)
    with open_run_evidence(global_options, subject, overrides) as run_evidence:
        reader = RunReader(run_evidence)
        line = asked_line = int(target["line"] or 0)
        asked_file = explained_file = run_evidence.file
        if line and run is None and isinstance(subject, Path):  # the user has counted in the project's file, not in the copy
            project_file = read_project(global_options).output
            if not have_same_bytes(explained_file, project_file, 0, max(map(file_size, (explained_file, project_file)))):
                asked_file = project_file
                line = find_original_line(line, read_file_lines(asked_file), run_evidence.file_lines()) or line
        explanation = _explain_target(target, line, reader)
        origin = []
        found = explanation.file_round
        if found is not None:
            first_line = found.block.line if found.block else found.first_line
            origin = reader.describe_origin(first_line)
            if not run_evidence.node_kind.is_built_in:  # what nodes without vote logs have printed is read for one run only
                if (writer := reader.turn_to_line(first_line)) is not reader:
                    explanation = _explain_target(target, line, writer)
            elif line and (unedited := reader.turn_to_unedited_file(line)):
                original_line = find_original_line(line, run_evidence.file_lines(), unedited.evidence.file_lines())
                if original_line is not None:
                    line = original_line
                    explained_file = unedited.evidence.file
                    explanation = _explain_target(target, line, unedited)
        edits = [f"Line {asked_line} of the edited file was written as line {line}."] if line != asked_line else []
        if asked_file != explained_file and _read_line(asked_file, asked_line) != _read_line(explained_file, line):
            edits.append(f"Line {asked_line} has been changed since. This is what the nodes wrote.")
    if sys.stdout.isatty() and not global_options.json:
        explanation = explanation.for_terminal()
    return replace(explanation, why=(*edits, *explanation.why, *origin))


def _read_line(file: Path, number: int) -> bytes:
    return next(islice(read_file_lines(file), number - 1, None), b"").rstrip(b"\r\n")


def _explain_target(target: re.Match[str], line: int, reader: RunReader) -> Explanation:
    """Explain the round or the message that `target` names, or else the `line`. Raises: Inconclusive."""
    what = target[0]
    evidence = reader.evidence
    if not evidence.node_kind.is_built_in and (recording := read_custom_run(reader, reader.votes_of_all_runs)):
        return explain_custom(target, line, recording, evidence.file_texts())
    if target["round"]:
        number = int(target["round"])
        near = find_round(evidence.file_texts(), RoundQuery(ordinal=max(1, number - _EMPTY_ROUNDS)))
        offset = near.start if near else None
        return reader.build_near(offset, lambda votes: explain_round(what, number, votes, evidence.file_texts()), is_covered)
    if target["session"]:
        message = (target["session"], int(target["seq"]))
        place = find_round(evidence.file_texts(), RoundQuery(message=message))
        if place is None:
            return explain_message(what, message, reader.votes_of_all_runs, evidence.history_texts)
    elif not evidence.file.is_file():
        raise Inconclusive("There is no output.txt.", "Name a recorded run with --run, or ask for a round (r12).")
    elif (place := find_round(evidence.file_texts(), RoundQuery(line=line))) is None:
        raise Inconclusive(
            f"{evidence.file} has no message or separator on line {line}.", "To count its lines: wc -l output.txt"
        )
    return reader.build_near(place.start, lambda votes: explain_place(what, place, votes, evidence.history_texts), is_covered)
