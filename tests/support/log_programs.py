"""Runs programs that use the library, each in a process of its own."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import votesync
from tests.support.cli import ROOT
from tests.support.waiting import LIMIT


def run(program: str, directory: Path) -> str:
    """What a program prints that knows nothing but `import votesync`."""
    done = subprocess.run(
        [sys.executable, "-c", program],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture
def written_by(cluster, tmp_path):
    """Runs a program that has nothing to complain of; returns the entries that it has added to the file."""

    def run(program):
        log = votesync.open(cluster.directory)
        before = len([*log.read()])
        (tmp_path / "main.py").write_text(f"import logging, votesync\n{program}")
        done = subprocess.run([sys.executable, tmp_path / "main.py"], cwd=cluster.directory, timeout=LIMIT, capture_output=True)
        assert (done.returncode, done.stderr) == (0, b"")
        return [*log.read()][before:]

    return run


def texts(entries):
    return [entry.text for entry in entries]
