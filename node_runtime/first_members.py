"""Chooses the members that a cluster starts with, if its compose file was resized (invariant 75).

`PEERS` names the first members of the cluster that was resized, because its journals need them. `FRESH_PEERS` names the present
nodes, with which a new cluster has to start, as in a clone of the project. A node without a journal cannot tell from its own
disk whether it joins the old cluster or founds a new one, so the nodes record their choice beside their marker files.
"""

import os
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from node_runtime.disk.state_file import read_initial_members
from node_runtime.disk.storage import OsStorage, disk_errors
from node_runtime.errors import JournalError, SharedFileError
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.layout import STATE_NAME

_RECORD_PREFIX = "first-members"


def choose_first_members(config: NodeConfig) -> NodeConfig:
    """Return the configuration whose `peers` are the first members of the cluster that writes the shared file.

    Raises: SharedFileError if other nodes have started with other members; JournalError, DiskError.
    """
    if config.fresh_peers is None:
        return config
    directory = Path(config.marker_dir)
    with disk_errors(config.marker_dir):
        directory.mkdir(parents=True, exist_ok=True)
        choices = _list_choices(config, replace(config, peers=config.fresh_peers), directory)
        recorded = _read_records(config, directory)  # after the markers, because a node writes its marker after the record
        chosen = next((choice for choice in choices if _name_record(choice) in recorded), choices[0])
        if not recorded:
            (directory / _name_record(chosen)).touch()
        # Of two nodes that record different members at the same time, at least one sees both records.
        if _read_records(config, directory) != {_name_record(chosen)}:
            raise SharedFileError(
                f"the file in {config.shared_dir} belongs to a cluster that started with other nodes than this node's did."
                " To start over, run `votesync up --fresh`."
            )
    return chosen


def list_first_members(data_dir: str) -> frozenset[int]:
    """Return the first members that a journal names. Empty if it names none or cannot be read, which its node reports."""
    try:
        return read_initial_members(OsStorage(), data_dir)
    except OSError, JournalError:
        return frozenset()


def _list_choices(old: NodeConfig, new: NodeConfig, marker_dir: Path) -> list[NodeConfig]:
    """Return the configurations that fit this node's journal. The first one applies unless another one is recorded."""
    if os.path.exists(f"{old.data_dir}/{STATE_NAME}"):
        stored = read_initial_members(OsStorage(), old.data_dir)
        # A journal that has replaced another one does not list its own node.
        fitting = [choice for choice in (old, new) if stored - {old.node} == choice.peers.keys() - {old.node}]
        return sorted(fitting, key=lambda choice: choice.peers.keys() != stored) or [old]
    has_earlier_nodes = any(marker_dir.glob("node_*"))
    return [old, new] if has_earlier_nodes else [new, old]


def _name_record(config: NodeConfig) -> str:
    """Return the name of the empty file that records a choice. It has one bit for each member."""
    return f"{_RECORD_PREFIX}-{config.generation}-{_to_bits(config.peers):x}"


def _to_bits(nodes: Iterable[int]) -> int:
    return sum(1 << node for node in nodes)


def _read_records(config: NodeConfig, directory: Path) -> set[str]:
    return {path.name for path in directory.glob(f"{_RECORD_PREFIX}-{config.generation}-*")}
