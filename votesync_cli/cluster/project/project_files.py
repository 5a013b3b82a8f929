"""A project's files: who owns them, and how they are written and locked."""

import contextlib
import errno
import itertools
import os
import shutil
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from node_runtime import platform
from node_runtime.file_system import find_relative_path, ignore_refusal, remove_tree
from node_runtime.permissions import PRIVATE_DIRECTORY, PRIVATE_FILE, limit_permissions, make_private
from node_runtime.protocol.layout import STATE_DIR_NAME
from node_runtime.standalone import PROJECT_DIR, find_owner
from votesync_cli.cluster.project.needed_calls import explain_refusal
from votesync_cli.cluster.project.services import Service
from votesync_cli.errors import EnvironmentFault
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.programs import command_output

HISTORY_DIR = "history"
OWNER_FILE = ".votesync-owner"
GITIGNORE = ".gitignore"


def invoking_user() -> tuple[int, int]:
    """Return the (uid, gid) of the invoking user: under sudo, of the user who called sudo."""
    if system.is_root():
        uid = os.environ.get("SUDO_UID", "")
        gid = os.environ.get("SUDO_GID", "")
        if uid.isdigit():
            return int(uid), int(gid) if gid.isdigit() else int(uid)
    return system.current_user_ids()


def service_user(service: Service) -> tuple[int, int] | None:
    """Return the (uid, gid) that a service runs as. None unless we are root, since only root can switch users."""
    if system.is_root() and not service.user and (project := service.host_path(PROJECT_DIR)):
        with translate_os_errors(project):
            return find_owner(project)
    uid, _, gid = service.user.partition(":")
    if not system.is_root() or not uid.isdigit():
        return None
    return int(uid), int(gid) if gid.isdigit() else int(uid)


def chown_to_invoking_user(path: Path, owner: tuple[int, int] | None = None) -> None:
    """Change the owner of `path`, by default to the user who called sudo. Only root can, so nothing happens otherwise."""
    owner = owner if owner is not None else invoking_user()
    if system.is_root() and owner != (0, 0):
        system.change_owner(path, *owner)


def make_directory(path: Path, owner: tuple[int, int] | None = None) -> None:
    """Create `path` and missing parents, owned by `owner` (default: the invoking user). Existing ones are not changed.

    A new `.votesync` is private, whichever file in it is needed first.

    Raises: EnvironmentFault.
    """
    if broken := find_broken_link(path):
        raise EnvironmentFault(*describe_broken_link(broken))
    missing = list(itertools.takewhile(lambda directory: not directory.exists(), (path, *path.parents)))
    with translate_os_errors(path):
        for directory in reversed(missing):
            directory.mkdir(PRIVATE_DIRECTORY if directory.name == STATE_DIR_NAME else 0o777, exist_ok=True)  # less the umask
            chown_to_invoking_user(directory, owner)
        path.mkdir(exist_ok=True)  # fails if it is a file


def find_broken_link(path: Path) -> Path | None:
    """Return the symbolic link at or above a path that leads nowhere, or None."""
    missing = itertools.takewhile(lambda each: not os.path.exists(each), (path, *path.parents))
    return next(filter(os.path.islink, missing), None)


def describe_broken_link(link: Path) -> tuple[str, str]:
    """Return the problem with such a link, and its solution."""
    problem = f"{relative_to_cwd(link)} is a link to {os.readlink(link)}, which does not exist or cannot be reached."
    return problem, "Mount that disk, or point the link to where the data is now."


def ensure_state_dir(directory: Path) -> str:
    """Create a project's `.votesync` if needed, with a .gitignore, because it holds keys and live journals.

    Returns a warning if git already tracks files in it, else "".

    Raises: EnvironmentFault.
    """
    is_new = not directory.exists()
    ignore = directory / GITIGNORE
    make_directory(directory)
    if ignore.exists():
        return ""
    with suppress_and_log(EnvironmentFault):  # a full disk: the next `up` tries again
        write_file(ignore, "*\n")
    if is_new or not command_output(["git", "ls-files", "--", "."], cwd=directory):
        return ""
    return (
        f"Git tracks files in {directory.name}, which has journals and may have keys. To untrack them without deleting them:"
        f" git rm -r -q --cached {directory.name}"
    )


