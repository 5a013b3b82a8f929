"""What the slow test answers on the writers, and what it says that it has not tested."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from votesync_cli.chaos.shortage import Gap
from votesync_cli.chaos.slow.accesses import Arrived, Done, Update
from votesync_cli.chaos.slow.gaps import Coverage, excuse_crashes, find_missing_delays, judge_writers
from votesync_cli.chaos.slow.lease import Lease
from votesync_cli.chaos.slow.lost_updates import Loss
from votesync_cli.chaos.slow.machine import Progress, SlowTest, TwoWriters
from votesync_cli.chaos.slow.plan import SlowPlan, draw_delays
from votesync_cli.cluster.project.dependencies import COMPLETED, DependencyGraph
from votesync_cli.sections.reader import CriticalSection
from votesync_cli.verify.result.stored_facts import ChaosFacts

PROJECT = {"output": Path("visits.log"), "node_kind": SimpleNamespace(is_built_in=False), "clients": (), "declared_file": "log"}


def judge(coverage, ending="finished", shortage=None, sections=(), broken_rules=()):
    return judge_writers(coverage, ending, shortage, sections, broken_rules)


def list_words(coverage, ending="finished"):
    finding = judge(coverage, ending)
    return f"{finding.text}. {finding.advice}"


def describe(writers, *, turns=(), kernel=None, has_file_changed=True, jobs=None):
    """Return the coverage and the gaps of a test of the nodes a and b. With a `kernel`, it has used a lease."""
    test = SlowTest("ab", SlowPlan(2, (), starts_nodes=True), 60)
    test.turns.update([*writers, *turns])
    test.tested.update(writers)
    test.history.writers.update(writers)
    lease = None
    if kernel:
        lease = Lease(None, SimpleNamespace(**PROJECT))
        lease.kernel = kernel
        lease.was_held = True
    dependencies = DependencyGraph({name: {job: COMPLETED} for name, job in (jobs or {}).items()})
    project = SimpleNamespace(**PROJECT, dependencies=dependencies)
    coverage = Coverage(test, project, {"a": "a", "b": "b"}, lease=lease, has_file_changed=has_file_changed)
    return coverage, list_words(coverage)


@pytest.mark.parametrize(
    ("kernel", "count"),
    [
        ("4.19.0-27-amd64", 2),
        ("5.0.0", 0),
        ("5.10.102.1-microsoft-standard-WSL2", 0),
        ("5.12.19", 0),
        ("5.13.0", 2),
        ("6.1.0", 2),
    ],
)
def test_a_lease_tests_no_write_on_a_kernel_that_shows_only_one_waiter(kernel, count):
    coverage, gaps = describe("ab", kernel=kernel)
    assert coverage.count_tested_writes().total() == count
    assert ("Use Linux 5.13 or newer." in gaps) is (count == 0)


@pytest.mark.parametrize(
    ("writers", "options", "words"),
    [
        pytest.param("a", {}, "Only a wrote to visits.log while the nodes ran. To test the nodes' turns", id="one writer"),
        pytest.param("", {"has_file_changed": False}, "No container wrote to visits.log.", id="no writer"),
        pytest.param("", {"kernel": "6.1", "turns": "a"}, "may only have set the file up.", id="an open was held"),
        pytest.param("", {"kernel": "6.1"}, "The test ended before it could hold one.", id="no open was held"),
    ],
)
def test_a_gap_has_its_reason(writers, options, words):
    assert words in describe(writers, **options)[1]


@pytest.mark.parametrize(
    ("writers", "jobs", "tested"),
    [
        pytest.param("jaa", {"a": "j"}, {"a": 2}, id="a job prepares the file for one writer"),
        pytest.param("jab", {"a": "j", "b": "j"}, {"a": 1, "b": 1}, id="a job prepares the file for two writers"),
        pytest.param("aaj", {"j": "a"}, {"a": 2}, id="a checker appends its result afterwards"),
    ],
)
def test_a_writer_that_never_ran_beside_another_one_was_not_compared(writers, jobs, tested):
    assert describe(writers, jobs=jobs)[0].count_tested_writes() == tested


def test_a_change_to_the_lease_is_named_with_its_reason():
    coverage = describe("ab", kernel="6.1")[0]._replace(
        tracer=SimpleNamespace(problem="It uses mmap.", has_missed_change=False)
    )
    assert "It uses mmap. The test used a lease, which sees no reads" in judge(coverage).text
    assert "lease" not in judge(coverage._replace(lease=None)).text
    coverage.test.tested.clear()
    assert "The lease held none after the tracer had ended." in judge(coverage).text


def test_a_change_without_a_traced_call_rules_out_a_yes():
    coverage = describe("ab")[0]._replace(tracer=SimpleNamespace(has_missed_change=True))
    objection = judge(coverage)
    assert objection.answer == "not tested"
    assert objection.text.startswith("the file changed without a call that the test has traced")


@pytest.mark.parametrize(("have_nodes_ended", "count"), [(True, 2), (False, 3)])
def test_two_nodes_beside_a_coordinator_need_only_one_turn_each_if_that_is_all(have_nodes_ended, count):
    coverage = describe("ab")[0]._replace(names={name: name for name in "abc"})
    coverage.test.handle_event(0.0, Progress(have_nodes_ended=have_nodes_ended))
    assert coverage.count_required_delays() == count


def test_a_traced_test_of_all_nodes_has_no_gap():
    finding = judge(describe("ab")[0])
    assert (finding.code, finding.advice) == ("passed", "")
    assert finding.text == "in 2 tested writes of 2 nodes, no second node came to write"


def test_a_yes_needs_a_held_write_of_every_node_that_writes():
    coverage, _ = describe("ab")
    coverage.test.history.writers.add("c")
    objection = judge(coverage, "writing")
    assert (objection.answer, objection.text) == ("not tested", "c wrote too, but the test held none of those writes")
    assert objection.advice == "Raise --for."


def test_an_sqlite_database_gets_no_yes():
    objection = judge(describe("ab")[0]._replace(is_database=True))
    assert objection.answer == "not tested"
    assert "learns nothing about your lock" in objection.text


@pytest.mark.parametrize(
    ("tracing", "is_database", "words"),
    [
        pytest.param("ab", False, "a, b tried to use ptrace", id="both nodes check for leaks"),
        pytest.param("a", False, "a tried to use ptrace", id="the other one does while the tracer ends"),
        pytest.param("c", False, "", id="only a node that has not crashed uses ptrace"),
        pytest.param("", True, "it has held nodes inside SQLite's lock", id="they wait for SQLite"),
        pytest.param("", False, "", id="an ordinary crash"),
    ],
)
def test_crashes_are_excused_only_if_the_test_may_have_caused_them(tracing, is_database, words):
    coverage = describe("ab")[0]._replace(tracer=SimpleNamespace(tracing_services=set(tracing)), is_database=is_database)
    assert excuse_crashes(coverage, ["a", "b"]).split(". ")[0].split(", for")[0] == words


def test_a_crash_that_only_the_check_sees_is_excused_too():
    coverage = describe("ab")[0]._replace(tracer=SimpleNamespace(tracing_services={"a"}))
    assert excuse_crashes(coverage, []).startswith("a tried to use ptrace")


def test_an_overwrite_of_an_unread_write_is_a_doubt_with_its_last_steps():
    coverage, _ = describe("ab")
    unread, write = (Done(1, node, "replace", 1.0, file_size=1, file_text=b"5") for node in "ba")
    coverage.test.doubt = Loss(Update(write, None, unread, None, unread), 3, is_proven=False)
    objection = judge(coverage._replace(last_steps=(("0 s  a", "writes: 5"),)))
    assert (objection.answer, objection.lines) == ("probably not", (("0 s  a", "writes: 5"),))
    assert 'and wrote "5" again. The test saw 3 such overwrites' in objection.text


@pytest.mark.parametrize(("ending", "needs_time"), [("writing", True), ("writing without rounds", True), ("stalled", False)])
def test_nodes_that_still_write_need_a_longer_test(ending, needs_time):
    coverage, _ = describe("a")
    coverage.test.plan.pending = draw_delays(1, 2)
    gaps = list_words(coverage, ending)
    assert ("If the other nodes write later, raise --for." in gaps) == needs_time
    assert ("To get the other delays too, raise --for." in gaps) == needs_time


INSIDE = [CriticalSection(0, 9_000_000, node) for node in range(2)]


@pytest.mark.parametrize(
    ("kernel", "evidence", "code"),
    [
        pytest.param(None, {}, "two-writers", id="two traced writers"),
        pytest.param("6.1", {}, "possible-two-writers", id="two nodes open the file"),
        pytest.param("6.1", {"broken_rules": ["order"]}, "two-writers", id="the file confirms it"),
        pytest.param("6.1", {"sections": INSIDE}, "two-writers", id="both had printed ENTER"),
        pytest.param(None, {"shortage": Gap("it was short")}, "two-writers", id="the finding has ended the test early"),
    ],
)
def test_a_lease_proves_two_writers_only_with_other_evidence(kernel, evidence, code):
    coverage, _ = describe("ab", kernel=kernel)
    coverage.test.finding = TwoWriters(Arrived(1, "a", "open", 1.0), Arrived(2, "b", "open", 2.0), 2.0)
    assert judge(coverage, **evidence).code == code


def test_a_lost_update_is_proven():
    coverage, _ = describe("ab")
    unread, write = (Done(1, node, "replace", 1.0) for node in "ba")
    coverage.test.finding = Update(write, None, unread, None, unread)
    assert judge(coverage).code == "lost-update"


def test_a_single_writer_is_not_compared_and_its_remedy_is_no_part_of_the_answer():
    finding = judge(describe("aa")[0])
    assert finding.code == "no-evidence"
    assert finding.text == "no two writers could be compared. Only a wrote to visits.log while the nodes ran"


@pytest.mark.parametrize(
    ("ending", "tested", "words"),
    [
        pytest.param("finished", 0, "had finished before the first delay The test needs a dozen writes.", id="quick nodes"),
        pytest.param("writing", 1, "only 1 of the 2 delays that a verdict needs Raise --for.", id="a short --for"),
        pytest.param("writing without rounds", 1, "Raise --for.", id="a short --for and a counter"),
    ],
)
def test_too_few_delays_are_too_little_load(ending, tested, words):
    coverage, _ = describe("ab")
    finding = judge(
        coverage, shortage=find_missing_delays(coverage, ChaosFacts(ending, tested=tested, writes_by_node={"a": 1}))
    )
    assert finding.code == "too-little-load"
    assert words in f"{finding.text} {finding.advice}"
