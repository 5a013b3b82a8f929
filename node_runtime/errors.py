"""Errors of a node, named by who is at fault; a bug is an assertion and never one of these (rule 56)."""

from __future__ import annotations


class NodeError(Exception):
    """Base of every handled error of the node; `exit_code` is what the process ends with."""

    exit_code = 1

    def __reduce__(self) -> tuple[object, ...]:
        """Unpickle without `__init__`, whose arguments differ: a pool of processes hangs on an error that it cannot rebuild."""
        return BaseException.__new__, (type(self), *self.args), vars(self)


class ConfigError(NodeError):
    """An environment variable has an invalid value."""

    exit_code = 2

    def __init__(self, variable: str, got: object, takes: str) -> None:
        super().__init__(f"{variable}={got!r}: must be {takes}")
        self.variable = variable
        self.got = got
        self.takes = takes


class PeerProtocolError(NodeError):
    """A connection on the peer port sent something that no node sends."""


class PeerVersionError(PeerProtocolError):
    """Another node speaks no version of the peer protocol that this one speaks too."""


class ClientProtocolError(NodeError):
    """A client's request was rejected; the reply has `code`, and `retry` says whether to send it again."""

    def __init__(self, code: str, text: str, *, seq: int | None = None, retry: bool = False, close: bool = False) -> None:
        super().__init__(text)
        self.code = code
        self.seq = seq
        self.retry = retry
        self.close = close


class JournalError(NodeError):
    """The node's journal or state file cannot be used as it is; starting empty instead is forbidden (rule 28)."""


class NewerFormatError(JournalError):
    """A later version of votesync wrote a file in a form that this one cannot read."""

    def __init__(self, path: str) -> None:
        super().__init__(f"{path} was written by a newer votesync. Use that version again, or a later one.")


class JournalGone(JournalError):
    """Somebody removed the journal or put another in its place while the node was using it."""

    def __init__(self, path: str) -> None:
        super().__init__(
            f"{path} was removed or replaced while this node was running, as `git stash -u`, `git clean -fdx` and `rm -r` do."
            " Put it back (`git stash pop`) and run `votesync up`, or start over with `votesync up --fresh`."
        )


class SharedFileError(NodeError):
    """The shared file belongs to another cluster, or cannot be written."""


class DiskError(NodeError):
    """The node's own disk refused a call: the process ends at once and never tries again (rules 24, 25)."""

    exit_code = 4

    def __init__(self, fact: str, hint: str) -> None:
        super().__init__(f"{fact}. {hint}")
        self.fact = fact


class JournalFull(DiskError):
    """There is no room for more of the journal. Nothing was promised yet, so the same call may be tried again (rule 25)."""


class FileDiskError(DiskError):
    """The disk of the shared file refused a call. Only a node that is starting ends because of it (rule 60)."""
