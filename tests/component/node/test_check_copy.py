"""The check of a copy before a compaction needs little memory, however long a hashed range is."""

import hashlib
import tracemalloc
from contextlib import closing
from dataclasses import replace

from node_runtime.checkpoints.fetching import Fetcher
from node_runtime.checkpoints.task import CHUNK_BYTES, TaskContext
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.log import ORIGIN
from node_runtime.disk.storage import OsStorage
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.config import NodeConfig
from node_runtime.startup import open_node


def test_check_copy_reads_the_file_in_pieces(tmp_path):
    directories = {"DATA_DIR": str(tmp_path / "data"), "SHARED_DIR": str(tmp_path), "MARKS_DIR": str(tmp_path / "marks")}
    settings = {"ID": "0", "PORT": "1", "CLUSTER_PORT": "2", "PEERS": "0=127.0.0.1:2", "FILE": "copies"}
    core, journal, file = open_node(NodeConfig.from_env(settings | directories), OsStorage(), lambda: 0)
    data = b"x" * (16 * CHUNK_BYTES)
    (tmp_path / "output.txt").write_bytes(data)
    last = replace(ORIGIN, index=1, end=len(data))
    checkpoint = Checkpoint(ORIGIN, (), b"").followed_by(last, [], hashlib.sha256(data).digest())
    reports = []
    context = TaskContext(core.state, journal, file, reports.append, lambda *_: None, reports.append)

    def check():
        reports.append((yield from Fetcher(context, Transfers(context)).check_copy(checkpoint)))

    with closing(journal), closing(file):
        tracemalloc.start()
        try:
            list(check())
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert reports == [True]
    assert CHUNK_BYTES <= peak < 4 * CHUNK_BYTES
