"""Decides what the nodes of a project or of a recorded run are.

The decision is made once, when the project or the run is loaded. Callers ask for the fact that they need, such as
`project.node_kind.is_built_in`. No other module looks at a command to find out whose program it runs.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Any, get_args

from votesync_cli.cluster.project.node_source import PACKAGE
from votesync_cli.cluster.project.own_records import has_run_own_node
from votesync_cli.cluster.project.services import BUILT_IN, IMAGE_REPOSITORY, NodeKind, Role, Service
from votesync_cli.cluster.project.spec import LINKS_SERVICE

LINKED = NodeKind("linked", has_links=True)
EDITED = NodeKind("edited")
HAND_WRITTEN = NodeKind("hand-written", is_hand_written=True, default_protocol="")
WITHOUT_PEERS = replace(HAND_WRITTEN, name="without-peers", has_assumed_roles=True)
_BY_NAME = {kind.name: kind for kind in (BUILT_IN, LINKED, EDITED, HAND_WRITTEN, WITHOUT_PEERS)}

# Files of a recorded run that only nodes of the user's have.
LINKS_LOG = f"{LINKS_SERVICE}.log"
PRINTED_FILE = "printed.jsonl"


def decide_node_kind(services: Sequence[Service], settings: Mapping[str, Any], state_dir: Path) -> NodeKind:
    """Return the kind of the nodes among the services of a compose file. `settings` is its `x-votesync`."""
    if any(service.role == "links" for service in services):
        return LINKED
    is_generated = "nodes" in settings
    if is_generated and names_custom_node(settings):  # somebody has taken the service `links` out
        return EDITED
    nodes = [service for service in services if service.role == "node"]
    if not nodes or any(_is_built_in(node, state_dir) for node in nodes if not node.has_assumed_role):
        return BUILT_IN
    if is_generated:
        return EDITED
    return WITHOUT_PEERS if any(node.has_assumed_role for node in nodes) else HAND_WRITTEN


def _is_built_in(node: Service, state_dir: Path) -> bool:
    """Return whether the file says that a node is votesync's, or the node has recorded that it is."""
    if names_runtime(node.command):
        return True
    if not node.command and node.image.startswith(f"{IMAGE_REPOSITORY}:"):
        return True
    certificate = node.host_path(node.environment.get("TLS_CERT", ""))
    if certificate is not None and certificate.is_relative_to(state_dir):
        return True
    return node.environment.get("FILE") == "copies" or has_run_own_node(node)


def names_custom_node(settings: Mapping[str, Any]) -> bool:
    """Return whether the settings of a generated file have `--node` or `--node-image`."""
    return bool(settings.get("node") or settings.get("node_image"))


def read_recorded_kind(name: str, file_names: Collection[str]) -> NodeKind:
    """Return the kind with the `name` that a run has stored. Without one, as for loose files, the `file_names` decide."""
    return _BY_NAME.get(name) or infer_kind_from_files(file_names)


def infer_kind_from_files(file_names: Collection[str]) -> NodeKind:
    """Return the kind of the nodes that have left logs with these names."""
    if LINKS_LOG in file_names:
        return LINKED
    return HAND_WRITTEN if PRINTED_FILE in file_names else BUILT_IN


def names_runtime(command: Sequence[str]) -> bool:
    """Return whether a command runs one of votesync's programs, directly or in a line for a shell."""
    return any(PACKAGE in word.split() for word in command)


def is_runtime_command(command: Sequence[str]) -> bool:
    """Return whether a command is `python -m node_runtime` with its arguments, and has no other program around it."""
    return list(command[1:3]) == ["-m", PACKAGE]


def role_of_command(command: Sequence[str]) -> Role | None:
    """Return the role of the program of votesync that a command runs without a shell, if there is one."""
    return next((role for role in get_args(Role) if (PACKAGE, role) in pairwise(command)), None)
