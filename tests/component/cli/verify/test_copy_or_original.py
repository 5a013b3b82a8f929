"""`verify` accepts other line ends in a copy, but not in the file of the nodes, where it first waits for the end of a round."""

import pytest

from node_runtime.protocol.layout import MARKER_DIR
from tests.support.cli import votesync
from tests.support.rules import list_failed_rules
from tests.support.verify_builders import file_of, good_rounds, write_output

ROUNDS = good_rounds(10)


@pytest.fixture
def project(tmp_path):
    """The directory of a project that has a file with CRLF, and no cluster."""
    directory = tmp_path / "my lab"
    (directory / "shared_data" / MARKER_DIR).mkdir(parents=True)
    votesync(directory, "generate", "--nodes", "3")
    write_output(directory / "shared_data", file_of(ROUNDS).replace(b"\n", b"\r\n"))
    return directory


@pytest.mark.parametrize("name", ["copy.txt", "output.txt", "shared_data/copy.txt", "shared_data/old/output.txt"])
def test_any_path_that_the_nodes_do_not_write_is_a_copy(project, name):
    (project / name).parent.mkdir(exist_ok=True)
    (project / name).write_bytes((project / "shared_data/output.txt").read_bytes())
    assert "This copy has Windows line ends" in votesync(project, "verify", name).stdout
    assert "This copy has Windows line ends" in votesync(project.parent, "verify", str(project / name)).stdout


def test_the_path_that_the_nodes_write_is_checked_byte_for_byte_from_any_directory(project):
    for directory, path in ((project, "shared_data/output.txt"), (project.parent, "my lab/shared_data/output.txt")):
        assert "framing" in list_failed_rules(votesync(directory, "verify", path, "--engine", "local", code=1).stdout)
