"""The pytest plugin, in a pytest of its own: what passes, what fails, and what the report of a failure tells."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.local.cluster import processes_of
from tests.support.cli import ROOT, votesync
from tests.support.rules import PASSES_ALL

EXAMPLE = Path(__file__).resolve().parents[3] / "examples" / "test_client.py"

FAILING = """
import pytest

pytestmark = pytest.mark.votesync(nodes=1)

def test_error(votesync):
    votesync.send("hello")
    votesync.kill(7)

def test_violation(votesync):
    votesync.send("hello")
    votesync.output.write_bytes(votesync.output.read_bytes().replace(b"hello", b"hullo"))

@pytest.mark.votesync(verify=False)
def test_unchecked(votesync):
    test_violation(votesync)
"""


def run(file, directory, *more):
    """Run pytest as somebody does who has installed votesync, without the settings of this project."""
    words = [sys.executable, "-m", "pytest", "-q", "-c", os.devnull, "--rootdir", str(directory), str(file), *more]
    words += ["-p", "no:cacheprovider", "-p", "no:hypothesispytest", "--basetemp", str(directory / "runs")]
    kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    done = subprocess.run(words, cwd=directory, env=kept, capture_output=True, text=True, check=False)
    assert processes_of(directory) == []
    return done


@pytest.mark.long
def test_the_example_passes(tmp_path):
    done = run(EXAMPLE, tmp_path)
    assert done.returncode == 0, done.stdout
    assert "2 passed" in done.stdout


@pytest.mark.long
def test_the_same_tests_run_on_somebodys_own_node(tmp_path):
    file = tmp_path / "test_node.py"
    file.write_text("""
import pytest

@pytest.mark.votesync(nodes=2)
def test_it_is_no_node_of_votesync(votesync):
    with votesync.load(clients=2, messages=10):
        assert "term" not in votesync.status()[0]
""")
    done = run(file, tmp_path, "--votesync-node", shlex.join(["python3", f"{EXAMPLE.parent}/nodes/central_lock.py"]))
    assert "1 passed" in done.stdout, done.stdout


def test_the_plugin_imports_no_cluster_for_other_tests(tmp_path):
    file = tmp_path / "test_other.py"
    loaded = '{name for name in sys.modules if name.startswith("votesync_cli.")}'
    file.write_text(f'import sys\ndef test_it(): assert {loaded} == {{"votesync_cli.lab", "votesync_cli.lab.pytest_plugin"}}\n')
    assert "1 passed" in run(file, tmp_path).stdout


def test_a_failure_tells_what_happened_to_the_cluster(tmp_path):
    file = tmp_path / "test_failing.py"
    file.write_text(FAILING)
    report = run(file, tmp_path).stdout
    assert "2 failed, 1 passed" in report, report
    error, violation = report.partition("= FAILURES =")[2].split("\n____")[1:]
    assert "There is no node 7 in compose.yml.\nE       Node ids go from 0 to 0." in error
    assert PASSES_ALL in error
    assert "leads term 1" in error
    assert "no-loss: message 1 of session send-" in violation
    assert "| Mensagem: client send-" in violation
    assert "cluster.py" not in report, "the frames of votesync tell nobody anything"
    kept = {path.resolve() for path in tmp_path.glob("runs/*/votesync-*/.votesync/runs/latest/votes")}
    assert len(kept) == 2, "the evidence of the failures, and of nothing else"


LEFT_BROKEN = """
import pytest

pytestmark = pytest.mark.votesync(nodes=1)

def test_kills_its_node(votesync):
    votesync.send("hello")
    votesync.kill("all")

def test_has_no_file(votesync):
    votesync.kill("all")
    votesync.output.unlink(missing_ok=True)
    report = votesync.verify()
    assert (report.verdict, report.exit_code, report.conclusion.reason) == ("INCONCLUSIVE", 3, "cannot-write")
"""


def test_an_inconclusive_result_fails_no_test_and_is_named(tmp_path):
    file = tmp_path / "test_broken.py"
    file.write_text(LEFT_BROKEN)
    report = run(file, tmp_path, "-rfP").stdout
    assert "2 passed" in report, report
    assert report.count("Not verified: INCONCLUSIVE: the cluster cannot write now") == 2
    assert "votesync could not verify some tests of test_broken.py." in report


TEST_CASE = """
import unittest
from unittest import mock
import pytest

