"""A closed pipe ends a viewer quietly, and hides neither a failure nor unfinished work."""

import os

import pytest

from tests.support.cli import python, votesync

COMMAND = """
import sys
from pathlib import Path
from votesync_cli.__main__ import main
from votesync_cli.commands import app, typer_adapter
from votesync_cli.global_options import GlobalOptions
from votesync_cli.result import CommandResult

def command(options):
{body}

app.main = lambda: sys.exit(typer_adapter._run(command, GlobalOptions(), {{}}))
main()
"""


@pytest.fixture
def closed_pipe():
    reading, writing = os.pipe()
    os.close(reading)
    yield writing
    os.close(writing)


@pytest.mark.parametrize("form", [[], ["--json"]])
def test_a_violation_is_a_failure_even_if_nobody_reads_about_it(tmp_path, closed_pipe, form):
    (tmp_path / "bad.txt").write_text("not a block\n")
    votesync(tmp_path, "verify", "bad.txt", code=1)
    assert python("-m", "votesync_cli", "verify", "bad.txt", *form, cwd=tmp_path, stdout=closed_pipe, code=1).stderr == ""


def test_an_error_keeps_its_exit_code_if_stderr_is_closed_too(tmp_path, closed_pipe):
    program = "import os; os.dup2(1, 2); from votesync_cli.__main__ import main; main()"
    python("-c", program, "verify", "missing.txt", cwd=tmp_path, stdout=closed_pipe, code=4)


def test_a_command_with_several_steps_takes_all_of_them(tmp_path, closed_pipe):
    body = """
    for step in range(3):
        print("x" * 100_000, flush=True)
        Path(f"step-{step}").touch()
        yield CommandResult(["done"], [], exit_code=step, errors=[f"problem {step}"])
    """
    done = python("-c", COMMAND.format(body=body), cwd=tmp_path, stdout=closed_pipe, code=1)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["step-0", "step-1", "step-2"]
    assert done.stderr == "problem 0\nproblem 1\nproblem 2\n"


def test_a_broken_pipe_that_is_not_the_output_is_an_error(tmp_path):
    done = python("-c", COMMAND.format(body="    raise BrokenPipeError(32, 'gone')"), env={"TMPDIR": str(tmp_path)}, code=4)
    assert "BrokenPipeError" in done.stderr
