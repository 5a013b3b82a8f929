"""Whether the copy of a swarm's file on this machine can be taken for the cluster's file."""

import pytest

from tests.support.memory_engine import MemorySwarm
from tests.support.sketches import FILE, make_files, sketch_project
from votesync_cli.errors import EnvironmentFault
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.stale_copy import HostsFile, check_hosts_file, compare_with_hosts

UNCONFIRMED = HostsFile(is_copy_unconfirmed=True)


class Hosts(MemorySwarm):
    """Hosts that send their file two bytes at a time. Without `content`, they do not answer."""

    def __init__(self, content):
        super().__init__(has_journals=True)
        self.content = content

    def measure_remote_output(self, project):
        if self.content is None:
            raise EnvironmentFault("The manager is off.", "")
        return len(self.content)

    def read_remote_output(self, project, offset, wait_seconds):
        assert 0 <= offset < len(self.content)
        return self.content[offset : offset + 2]


@pytest.fixture
def project(tmp_path):
    make_files(tmp_path, f"{FILE}=abcde")
    return sketch_project(tmp_path)


@pytest.mark.parametrize(
    ("content", "result"),
    [
        pytest.param(b"abcde", HostsFile(5), id="the hosts have the same file"),
        pytest.param(b"abcdefg", HostsFile(7), id="the hosts have written more"),
        pytest.param(b"abc", HostsFile(3, is_copy_unconfirmed=True), id="only a node that lags behind answers"),
        pytest.param(None, UNCONFIRMED, id="the manager is off"),
        pytest.param(b"abcdxf", HostsFile(6, is_other_log=True), id="the cluster was restored, and has written other messages"),
    ],
)
def test_the_copy_abcde_is_confirmed_by_a_file_that_begins_with_it(project, content, result):
    assert compare_with_hosts(project, lambda: Hosts(content)) == result


@pytest.mark.parametrize(
    ("content", "warning"),
    [
        pytest.param(
            b"abc", "has 5 bytes, but the nodes that answered have only 3.", id="only a node that lags behind answers"
        ),
        pytest.param(None, "only what was copied to this machine. The manager is off.", id="the manager is off"),
        pytest.param(b"x", "Was the cluster restored?", id="the hosts have another log"),
    ],
)
def test_a_warning_says_why_the_copy_is_not_confirmed(project, capsys, content, warning):
    compare_with_hosts(project, lambda: Hosts(content))
    assert warning in " ".join(capsys.readouterr().err.split())


def test_after_down_the_hosts_may_have_more(project):
    assert compare_with_hosts(project, lambda: MemorySwarm(has_journals=True)) == UNCONFIRMED


def test_after_down_with_volumes_the_copy_is_all_that_is_left(project):
    assert compare_with_hosts(project, MemorySwarm) == HostsFile()


def test_a_copy_is_stale_if_fewer_bytes_were_fetched_than_the_hosts_have():
    assert HostsFile(7).check_copy(5) is True
    assert HostsFile(7).check_copy(7) is False


def test_a_forgotten_name_of_the_swarms_project_is_pointed_out(tmp_path, capsys):
    make_files(tmp_path, ".votesync/engine-other=swarm")
    assert check_hosts_file(GlobalOptions(), sketch_project(tmp_path, copies=True)) == UNCONFIRMED
    assert "add -p other." in capsys.readouterr().err


def test_a_chosen_engine_counts_although_the_project_ran_on_a_swarm(tmp_path):
    make_files(tmp_path, ".votesync/swarm/", ".votesync/last-engine-lab=swarm")
    assert check_hosts_file(GlobalOptions(engine="local"), sketch_project(tmp_path)) == HostsFile()
