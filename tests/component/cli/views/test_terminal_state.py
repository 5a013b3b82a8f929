"""What a command does to a terminal: the cursor after a signal, and colours."""

import signal
import sys

import psutil
import pytest

from tests.support.cli import ROOT, votesync
from tests.support.run_builders import sample_run
from tests.support.terminal import Terminal
from tests.support.waiting import until

STEPS = """
import sys
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.progress import ProgressStep, report_step
from votesync_cli.views.steps import show_steps

with show_steps(GlobalOptions()):
    for node in range(3):
        report_step(ProgressStep("node", f"cluster_sync_{node + 1}", "creating", id=node))
    sys.stdin.readline()
"""
SHOW, HIDE, UP = "\x1b[?25h", "\x1b[?25l", "\x1b[1A"


def test_a_long_command_above_the_steps_stays_on_one_line():
    line = "  votesync down" + 5 * " && cp -f -- 'old  file' file"
    program = STEPS.replace("sys.stdin.readline()", f"print_progress({line!r})").replace(
        "report_step\n", "print_progress, report_step\n"
    )
    with Terminal([sys.executable, "-c", program], ROOT) as terminal:
        assert terminal.wait() == 0
        assert line in terminal.read()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_signal_that_ends_the_command_shows_the_cursor(number):
    with Terminal([sys.executable, "-c", STEPS], ROOT) as terminal:
        until(lambda: "node 2" in terminal.read(), "the display")
        terminal.process.send_signal(number)
        assert terminal.wait() == -number
        assert terminal.read().rfind(f"\n{SHOW}") > terminal.read().rfind(HIDE) >= 0


def test_a_suspended_command_shows_the_cursor_and_continues_below_what_the_shell_printed():
    with Terminal([sys.executable, "-c", STEPS], ROOT) as terminal:
        for times in 1, 2:
            until(lambda: terminal.read().rpartition(SHOW)[2].count("node 2") > 1, "the display")
            terminal.process.send_signal(signal.SIGTSTP)
            until(lambda: psutil.Process(terminal.process.pid).status() == psutil.STATUS_STOPPED, "the suspension")
            until(lambda times=times: terminal.read().count(SHOW) == times, "the cursor")
            terminal.process.send_signal(signal.SIGCONT)
        until(lambda: "node 0" in terminal.read().rpartition(SHOW)[2], "the display")
        assert UP not in terminal.read().rpartition(SHOW)[2].partition("node 0")[0]


@pytest.mark.parametrize(
    ("variables", "has_color"),
    [({"FORCE_COLOR": "1"}, True), ({"FORCE_COLOR": "0"}, False), ({"FORCE_COLOR": "1", "NO_COLOR": "1"}, False)],
)
def test_force_color_colors_a_pipe(tmp_path, variables, has_color):
    run = sample_run().write_run(tmp_path / "run")
    text = votesync(tmp_path, "tail", "--run", str(run), TERM="xterm", **variables).stdout
    assert ("\x1b[" in text) == has_color


def test_progress_that_quotes_a_program_does_not_control_the_terminal():
    program = r"from votesync_cli.output.progress import print_progress; print_progress('node 0 says \x1b[2J')"
    with Terminal([sys.executable, "-c", program], ROOT) as terminal:
        assert terminal.wait() == 0
        assert terminal.read() == "node 0 says \\x1b[2J\r\n"
