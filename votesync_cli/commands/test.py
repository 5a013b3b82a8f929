"""`votesync test`: one command that tests a solution."""

import contextlib
import secrets
from collections.abc import Iterator
from typing import Annotated

import typer

from votesync_cli.cluster.engines.context import read_project
from votesync_cli.commands.options import MessagesOption, parse_duration_option
from votesync_cli.errors import reserve_exit_code_for_fail
from votesync_cli.evidence.runs import store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.solution.runs import Outcome, Settings, run_solution
from votesync_cli.output.advice import format_command_line
from votesync_cli.output.progress import show_status_line
from votesync_cli.result import CommandResult, FileContent, plural
from votesync_cli.verify.decision import Result
from votesync_cli.verify.finding import Code

DEFAULT_SECONDS = 25.0
_SIGNS = {Result.PASS: "✓", Result.FAIL: "✗", Result.INCONCLUSIVE: "?"}
_REASONS = {Code.OLD_CODE: "no write", Code.TOO_LITTLE_LOAD: "too few writes"}

SeedOption = Annotated[int | None, typer.Option("--seed", metavar="N", help="Repeat the delays of an earlier run.")]
LengthOption = Annotated[
    float, typer.Option("--for", metavar="DURATION", parser=parse_duration_option, help="How long to delay the nodes.")
]


def test(
    global_options: GlobalOptions,
    messages: MessagesOption = None,
    for_: LengthOption = DEFAULT_SECONDS,
    seed: SeedOption = None,
) -> Iterator[CommandResult]:
    """Test your own nodes: build a copy of the project, run it calmly, and then with delays.

    Your files and containers stay as they are. The exit code is 0 for PASS, 1 for FAIL and 3 for INCONCLUSIVE.

    Examples:
      votesync test --messages 24            the nodes write 24 messages in all
      votesync test --messages 24 --for 2m   try more delays
    """
    words = ["test", f"--messages {messages}" if messages else "", f"--for {for_:g}s" if for_ != DEFAULT_SECONDS else ""]
    command = format_command_line(" ".join(filter(None, words)))
    limit = max(120.0, for_, 2.0 * (messages or 0))
    settings = Settings(messages, for_, 2 * secrets.randbelow(5000) if seed is None else seed, command, limit=limit)
    outcomes: list[Outcome] = []
    with reserve_exit_code_for_fail(), contextlib.closing(run_solution(read_project(global_options), settings)) as running:
        for outcome in running:
            outcomes.append(outcome)
            show_status_line("")
            yield _show_step(outcome, is_plain=global_options.plain)
            if outcome.is_failure or (outcome.conclusion.result is not Result.PASS and not outcomes[2:]):
                break
    yield _show_result(max(outcomes[2:] or outcomes[-1:], key=lambda each: each.rank), outcomes)


def _show_step(outcome: Outcome, *, is_plain: bool) -> CommandResult:
    result = outcome.conclusion.result
    reason = outcome.conclusion.reason
    summary = outcome.summary if result is Result.PASS else _REASONS.get(reason, reason.replace("-", " "))
    line = f"{result if is_plain else _SIGNS[result]} {outcome.title:<12} {summary:<20} {outcome.seconds:3.0f} s"
    row = {"run": outcome.title, "result": result, "reason": outcome.conclusion.reason, "seconds": round(outcome.seconds, 1)}
    return CommandResult([FileContent(line)], [{**row, **outcome.fields}])


def _show_result(deciding: Outcome, outcomes: list[Outcome]) -> CommandResult:
    """Return the result of the run that says most, which becomes the one that `report`, `live` and `tail` show."""
    if deciding.record:
        store.add_run(deciding.record)
    conclusion = deciding.conclusion
    page = ["", *deciding.evidence, ""] if deciding.evidence else [""]
    if conclusion.result is Result.PASS:
        tested = plural(sum(each.fields.get("tested_writes", 0) for each in outcomes), "delayed write")
        sentence = f"PASS: {outcomes[1].summary}, and no second node came to write during {tested}."
        conclusion = conclusion._replace(sentence=sentence, next_step="That is no proof. Each test tries other delays.")
        page = [""]
    return CommandResult([*page, *conclusion.page], [{**conclusion.to_json(), **deciding.fields}], conclusion.result.exit_code)
