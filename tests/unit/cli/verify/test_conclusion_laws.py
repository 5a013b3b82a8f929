"""For any facts about a run, all displays agree, and none shows a success beside a crash or a failure that decides."""

import json
from datetime import UTC, datetime
from pathlib import Path

from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.support.run_reports import FINISHED, NO_LOSS, PASSED, make_report
from votesync_cli.evidence.runs.results import RunSummary, run_details, run_listing
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.runs.verdicts import RunVerdict
from votesync_cli.operations.run_outcome import apply_facts
from votesync_cli.verify.conclusion import read_conclusion
from votesync_cli.verify.outcome import decide_outcome
from votesync_cli.verify.run_facts import ChaosFacts, FileFacts, IdleNode, RunFacts, RunState, summarize_file
from votesync_cli.verify.verdict import show_conclusion
from votesync_cli.views.report.tables import _choose_outcome_word
from votesync_cli.views.timeline.page import describe_verdict

NOON = datetime(2027, 1, 4, 12, tzinfo=UTC)
RUN = Run(Path("run"), "lab", "docker", 2, 2, NOON, NOON, NOON, False, 4, 2)
CORRECT = summarize_file(make_report(PASSED, NO_LOSS))
SLOW = ChaosFacts("finished", "delay", 3, required_delays=2, tested_writes=9, tested_writers=2, delays_writes=True)
DEAD = IdleNode("a", "KeyError: 1", ["Traceback", "KeyError: 1"], error_at=2.0)
COUNTS = [0, 1, 4, 20]


def vary(base, **choices):
    """Change a few fields of the facts of a correct run. If all fields were random, hardly any run would come near a pass."""
    choices = {name: [False, True] for name, value in base._asdict().items() if isinstance(value, bool)} | choices
    changes = [(name, value) for name, values in choices.items() for value in values]
    return st.lists(st.sampled_from(changes), max_size=4).map(lambda chosen: base._replace(**dict(chosen)))


FILES: st.SearchStrategy[FileFacts] = vary(
    CORRECT,
    **dict.fromkeys(("messages", "rounds", "senders", "unread_lines"), COUNTS),
    **{name: [["a clause"]] for name in ("problems", "writer_problems", "format_differences")},
    by_client=[{"a": 2, "b": 2}, {"a": 3, "b": 1}],
    broken_rules=[{rule: "it is broken"} for rule in ("order", "one-writer", "no-loss", "chaos")],
    untested_order=["no times"],
)
STATES: st.SearchStrategy[RunState] = vary(
    FINISHED,
    **{name: [["a"]] for name in ("running_clients", "stopped_clients", "stopped_nodes", "crashed", "problems")},
    restart_errors=[["a was started again"]],
    finished_clients=[[]],
    unanswered=[1],
    stalled_seconds=[20.0],
    idle_nodes=[[IdleNode("a")], [DEAD]],
    written_at=[3.0],
)
CHAOS = vary(
    SLOW,
    **dict.fromkeys(("tested", "tested_writes", "clients", "minimum", "calm_messages"), COUNTS),
    **{name: [["a clause"]] for name in ("failures", "doubts", "gaps", "lagging_clients")},
    ending=["writing", "writing without rounds", "stalled"],
    two_writers=["a and b"],
    writes_by_node=[{"a": 3}],
)
FACTS = st.builds(
    RunFacts, FILES, STATES, st.none() | CHAOS, st.sampled_from(["", "", "", "It is old."]), st.sampled_from([None, 4, 20])
)


def copy_as_json(value):
    return json.loads(json.dumps(value))


@settings(max_examples=400)
@given(FACTS)
@example(RunFacts(CORRECT, FINISHED))
def test_all_displays_agree(facts):
    report = apply_facts(make_report(), facts)
    rows = copy_as_json(list(report.to_json()))
    word = rows[-1]["word"]
    heading = rows[-1]["heading"]
    stored = RunVerdict().with_check("verify", make_report().to_json(), NOON).with_conclusion(report.conclusion.to_json(), NOON)
    summary = RunSummary(RUN, stored, 0, latest=True)
    details = dict(run_details(summary, {}, (), (), "latest").page[1].rows)
    assert _choose_outcome_word(report) == word
    assert word in run_listing("runs", [summary]).page[0].rows[0]
    assert details["verdict"].startswith(f"{word}, by verify")
    assert details["conclusion"].startswith(heading)
    assert show_conclusion(report)[-1] == f"{heading}."
    for page in describe_verdict(rows), describe_verdict(stored.rows):
        assert page["verdict"] == (word if word in ("PASS", "FAIL") else "INCONCLUSIVE")
        assert page["text"].startswith(heading)


@settings(max_examples=1000)
@given(FACTS)
@example(RunFacts(CORRECT, FINISHED._replace(crashed=["a"]), SLOW))
@example(RunFacts(CORRECT, FINISHED._replace(restart_errors=["a was started again"]), SLOW))
def test_no_success_is_shown_beside_a_crash_or_a_failure_that_decides(facts):
    fields = decide_outcome(facts).to_json()
    replies = {row["answer"] for row in fields["answers"] if row["question"] != "format"}
    if facts.state.crashed or facts.file.broken_rules or replies & {"no", "probably not"}:
        assert fields["word"] in ("FAIL", "POSSIBLE MISTAKE", "UNFINISHED", "NOT TESTED")
        assert "No mistake" not in fields["heading"]
        assert fields["outcome"] != "no-mistake"
    if facts.state.restart_errors:
        assert fields["word"] != "PASS"
        assert fields["answers"][0]["answer"] != "yes"


@given(FACTS)
def test_the_format_never_changes_the_outcome_of_a_calm_run(facts):
    calm = facts._replace(chaos=None)
    differing = calm._replace(file=calm.file._replace(format_differences=["an empty line"]))
    assert decide_outcome(differing).outcome == decide_outcome(calm).outcome


@given(FACTS)
def test_stored_facts_and_a_stored_conclusion_are_read_whole(facts):
    stored = copy_as_json(decide_outcome(facts).to_json())
    assert read_conclusion(stored).to_json() == stored
    assert copy_as_json(decide_outcome(RunFacts.from_json(copy_as_json(facts.to_json()))).to_json()) == stored
