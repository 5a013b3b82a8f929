"""`votesync explain`: how a block got its place in the file."""

from __future__ import annotations

import re
from typing import Annotated

import typer

from votesync_cli.common import Common
from votesync_cli.errors import Inconclusive, UsageError
from votesync_cli.flags import HistoryOption, RunOption, VotesOption
from votesync_cli.insight.explain import Explanation
from votesync_cli.insight.explain_custom import explain_custom
from votesync_cli.insight.lookup import explain_line, explain_message, explain_round
from votesync_cli.runs.case import Overrides, open_case
from votesync_cli.runs.custom import read_custom_run
from votesync_cli.runs.locate import find_subject

WHAT = re.compile(
    r"[lL]?(?P<line>0*[1-9]\d{0,14})|[rR](?P<round>\d{1,15})|(?P<session>[\w.:-]{1,64}):(?P<seq>\d{1,16})", re.ASCII
)

WhatArgument = Annotated[
    str, typer.Argument(metavar="LINE|rROUND|SESSION:SEQ", help="A line of output.txt (40), a round (r12), or a message (2:3).")
]


def explain(
    common: Common, what: WhatArgument, run: RunOption = None, votes: VotesOption = None, history: HistoryOption = None
) -> Explanation:
    """Explain how a block got its place: when it was sent, proposed, voted on and written, and what it waited for longest.

    Examples:
      votesync explain 40     the block in line 40 of output.txt
      votesync explain r12    round 12
      votesync explain 2:3    the third message of session 2
    """
    asked = WHAT.fullmatch(what)
    if asked is None:
        hint = "Use 40 for line 40, r12 for round 12, 2:3 for message 3 of client 2."
        raise UsageError(f"{what!r} is not a line, a round or a message.", hint)
    overrides = Overrides(history, votes).checked()
    with open_case(common, find_subject(common, run, needs_votes=votes is None), overrides) as case:
        index = case.index_votes(earlier=True)
        if (recording := read_custom_run(case, index)) is not None:
            return explain_custom(asked, recording, case.lines())
    if asked["round"]:
        return explain_round(what, int(asked["round"]), index, case.lines())
    if asked["session"]:
        return explain_message(what, (asked["session"], int(asked["seq"])), index, case.history_lines, case.lines())
    if not case.file.is_file():
        raise Inconclusive("There is no output.txt.", "Name a recorded run with --run, or ask for a round (r12).")
    line = int(asked["line"])
    explanation = explain_line(what, line, index, case.history_lines, case.lines())
    if explanation is None:
        raise Inconclusive(f"{case.file} has no block or separator on line {line}.", "To count its lines: wc -l output.txt")
    return explanation