@pytest.mark.votesync(nodes=1)
class Payments(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def use_cluster(self, votesync):
        self.cluster = votesync

    def test_intact(self):
        self.cluster.send("hello")

    def test_changed(self):
        self.cluster.send("hello")
        with self.cluster.output.open("r+b") as file:
            file.seek(file.read().index(b"hello"))
            file.write(b"hullo")
"""


MOCKS = """
    def setUp(self):
        self.addCleanup(mock.patch.stopall)

    def test_with_mocks(self):
        self.cluster.send("hello")
        for name in "builtins.open", "os.stat", "socket.socket":
            mock.patch(name).start()
"""


def test_the_methods_of_a_test_case_are_verified_once_their_mocks_are_gone(tmp_path):
    file = tmp_path / "test_case.py"
    file.write_text(TEST_CASE + MOCKS)
    report = run(file, tmp_path, "-rfP").stdout
    assert "1 failed, 2 passed" in report, report
    assert "no-loss: message 1 of session send-" in report
    assert report.count(PASSES_ALL) == 2


CLEANUPS = """
import shutil
import socket
import unittest
import pytest

@pytest.mark.votesync(nodes=1)
class Cleaning(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def use_cluster(self, votesync, monkeypatch):
        self.cluster = votesync
        self.monkeypatch = monkeypatch
        votesync.send("hello")

    def test_forbids_the_network(self):
        self.monkeypatch.setattr(socket.socket, "connect", lambda *_: pytest.fail("no network"))

    def test_deletes_the_shared_directory(self):
        self.addCleanup(shutil.rmtree, self.cluster.output.parent)
        self.addCleanup(self.cluster.close)

    def test_deletes_the_file(self):
        self.addCleanup(self.cluster.output.unlink)
        self.addCleanup(self.cluster.kill, "all")

    def test_deletes_the_directory(self):
        self.addCleanup(shutil.rmtree, self.cluster.directory)
        self.addCleanup(self.cluster.close)

    def test_fails_and_deletes_the_directory(self):
        self.test_deletes_the_directory()
        self.fail("its own reason")
"""


def test_a_test_case_that_cannot_be_checked_keeps_its_result_and_is_named_as_not_verified(tmp_path):
    file = tmp_path / "test_case.py"
    file.write_text(CLEANUPS)
    report = run(file, tmp_path, "-rfP").stdout
    assert "1 failed, 4 passed" in report, report
    assert "its own reason" in report
    assert "output.txt is missing or empty" in report
    assert report.count("Not verified: ") == 4
    assert report.count("votesync could not verify some tests of test_case.py::Cleaning.") == 1


RUN_TWICE = """
from _pytest.runner import runtestprotocol

def pytest_runtest_protocol(item, nextitem):
    runtestprotocol(item, nextitem=nextitem, log=False)
"""


def test_a_test_that_a_plugin_runs_again_is_verified_again(tmp_path):
    (tmp_path / "conftest.py").write_text(RUN_TWICE)
    file = tmp_path / "test_case.py"
    file.write_text(TEST_CASE.replace("(unittest.TestCase)", "").replace("Payments", "TestPayments"))
    report = run(file, tmp_path, "-k", "test_changed").stdout
    assert "1 failed" in report, report
    assert "no-loss: message 1 of session send-" in report


def test_an_edited_node_is_tested_by_the_recipe_of_the_guide_and_otherwise_named_as_untested(tmp_path):
    votesync(tmp_path, "generate", "--standalone")
    blocks = tmp_path / "node_runtime/protocol/blocks.py"
    blocks.write_bytes(blocks.read_bytes().replace(b"Container {node} ", b"Container 0 "))
    recipe = (ROOT / "docs/guides/pytest.md").read_text("utf-8").rpartition("```python\n")[2].partition("```")[0]
    file = tmp_path / "test_edit.py"
    file.write_text(recipe + "def test_installed():\n    with Cluster(1): pass\n")
    report = run(file, tmp_path).stdout
    assert "1 failed, 1 passed" in report, report
    assert "violates" in report
    assert report.count(f"Cluster runs the installed node, not {tmp_path / 'node_runtime'}.") == 1
