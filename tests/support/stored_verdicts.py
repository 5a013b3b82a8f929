"""Stores with a run what `grade` and `chaos` would have seen in it."""

from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.verdicts import RunVerdict, make_failure_row, read_verdict, write_verdict
from votesync_cli.verify.answers import Finding, TurnCount
from votesync_cli.verify.conclusion import NEEDS_MESSAGES, decide


def store_failure(directory, rule, what, **totals):
    """Store a rule that `grade` has seen broken."""
    rows = [make_failure_row(rule, what, "grade"), {"verdict": "FAIL", **totals}]
    conclusion = decide([Finding.of_broken_rule(rule, what)], NEEDS_MESSAGES)
    write_verdict(directory, RunVerdict().with_rules(rows).with_conclusion(conclusion, "grade", store.now()))


def store_observations(directory, *findings, turns=0, **fields):
    """Store the findings of a test that has just ended. The `fields` are added to its last row."""
    conclusion = decide(findings, ())
    rows = [{**conclusion.to_json(), "seed": 1, **fields}]
    verdict = read_verdict(directory).with_chaos(rows, findings, TurnCount(turns), store.now())
    write_verdict(directory, verdict.with_conclusion(conclusion, "chaos", store.now()))
