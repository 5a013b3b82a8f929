"""Python colours a traceback on a terminal. It is the same error as without colours."""

import pytest

from tests.support.cli import python
from votesync_cli.support.printed_errors import excerpt_output, find_error, find_main_error

IN_THREAD = "import threading; threading.Thread(target=lambda: {}['vote']).start()"
IN_MAIN = "{}['vote']"


def print_error(program, *, has_colors):
    redirect = "import os; os.dup2(1, 2); "
    printed = python("-c", redirect + program, code=None, env={"PYTHON_COLORS": str(int(has_colors))}).stdout
    assert ("\x1b[" in printed) == has_colors
    return printed.splitlines()


@pytest.mark.parametrize("read", [list, excerpt_output])
def test_a_thread_that_has_died_is_found(read):
    error = find_error(read(print_error(IN_THREAD, has_colors=True)), has_exited=False)
    assert (error.message, error.is_unusual) == ("KeyError: 'vote'", True)
    assert error == find_error(print_error(IN_THREAD, has_colors=False), has_exited=False)


def test_an_error_of_the_main_thread_is_found():
    assert find_main_error(print_error(IN_MAIN, has_colors=True)).message == "KeyError: 'vote'"
