"""Writes what the nodes of a project leave behind, with real journals, without running them."""

import tempfile
from dataclasses import replace
from pathlib import Path

from node_runtime.protocol.blocks import SEPARATOR, native_block
from node_runtime.protocol.config import NodeConfig
from node_runtime.recovery.old_file import OldFile
from node_runtime.recovery.rebuild import NewNode, rebuild
from node_runtime.recovery.survivors import LOCAL_DISK
from votesync_cli.cluster.project import journals


def file_with(count):
    """Return a file of `count` rounds with one message each."""
    return b"".join(native_block(0, "writer", number, f"message {number}") + SEPARATOR for number in range(1, count + 1))


OUTPUT = file_with(3)


def has_run(project, content=OUTPUT):
    """Write journals, marker files and outputs that have the messages of `content`."""
    segment_bytes = max(65536, 8 * len(content))  # one small segment, since tests copy and read all of it
    nodes = []
    for node in project.nodes:
        node.data_dir.mkdir(parents=True, exist_ok=True)
        config = NodeConfig.from_env({"SEGMENT_BYTES": str(segment_bytes), **node.environment})
        nodes.append(NewNode(LOCAL_DISK, replace(config, data_dir=str(node.data_dir))))
    for output in project.outputs.values():
        output.parent.mkdir(parents=True, exist_ok=True)
        output.write_bytes(content)
    with tempfile.TemporaryDirectory() as scratch:
        files = [OldFile(LOCAL_DISK, str(project.output), len(content))]
        rebuilt = rebuild([], files, nodes, LOCAL_DISK, str(Path(scratch, "output.txt")))
    journals.mark_recovered(project, {node.name: rebuilt.identities[node.id].hex() for node in project.nodes})
    journals.record_member_count(project)
