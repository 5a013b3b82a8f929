"""A backup ends after every decided round, and continues with another journal if a host fails at any request."""

import itertools
from dataclasses import replace

import pytest

from node_runtime.core.log import ORIGIN
from node_runtime.errors import JournalError
from node_runtime.protocol.config import NodeConfig
from node_runtime.recovery.export import ExportSink, LogExport, find_last_needed_round
from node_runtime.recovery.quorum import Quorum
from node_runtime.recovery.remote_storage import RemoteStorage
from node_runtime.recovery.survivors import LOCAL_DISK, Survivor, inspect_live_journal, locate_journal
from tests.e2e.workspace import Workspace
from tests.support import stopped_cluster


class Collector(ExportSink):
    def __init__(self):
        self.data = bytearray()

    def write_file(self, data):
        self.data += data


@pytest.mark.parametrize(
    ("ends", "needed"),
    [
        pytest.param([(1, 5), (1, 7), (1, 9)], 7, id="only the leader has rounds 8 and 9, so nobody has acknowledged them"),
        pytest.param([(1, 5), (1, 9)], 9, id="a host is down, and its journal may complete the majority for round 9"),
        pytest.param([(1, 9), (2, 6)], 6, id="a new leader has replaced the last rounds of the old leader"),
    ],
)
def test_a_backup_reaches_every_round_that_may_be_decided(ends, needed):
    """Of three journals, `ends` has the term and the index of the last round of each one that can be read."""
    survivors = [
        Survivor(locate_journal(LOCAL_DISK, b"", node, ""), last=replace(ORIGIN, term=term, index=index))
        for node, (term, index) in enumerate(ends)
    ]
    assert find_last_needed_round(survivors, Quorum((0, 1, 2), tuple(range(len(ends)))), []).index == needed


def test_the_problem_of_a_journal_is_whole_and_has_no_advice_even_if_its_path_has_a_full_stop(tmp_path):
    lab = Workspace(tmp_path / "1. try" / "lab")
    lab.directory.mkdir(parents=True, exist_ok=True)
    lab.cli("generate", "--nodes", "1", "--clients", "0")
    stopped_cluster.has_run(lab.project, stopped_cluster.file_with(1))
    data_dir = lab.project.nodes[0].data_dir
    survivor = inspect_live_journal(locate_journal(LOCAL_DISK, b"12345678", 0, str(data_dir)))
    assert survivor.problem == f"{data_dir}/state belongs to another cluster"


def open_failing_host(directory, reads):
    """Return the storage of a host that answers so many reads."""
    counter = itertools.count()

    def read(path, offset, minimum):
        if next(counter) >= reads:
            raise OSError("the host is down")
        with open(path, "rb") as file:
            file.seek(offset)
            return file.read(2 * minimum)

    return RemoteStorage(lambda: {str(path): path.stat().st_size for path in directory.rglob("*")}, read)


def test_another_journal_continues_where_a_host_has_failed(tmp_path):
    output = stopped_cluster.file_with(4000)  # several frames
    lab = Workspace(tmp_path)
    lab.cli("generate", "--nodes", "2", "--clients", "0")
    stopped_cluster.has_run(lab.project, output)
    tag = NodeConfig.from_env(lab.project.nodes[0].environment).cluster_tag
    first, second = (locate_journal(LOCAL_DISK, tag, node.id, str(node.data_dir)) for node in lab.project.nodes)
    reached = set()
    for reads in range(4):
        sink = Collector()
        export = LogExport(inspect_live_journal(second).last, [], sink)
        failing = replace(first, storage=open_failing_host(tmp_path, reads))
        with pytest.raises(JournalError, match="the host is down"):
            export.run([failing])
        reached.add(len(sink.data))
        export.run([failing, second])
        assert sink.data == output
        assert list(export.problems) == [0]
    assert len(reached) > 1, "a host has failed in the middle"
