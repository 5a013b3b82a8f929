"""Keeps errors that are stored for later out of reference cycles.

An error refers to the frames that it has passed. If one of them refers to the object that stores the error, only the garbage
collector can free their messages and sockets. So an error is stored without frames, and a copy of it is raised.
"""

import copy

from node_runtime.errors import NodeError


def drop_frames[E: BaseException](error: E) -> E:
    """Remove the traceback and the chained errors from an error, and return it."""
    error.__cause__ = None
    error.__context__ = None
    return error.with_traceback(None)


def copy_error[E: BaseException](error: E) -> E:
    """Return what to raise in place of a stored error. An unexpected error is returned itself, with its traceback."""
    return copy.copy(drop_frames(error)) if isinstance(error, NodeError | OSError | UnicodeError) else error
