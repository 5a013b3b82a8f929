"""Tests that run side by side write one log: `pytest -n 4` here, next to `votesync up`, then `votesync file --messages`."""

import logging
import os

import pytest

import votesync

WORKER = os.environ.get("PYTEST_XDIST_WORKER", "main")
log = logging.getLogger("tests")


def pytest_configure() -> None:
    """Each worker of pytest-xdist is a process, with a session of its own in the file."""
    handler = votesync.LogHandler()
    handler.setFormatter(logging.Formatter(f"{WORKER} %(levelname)s %(message)s"))
    logging.getLogger().addHandler(handler)
    logging.getLogger().setLevel(logging.INFO)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """The results stand among the records of the programs."""
    if report.when == "call" and WORKER != "main":
        log.info("%s %s", report.outcome, report.nodeid)


def pytest_unconfigure() -> None:
    """A worker may be ended at once: write what is left."""
    logging.shutdown()
