"""The pytest plugin: a cluster for each test that has a `votesync` argument, verified after the test.

    def test_the_others_go_on(votesync):
        with votesync.load(clients=5, messages=100):
            votesync.kill("leader")

A test fails if the result of `verify` is FAIL, whatever else it checks. pytest's report of a failure has the counterexample,
the last votes and the location of the recorded run.

pytest imports this module whenever it starts, so everything else is imported when a test needs it. A `lazy` import would not
do that, because pytest looks at every name of a plugin.
"""

import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

import votesync_cli
from votesync.own_runtime import add_finder_if_hidden

if TYPE_CHECKING:
    from votesync_cli.lab.cluster import Cluster
    from votesync_cli.verify.verdict import Report

MARKER = """votesync(nodes=5, verify=True, **options): the cluster of the `votesync` fixture. Options are those of \
votesync_cli.Cluster; verify=False leaves the shared file unchecked."""
"""The description of the marker `votesync` that `pytest --markers` prints."""
LAST_ROUNDS = 10
"""How many rounds the report of a failed test shows."""
_CLUSTER: pytest.StashKey[Cluster] = pytest.StashKey()
_FAILED: pytest.StashKey[bool] = pytest.StashKey()
_TAKEN: pytest.StashKey[Cluster] = pytest.StashKey()  # the cluster whose check has begun
_UNVERIFIED: pytest.StashKey[Cluster] = pytest.StashKey()  # the cluster whose check has given neither PASS nor FAIL
_WARNINGS = "votesync_warnings"  # an attribute of a report, since those also arrive from the workers of xdist
# A mock of the test can make the check raise any error, also that of `pytest.fail`, which is no Exception.
_CHECK_ERRORS = Exception, pytest.fail.Exception


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add `--votesync-node`, so that the same tests can run against different nodes."""
    add_finder_if_hidden(".")  # pytest is about to put the project on the module search path, and to import its conftest.py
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
def votesync(request: pytest.FixtureRequest, tmp_path: Path) -> "Iterator[Cluster]":  # noqa: UP037 - pytest would evaluate it
    """Yield a fresh, running cluster, which is removed after the test. `@pytest.mark.votesync(nodes=3)` sets its options.

    pytest supplies the fixtures `request` and `tmp_path`. The directory of the cluster is below `tmp_path`.
    """
    options = _marker_options(request.node)
    options.pop("verify", None)
    directory = Path(tempfile.mkdtemp(prefix="votesync-", dir=tmp_path))  # unique, since containers are named after it
    cluster = votesync_cli.Cluster(directory=directory, **options)
    cluster.up()
    request.node.stash[_CLUSTER] = cluster
    yield cluster
    cluster.close(keep=request.node.stash.get(_FAILED, False))


@pytest.hookimpl(hookwrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Iterator[None]:
    """After a test function that passes: fail it if the result of `verify` is FAIL."""
    outcome: Any = yield
    cluster = _take_unverified_cluster(pyfuncitem, outcome)
    if cluster is None:
        return
    from votesync_cli.errors import VotesyncError

    try:
        report = cluster.verify()
    except VotesyncError as error:
        outcome.force_exception(error)
        return
    _apply_verdict(pyfuncitem, outcome, cluster, report)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Do the same after any other kind of test, such as a method of a `unittest.TestCase` or a doctest.

    Its `tearDown` has run by now, which ends the mocks of its `setUp`, but may also have deleted anything. So only a verdict on
    files that are still there fails such a test. Otherwise it passes, and the summary says that it was not verified.
    """
    outcome = yield
    cluster = _take_unverified_cluster(item, outcome)
    if cluster is None:
        return
    try:
        report = cluster.verify()
        obstacle = _describe_deleted_output(cluster) if report.verdict == "FAIL" else ""
    except _CHECK_ERRORS as error:
        obstacle = _describe_error(error)
    if obstacle:
        _note_unverified(item, cluster, obstacle)
    else:
        _apply_verdict(item, outcome, cluster, report)


