"""Run `votesync` inside the test's own process, which saves the startup time of an interpreter."""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from subprocess import CompletedProcess
from unittest import mock

import pytest

from tests.support.waiting import LIMIT
from votesync_cli.commands.app import main

ROOT = Path(__file__).resolve().parents[2]


def votesync(directory, *words, code=0, quotes_errors=False, is_terminal=False, **environment):
    """Run a command in a directory and check its exit code. Its output goes to files, so it is formatted as for a pipe.

    With `quotes_errors`, it may show a traceback after the name of a service, but still none of its own.
    With `is_terminal`, its stdout claims to be a terminal.
    """
    kept = {name: value for name, value in os.environ.items() if not name.startswith("COMPOSE_") and name != "NO_COLOR"}
    with contextlib.ExitStack() as stack:
        out, err = (stack.enter_context(tempfile.TemporaryFile("w+", encoding="utf-8")) for _ in range(2))
        out.isatty = lambda: is_terminal
        with (
            contextlib.chdir(directory),
            use_environment(kept | environment),
            mock.patch.multiple(sys, argv=["votesync", *words], stdout=out, stderr=err),
            pytest.raises(SystemExit) as ended,
        ):
            main()
        out.seek(0)
        err.seek(0)
        done = CompletedProcess(words, int(ended.value.code or 0), out.read(), err.read())
    transcript = f"votesync {' '.join(words)} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    own_errors = re.sub(r"(?m)^  \w+ \| .*", "", done.stderr) if quotes_errors else done.stderr
    assert "Traceback" not in own_errors, transcript
    assert code in {None, done.returncode}, transcript
    return done


@contextlib.contextmanager
def use_environment(variables):
    """Run a block with exactly these variables, and then restore the old ones.

    It changes only those that differ, because another thread of the test may start a program at any moment.
    `mock.patch.dict` empties the whole environment first, which leaves that program without PATH and DOCKER_HOST.
    """

    def set_variables(wanted):
        for name in os.environ.keys() - wanted.keys():
            del os.environ[name]
        os.environ.update(wanted.items() - os.environ.items())

    old = dict(os.environ)
    try:
        set_variables(variables)
        yield
    finally:
        set_variables(old)


def install_script(directory):
    """Write a `votesync` script for this checkout into `directory`/bin. Return a PATH that starts there."""
    program = directory / "bin" / "votesync"
    program.parent.mkdir(exist_ok=True)
    program.write_text(f'#!/bin/sh\nPYTHONPATH="{ROOT}" exec "{sys.executable}" -m votesync_cli "$@"\n', "utf-8")
    program.chmod(0o755)
    return f"{program.parent}{os.pathsep}{os.environ['PATH']}"


def python(*words, code=0, env=None, **options):
    """Run a Python subprocess that imports this checkout, and check its exit code. `options` go to `subprocess.run`."""
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True, "timeout": LIMIT, **options}
    done = subprocess.run(
        [sys.executable, *words], env={**os.environ, "PYTHONPATH": str(ROOT), **(env or {})}, check=False, **options
    )
    assert "Traceback" not in done.stderr, done.stderr
    assert code in {None, done.returncode}, done.stderr
    return done
