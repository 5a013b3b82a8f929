"""Verifies a file against the history that a client has written."""

from pathlib import Path

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.verdict import CheckedFile


def verified(directory: Path, blocks: list[bytes]) -> CheckedFile:
    """What `verify` says about these blocks by the history in the directory."""
    output = directory / "output.txt"
    output.write_bytes(b"".join(blocks) + SEPARATOR)
    return check(output, Evidence(read_histories(directory.glob("*.jsonl"))))
