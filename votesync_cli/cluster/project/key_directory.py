"""Keeps a cluster's keys in the user's state directory, where no build and no commit can take them.

`.votesync/tls` is a link to them. Two records make sure that votesync removes only its own: `.votesync/key-directory` names the
directory that it has created, and `.project` in there names the `.votesync` that has used it last. The directory's name has the
inode number of that `.votesync`, which a move keeps and a copy does not.
"""

import os
import shutil
import tempfile
from pathlib import Path

from node_runtime.file_system import is_same_path
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.path_text import decode_path, encode_path
from votesync_cli.cluster.project.project_files import (
    chown_to_invoking_user,
    invoking_user,
    make_directory,
    translate_os_errors,
    write_file,
)
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_note
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log

_USER = ".project"
_SNAP = "/var/snap/docker"  # that engine cannot read hidden folders in a home directory


def has_own_link(paths: StatePaths) -> bool:
    """Return whether `.votesync/tls` is a link that votesync has made, here or in the original of a copy."""
    return os.path.islink(paths.tls) and Path(os.readlink(paths.tls).removeprefix("\\\\?\\")) == _read_path(paths.key_record)


def claim_keys(paths: StatePaths) -> bool:
    """Return whether votesync's link leads to this project's own keys. A project that was moved takes them over here.

    Raises: EnvironmentFault.
    """
    if not (has_own_link(paths) and os.path.isdir(paths.tls)):
        return False
    if user := _find_user(paths):
        return is_same_path(user, paths.root)
    if _mark_project(paths) not in paths.tls.resolve().name:
        return False
    _write_path(paths.tls / _USER, paths.root.resolve())
    return True


def prepare_key_directory(paths: StatePaths, cluster: str) -> None:
    """Let `.votesync/tls` lead to a directory of this project alone. One that the user has placed stays.

    Raises: EnvironmentFault.
    """
    earlier = _read_path(paths.key_record)  # before the link is looked at, which another `up` may be making
    if earlier and has_own_link(paths):
        if claim_keys(paths):
            return
        with translate_os_errors(paths.tls):
            # A swarm's nodes accept no other keys, and a move to another disk looks like a copy whose original is gone.
            keeps_keys = paths.operator_keys.is_dir() or (earlier.is_dir() and not _find_user(paths))
            paths.tls.unlink()
            _create_link(paths, cluster)
            if keeps_keys:
                shutil.copytree(earlier, paths.tls, ignore=shutil.ignore_patterns(".*"), dirs_exist_ok=True)
                return
        cause = "belong to the project that this one was copied from" if earlier.is_dir() else f"are not in {earlier}"
        print_note(f"The keys {cause}, so there are new ones. Make each access file again, with {format_command('access')}.")
    elif not os.path.lexists(paths.tls):
        _remove_if_unused(paths, earlier)  # the user has removed the link, to replace the keys
        _create_link(paths, cluster)
    make_directory(paths.tls)


def remove_keys(paths: StatePaths) -> None:
    """Remove the keys that votesync keeps outside the project, and the link to them. Raises: EnvironmentFault."""
    if has_own_link(paths):
        claim_keys(paths)
        with translate_os_errors(paths.tls):
            paths.tls.unlink()
    if not os.path.lexists(paths.tls):
        _remove_if_unused(paths, _read_path(paths.key_record))


def _find_user(paths: StatePaths) -> Path | None:
    """Return the `.votesync` that has used the linked keys last, if it still has a link to them."""
    user = _read_path(paths.tls / _USER)
    return user if user and is_same_path(StatePaths(user).tls, paths.tls) else None


def _mark_project(paths: StatePaths) -> str:
    return f"-{paths.root.stat().st_ino}-"


def _remove_if_unused(paths: StatePaths, directory: Path | None) -> None:
    with translate_os_errors(directory or paths.key_record):
        if directory and (user := _read_path(directory / _USER)) and is_same_path(user, paths.root):
            shutil.rmtree(directory)
        paths.key_record.unlink(missing_ok=True)


def _create_link(paths: StatePaths, cluster: str) -> None:
    """Link a new directory. Where that cannot work, as on Windows without the right to make links, do nothing."""
    make_directory(paths.root)
    state = system.find_state_directory(invoking_user()[0])
    if state is None or os.path.exists(_SNAP):
        return
    with suppress_and_log(OSError, EnvironmentFault):
        make_directory(parent := state / "votesync" / "keys")
        directory = Path(tempfile.mkdtemp(prefix=f"{cluster[:63]}{_mark_project(paths)}", dir=parent))
        try:
            chown_to_invoking_user(directory)
            _write_path(directory / _USER, paths.root.resolve())
            paths.tls.symlink_to(directory, target_is_directory=True)
        except OSError, EnvironmentFault:
            shutil.rmtree(directory)
            raise
        chown_to_invoking_user(paths.tls)
        system.sync_path(parent)
        _write_path(paths.key_record, directory)


def _read_path(record: Path) -> Path | None:
    with suppress_and_log(OSError, ValueError):
        return Path(decode_path(record.read_text("utf-8").removesuffix("\n")))
    return None


def _write_path(record: Path, path: Path) -> None:
    write_file(record, f"{encode_path(path)}\n")
