"""The program of a submission is found and can be run, however it was packed."""

import shutil
import subprocess
import tarfile
import zipfile
from functools import partial

import pytest

from votesync_cli.lab.classroom.folders import NotGraded, describe_files, prepare_copy
from votesync_cli.lab.classroom.program import guess_folder, has_program, place_copy


def write_files(folder, names):
    for name in names.split():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(name, "utf-8")
    return folder


def write_zip(path, names):
    path.parent.mkdir(exist_ok=True)
    with zipfile.ZipFile(path, "w") as archive:
        for name in names.split():
            archive.writestr(name, name)
    return path


def prepare(submission, tmp_path, command="python node.py"):
    return prepare_copy(submission, tmp_path / "copy", partial(has_program, command))


@pytest.mark.parametrize(
    ("command", "files", "folder"),
    [
        ("python node.py", "src/node.py report/report.txt", "src"),
        ("python node.py", "lab/node.py lab/old/node.py", "lab"),
        ("python node.py", "python/node.py report/a", "python"),
        ("python node.py", "a/node.py __MACOSX/a/node.py env/pyvenv.cfg env/lib/node.py .idea/node.py", "a"),
        ("python -m lab.node", "src/lab/node.py doc/a", "src"),
        ("python -m lab", "src/lab/__main__.py doc/a", "src"),
        ("PYTHONPATH=src python -m node", "src/node.py doc/a", "."),
        ("java -cp out:lib Node", "out/Node.class doc/a", "."),
        ("java Node.java", "src/main/java/Node.java doc/a", "src/main/java"),
        ("cd src && python node.py", "lab/src/node.py doc/a", "lab"),
        ("sh -c 'gcc node.c && ./a.out'", "c/node.c doc/a", "c"),
    ],
)
def test_the_outermost_folder_with_the_program_is_found(tmp_path, command, files, folder):
    assert prepare(write_files(tmp_path / "al", files), tmp_path, command) == tmp_path / "copy" / folder


@pytest.mark.parametrize(
    ("command", "files", "folder"),
    [
        ("make run", "Makefile scripts/run tests/run.py", "."),
        ("cargo run", "lab/Cargo.toml lab/src/main.rs", "lab"),
        ("go run .", "lab/main.go", "lab"),
        ("go run ./cmd", "report.pdf lab/cmd/main.go", "lab"),
    ],
)
def test_a_command_that_names_no_file_is_tried_inside_the_folder_that_an_archive_adds(tmp_path, command, files, folder):
    assert prepare(write_files(tmp_path / "al", files), tmp_path, command) is None
    assert guess_folder(command, tmp_path / "copy") == tmp_path / "copy" / folder


def test_two_programs_are_named_and_neither_is_chosen(tmp_path):
    with pytest.raises(NotGraded, match="Several folders have the program: final, v1"):
        prepare(write_files(tmp_path / "al", "v1/node.py final/node.py"), tmp_path)


@pytest.mark.parametrize("member", ["node.py", "lab/src/node.py", "lab\\node.py", "../../node.py"])
@pytest.mark.parametrize("is_in_folder", [False, True])
def test_a_zip_is_unpacked_inside_the_copy(tmp_path, member, is_in_folder):
    archive = write_zip(tmp_path / "al" / "Lab 3.ZIP", f"{member} report/a .votesync/state")
    found = prepare(archive.parent if is_in_folder else archive, tmp_path)
    assert list(tmp_path.rglob("node.py")) == [found / "node.py"]
    assert found.is_relative_to(tmp_path / "copy")
    assert not list(tmp_path.rglob(".votesync"))


@pytest.mark.skipif(not hasattr(tarfile, "data_filter"), reason="this Python cannot unpack a tar file safely")
def test_a_tar_file_is_unpacked(tmp_path):
    shutil.make_archive(tmp_path / "al", "gztar", write_files(tmp_path / "files", "src/node.py"))
    assert prepare(tmp_path / "al.tar.gz", tmp_path) == tmp_path / "copy/src"


def test_an_archive_beside_the_program_stays_packed(tmp_path):
    write_zip(tmp_path / "al/old.zip", "node.py")
    assert prepare(write_files(tmp_path / "al", "src/node.py"), tmp_path) == tmp_path / "copy/src"
    assert describe_files(tmp_path / "copy") == "The submission has old.zip, src/node.py."


@pytest.mark.parametrize("name", ["lab.zip", "lab.rar", "lab.tgz"])
def test_an_archive_that_cannot_be_unpacked_is_named(tmp_path, name):
    with pytest.raises(NotGraded, match=f"{name} cannot be unpacked"):
        prepare(write_files(tmp_path / "al", name), tmp_path)


@pytest.mark.parametrize("content", [b"#!/bin/sh\necho ok\n", b"#!/bin/sh\r\necho ok\r\n", b"\xef\xbb\xbf#!/bin/sh\r\necho ok"])
def test_a_script_runs_in_the_copy_and_no_original_is_changed(tmp_path, content):
    script = write_files(tmp_path / "al", "run") / "run"
    script.write_bytes(content)
    script.chmod(0o444)
    script.with_name("link").symlink_to(script)
    assert subprocess.check_output(["./run"], cwd=prepare(script.parent, tmp_path, "./run")) == b"ok\n"
    assert (script.read_bytes(), script.stat().st_mode & 0o777) == (content, 0o444)


def test_a_teachers_file_above_the_submission_is_reached_from_the_copy(tmp_path):
    write_files(tmp_path / "course", "lib.py class/al/node.py")
    submission = tmp_path / "course/class/al"
    found = prepare_copy(submission, place_copy(submission, tmp_path / "scratch"), partial(has_program, "python node.py"))
    assert (found / "../../lib.py").read_text("utf-8") == "lib.py"
