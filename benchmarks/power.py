"""A disk that can lose its power: ext4 in an image file, mounted through a loop device. Needs Linux and root."""

import contextlib
import fcntl
import os
import signal
import struct
import subprocess
import tempfile
import time
from pathlib import Path

from benchmarks.procs import BenchmarkError

_SIZE = 4 << 30  # bytes; the image is sparse
_SHUT_DOWN = 0x8004587D  # EXT4_IOC_SHUTDOWN
_FLUSH_NOTHING = struct.pack("I", 2)  # EXT4_GOING_FLAGS_NOLOGFLUSH
_UNMOUNT_S = 30.0


class Disk:
    """`root` is where it is mounted."""

    def __init__(self, directory: Path) -> None:
        self.root = directory.resolve() / "disk"
        self._image = directory / "disk.img"

    def __enter__(self) -> Disk:
        """Raises: BenchmarkError where this machine does not allow it."""
        self.root.mkdir()
        with self._image.open("xb") as image:
            image.truncate(_SIZE)
        _run("mkfs.ext4", "-q", self._image)
        self._mount()
        return self

    def __exit__(self, *_: object) -> None:
        self._unmount()

    def sync(self) -> None:
        """What is on it now outlives a power cut."""
        _run("sync", "--file-system", self.root)

    def cut_power(self) -> None:
        """Drop what the kernel has not written yet, kill the processes that use the disk, and mount it again."""
        if not self.root.is_mount():  # otherwise the call would stop the file system around it
            raise BenchmarkError(f"{self.root} is not mounted")
        handle = os.open(self.root, os.O_RDONLY)
        try:
            fcntl.ioctl(handle, _SHUT_DOWN, _FLUSH_NOTHING)
        finally:
            os.close(handle)
        self._unmount()
        self._mount()

    def _mount(self) -> None:
        """Mount the image through a new loop device.

        `mount -o loop` would reuse the old device and its stopped file system, if another mount namespace still has them.
        """
        device = _run("losetup", "--find", "--show", self._image)
        try:
            _run("mount", device, self.root)
        finally:
            _run("losetup", "--detach", device)  # takes effect with the last unmount

    def _unmount(self) -> None:
        deadline = time.monotonic() + _UNMOUNT_S
        while subprocess.run(["umount", self.root], capture_output=True, check=False).returncode:
            if time.monotonic() > deadline:
                raise BenchmarkError(f"{self.root} cannot be unmounted")
            for pid in self._users():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)

    def _users(self) -> set[int]:
        """The other processes that have a file of the disk open, or their working directory on it."""
        users = set()
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):  # it has ended, or closed a file; `_unmount` looks again
                if any(link.readlink().is_relative_to(self.root) for link in (process / "cwd", *(process / "fd").iterdir())):
                    users.add(int(process.name))
        return users - {os.getpid()}


def why_not() -> str | None:
    """Why this machine cannot make such a disk, if it cannot."""
    try:
        with tempfile.TemporaryDirectory() as directory, Disk(Path(directory)):
            return None
    except BenchmarkError as error:
        return str(error)


def _run(*command: str | Path) -> str:
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
    except FileNotFoundError:
        raise BenchmarkError(f"{command[0]} is not installed") from None
    except subprocess.CalledProcessError as error:
        raise BenchmarkError(error.stderr.strip()) from None
