"""Whether the copy of a swarm's file on this machine can be taken for the cluster's file."""

import pytest

from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import FILE, make_files, sketch_project
from votesync_cli.errors import EnvironmentFault
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.stale_copy import HostsFile, check_hosts_file, compare_with_hosts

UNCONFIRMED = HostsFile(is_copy_unconfirmed=True)


class Hosts(MemoryEngine):
    """Hosts that send their file two bytes at a time. Without `content`, they do not answer."""

    def __init__(self, content):
        super().__init__()
        self.content = content

    def measure_remote_output(self, project):
        if self.content is None:
            raise EnvironmentFault("The manager is off.", "")
        return len(self.content)

    def read_remote_output(self, project, offset, wait_seconds):
        assert 0 <= offset < len(self.content)
        return self.content[offset : offset + 2]


@pytest.mark.parametrize(
    ("content", "result", "warning"),
    [
        (b"abcde", HostsFile(5), ""),
        (b"abcdefg", HostsFile(7), ""),
        (b"abc", HostsFile(3, is_copy_unconfirmed=True), "has 5 bytes, but the nodes that answered have only 3."),
        (b"", UNCONFIRMED, "have only 0."),
        (None, UNCONFIRMED, "only what was copied to this machine. The manager is off."),
        (b"x", HostsFile(1, is_other_log=True), "Was the cluster restored?"),
        (b"abcdxf", HostsFile(6, is_other_log=True), "Was the cluster restored?"),
    ],
)
def test_the_copy_abcde_is_confirmed_by_a_file_that_begins_with_it(tmp_path, capsys, content, result, warning):
    make_files(tmp_path, f"{FILE}=abcde")
    assert compare_with_hosts(sketch_project(tmp_path), lambda: Hosts(content)) == result
    said = " ".join(capsys.readouterr().err.split())
    assert warning in said if warning else not said


@pytest.mark.parametrize(
    ("option", "other_engine", "result"),
    [
        ("auto", "swarm", UNCONFIRMED),
        ("auto", "docker", HostsFile()),
        ("local", "swarm", HostsFile()),
    ],
)
def test_the_copy_may_be_of_a_cluster_with_another_name(tmp_path, capsys, option, other_engine, result):
    make_files(tmp_path, f".votesync/engine-other={other_engine}")
    assert check_hosts_file(GlobalOptions(engine=option), sketch_project(tmp_path, copies=True)) == result
    assert ("add -p other." in capsys.readouterr().err) == result.is_copy_unconfirmed


def test_a_chosen_engine_counts_although_the_project_ran_on_a_swarm(tmp_path):
    make_files(tmp_path, ".votesync/swarm/", ".votesync/last-engine-lab=swarm")
    assert check_hosts_file(GlobalOptions(engine="local"), sketch_project(tmp_path)) == HostsFile()
