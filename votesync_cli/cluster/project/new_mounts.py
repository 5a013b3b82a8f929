"""Creates the mounts through which a user's nodes write their file, and gives access to the users of those nodes alone.

A mount has to exist before the images are built, but only the images tell as which users the nodes run. So a new mount is
recorded until its users have access. A mount that the user has created is never changed.
"""

from __future__ import annotations

import os
import struct
import sys
from collections.abc import Callable
from pathlib import Path

from node_runtime.file_system import is_same_path
from votesync_cli.cluster.project.project_files import (
    chown_to_invoking_user,
    invoking_user,
    make_directory,
    relative_to_cwd,
    service_user,
    translate_os_errors,
    write_file,
)
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.progress import print_warning


def create_mount(project: ComposeProject, service: Service, source: Path) -> None:
    """Create the missing source of a service's mount, with the permissions that the umask allows. Raises: EnvironmentFault."""
    owner = service_user(service)
    if project.declared_file and is_same_path(source, project.declared_file):  # Docker would create a directory
        make_directory(source.parent, owner)
        with translate_os_errors(source):
            source.touch(exist_ok=False)
            chown_to_invoking_user(source, owner)
    else:
        make_directory(source, owner)
    if project.declared_file and project.declared_file.is_relative_to(source):
        write_file(project.paths.new_mount, f"{os.path.relpath(source, project.directory)}\n")


def give_access_to_new_mount(project: ComposeProject, find_uid: Callable[[Service], int | None]) -> None:
    """Let each service that writes the file use its mount, if votesync has created that.

    `find_uid` returns the user of this machine that needs access for a service, or None if none does.

    Raises: EnvironmentFault.
    """
    record = project.paths.new_mount
    if not os.path.exists(record):
        return
    with translate_os_errors(record):
        source = project.directory / record.read_text("utf-8").removesuffix("\n")
        writers = [service for service in project.services if _writes_through(service, source)]
        uids = {uid for uid in map(find_uid, writers) if uid is not None and uid != source.stat().st_uid}
        if uids:
            _allow_users(project, source, uids)
        record.unlink()


def _writes_through(service: Service, source: Path) -> bool:
    return any(not mount.read_only and is_same_path(mount.source, source) for mount in service.volumes)


def _allow_users(project: ComposeProject, source: Path, uids: set[int]) -> None:
    try:
        _set_access_list(source, uids)
    except OSError:  # the file system has no access control lists
        log_suppressed_error()
        uid, gid = invoking_user()
        print_warning(
            f"Your nodes run as another user, who cannot write to {relative_to_cwd(source)}."
            f' To run them as you, give them `user: "{uid}:{gid}"` in {project.file.name}.'
        )


def _set_access_list(path: Path, uids: set[int]) -> None:
    """Give these users all that the owner may do with a file or a directory, and with the directory's future content.

    This replaces its access control list; see acl(5). On macOS and Windows, any user of a container can use a mount anyway.

    Raises: OSError.
    """
    if sys.platform != "linux":
        return
    status = os.stat(path)
    owner, group, others = (status.st_mode >> shift & 7 for shift in (6, 3, 0))
    users = [(0x02, owner, uid) for uid in sorted({*uids, status.st_uid})]  # the owner too, for the files of the others
    entries = [(0x01, owner, 0), *users, (0x04, group, 0), (0x10, owner | group, 0), (0x20, others, 0)]  # linux/posix_acl.h
    value = struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)
    os.setxattr(path, "system.posix_acl_access", value)
    if os.path.isdir(path):
        os.setxattr(path, "system.posix_acl_default", value)
