"""What the slow test says that it has not tested."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from votesync_cli.chaos.accesses import Done, Update
from votesync_cli.chaos.lease import Lease
from votesync_cli.chaos.lost_updates import Loss
from votesync_cli.chaos.slow_gaps import Coverage, describe_lease, excuse_crashes, list_gaps, list_objections
from votesync_cli.chaos.slow_machine import Progress, SlowTest
from votesync_cli.chaos.slow_plan import SlowPlan, draw_delays
from votesync_cli.cluster.project.dependencies import COMPLETED, DependencyGraph

PROJECT = SimpleNamespace(output=Path("visits.log"), node_kind=SimpleNamespace(is_built_in=False), clients=())


def describe(writers, *, turns=(), kernel=None, has_file_changed=True, jobs=None):
    """Return the coverage and the gaps of a test of the nodes a and b. With a `kernel`, it has used a lease."""
    test = SlowTest("ab", SlowPlan(2, (), starts_nodes=True), 60)
    test.turns.update([*writers, *turns])
    test.tested.update(writers)
    test.history.writers.update(writers)
    lease = None
    if kernel:
        lease = Lease(None, PROJECT)
        lease.kernel = kernel
        lease.was_held = True
    dependencies = DependencyGraph({name: {job: COMPLETED} for name, job in (jobs or {}).items()})
    coverage = Coverage(test, None, lease, False, has_file_changed, {"a": "a", "b": "b"}, dependencies)
    return coverage, " ".join(list_gaps(coverage, PROJECT, (), "finished"))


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
    coverage = describe("ab", kernel="6.1")[0]._replace(tracer=SimpleNamespace(problem="A node uses mmap."))
    assert describe_lease(coverage, PROJECT).startswith("A node uses mmap. The test used a lease, which sees no reads")
    assert describe_lease(coverage._replace(lease=None), PROJECT) == ""
    coverage.test.tested.clear()
    assert next(list_gaps(coverage, PROJECT, (), "finished")).endswith("The lease held none after the tracer had ended.")


def test_a_change_without_a_traced_call_rules_out_a_yes():
    coverage = describe("ab")[0]._replace(tracer=SimpleNamespace(has_missed_change=True))
    (objection,) = list_objections(coverage, "finished", ())
    assert objection.answer == "not tested"
    assert objection.text.startswith("the file changed without a call that the test has traced")


@pytest.mark.parametrize(("have_nodes_ended", "count"), [(True, 2), (False, 3)])
def test_two_nodes_beside_a_coordinator_need_only_one_turn_each_if_that_is_all(have_nodes_ended, count):
    coverage = describe("ab")[0]._replace(names={name: name for name in "abc"})
    coverage.test.handle_event(0.0, Progress(have_nodes_ended=have_nodes_ended))
    assert coverage.count_required_delays() == count


def test_a_traced_test_of_all_nodes_has_no_gap():
    coverage, gaps = describe("ab")
    assert gaps == ""
    assert not list(list_objections(coverage, "finished", ()))


def test_a_yes_needs_a_held_write_of_every_node_that_writes():
    coverage, _ = describe("ab")
    coverage.test.history.writers.add("c")
    (objection,) = list_objections(coverage, "writing", ())
    assert (objection.answer, objection.text) == (
        "not tested",
        "c wrote too, but the test held none of those writes. Raise --for",
    )


def test_an_sqlite_database_gets_no_yes():
    (objection,) = list_objections(describe("ab")[0]._replace(is_database=True), "finished", ())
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


def test_an_overwrite_of_an_unread_write_is_a_doubt_with_its_last_steps():
    coverage, _ = describe("ab")
    unread, write = (Done(1, node, "replace", 1.0, file_size=1, file_text=b"5") for node in "ba")
    coverage.test.doubt = Loss(Update(write, None, unread, None, unread), 3, is_proven=False)
    (objection,) = list_objections(coverage, "finished", [("0 s  a", "writes: 5")])
    assert (objection.answer, objection.lines) == ("probably not", (("0 s  a", "writes: 5"),))
    assert 'and wrote "5" again. The test saw 3 such overwrites.' in objection.text


@pytest.mark.parametrize(("ending", "needs_time"), [("writing", True), ("writing without rounds", True), ("stalled", False)])
def test_nodes_that_still_write_need_a_longer_test(ending, needs_time):
    coverage, _ = describe("a")
    coverage.test.plan.pending = draw_delays(1, 2)
    gaps = " ".join(list_gaps(coverage, PROJECT, (), ending))
    assert ("If the other nodes write later, raise --for." in gaps) == needs_time
    assert ("To get those too, raise --for." in gaps) == needs_time
