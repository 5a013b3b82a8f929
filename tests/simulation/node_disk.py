"""One process's view of its disk and of the shared one; it may die or be paused in the middle of any call."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from node_runtime.disk.storage import Buffer, FileInfo
from node_runtime.protocol.messages import NodeId
from tests.simulation.disk import SimDisk, SimStorage

if TYPE_CHECKING:
    from collections.abc import Callable

SHARED = "/shared"
OUTPUT = "/shared/output.txt"
COPY = "/copy/output.txt"  # where each node has its own
CALLS = (
    "allocate",
    "close",
    "fdatasync",
    "fsync_dir",
    "info",
    "info_at",
    "listdir",
    "lock",
    "mkdir",
    "nonce",
    "open",
    "pread",
    "pwrite",
    "rename",
    "truncate",
)
PAGE = 4096
STAGES = ("before", "middle", "after")


class Killed(BaseException):
    """The process died in the middle of a call to its disk; no handler of errors may catch it."""


@dataclass
class PlannedDeath:
    """A planned death: in a call of `kind` (or "any"), after skipping `calls` of them, at `stage` (see `STAGES`)."""

    kind: str
    calls: int
    stage: str

    def is_due(self, kind: str) -> bool:
        """Count one call. Return True if the process dies in it."""
        if self.kind not in (kind, "any"):
            return False
        self.calls -= 1
        return self.calls < 0


@dataclass
class PlannedFreeze:
    """A planned pause of `ticks`: in a call of `kind`, after skipping `calls` of them, before or after its effect."""

    kind: str
    calls: int
    ticks: int
    after: bool


def _bytes_before_kill(offset: int, size: int) -> int:
    """Return how many bytes are written if the process is killed mid-write. The kernel stops only between pages."""
    return max(0, (offset + size // 2) // PAGE * PAGE - offset)


class Watcher(Protocol):
    """Observes what a process does to the output file, and how it dies."""

    def writes(self, node: NodeId, start: int, data: bytes) -> None:
        """These bytes are about to be written into the output file."""

    def cuts(self, node: NodeId, size: int) -> None:
        """The process is about to truncate its own copy."""

    def died(self, node: NodeId, kind: str, stage: str) -> None:
        """The process died in this call."""

    def forbidden(self, node: NodeId, call: str) -> None:
        """The process made a call that is forbidden on the output file (invariant 40)."""

    def slow(self, node: NodeId) -> None:
        """The process waits for its own disk."""

    def freeze(self, node: NodeId, ticks: int) -> None:
        """Pause the process, and return after `ticks`."""


class NodeDisk:
    """A `Storage`: what is under `/shared` goes to the shared disk, all else to the node's own."""

    def __init__(
        self, node: NodeId, own: SimDisk, shared: SimDisk, watcher: Watcher, planned_death: PlannedDeath | None = None
    ) -> None:
        self._node = node
        self._own = own.mount()
        self._shared = shared.mount()
        self._watcher = watcher
        self._files: dict[int, tuple[SimStorage, int, str]] = {}
        self._last_handle = 0
        self._dead = False
        self.planned_death = planned_death
        self.pause: PlannedFreeze | None = None

    def kill(self) -> None:
        """Kill the process. What it wrote stays in the page cache."""
        self._dead = True
        self._own.kill()
        self._shared.kill()

    def break_mount(self, broken: bool) -> None:
        """Take the shared directory away from this process alone, or give it back."""
        self._shared.broken = broken

    # --- calls on handles ---

    def open(self, path: str, *, create: bool = False) -> int:
        """Open a file. This method and those below implement `Storage`."""
        stage = self._begin_call("open")
        storage = self._storage_for(path)
        self._last_handle += 1
        self._files[self._last_handle] = (storage, storage.open(path, create=create), path)
        return self._end_call("open", stage, self._last_handle)

    def close(self, handle: int) -> None:
        """Close."""
        stage = self._begin_call("close")
        storage, inner, _ = self._files.pop(handle)
        storage.close(inner)
        self._end_call("close", stage, None)

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """Read."""
        stage = self._begin_call("pread")
        storage, inner, _ = self._files[handle]
        return self._end_call("pread", stage, storage.pread(inner, size, offset))

    def pwrite(self, handle: int, data: Buffer, offset: int) -> int:
        """Write; a process that dies in the middle of it has written a part."""
        stage = self._begin_call("pwrite")
        storage, inner, path = self._files[handle]
        if stage == "middle":
            data = bytes(data)[: _bytes_before_kill(offset, len(data))]
        if path in (OUTPUT, COPY):
            self._watcher.writes(self._node, offset, bytes(data))
        return self._end_call("pwrite", stage, storage.pwrite(inner, data, offset))

    def fdatasync(self, handle: int) -> None:
        """Sync; slow now and then."""
        stage = self._begin_call("fdatasync")
        storage, inner, path = self._files[handle]
        if storage is self._own and path != COPY:  # the daemon syncs the output file in another thread
            self._watcher.slow(self._node)
        storage.fdatasync(inner)
        self._end_call("fdatasync", stage, None)

    def fstat(self, handle: int) -> FileInfo:
        """Return the size and identity of an open file."""
        stage = self._begin_call("info")
        storage, inner, _ = self._files[handle]
        return self._end_call("info", stage, storage.fstat(inner))

    def truncate(self, handle: int, size: int) -> None:
        """Set the size."""
        if self._files[handle][2] == COPY:
            self._watcher.cuts(self._node, size)
        else:
            self._forbid_on_output("truncate", self._files[handle][2])
        self._call_on_handle("truncate", handle, size)

    def allocate(self, handle: int, size: int) -> None:
        """Reserve space."""
        self._forbid_on_output("allocate", self._files[handle][2])
        self._call_on_handle("allocate", handle, size)

    def lock(self, handle: int) -> bool:
        """Lock."""
        return bool(self._call_on_handle("lock", handle))

    # --- calls on paths ---

    def stat(self, path: str) -> FileInfo | None:
        """Return the size and identity of the file at a path."""
        stage = self._begin_call("info_at")
        return self._end_call("info_at", stage, self._storage_for(path).stat(path))

    def inode(self, path: str) -> int:
        """Return the inode number of the file at a path."""
        return self._storage_for(path).inode(path)

    def rename(self, old: str, new: str) -> None:
        """Rename."""
        self._forbid_on_output("rename", old)
        self._forbid_on_output("rename", new)
        self._call_on_path("rename", old, new)

    def unlink(self, path: str) -> None:
        """Unlink."""
        self._forbid_on_output("unlink", path)
        self._call_on_path("unlink", path)

    def listdir(self, path: str) -> list[str]:
        """List."""
        stage = self._begin_call("listdir")
        return self._end_call("listdir", stage, self._storage_for(path).listdir(path))

    def mkdir(self, path: str) -> None:
        """Make a directory."""
        self._call_on_path("mkdir", path)

    def fsync_dir(self, path: str) -> None:
        """Sync a directory, as slowly as `fdatasync`."""
        if self._storage_for(path) is self._own:
            self._watcher.slow(self._node)
        self._call_on_path("fsync_dir", path)

    def limit_permissions(self, copy: str, original: str) -> None:
        """Do nothing, since a simulated disk has one user."""

    def random_id(self) -> bytes:
        """Return 16 random bytes."""
        stage = self._begin_call("nonce")
        return self._end_call("nonce", stage, self._own.random_id())

    # --- death ---

    def _begin_call(self, kind: str) -> str:
        """Begin a call. Return the stage at which the process dies in it, or "" if it survives."""
        self._freeze(kind, after=False)
        if self._dead:
            raise Killed
        planned_death = self.planned_death
        if planned_death is None or not planned_death.is_due(kind):
            return ""
        if planned_death.stage == "before":
            self._die(kind, "before")
        return planned_death.stage

    def _end_call[Result](self, kind: str, stage: str, result: Result) -> Result:
        """End a call: die or pause if that is planned, and return the result."""
        if stage:
            self._die(kind, stage)
        self._freeze(kind, after=True)
        return result

    def _freeze(self, kind: str, *, after: bool) -> None:
        pause = self.pause
        if pause is None or self._dead or pause.after is not after or pause.kind not in (kind, "any"):
            return
        pause.calls -= 1
        if pause.calls < 0:
            self.pause = None
            self._watcher.freeze(self._node, pause.ticks)
            if self._dead:
                raise Killed

    def _die(self, kind: str, stage: str) -> None:
        self._dead = True
        self._watcher.died(self._node, kind, stage)
        raise Killed

    def _forbid_on_output(self, call: str, path: str) -> None:
        if path in (OUTPUT, COPY):
            self._watcher.forbidden(self._node, call)

    def _storage_for(self, path: str) -> SimStorage:
        return self._shared if path.startswith(SHARED) else self._own

    def _call_on_path(self, kind: str, path: str, *rest: Any) -> Any:
        method: Callable[..., Any] = getattr(self._storage_for(path), kind)
        stage = self._begin_call(kind)
        return self._end_call(kind, stage, method(path, *rest))

    def _call_on_handle(self, kind: str, handle: int, *rest: Any) -> Any:
        storage, inner, _ = self._files[handle]
        method: Callable[..., Any] = getattr(storage, kind)
        stage = self._begin_call(kind)
        return self._end_call(kind, stage, method(inner, *rest))
