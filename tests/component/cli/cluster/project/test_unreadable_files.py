"""What a missing or forbidden file counts as. The command goes on, and the debug log has the error."""

from collections import Counter

import pytest

from tests.support.sketches import DATA, MARKERS, become_ordinary_user, make_files, sketch_project
from votesync_cli import debug_log
from votesync_cli.cluster.project import journals, moves, other_mounts, own_records, removal, uploads

pytestmark = pytest.mark.smoke

NODE = f"{DATA}/cluster_sync_1"


@pytest.fixture(autouse=True)
def _debug(monkeypatch):
    monkeypatch.setenv("VOTESYNC_DEBUG", "1")
    monkeypatch.setattr(debug_log, "_error_counts", Counter())  # an error that other tests have repeated is not logged


@pytest.mark.parametrize(
    ("module", "files", "ask", "answer"),
    [
        ("journals", [], lambda lab: journals.is_superseded(lab, 0, b""), False),
        ("journals", [], lambda lab: journals.is_fresh(lab.nodes[0]), True),
        ("journals", [NODE], lambda lab: journals.is_fresh(lab.nodes[0]), False),
        ("journals", [f"{DATA}/members=two"], journals.count_members, 0),
        ("moves", [], lambda lab: moves.is_on_same_mount(lab.output, lab.file), True),
        ("other_mounts", ["compose.yml=["], other_mounts.list_other_mounts, []),
        ("other_mounts", ["compose.yml=services: {db: {volumes: ['named:/db']}}"], other_mounts.list_other_mounts, []),
        ("own_records", [f"{MARKERS}/node_0=replaced\n"], lambda lab: own_records.has_run_own_node(lab.nodes[0]), True),
    ],
)
def test_a_missing_or_invalid_file(tmp_path, capsys, module, files, ask, answer):
    make_files(tmp_path, *files)
    assert ask(sketch_project(tmp_path)) == answer
    assert f"(cluster.project.{module}:" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("module", "of_root", "ask", "answer"),
    [
        ("own_records", f"{NODE}/state", journals.has_votesync_data, False),
        ("removal", NODE, lambda lab: removal.undo_fresh_start(lab, []), False),
    ],
)
def test_a_file_that_only_root_can_read(capsys, module, of_root, ask, answer):
    with become_ordinary_user(f"{NODE}/state=VSST", of_root=[of_root], mode=0o700) as directory:
        assert ask(sketch_project(directory)) == answer
    assert f"(cluster.project.{module}:" in capsys.readouterr().err


def test_a_file_that_cannot_be_linked_is_copied(tmp_path, capsys):
    make_files(tmp_path, "source=new", "target=old")
    uploads.link_or_copy(tmp_path / "source", tmp_path / "target")
    assert (tmp_path / "target").read_text() == "new"
    assert "(cluster.project.uploads:" in capsys.readouterr().err
