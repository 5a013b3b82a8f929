"""Reports and states of a small run of the user's nodes, for the tests of its answers and its outcome."""

from dataclasses import replace

from votesync_cli.notes import Note
from votesync_cli.verify.outcome import decide_outcome
from votesync_cli.verify.run_facts import RunFacts, RunState, summarize_file
from votesync_cli.verify.verdict import Counterexample, Coverage, Place, Report, Status, Verdict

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
CRASHED = RunState(crashed=["node1"])
EMPTY = {"size": 0, "blocks": 0}
GAP = (Note("The numbers have a gap.", problem="messages may be missing"),)


def make_report(*verdicts, **fields):
    """Return the report on four messages of two clients in two rounds. By default, these are sorted."""
    return replace(Report("file", 99, 4, 2, 2, 0.0, verdicts or (PASSED, NO_HISTORY)), **fields)


def conclude(report, state, **facts):
    report = replace(report, client_names=tuple("abc")[: len(report.message_counts)])
    return decide_outcome(RunFacts(summarize_file(report), state._replace(unanswered=report.unanswered), **facts))
