"""What `up` and `status` say about the bytes that a repair has kept."""

import pytest

from tests.support.projects import generated
from tests.support.stopped_cluster import file_with
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.kept_files import describe_kept_files

FILE = file_with(20_000)
START = FILE.index(b"Container", 1_000_000)
PART = FILE[START : FILE.index(b"Container", START + 1000)]


def describe(directory, kept, name=f"output-kept-{START}-0123456789ab.txt"):
    project = generated(directory)
    project.shared_dir.mkdir()
    project.output.write_bytes(FILE)
    (project.shared_dir / name).write_bytes(kept)
    note = str(describe_kept_files(project))
    assert name in note
    return note


@pytest.mark.parametrize(
    "kept",
    [PART[130:-70], b"".join(sorted(PART.splitlines(keepends=True))), PART.replace(b"\n", b"\r\n")],
    ids=["moved by a deletion", "sorted", "CRLF"],
)
def test_kept_lines_that_are_all_in_the_file_can_be_deleted(tmp_path, kept):
    assert "Every line of that is in the file" in describe(tmp_path, kept)


def test_an_edited_line_is_quoted_without_its_control_characters(tmp_path):
    note = describe(tmp_path, PART.replace(b"client", b"\x1b[2Jmy edit", 1))
    assert "in one line: 'Mensagem: \\x1b[2Jmy edit writer" in note
    assert "delete it" not in note


@pytest.mark.parametrize(
    "kept",
    [PART.replace(b"writer", b"earlier"), PART * 2, PART + PART.splitlines()[1][:-1] + b"\n"],
    ids=["other messages", "the same text twice", "the beginning of another message"],
)
def test_nobody_is_told_to_delete_a_message_that_the_file_lacks(tmp_path, kept):
    note = describe(tmp_path, kept)
    assert "only copy" in note
    assert "delete it" not in note


def test_a_file_that_no_node_writes_proves_nothing(tmp_path):
    project = generated(tmp_path, copies=True)
    project.output.parent.mkdir(parents=True)
    project.output.touch()
    for name in ("output.txt", "output-kept-0-0123456789ab.txt"):
        (project.shared_dir / name).write_bytes(PART)
    assert "only copy" in str(describe_kept_files(project))


def test_nothing_is_claimed_about_a_file_that_was_not_compared(tmp_path):
    note = describe(tmp_path, PART, "output-kept-renamed.txt")
    assert "was not compared" in note
    assert "lost" not in note
    assert "delete it" not in note


@pytest.mark.parametrize(
    ("name", "kept", "line"),
    [
        ("0-a", b"edit\n", "note: shared_data/output-kept-* has 1 line that the file no longer has."),
        ("0-a", b"message\n", "note: You can delete shared_data/output-kept-*: the file has those lines."),
        ("renamed", b"message\n", "warning: shared_data/output-kept-* may have the only copy of messages."),
    ],
    ids=["an edit", "nothing new", "not compared"],
)
def test_a_terminal_gets_one_line_and_nobody_is_told_that_the_file_is_repaired(tmp_path, monkeypatch, name, kept, line):
    monkeypatch.chdir(tmp_path)
    project = generated(tmp_path)
    project.shared_dir.mkdir()
    project.output.write_bytes(b"message\nappended by hand\n")
    (project.shared_dir / f"output-kept-{name}.txt").write_bytes(kept)
    assert str(describe_kept_files(project, is_brief=True)) == line
    assert "repaired" not in str(describe_kept_files(project))


def test_a_fresh_start_moves_kept_files_aside_with_their_log(tmp_path):
    describe(tmp_path, PART)
    project = generated(tmp_path)
    removal.start_fresh(project, removal.plan_fresh_start(project))
    assert describe_kept_files(project) is None
    assert [path.read_bytes() for path in project.state_dir.rglob("output-kept-*")] == [PART]
