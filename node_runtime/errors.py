"""A node's errors, grouped by cause. Bugs raise AssertionError instead (invariant 56)."""

HOLD_REASON = "its election timer is held"
HOLD_ADVICE = "run `votesync fault timeout NODE` or `votesync fault heal hold`"
# Ends the reason of a node that has known no leader for long. It cannot tell whether the others have one.
QUORUM_ADVICE = (
    "start any stopped nodes and check the network; if a majority of the nodes is lost for good, run `votesync recover`"
)
# For a node that cannot use its journal. It cannot tell whether the others can.
LOST_JOURNAL_HINT = "run `votesync recover`, which shows how to continue with what is left"


class NodeError(Exception):
    """Base class of the errors that a node handles. `exit_code` is the exit status of the process."""

    exit_code = 1

    def __reduce__(self) -> tuple[object, ...]:
        """Unpickle without calling `__init__`, whose parameters differ between subclasses.

        A process pool hangs if it cannot unpickle an exception.
        """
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
    """A connection on the peer port sent data that violates the peer protocol."""


class PeerVersionError(PeerProtocolError):
    """This node and a peer have no version of the peer protocol in common."""


class ClientError(NodeError):
    """Base class of the errors of `import votesync`."""


class Timeout(TimeoutError, ClientError):
    """The cluster did not answer a client in time."""


class ClientProtocolError(ClientError):
    """A client's request was rejected.

    Args:
        text: The description of the error.

    Attributes:
        code: The error code of the protocol (docs/reference/protocols.md), such as `bad_text`.
        seq: The number of the message that was rejected, if the request had one.
        retry: Whether sending the request again may succeed.
        close: Whether the node closes the connection after this error.
    """

    def __init__(self, code: str, text: str, *, seq: int | None = None, retry: bool = False, close: bool = False) -> None:
        super().__init__(text)
        self.code = code
        self.seq = seq
        self.retry = retry
        self.close = close


class JournalError(NodeError):
    """The journal or the state file is unusable. Starting empty instead could undo a vote (invariant 28)."""

    def __init__(self, problem: str, advice: str = "") -> None:
        super().__init__(f"{problem}. {advice}" if advice else problem)
        self.problem = problem


class NewerFormatError(JournalError):
    """A file has a newer format than this version of votesync can read."""

    def __init__(self, path: str) -> None:
        super().__init__(f"{path} was written by a newer votesync", "Use that version again, or a later one.")


class JournalGone(JournalError):
    """The journal was removed or replaced while the node was using it."""

    def __init__(self, path: str) -> None:
        super().__init__(
            f"{path} was removed or replaced while this node was running, as `git stash -u`, `git clean -fdx` and `rm -r` do",
            f"Put it back (`git stash pop`) and run `votesync up`, or {LOST_JOURNAL_HINT}.",
        )


class SharedFileError(NodeError):
    """The shared file belongs to another cluster, or cannot be written."""


class DiskError(NodeError):
    """An operation on the node's own disk failed. The process exits without retrying (invariants 24, 25).

    A retry is unsafe: after a failed fsync, the next one can succeed although the data is lost.
    """

    exit_code = 4

    def __init__(self, reason: str, hint: str) -> None:
        super().__init__(f"{reason}. {hint}")
        self.reason = reason


class JournalFull(DiskError):
    """The journal's disk is full. Nothing was acknowledged yet, so the call may be retried (invariant 25)."""


class FileDiskError(DiskError):
    """An operation on the shared file failed. This is fatal only while the node is starting (invariant 60)."""
