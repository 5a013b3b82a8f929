"""Reports and states of a small run of the user's nodes, for the tests of its answers and its outcome."""

from dataclasses import replace

from votesync_cli.verify.finding import Code, on_run
from votesync_cli.verify.result.judge import judge_run
from votesync_cli.verify.result.run_facts import RunFacts, RunState, summarize_file
from votesync_cli.verify.rules.mistakes import suspect_loss
from votesync_cli.verify.verdict import CheckedFile, Counterexample, Coverage, Place, Status, Verdict

PASSED = Verdict("order", Status.PASS, "")
NOTHING_COMPARED = replace(PASSED, has_compared_nothing=True)
UNCHECKED = Verdict("order", Status.NOT_CHECKED, "", "times", coverage=Coverage(0, 4, "message"))
PARTLY = replace(UNCHECKED, coverage=Coverage(1, 4, "message"))
OPEN_ROUND = Verdict("complete", Status.NOT_CHECKED, "")
NO_HISTORY = Verdict("no-loss", Status.NOT_CHECKED, "")
EXAMPLE = Counterexample("it is late", (Place(3, "a\nb"), Place(0, "{}", "log"), Place(9, "c", "copy")), ({"é": 1},), "Sort.")
FAILED = Verdict("order", Status.FAIL, "", violations=1, counterexample=EXAMPLE)
UNENDED = replace(FAILED, rule="complete")
NO_LOSS = Verdict("no-loss", Status.PASS, "")
RUNNING = RunState(running_clients=["client1"])
STALLED = RunState(running_clients=["client1"], stalled_seconds=20)
FINISHED = RunState(finished_clients=["client1", "client2"])
CRASHED = RunState(has_crash=True)
EMPTY = {"size": 0, "blocks": 0}
GAP = (suspect_loss("The numbers have a gap."),)


def make_report(*verdicts, **fields):
    """Return the report on four messages of two clients in two rounds. By default, these are sorted."""
    return replace(CheckedFile("file", 99, 4, 2, 2, 0.0, verdicts or (PASSED, NO_HISTORY)), **fields)


def make_facts(report, state, chaos=None, **facts):
    """Return the facts of a check of the user's nodes. With `chaos`, that check is the end of this test."""
    report = replace(report, client_names=tuple("abc")[: len(report.message_counts)])
    if state.has_crash:
        facts.setdefault("service_findings", [(on_run(Code.CRASH, "node1 crashed"), chaos)])
    if chaos:
        facts = {"tests": [chaos], "last_test": chaos, "chaos": chaos, "is_test": True, "turns": chaos.turns} | facts
    return RunFacts(summarize_file(report), state._replace(unanswered=report.unanswered), **facts)


def conclude(report, state, **facts):
    return judge_run(make_facts(report, state, **facts))
