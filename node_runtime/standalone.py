"""The entry point of a standalone project's containers: `python -m node_runtime.standalone COMMAND…`.

Such a project is cloned or unpacked by anybody, so its compose file names no user, and Docker creates the missing directories
as root. This program starts as root, gives those directories to the owner of the project, becomes that user without any
privileges, and replaces itself with the command.
"""

import contextlib
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path
lazy import ctypes
lazy import tempfile

from node_runtime.file_system import ignore_refusal
from node_runtime.permissions import make_private
from node_runtime.protocol.layout import MARKER_DIR, SHARED_DIR_NAME, STATE_DIR_NAME
from node_runtime.state_paths import StatePaths, name_old_directory

SOURCE_DIR = "/opt/votesync"  # where the image has its Dockerfile and `node_runtime`
SETUP_DIR = "/setup"  # it has mode 0, so only a process with privileges can enter it
PROJECT_DIR = f"{SETUP_DIR}/project"  # where the project's directory is mounted

_OUTPUT_PATTERNS = ("output.txt", "history", MARKER_DIR, "node_[0-9]*")  # what a cluster writes to `shared_data`
_CAPABILITY_VERSION = 0x20080522  # of capset(2)
_ALL_IDS = 2**32 - 1  # how many user IDs a container has that does not remap them
_UNMAPPED_OWNER = (
    "votesync: The owner of the project has no user ID in this container, as with userns-remap, so it cannot write there. "
    "Add `userns_mode: host` to `x-service` in the compose file, and run `docker compose up` again."
)


def main(command: list[str]) -> None:
    """Prepare the project's directories, and run the command as its owner. A `user` in the compose file is left as it is."""
    project = Path(PROJECT_DIR)
    data_dir = Path(os.environ.get("DATA_DIR", "/data"))
    mounts = [Path("/shared"), data_dir]
    try:
        if _is_owner_unmapped(project):
            sys.exit(_UNMAPPED_OWNER)
        if os.path.exists(project / "node_runtime"):
            give_directories_to_owner(project, mounts)
            if data_dir.is_dir():
                prepare_first_start(project, data_dir)
                _warn_of_other_source(project)
        with _protect_state_dir(project):
            become_owner()
        os.execvp(command[0], command)
    except OSError as error:
        sys.exit(f"votesync: cannot start {command[0]} as the owner of the project: {error}.")


def find_owner(project: Path) -> tuple[int, int]:
    """Return the (uid, gid) of whoever cloned or unpacked a project. The directory itself may be somebody else's.

    Raises: OSError.
    """
    status = (project / "node_runtime").lstat()
    return status.st_uid, status.st_gid


def _is_owner_unmapped(project: Path) -> bool:
    """Return whether the container has user IDs of its own, and none whose files would belong to the project's owner."""
    try:
        uid_map = Path("/proc/self/uid_map").read_text("ascii")
        overflow_uid = int(Path("/proc/sys/kernel/overflowuid").read_text("ascii"))
        uid = find_owner(project)[0] if os.path.exists(project / "node_runtime") else project.stat().st_uid
    except FileNotFoundError, PermissionError:  # a kernel without user namespaces, or a `user` in the compose file
        return False
    return is_unmapped(uid, uid_map, overflow_uid) and not gives_new_files_to(project, uid)


def gives_new_files_to(directory: Path, uid: int) -> bool:
    """Return whether a file that this process creates belongs to `uid`. A Windows drive in WSL has one owner for all files."""
    try:
        with tempfile.TemporaryFile(dir=directory) as file:
            return os.fstat(file.fileno()).st_uid == uid
    except OSError:
        return False


def is_unmapped(uid: int, uid_map: str, overflow_uid: int) -> bool:
    """Return whether a file's `uid` stands for a user that a container lacks. The kernel shows each as the overflow ID."""
    return uid == overflow_uid and sum(int(line.split()[2]) for line in uid_map.splitlines()) < _ALL_IDS


def become_owner() -> None:
    """Switch from root to the owner of the project, and drop all capabilities. Any other user has none.

    Raises: OSError.
    """
    if os.geteuid() != 0:
        return
    if os.path.exists(f"{PROJECT_DIR}/node_runtime"):
        uid, gid = find_owner(Path(PROJECT_DIR))
        os.setgroups([])
        os.setgid(gid)
        os.setuid(uid)
    if os.geteuid() == 0:  # the project belongs to root, or seems to, as with a rootless engine
        header = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION, 0)
        no_capabilities = (ctypes.c_uint32 * 6)()
        if ctypes.CDLL(None, use_errno=True).capset(header, no_capabilities) != 0:
            raise OSError(ctypes.get_errno(), "the capabilities cannot be dropped")


