"""Stores with a run what `grade` and `chaos` would have seen in it."""

import time
from dataclasses import replace

from votesync_cli.evidence.runs.verdicts import update_verdict
from votesync_cli.grading.grade.run_store import make_failure_row, save_failures
from votesync_cli.verify.result.stored_facts import ChaosFacts, StoredFacts, TurnCount


def store_failure(directory, rule, what, **totals):
    """Store a rule that `grade` has seen broken."""
    save_failures(directory, [make_failure_row(rule, what), totals])


def store_observations(directory, *findings, turns=0, **fields):
    """Store the findings of a test that has just ended. The `fields` are further facts of that test."""
    test = ChaosFacts("finished", findings=findings, ended_at=time.time(), turns=TurnCount(turns))
    update_verdict(directory, lambda verdict: verdict.add_facts(StoredFacts(tests=(replace(test, **fields),))))
