"""Creates the mounts through which a user's nodes write their file, and gives access to the users of those nodes alone.

A mount has to exist before the images are built, but only the images tell as which users the nodes run. So a new mount is
recorded until its users have access. A mount that the user has created is never changed.
"""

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
from votesync_cli.output.progress import print_warning
from votesync_cli.support.debug_log import log_suppressed_error

# From linux/posix_acl.h and linux/posix_acl_xattr.h
_ACCESS_LISTS = "system.posix_acl_access", "system.posix_acl_default"
_VERSION = struct.pack("<I", 2)
_ENTRY = struct.Struct("<HHI")  # tag, rights, id
_OWNER, _USER, _GROUP, _MASK, _OTHERS = 0x01, 0x02, 0x04, 0x10, 0x20
_NO_ID = 0xFFFFFFFF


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
        _extend_access_lists(source, uids)
    except OSError:  # the file system has no access control lists
        log_suppressed_error()
        uid, gid = invoking_user()
        print_warning(
            f"Your nodes run as another user, who cannot write to {relative_to_cwd(source)}."
            f' To run them as you, give them `user: "{uid}:{gid}"` in {project.file.name}.'
        )


def _extend_access_lists(path: Path, uids: set[int]) -> None:
    """Give these users all that the owner may do with a file or a directory, and with the directory's future content.

    Everybody else keeps what they may do; see acl(5). On macOS and Windows, any user of a container can use a mount anyway.

    Raises: OSError.
    """
    if sys.platform != "linux":
        return
    status = os.stat(path)
    owner, group, others = (status.st_mode >> shift & 7 for shift in (6, 3, 0))
    existing = os.listxattr(path)
    for name in _ACCESS_LISTS if os.path.isdir(path) else _ACCESS_LISTS[:1]:
        entries = {(_OWNER, _NO_ID): owner, (_GROUP, _NO_ID): group, (_OTHERS, _NO_ID): others}
        if name in existing:
            entries = {(tag, who): rights for tag, rights, who in _ENTRY.iter_unpack(os.getxattr(path, name)[len(_VERSION) :])}
        # The mask limits all but the owner and the others. It is about to be widened, so those entries take over its limit.
        mask = entries.pop((_MASK, _NO_ID), entries[_GROUP, _NO_ID])
        entries = {key: rights if key[0] in {_OWNER, _OTHERS} else rights & mask for key, rights in entries.items()}
        entries |= {(_USER, uid): owner for uid in {*uids, status.st_uid}}  # the owner too, for the files of the others
        entries[_MASK, _NO_ID] = owner | mask
        packed = (_ENTRY.pack(tag, rights, who) for (tag, who), rights in sorted(entries.items()))
        os.setxattr(path, name, _VERSION + b"".join(packed))
