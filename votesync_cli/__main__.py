"""The entry point of `votesync` and `python -m votesync_cli`. It imports almost nothing until it can handle Ctrl-C."""

import gc
import os
import sys
lazy import signal
lazy import threading

lazy from votesync_cli.commands import app
lazy from votesync_cli.output.streams import tolerate_closed_pipes

_INTERRUPTED = 130
_GC_THRESHOLD = 250_000  # new objects between two collections: more than the modules, or a window of decoded rounds, consist of
# In this process, all imports in these packages are lazy. Docker's SDK and others learn from a failed import what is missing.
_LAZY_IMPORTERS = {"votesync_cli", "votesync", "node_runtime", "typer", "rich", "pydantic", *sys.stdlib_module_names}


def main() -> None:
    """Run the command line. Ctrl-C exits without a traceback, even during the imports and while Python shuts down."""
    try:
        _run()
    except KeyboardInterrupt:
        sys.exit(_INTERRUPTED)


def _run() -> None:
    gc.set_threshold(_GC_THRESHOLD)
    # An import may turn KeyboardInterrupt into another error, or ignore it. So while there is nothing to undo, just exit.
    while_running = signal.getsignal(signal.SIGINT)
    while_idle = _exit_at_once if while_running is signal.default_int_handler else while_running
    signal.signal(signal.SIGINT, while_idle)
    sys.set_lazy_imports_filter(lambda importer, *_: str(importer).partition(".")[0] in _LAZY_IMPORTERS)
    sys.set_lazy_imports("all")
    run = app.main
    tolerate_closed_pipes()
    sys.unraisablehook = _repeat_ignored_interrupt
    try:
        signal.signal(signal.SIGINT, while_running)
        run()
    finally:
        signal.signal(signal.SIGINT, while_idle)
        gc.freeze()  # or Python would search all objects for garbage as it exits, which takes an eighth of a short command


def _exit_at_once(*_: object) -> None:
    os._exit(_INTERRUPTED)


def _repeat_ignored_interrupt(ignored: sys.UnraisableHookArgs) -> None:
    """Send Ctrl-C again if it arrived in a finalizer or a callback, where Python would print it and carry on."""
    if ignored.exc_type is not KeyboardInterrupt:
        sys.__unraisablehook__(ignored)
        return
    if sys.platform == "win32":
        timer = threading.Timer(0.01, signal.raise_signal, [signal.SIGINT])
    else:  # `raise_signal` would signal the timer's thread, which does not end a system call that the main thread waits in
        timer = threading.Timer(0.01, signal.pthread_kill, [threading.main_thread().ident, signal.SIGINT])
    try:
        timer.start()
    except KeyboardInterrupt:  # on a busy machine, the timer fires before this hook has returned, where Python ignores it too
        _repeat_ignored_interrupt(ignored)


if __name__ == "__main__":
    main()
