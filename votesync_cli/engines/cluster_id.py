"""The identity by which clients tell a project's cluster from others with the same name and addresses.

It is stored with the directory that it was made for. A project that is moved keeps it, and a copy gets a new one.
"""

from __future__ import annotations

import json
import secrets
from pathlib import Path

from votesync_cli.project.path_text import decode_path, encode_path
from votesync_cli.project.project_files import write_file
from votesync_cli.project.services import ComposeProject

_FILE = Path(".votesync", "cluster-id")


def read_cluster_id(project: ComposeProject) -> str | None:
    """Return the project's identity. None if it has none yet, or only that of the project that it was copied from."""
    path = project.directory / _FILE
    try:
        stored = json.loads(path.read_bytes())
        original = Path(decode_path(stored["directory"])) / _FILE
        is_copy = original.exists() and not original.samefile(path)
        return None if is_copy else str(stored["id"])
    except (OSError, ValueError, KeyError, TypeError, AttributeError):  # clients and nodes also work without one
        return None


def record_cluster_id(project: ComposeProject) -> None:
    """Give the project an identity if it has none, and record its present directory.

    Raises: EnvironmentFault.
    """
    path = project.directory / _FILE
    cluster_id = read_cluster_id(project)
    directory = encode_path(project.directory.resolve())
    text = json.dumps({"id": cluster_id or secrets.token_hex(8), "directory": directory}) + "\n"
    if cluster_id is None or path.read_bytes() != text.encode():  # a full disk does not stop an `up` that has nothing to do
        write_file(path, text)


def cluster_id_variables(project: ComposeProject) -> dict[str, str]:
    """Return what an engine adds to a node's environment. It is not in the compose file, which people copy."""
    cluster_id = read_cluster_id(project)
    return {} if cluster_id is None else {"CLUSTER_ID": cluster_id}
