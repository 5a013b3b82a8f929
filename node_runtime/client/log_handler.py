"""The path of `LogHandler` up to 0.4.0, for logging configurations. Nodes and client containers never import it."""

from votesync.log_handler import LogHandler

__all__ = ["LogHandler"]
