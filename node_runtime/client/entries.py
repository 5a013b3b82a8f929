"""The path of these names up to 0.4.0, for programs and pickles of that time. Nodes and client containers never import it."""

from votesync.entries import Entry, LogReplaced, ReadDenied

__all__ = ["Entry", "LogReplaced", "ReadDenied"]
