"""The path of these names up to 0.4.0, for programs and pickles of that time. Nodes and client containers never import it."""

from votesync.log import AsyncLog, Log, NotWritten, Unknown, _received, open, open_async

__all__ = ["AsyncLog", "Log", "NotWritten", "Unknown", "_received", "open", "open_async"]