def protect_state_dir(directory: Path) -> None:
    """Make a project's `.votesync` private, and those of its parts that are links to another disk.

    It has copies of the user's files. Docker, an earlier release or a copy of the project may have left it open. A link can
    lead anywhere, so it is followed only to a directory with an owner record.
    """
    with suppress_and_log(OSError):  # it is missing, or on a read-only disk
        for path in (directory, *filter(Path.is_symlink, directory.iterdir())):
            if not path.is_symlink() or (path / OWNER_FILE).exists():
                make_private(path)


def relative_to_cwd(path: Path) -> Path:
    """Return a path relative to the current directory if it is below it, else unchanged."""
    return Path(find_relative_path(path, Path.cwd()) or path) if path.is_absolute() else path


def file_error(path: Path, error: OSError) -> EnvironmentFault:
    """Return the error for a file or directory that cannot be read or written."""
    if refused := explain_refusal(path, error):
        return refused
    hint = "Check that path and its disk, or use another directory."
    if error.errno in {errno.ENOSPC, errno.EDQUOT}:
        hint = "Free some disk space, and run the command again."
    elif isinstance(error, PermissionError):
        hint = "Check its permissions and its owner, which may be root."
    return EnvironmentFault(f"Cannot use {path}: {error.strerror or error}.", hint)


@contextlib.contextmanager
def translate_os_errors(path: Path) -> Iterator[None]:
    """Turn an OSError in the block into an EnvironmentFault that names `path`."""
    try:
        yield
    except OSError as error:
        raise file_error(path, error) from None


@contextlib.contextmanager
def replace_atomically(path: Path, *, original: Path | None = None, is_private: bool = False) -> Iterator[Path]:
    """Yield a temporary path to write to. If the block succeeds, that file replaces `path`, atomically and durably.

    It is no more open than the file that it replaces, nor than the `original` from which its content comes.

    Raises: EnvironmentFault.
    """
    if os.path.exists(path) and path.is_char_device():  # root would replace /dev/null for the whole machine
        raise EnvironmentFault(f"Cannot replace {path}, which is a device.", "Name a regular file.")
    make_directory(path.parent)
    temporary = path.with_name(f".{os.urandom(6).hex()}.new")
    models = [model for model in (path, original) if model is not None and os.path.exists(model)]
    try:
        with translate_os_errors(path):
            if models or is_private:
                temporary.touch(PRIVATE_FILE if is_private else 0o666, exist_ok=False)  # less the umask
            for model in models:
                limit_permissions(temporary, model)
            yield temporary
            chown_to_invoking_user(temporary)
            system.sync_path(temporary)
            temporary.replace(path)
            with suppress_and_log(PermissionError):  # a directory that may be written, but not read
                system.sync_path(path.parent)
    finally:
        with suppress_and_log(OSError):
            temporary.unlink()


def remove_drafts(directory: Path) -> None:
    """Remove the unfinished files and keys that killed commands have left below a directory, where no command is writing.

    Raises: OSError.
    """
    for draft in list(directory.rglob(f".*{'[0-9a-f]' * 8}.new")):
        if draft.is_dir():
            remove_tree(draft)
        else:
            draft.unlink(missing_ok=True)


def remove_unlocked_drafts(drafts: Iterable[Path]) -> None:
    """Remove the drafts of commands that were killed. A running command holds a lock on its draft."""
    for draft in drafts:
        with suppress_and_log(OSError):  # it is finished by now, or is another user's, or the file system has no locks
            with draft.open("r+b") as stream:
                is_abandoned = platform.try_lock(stream.fileno())
            if is_abandoned:
                draft.unlink()


def read_engine_record(record: Path) -> str:
    """Return the name in a record of a project's engine, or "" if the record cannot be read."""
    with suppress_and_log(OSError):
        return record.read_text("utf-8", errors="replace").strip()
    return ""