def _take_unverified_cluster(item: pytest.Item, outcome: Any) -> Cluster | None:
    """Return the cluster of a test that has passed, if it has to be verified. Each cluster is returned only once."""
    cluster = item.stash.get(_CLUSTER, None)
    if cluster is None or item.stash.get(_TAKEN, None) is cluster or not _marker_options(item).get("verify", True):
        return None
    if outcome.excinfo is not None or getattr(item, "_excinfo", None):  # a `TestCase` stores its failure instead of raising it
        return None
    item.stash[_TAKEN] = cluster  # a plugin may run the same item again, with a new cluster
    return cluster


def _describe_deleted_output(cluster: Cluster) -> str:
    """Return a sentence about the shared file or a copy of it that is missing or empty, or "" if none is."""
    from node_runtime.file_system import file_size
    from votesync_cli.cluster.engines.context import read_project

    for path in read_project(cluster._global_options).outputs.values():
        if not file_size(path):
            return f"{path} is missing or empty, perhaps because the test's cleanup has deleted it."
    return ""


def _describe_error(error: BaseException) -> str:
    from votesync_cli.errors import VotesyncError

    return f"{error.message} {error.hint}" if isinstance(error, VotesyncError) else f"{type(error).__name__}: {error}"


def _apply_verdict(item: pytest.Item, outcome: Any, cluster: Cluster, report: Report) -> None:
    """Fail a test after FAIL, and otherwise add the result to its report. A test may leave its cluster broken on purpose."""
    sentence = report.conclusion.sentence
    if report.verdict == "FAIL":
        outcome.force_exception(pytest.fail.Exception(sentence, pytrace=False))
    elif report.verdict == "PASS":
        item.add_report_section("call", "votesync verify", f"{report.sentence}\n{sentence}")
    else:
        _note_unverified(item, cluster, sentence)


def _note_unverified(item: pytest.Item, cluster: Cluster, reason: str) -> None:
    item.add_report_section("call", "votesync verify", f"Not verified: {reason}")
    item.stash[_UNVERIFIED] = cluster


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
    """Add the cluster's verdict and last votes to the report of a failed test."""
    outcome: Any = yield
    report = outcome.get_result()
    cluster = item.stash.get(_CLUSTER, None)
    if report.failed and report.when == "call" and cluster is not None:
        item.stash[_FAILED] = True
        report.sections += _failure_sections(cluster)
    unused_source = sys.modules.get("votesync_cli.lab.unused_source")
    warnings = [] if unused_source is None else list(unused_source.printed_warnings)
    if cluster is not None and item.stash.get(_UNVERIFIED, None) is cluster:
        parent = item.nodeid.rpartition("::")[0]
        warnings.append(f"votesync could not verify some tests of {parent}. `pytest -rP` says why.")
    if warnings:
        setattr(report, _WARNINGS, warnings)


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Say which tests were not verified, and whether clusters ran the installed node instead of the project's edited one."""
    reports = [report for group in terminalreporter.stats.values() for report in group]
    warnings = {warning for report in reports for warning in getattr(report, _WARNINGS, ())}
    for warning in sorted(warnings):
        terminalreporter.write_line(warning, yellow=True)


def _failure_sections(cluster: Cluster) -> Iterator[tuple[str, str]]:
    """Yield the title and the text of each section for pytest's report."""
    from votesync_cli.output.advice import ProjectFlags, format_command_line, quote_word
    from votesync_cli.views.page import render_page_text

    def render_verdict() -> str:
        report = cluster.verify()
        return render_page_text([*report.counterexamples(votes=False), report.sentence, report.conclusion.sentence])

    sections: dict[str, Callable[[], str]] = {
        "verify": render_verdict,
        f"tail -n {LAST_ROUNDS}": lambda: cluster.tail(LAST_ROUNDS),
    }
    for title, render in sections.items():
        try:
            excerpt = render()
        except _CHECK_ERRORS as error:  # raising it here would end all of pytest
            excerpt = _describe_error(error)
        if excerpt.strip():
            yield f"votesync {title}", excerpt.strip("\n")
    yield "recorded run", f"cd {quote_word(cluster.directory)} && {format_command_line('report --run latest', ProjectFlags())}"
