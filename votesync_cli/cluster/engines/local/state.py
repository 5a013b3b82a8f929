"""The local engine's state of a project: one JSON file, which is replaced atomically.

A record is written before its process is started and again right after, with the pids. A crash in between leaves a record
without pids, whose processes are then found by their marker.

Running nodes read their peers' addresses from this file, whichever version has written it (invariant 122).
"""

import errno
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from node_runtime.file_system import is_same_path
from node_runtime.state_paths import LOCAL_STATE_FILE
from votesync_cli.cluster.engines.local.processes import find_log_directory, find_marked_processes, make_marker
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, file_error, translate_os_errors
from votesync_cli.cluster.project.services import Role
from votesync_cli.cluster.project.upgrade import upgrade_process_record
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.advice import format_command, format_retry
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

_FORMAT = 1

PortMap = dict[str, dict[int, int]]  # service -> port in the compose file -> port on 127.0.0.1


@dataclass(frozen=True)
class ServiceRecord:
    """One service as it was started. The field names are keys in `state.json`.

    `spawn` is the nonce in its marker. `own` and `supervisor` are the pids of its main process and its supervisor; both are
    None until it has started. `started_at` is in Unix seconds. `start_period` is how many seconds a node may take to become
    healthy, or None without a healthcheck. `directory` is its working directory; if that is empty, it runs beside its log.
    """

    service: str
    role: Role
    id: int
    config_hash: str
    environment: Mapping[str, str]
    command: tuple[str, ...]
    spawn: str
    started_at: float
    start_period: float | None = None
    user: tuple[int, int] | None = None
    own: int | None = None
    supervisor: int | None = None
    directory: str = ""


@dataclass
class LocalState:
    """The content of the state file. `directory` is where it was written: a copied project does not own the processes."""

    directory: str
    ports: PortMap = field(default_factory=dict)
    records: dict[str, ServiceRecord] = field(default_factory=dict)


class DamagedStateFile(EnvironmentFault):
    """The state file cannot be read. Running processes can still be found by their markers."""


def load_state(directory: Path) -> LocalState:
    """Load the state in this directory. Return an empty state if there is none, or if it was copied from another project.

    Raises: DamagedStateFile, EnvironmentFault.
    """
    file = directory / LOCAL_STATE_FILE
    try:
        state = _from_json(json.loads(os.fsdecode(file.read_bytes())))
    except FileNotFoundError:
        log_suppressed_error()
        return LocalState(str(directory))
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
        raise DamagedStateFile(
            f"The process record {file} is damaged ({error}).",
            f"Run {format_command('down')}, which finds the processes without it, then {format_retry()}.",
        ) from None
    except OSError as error:
        raise file_error(directory, error) from None
    return LocalState(str(directory)) if _is_copied(state, directory) else state


def _is_copied(state: LocalState, directory: Path) -> bool:
    """Return whether the project that wrote a state is known to be elsewhere: in its old place, or where its processes log."""
    if is_same_path(state.directory, directory):
        return False
    if os.path.exists(Path(state.directory).parent.parent):  # the original's `.votesync` remains after `down`
        return True
    for process in find_marked_processes(make_marker(state.directory, "", "")):
        if log_directory := find_log_directory(process.pid):
            return not is_same_path(log_directory, directory)
    return False


def save_state(directory: Path, state: LocalState) -> None:
    """Replace the state file.

    On a full disk, a state that became shorter is written over the old one, since `down` must not need space to free
    some. A crash in that instant leaves a damaged file, which `down` can do without.

    Raises: EnvironmentFault.
    """
    file = directory / LOCAL_STATE_FILE
    temporary = directory / "state.json.new"
    # This runs often, and `indent` and `asdict` are slow.
    text = json.dumps({"format": _FORMAT, **vars(state)}, default=vars, ensure_ascii=False)
    data = os.fsencode(text)  # the bytes of a path are the same in every locale, its characters are not
    with translate_os_errors(directory):
        try:
            temporary.write_bytes(data)
            chown_to_invoking_user(temporary)
            temporary.replace(file)
        except OSError as error:
            with suppress_and_log(OSError):
                temporary.unlink()
            if error.errno not in {errno.ENOSPC, errno.EDQUOT} or len(data) > file.stat().st_size:
                raise
            with file.open("r+b") as out:
                out.write(data)
                out.truncate()
            log_suppressed_error()


def _from_json(data: Any) -> LocalState:
    if data["format"] != _FORMAT:
        raise ValueError(f"its format is {data['format']!r}, not {_FORMAT}")
    ports = {
        service: {int(port): int(mapped) for port, mapped in mapping.items()} for service, mapping in data["ports"].items()
    }
    return LocalState(str(data["directory"]), ports, {name: _record_from_json(row) for name, row in data["records"].items()})


def _record_from_json(row: dict[str, Any]) -> ServiceRecord:
    user = tuple(row["user"]) if row["user"] else None
    return ServiceRecord(**{**upgrade_process_record(row), "command": tuple(row["command"]), "user": user})