def give_directories_to_owner(project: Path, mounts: list[Path]) -> None:
    """Change the owner of the directories that Docker has created."""
    for path in _list_created_directories(project, mounts):
        _give_to_owner(project, path)


@contextlib.contextmanager
def _protect_state_dir(project: Path) -> Iterator[None]:
    """Make `.votesync` private after the block has switched to its owner, who may do that but cannot enter SETUP_DIR."""
    if not os.path.isdir(project / STATE_DIR_NAME) or os.path.islink(project / STATE_DIR_NAME):
        yield
        return
    descriptor = os.open(project / STATE_DIR_NAME, os.O_RDONLY)
    try:
        yield
        make_private(descriptor)
    finally:
        os.close(descriptor)


def _list_created_directories(project: Path, mounts: list[Path]) -> list[Path]:
    """Return the directories that Docker may have created, and that still belong to root. Of the `mounts`, the empty ones."""
    state = StatePaths.of(project)
    empty_mounts = [path for path in mounts if os.path.ismount(path) and not os.listdir(path)]
    paths = [project / SHARED_DIR_NAME, state.root, state.data, *state.data.glob("*"), *empty_mounts]
    # With `userns_mode: host`, the image's files and what Docker creates still belong to the remapped root.
    roots = {0, os.stat("/").st_uid}
    return [path for path in paths if os.path.isdir(path) and not path.is_symlink() and path.stat().st_uid in roots]


def _give_to_owner(project: Path, path: Path) -> None:
    with ignore_refusal():
        os.chown(path, *find_owner(project), follow_symlinks=False)


def prepare_first_start(project: Path, data_dir: Path) -> None:
    """Create `.votesync/.gitignore`. If `.votesync` had no file at all, move the output of an earlier run aside.

    `zip -r lab.zip *` packs the output without the journals, and no node would continue it. The nodes start at the same time,
    so they take turns, and only the first one finds no file. If the output cannot be moved, the program ends, and the next
    start is the first one again.
    """
    import fcntl  # imported late: the command line imports this module on Windows too

    state_dir = project / STATE_DIR_NAME
    ignore_file = state_dir / ".gitignore"
    if not state_dir.is_dir() or os.listdir(data_dir):
        return
    with ignore_refusal(), ignore_file.open("ab") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        if ignore_file.stat().st_size == 0:
            _give_to_owner(project, ignore_file)
            if [path for path in state_dir.rglob("*") if path.is_symlink() or not path.is_dir()] == [ignore_file]:
                _move_output_aside(project)
            file.write(b"*\n")


def _move_output_aside(project: Path) -> None:
    shared_dir = project / SHARED_DIR_NAME
    paths = [path for pattern in _OUTPUT_PATTERNS for path in shared_dir.glob(pattern)]
    if not paths:
        return
    target = shared_dir / name_old_directory(time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()))
    try:
        with contextlib.ExitStack() as undo:
            target.mkdir()
            undo.callback(target.rmdir)
            _give_to_owner(project, target)
            for path in paths:
                path.rename(target / path.name)
                undo.callback((target / path.name).rename, path)
            undo.pop_all()
    except OSError as error:
        sys.exit(
            f"votesync: The journals of an earlier run are missing, and its output cannot be moved aside: {error.strerror}. "
            f"Move these out of {SHARED_DIR_NAME}: {', '.join(sorted(path.name for path in paths))}."
        )
    sys.stderr.write(
        f"note: The journals of an earlier run are missing, so its output was moved to {SHARED_DIR_NAME}/{target.name}.\n"
    )


def _warn_of_other_source(project: Path) -> None:
    """Print a warning if the image was built before an edit, or by another project with the same name."""
    for built in sorted(Path(SOURCE_DIR).glob("node_runtime/**/*.py")):
        name = built.relative_to(SOURCE_DIR)
        with ignore_refusal():
            if not (project / name).is_file() or (project / name).read_bytes() != built.read_bytes():
                sys.stderr.write(f"warning: The image has another {name} than this project. To rebuild it, use `up --build`.\n")
                return


if __name__ == "__main__":
    main(sys.argv[1:])
