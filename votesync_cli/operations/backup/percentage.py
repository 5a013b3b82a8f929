"""Shows the progress of a long step on a terminal. Anywhere else it prints nothing, since cron would mail each line."""

import contextlib
import sys
import threading
from collections.abc import Callable, Iterator

from votesync_cli.output.progress import TERMINAL_INTERVAL, is_progress_on_terminal
from votesync_cli.support.debug_log import suppress_and_log


@contextlib.contextmanager
def show_percentage(label: str, measure: Callable[[], int] = int, total: int = 0) -> Iterator[None]:
    """While the block runs, show how much of `total` is done, or without a total only the label."""
    if not is_progress_on_terminal():
        yield
        return
    is_over = threading.Event()

    def redraw() -> None:
        shown = ""
        with suppress_and_log(OSError):  # the terminal may have been closed
            while not is_over.wait(TERMINAL_INTERVAL):
                shown = f"{label}: {min(100, 100 * measure() // total):3}%" if total else label
                sys.stderr.write(f"{shown}\r")
            sys.stderr.write(f"{' ' * len(shown)}\r")

    thread = threading.Thread(target=redraw, daemon=True)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
