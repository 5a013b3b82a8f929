"""How the library tells its user of lost messages and of warnings, also where `logging` leads back into the library."""

import contextlib
import io
import logging
import sys
import threading

from node_runtime.client.writer import LOGGER

reporting_threads: set[int] = set()  # are writing a report: what they log meanwhile is that report


class ClusterHandler(logging.Handler):
    """A handler that writes to a cluster, so that it cannot be trusted with warnings about that cluster."""


def report_loss(count: int, noun: str, reason: str) -> None:
    """Say on stderr how many messages are not acknowledged."""
    ending = "" if count == 1 else "s"
    write_to_stderr(f"{count} {noun}{ending} may be lost: {reason}")


def log_record(level: int, text: str) -> None:
    """Pass a record of the library to `logging`. A warning that would reach no handler but ours goes to stderr."""
    is_warning = level >= max(logging.WARNING, LOGGER.getEffectiveLevel())
    if is_warning and (LOGGER.disabled or _has_only_cluster_handlers(LOGGER)):  # `dictConfig` disables existing loggers
        write_to_stderr(text)
    else:
        LOGGER.log(level, text)


def _has_only_cluster_handlers(logger: logging.Logger) -> bool:
    handlers = [*logger.handlers]
    while logger.propagate and logger.parent is not None:
        logger = logger.parent
        handlers += logger.handlers
    return bool(handlers) and all(isinstance(handler, ClusterHandler) for handler in handlers)


def write_to_stderr(text: str) -> None:
    """Write a line to `sys.stderr`. If that is not a plain file, it may lead to `logging`, so use the process's stderr too."""
    streams = [sys.stderr, sys.__stderr__]
    if isinstance(sys.stderr, io.TextIOWrapper | io.StringIO) and not sys.stderr.closed:
        streams.pop()
    reporting_threads.add(threading.get_ident())
    try:
        for stream in streams:
            if stream is not None:
                with contextlib.suppress(OSError, ValueError, RuntimeError):  # it is closed, or a signal has interrupted it
                    stream.write(f"votesync: {text}\n")
                    stream.flush()
    finally:
        reporting_threads.discard(threading.get_ident())
