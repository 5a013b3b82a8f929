"""Runs the tests once to see which of them reach which mutant, and then those tests on each mutant, in a fork of pytest."""

import contextlib
import functools
import importlib.util
import multiprocessing
import os
import resource
import signal
import sys
import tempfile
import time

import pytest

from tests.mutants.generated.changes import SWITCH

CAUGHT = "caught"
ENDLESS = "endless"  # has used far more CPU time than the same test without the mutant
SURVIVED = "survived"
UNREACHED = "unreached"
UNDECIDED = "undecided"  # counts as not caught

SILENT_SECONDS = 90  # ends a test that waits forever; a busy machine may look the same, so this is never a catch
MEMORY_BYTES = 4 << 30
FORKS = multiprocessing.get_context("fork")


class MutatedModules:
    """An import hook for the modules with switches. `codes` has their compiled code, by the module's full name."""

    def __init__(self, codes):
        self.codes = codes
        self.active = None
        self.reached = set()

    def is_on(self, name):
        self.reached.add(name)
        return name == self.active

    def find_spec(self, name, path, target=None):
        if name not in self.codes:
            return None
        return importlib.util.spec_from_file_location(name, self.codes[name].co_filename, loader=self)

    def create_module(self, spec):
        return None

    def exec_module(self, module):
        vars(module)[SWITCH] = self.is_on
        exec(self.codes[module.__name__], vars(module))


class Trials:
    """A pytest plugin that calls `report(change, outcome, detail)` for each mutant. Its tests get `seconds` of CPU time."""

    def __init__(self, modules, changes, seconds, report):
        self.modules = modules
        self.changes = changes
        self.seconds = seconds
        self.report = report
        self.costs = {}
        self.reaching = {change.name: [] for change in changes}
        self.is_any_broken = False
        self.error = None
        self.passes_alone = functools.cache(lambda test: self.try_tests([test], None)[0] == SURVIVED)

    def pytest_collection_modifyitems(self, items):
        items[:] = [item for item in items if item.nodeid.startswith("tests/unit/") or item.get_closest_marker("smoke")]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, item, call):
        """Note a failure without formatting it, which takes longer than most tests."""
        if call.excinfo is None or call.excinfo.errisinstance(pytest.skip.Exception):
            return None
        self.error = call.excinfo.typename
        return pytest.TestReport(item.nodeid, item.location, {}, "failed", self.error, call.when)

    def pytest_runtestloop(self, session):
        if session.testsfailed:
            raise session.Failed("The tests could not be collected.")
        self.record_reach(session.items)
        for change in self.changes:
            self.report(change, *self.try_mutant(change.name))
        return True

    def record_reach(self, tests):
        with self.start_tests(tests, None) as (_, results):
            for test in tests:
                error, self.costs[test], reached = results.recv()
                if error:
                    self.is_any_broken = True
                    print(f"error: {test.nodeid} fails without a mutant ({error}), and is left out.", file=sys.stderr)
                    continue
                for name in reached:
                    self.reaching[name].append(test)
            for module in results.recv():  # or else each fork would import it again
                importlib.import_module(module)

    def try_mutant(self, name):
        """Return the outcome for a mutant, and a detail. The files of tests take turns, each with its cheapest test first."""
        spent = {}
        turns = {}
        for test in sorted(self.reaching[name], key=self.costs.get):
            turns[test] = spent[test.path] = spent.get(test.path, 0) + self.costs[test]
        if not turns:
            return UNREACHED, ""
        outcome, test = self.try_tests(sorted(turns, key=turns.get), name)
        if outcome in {CAUGHT, ENDLESS} and not self.passes_alone(test):
            outcome = UNDECIDED
        return outcome, test.nodeid if test else ""

    def try_tests(self, tests, name):
        """Run tests until one fails, or the time is used up. Return the outcome, and the test that has caused it, or None."""
        spent = 0
        with self.start_tests(tests, name) as (process, results):
            for test in tests:
                if name and spent + self.costs[test] > self.seconds:
                    return UNDECIDED, None
                if not results.poll(SILENT_SECONDS):
                    return UNDECIDED, test
                try:
                    error, cost, _ = results.recv()
                except EOFError:
                    process.join()
                    return ENDLESS if process.exitcode == -signal.SIGPROF else UNDECIDED, test
                if error:
                    return CAUGHT, test
                spent += cost
        return SURVIVED, None

    @contextlib.contextmanager
    def start_tests(self, tests, name):
        """Fork a process that runs tests with a mutant, or with none. Yield it, and the pipe with the result of each test."""
        results, sender = FORKS.Pipe(duplex=False)
        with results, tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
            process = FORKS.Process(target=self.run_tests, args=(tests, name, directory, sender))
            process.start()
            sender.close()
            try:
                yield process, results
            finally:
                process.kill()
                process.join()

    def run_tests(self, tests, name, directory, sender):
        os.chmod(directory, 0o1777)  # some tests become another user
        tempfile.tempdir = directory
        tests[0].config.pluginmanager.unregister(name="terminalreporter")
        resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
        self.modules.active = name
        for test, following in zip(tests, [*tests[1:], None], strict=True):
            self.error = None
            self.modules.reached.clear()
            if test in self.costs:
                signal.setitimer(signal.ITIMER_PROF, 3 + 10 * self.costs[test])
            start = measure_cpu_time()
            test.ihook.pytest_runtest_protocol(item=test, nextitem=following)
            sender.send((self.error, measure_cpu_time() - start, self.modules.reached.copy()))
        sender.send([module for module in sys.modules if module.startswith(("votesync_cli", "node_runtime", "rich"))])


def measure_cpu_time():
    """Return the seconds that this process and its ended children have used."""
    times = os.times()
    return time.process_time() + times.children_user + times.children_system