def copy_file(source: str | Path, target: str | Path) -> None:
    """Copy a file, with its mode and times where the file system allows that.

    Raises: OSError.
    """
    shutil.copyfile(source, target)
    for copy_metadata in (shutil.copymode, shutil.copystat):  # `copystat` sets no mode if the times are refused
        with ignore_refusal():
            copy_metadata(source, target)


def separate_file(path: Path) -> None:
    """Replace a file by a copy if it has other names (hard links), so that a change of it does not reach them.

    Raises: OSError, EnvironmentFault.
    """
    if not os.path.isfile(path) or (status := path.stat()).st_nlink <= 1:
        return
    target = path.resolve()
    with replace_atomically(target) as draft:
        copy_file(target, draft)
    chown_to_invoking_user(target, (status.st_uid, status.st_gid))


def file_starts_with(path: Path, beginning: Path) -> bool:
    """Return whether the file `path` starts with the whole content of the file `beginning`.

    Raises: OSError.
    """
    with path.open("rb") as whole, beginning.open("rb") as part:
        while chunk := part.read(1024 * 1024):
            if chunk != whole.read(len(chunk)):
                return False
    return True


def complete_file(whole: Path, beginning: Path, owner: tuple[int, int] | None = None) -> None:
    """Append to the file `beginning` what it lacks of the file `whole`, durably and so that its readers continue.

    If `beginning` is missing, it is no more open than `whole`.

    Raises: OSError, EnvironmentFault.
    """
    make_directory(beginning.parent, owner)
    is_new = not beginning.exists()
    with whole.open("rb") as source, beginning.open("ab") as target:
        if is_new:
            limit_permissions(beginning, whole)
        source.seek(target.tell())
        shutil.copyfileobj(source, target)
    if is_new:
        chown_to_invoking_user(beginning, owner)
    system.sync_path(beginning)
    system.sync_path(beginning.parent)


def write_file(path: Path, text: str) -> None:
    """Write a file atomically: under another name first, then renamed.

    Raises: EnvironmentFault.
    """
    write_chunks(path, [text])


def write_chunks(path: Path, parts: Iterable[str], *, is_private: bool = False) -> None:
    """Write a file atomically from chunks of text.

    Raises: EnvironmentFault.
    """
    with replace_atomically(path, is_private=is_private) as draft, draft.open("w", encoding="utf-8", newline="\n") as file:
        file.writelines(parts)


@contextlib.contextmanager
def hold_lock(path: Path, wait: float, busy_message: str) -> Iterator[None]:
    """Hold the lock file `path` during the block. `busy_message` begins the error if another process holds it.

    No child inherits the lock, so it is released when this process ends, however it ends. If the lock file is removed while we
    wait for it, the new one counts.

    Raises: EnvironmentFault if it is still taken after `wait` seconds; it names the holder's pid.
    """
    deadline = time.monotonic() + wait
    while True:
        with translate_os_errors(path.parent):
            fd = platform.open_lock_file(path)
            with suppress_and_log(FileNotFoundError):  # its last holder has just removed it
                chown_to_invoking_user(path)
        try:
            if _take_lock(fd, path):
                yield
                return
            holder = platform.read_at(fd, 32, 0).decode("ascii", "replace").strip() or "unknown"
        finally:
            os.close(fd)
        if time.monotonic() >= deadline:
            raise EnvironmentFault(f"{busy_message} (process {holder}).", "Wait until it has finished, or stop it with Ctrl-C.")
        time.sleep(0.02)


def _take_lock(fd: int, path: Path) -> bool:
    try:
        if not platform.try_lock(fd) or not os.path.samestat(os.fstat(fd), path.stat()):
            return False
    except FileNotFoundError:
        log_suppressed_error()
        return False
    except OSError as error:
        raise file_error(path, error) from None
    with suppress_and_log(OSError):  # a full disk: then the holder's pid is unknown
        if os.fstat(fd).st_nlink == 1:  # otherwise the file is in a copy of the project too
            os.truncate(fd, 0)
            platform.write_at(fd, b"%d\n" % os.getpid(), 0)
    return True
