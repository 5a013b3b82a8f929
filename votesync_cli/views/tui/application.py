"""The base of all full-screen views: it uses the terminal's own colours, and restores the terminal however the app ends."""

import asyncio
import os
import signal
from collections.abc import Callable

from textual.app import App
from textual.worker import WorkerFailed

from node_runtime import platform
from votesync_cli.global_options import GlobalOptions
from votesync_cli.support.debug_log import hold_debug_log, suppress_and_log


class Application(App[signal.Signals]):
    """An app in the 16 colours that every terminal has. Signals end it gracefully."""

    CSS = """
    Toast { background: ansi_default; border: round ansi_default; padding: 0 1; width: auto; max-width: 80%; }
    Keys { dock: bottom; height: auto; link-color: ansi_default; link-style: none; link-background-hover: ansi_blue; }
    """

    def __init__(self) -> None:
        super().__init__(ansi_color=True)
        self.theme = "ansi-dark"

    def on_mount(self) -> None:
        """Install handlers that end the app on a signal."""
        loop = asyncio.get_running_loop()
        with suppress_and_log(NotImplementedError):  # Windows has no such handlers; closing a console ends its programs
            for number in platform.STOP_SIGNALS:
                loop.add_signal_handler(number, self.exit, number)

    def action_interrupt(self) -> None:
        """Handle Ctrl-C, which is a key while the app runs."""
        self.exit(signal.SIGINT)

    def _fatal_error(self) -> None:
        """End without Textual's traceback, because `run_app` raises the exception.

        Textual has no public hook for this. If a later version no longer calls it, the traceback is printed as well.
        """
        self.panic()


def run_app(create_app: Callable[[], Application], options: GlobalOptions) -> None:
    """Run an app. If a signal ended it, the signal then takes its usual effect.

    Raises: any exception in the app.
    """
    if options.color:
        os.environ.pop("NO_COLOR", None)  # Textual would respect an empty one
    else:
        os.environ["NO_COLOR"] = "1"
    app = create_app()
    with hold_debug_log():
        ended_by = app.run()
    if (error := getattr(app, "_exception", None)) is not None:  # it has no public name
        raise error.error if isinstance(error, WorkerFailed) else error
    if app.return_code:
        raise RuntimeError("the full-screen view has failed")
    if ended_by is not None:
        signal.raise_signal(ended_by)
