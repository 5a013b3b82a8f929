"""`down -v` saves the acknowledged messages that the file lacks, before it deletes the journals."""

import errno
import io
import os

import pytest

from tests.support.four_nodes import delete_journals, make_four_nodes
from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import (
    change_service,
)
from tests.support.stopped_cluster import OUTPUT
from votesync_cli.errors import EnvironmentFault
from votesync_cli.operations.remove import remove_cluster
from votesync_cli.operations.unwritten import _FileWriter, save_unwritten_messages

pytestmark = pytest.mark.smoke


@pytest.fixture
def lab(tmp_path):
    return make_four_nodes(tmp_path / "lab")


def test_a_deleted_file_is_written_again_from_three_of_four_journals(lab):
    delete_journals(lab, 0)
    lab.output.unlink()
    remove_cluster(MemoryEngine(), lab, volumes=True)
    assert [path.read_bytes() for path in lab.shared_dir.glob("output*")] == [OUTPUT]


def test_the_file_is_completed_but_not_a_hard_link_to_it(lab, tmp_path):
    lab.output.write_bytes(OUTPUT[:-5])
    os.link(lab.output, tmp_path / "backup")
    save_unwritten_messages(MemoryEngine(), lab)
    assert lab.output.read_bytes() == OUTPUT
    assert (tmp_path / "backup").read_bytes() == OUTPUT[:-5]


def test_the_user_is_told_how_much_was_added(lab, progress):
    lab.output.write_bytes(OUTPUT[:-5])
    save_unwritten_messages(MemoryEngine(), lab)
    assert progress[0].startswith("Added 5 bytes to ")


def test_messages_that_do_not_fit_on_the_disk_prevent_the_removal_of_the_journals(lab, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    lab.output.write_bytes(OUTPUT[:-5])
    monkeypatch.setattr(_FileWriter, "write_file", fail)
    with pytest.raises(EnvironmentFault, match="The journals were kept"):
        save_unwritten_messages(MemoryEngine(), lab)


def test_nothing_is_said_about_a_complete_file(lab, progress):
    save_unwritten_messages(MemoryEngine(), lab)
    assert progress == []


def test_a_node_without_a_mounted_journal_gets_a_warning(lab, capsys):
    save_unwritten_messages(MemoryEngine(), change_service(lab, 1, volumes=()))
    assert "may have had messages that the file lacks" in capsys.readouterr().err


def test_a_node_with_an_invalid_id_gets_a_warning(lab, capsys):
    save_unwritten_messages(MemoryEngine(), change_service(lab, 1, environment={"ID": "x"}))
    assert "may have had messages that the file lacks" in capsys.readouterr().err


def test_no_byte_after_the_acknowledged_ones_is_saved():
    stream = io.BytesIO()
    writer = _FileWriter(stream, size=len(b"acknowledged"))
    writer.write_file(0, b"acknowledged, proposed")
    writer.write_file(22, b", and also proposed")
    assert stream.getvalue() == b"acknowledged"
