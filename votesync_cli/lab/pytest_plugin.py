"""The pytest plugin: a cluster for each test that has a `votesync` argument, verified after the test.

    def test_the_others_go_on(votesync):
        with votesync.load(clients=5, messages=100):
            votesync.kill("leader")

A test fails if the shared file breaks a rule, whatever else it checks. pytest's report of a failure has the counterexample, the
last votes and the location of the recorded run.

pytest imports this module whenever it starts, so everything else is imported when a test needs it. For the same
reason it uses nothing that old versions of pytest lack.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from votesync_cli.lab.cluster import Cluster

MARKER = """votesync(nodes=5, verify=True, **options): the cluster of the `votesync` fixture. Options are those of \
votesync_cli.Cluster; verify=False leaves the shared file unchecked."""
"""The description of the marker `votesync` that `pytest --markers` prints."""
LAST_ROUNDS = 10
"""How many rounds the report of a failed test shows."""
# Attributes of a test item. pytest has a stash for that, but only since version 7.
_CLUSTER = "_votesync_cluster"
_FAILED = "_votesync_failed"
_VERIFIED = "_votesync_verified"
_WARNINGS = "votesync_warnings"  # an attribute of a report, since those also arrive from the workers of xdist


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add `--votesync-node`, so that the same tests can run against different nodes."""
    group = parser.getgroup("votesync")
    group.addoption("--votesync-node", metavar="COMMAND", help='test clusters of this node: "python my_node.py"')


def pytest_configure(config: pytest.Config) -> None:
    """Describe the marker for `pytest --markers`."""
    config.addinivalue_line("markers", MARKER)


def _marker_options(item: pytest.Item) -> dict[str, Any]:
    """Return the arguments of a test's markers. Its own override those of its class and its module."""
    options: dict[str, Any] = {"node": item.config.getoption("--votesync-node")}
    for marker in reversed(list(item.iter_markers("votesync"))):
        options |= marker.kwargs
    return options


@pytest.fixture
def votesync(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Cluster]:
    """Yield a fresh, running cluster, which is removed after the test. `@pytest.mark.votesync(nodes=3)` sets its options.

    pytest supplies the fixtures `request` and `tmp_path`. The directory of the cluster is below `tmp_path`.
    """
    from votesync_cli.lab.cluster import Cluster

    options = _marker_options(request.node)
    options.pop("verify", None)
    directory = Path(tempfile.mkdtemp(prefix="votesync-", dir=tmp_path))  # unique, since containers are named after it
    cluster = Cluster(directory=directory, **options)
    cluster.up()
    setattr(request.node, _CLUSTER, cluster)
    yield cluster
    cluster.close(keep=getattr(request.node, _FAILED, False))


@pytest.hookimpl(hookwrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Iterator[None]:
    """After a test function that passes: fail it if the shared file breaks a rule."""
    _verify_once(pyfuncitem, (yield))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Do the same after any other kind of test, such as a method of a `unittest.TestCase` or a doctest.

    A `TestCase` is verified after its `tearDown`, because the mocks of its `setUp` would break the check before that.
    """
    cluster = _find_unverified_cluster(item)
    test_case = getattr(getattr(item, "obj", None), "__self__", None)
    if cluster is None or not hasattr(test_case, "_callTestMethod"):
        _verify_once(item, (yield))
        return
    has_shrunk = _watch_tear_down(test_case, str(cluster.output))
    outcome = yield
    if has_shrunk():
        item.add_report_section("call", "votesync verify", "Not verified, because the test's cleanup deleted or cut the file.")
    else:
        _verify_once(item, outcome)


def _watch_tear_down(test_case: Any, file: str) -> Callable[[], bool]:
    """Return a function that says whether a file has become shorter since the end of a `TestCase`'s test method.

    pytest runs that method and `tearDown` in one call. unittest's `_callTestMethod` returns between them, also for a coroutine.
    """
    call_method = test_case._callTestMethod
    stat = os.stat  # the real one, before `setUp` can replace it
    size_after_method = 0

    def measure_file() -> int:
        try:
            return stat(file).st_size
        except FileNotFoundError:
            return 0

    def call_and_measure(method: Callable[[], object]) -> None:
        nonlocal size_after_method
        __tracebackhide__ = True
        call_method(method)
        size_after_method = measure_file()

    test_case._callTestMethod = call_and_measure
    return lambda: measure_file() < size_after_method


def _find_unverified_cluster(item: pytest.Item) -> Cluster | None:
    """Return the cluster of a test, if it still has to be verified."""
    cluster: Cluster | None = getattr(item, _CLUSTER, None)
    if cluster is None or getattr(item, _VERIFIED, None) is cluster or not _marker_options(item).get("verify", True):
        return None
    return cluster


def _verify_once(item: pytest.Item, outcome: Any) -> None:
    """Verify the cluster of a test that has passed, unless that was done already."""
    cluster = _find_unverified_cluster(item)
    if cluster is None:
        return
    if outcome.excinfo is not None or getattr(item, "_excinfo", None):  # a `TestCase` stores its failure instead of raising it
        return
    setattr(item, _VERIFIED, cluster)  # a plugin may run the same item again, with a new cluster
    from votesync_cli.errors import Inconclusive, VotesyncError

    try:
        report = cluster.verify()
    except Inconclusive:
        return  # nothing was written
    except VotesyncError as error:
        _fail(outcome, error)
        return
    if report.failed:
        _fail(outcome, pytest.fail.Exception(report.sentence, pytrace=False))
    else:
        item.add_report_section("call", "votesync verify", report.sentence)


def _fail(outcome: Any, error: BaseException) -> None:
    """Fail a test from within a hook wrapper. Before pluggy 1.1 that is done by raising the error."""
    if not hasattr(outcome, "force_exception"):
        raise error
    outcome.force_exception(error)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
    """Add the cluster's verdict and last votes to the report of a failed test."""
    outcome: Any = yield
    report = outcome.get_result()
    cluster = getattr(item, _CLUSTER, None)
    if report.failed and report.when == "call" and cluster is not None:
        setattr(item, _FAILED, True)
        report.sections += _failure_sections(cluster)
    unused_source = sys.modules.get("votesync_cli.lab.unused_source")
    if unused_source is not None and unused_source.printed_warnings:
        setattr(report, _WARNINGS, list(unused_source.printed_warnings))


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Repeat the warning that clusters ran the installed node instead of the project's edited one."""
    reports = [report for group in terminalreporter.stats.values() for report in group]
    warnings = {warning for report in reports for warning in getattr(report, _WARNINGS, ())}
    for warning in sorted(warnings):
        terminalreporter.write_line(warning, yellow=True)


def _failure_sections(cluster: Cluster) -> Iterator[tuple[str, str]]:
    """Yield the title and the text of each section for pytest's report."""
    from votesync_cli.advice import ProjectFlags, format_command_line, quote_word
    from votesync_cli.errors import VotesyncError
    from votesync_cli.views.page import render_page_text

    def render_verdict() -> str:
        report = cluster.verify()
        return render_page_text([*report.counterexamples(votes=False), report.sentence])

    sections: dict[str, Callable[[], str]] = {
        "verify": render_verdict,
        f"tail -n {LAST_ROUNDS}": lambda: cluster.tail(LAST_ROUNDS),
    }
    for title, render in sections.items():
        try:
            excerpt = render()
        except VotesyncError as error:
            excerpt = f"{error.message} {error.hint}"
        if excerpt.strip():
            yield f"votesync {title}", excerpt.strip("\n")
    yield "recorded run", f"cd {quote_word(cluster.directory)} && {format_command_line('report --run latest', ProjectFlags())}"
