"""The program of a submission is found and can be run, however it was packed."""

import shutil
import subprocess
import zipfile

import pytest

from votesync_cli.grading.classroom.folders import NotGraded, describe_files, prepare_copy
from votesync_cli.grading.classroom.program import run_program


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


def prepare(submission, tmp_path, program="node.py"):
    return prepare_copy(submission, tmp_path / "copy", lambda folder: (folder / program).is_file())


def find_graded_folder(submission, command, run=lambda folder: []):
    """Return the folder that gets the mark. `run` returns the errors of a start in a folder."""
    places = []

    def try_folder(scratch, folder, place):
        places.append(place.as_posix())
        return run(folder)

    run_program(submission, command, try_folder)
    return places[-1]


def start_node(folder):
    return [] if (folder / "node.py").exists() else ["can't open file 'node.py': No such file or directory"]


@pytest.mark.parametrize(
    ("command", "files", "folder"),
    [
        pytest.param("python node.py", "src/node.py report/report.txt", "src", id="the source is beside the report"),
        pytest.param("python node.py", "lab/node.py lab/old/node.py", "lab", id="an old version is below the program"),
        pytest.param("python node.py", "python/node.py report/a", "python", id="a folder is named like the interpreter"),
        pytest.param(
            "python node.py",
            "a/node.py __MACOSX/a/node.py env/pyvenv.cfg env/lib/node.py .idea/node.py",
            "a",
            id="macOS, an editor and a virtual environment have added copies",
        ),
        pytest.param("python -m lab.node", "src/lab/node.py doc/a", "src", id="the command names a module"),
        pytest.param("python -m lab", "src/lab/__main__.py doc/a", "src", id="the command names a package"),
        pytest.param("PYTHONPATH=src python -m node", "src/node.py doc/a", ".", id="the command sets the path of the modules"),
        pytest.param("java -cp out:lib Node", "out/Node.class doc/a", ".", id="the command sets the class path"),
        pytest.param("java Node.java", "src/main/java/Node.java doc/a", "src/main/java", id="the source is in Maven's folders"),
        pytest.param("cd src && python node.py", "lab/src/node.py doc/a", "lab", id="the command changes the directory"),
        pytest.param("sh -c 'gcc node.c && ./a.out'", "c/node.c doc/a", "c", id="the command compiles the source"),
        pytest.param(
            "sh -c 'gcc node.c && ./a.out'",
            "node.c old/node.c old/a.out",
            ".",
            id="only an old version has the compiled program",
        ),
        pytest.param("make run", "Makefile scripts/run tests/run.py", ".", id="scripts are named like the target of make"),
        pytest.param("make run", "src/makefile src/node.py report/a", "src", id="the makefile is in lower case"),
        pytest.param("make -f /course/Makefile", "node.c report/Makefile", ".", id="the Makefile is the teacher's"),
        pytest.param("cargo run", "lab/Cargo.toml lab/src/main.rs", "lab", id="cargo reads its build file"),
        pytest.param("go run ./cmd", "report.pdf lab/cmd/main.go", "lab", id="the command names a Go package"),
        pytest.param("/course/start", "src/node.py report.rar", ".", id="the teacher's script names no file"),
    ],
)
def test_the_outermost_folder_with_the_program_is_found(tmp_path, command, files, folder):
    assert find_graded_folder(write_files(tmp_path / "al", files), command) == folder


@pytest.mark.parametrize(
    ("command", "files", "folder"),
    [
        pytest.param(
            "sh -c 'cat requirements.txt; python node.py'",
            "requirements.txt src/node.py doc/a",
            "src",
            id="the requirements are above the source",
        ),
        pytest.param("python node.py a.ini", "a.ini src/a.ini src/node.py", "src", id="the settings are in two folders"),
        pytest.param("python node.py", "Node.py starter/node.py", ".", id="a student on Windows has capitalized the name"),
        pytest.param("/course/start", "report.pdf lab/node.py", "lab", id="the teacher's script starts only in the subfolder"),
    ],
)
def test_the_folder_in_which_the_node_starts_gets_the_mark(tmp_path, command, files, folder):
    assert find_graded_folder(write_files(tmp_path / "al", files), command, start_node) == folder


@pytest.mark.parametrize(
    "command",
    ["make run", "/course/start", "python node.py a.ini"],
    ids=["a build tool", "the teacher's script", "settings beside the archive"],
)
def test_any_command_reaches_the_program_in_an_archive(tmp_path, command):
    write_zip(tmp_path / "al/lab.zip", "Makefile node.py")
    assert find_graded_folder(write_files(tmp_path / "al", "a.ini a.rar"), command, start_node) == "lab.zip-unpacked"


@pytest.mark.parametrize(
    ("command", "files", "error"),
    [
        pytest.param("make run", "Makefile node.py tests/a report.rar", "exited", id="the only Makefile fails"),
        pytest.param("python node.py", "node.py old/node.py", "exited", id="the program fails, and an old version is below it"),
        pytest.param("python node.py", ".DS_Store", "node.py: No such file", id="nothing was handed in"),
        pytest.param(
            "/course/start", "node.py tests/a", 'File "/app/node.py", line 1', id="a traceback names the student's file"
        ),
        pytest.param(
            "gcc node.c && ./a.out",
            "node.c old/node.c old/a.out",
            "node.c:1: error",
            id="the compiler names the student's file",
        ),
    ],
)
def test_a_program_that_fails_by_itself_gets_its_mark(tmp_path, command, files, error):
    assert find_graded_folder(write_files(tmp_path / "al", files), command, lambda folder: [error]) == "."


@pytest.mark.parametrize(
    ("command", "files", "error"),
    [
        pytest.param(
            "python node.py a.ini", "a.ini src/node.py", "exited", id="the settings and the program are in different folders"
        ),
        pytest.param("python node.py a.ini", "a.ini main.py", "node.py: No such file", id="the program has another name"),
        pytest.param("python src/node.py", "node.py", "src/node.py: No such file", id="the required folder is missing"),
        pytest.param("/course/start", "a/node.py b/node.py", "exited", id="two folders may have the program"),
    ],
)
def test_a_failure_that_the_packing_may_have_caused_gets_no_mark(tmp_path, command, files, error):
    with pytest.raises(NotGraded, match=f"The submission has {files.replace(' ', ', ')}.\n{error}"):
        find_graded_folder(write_files(tmp_path / "al", files), command, lambda folder: [error])


def test_two_programs_are_named_and_neither_is_chosen(tmp_path):
    with pytest.raises(NotGraded, match="Several folders have the program: final, v1"):
        prepare(write_files(tmp_path / "al", "v1/node.py final/node.py"), tmp_path)


@pytest.mark.parametrize(
    "member",
    ["node.py", "lab/src/node.py", "lab\\node.py", "../../node.py"],
    ids=["at the top", "in a subfolder", "packed by PowerShell", "packed from a folder below"],
)
@pytest.mark.parametrize("is_in_folder", [False, True], ids=["as the submission", "in the student's folder"])
def test_a_zip_is_unpacked_inside_the_copy(tmp_path, member, is_in_folder):
    archive = write_zip(tmp_path / "al" / "Lab 3.ZIP", f"{member} report/a .votesync/state")
    found = prepare(archive.parent if is_in_folder else archive, tmp_path)
    assert list(tmp_path.rglob("node.py")) == [found / "node.py"]
    assert found.is_relative_to(tmp_path / "copy")
    assert not list(tmp_path.rglob(".votesync"))


def test_a_tar_file_is_unpacked_without_its_links_to_the_students_machine(tmp_path):
    files = write_files(tmp_path / "files", "src/node.py")
    (files / "python3").symlink_to("/usr/bin/python3")
    shutil.make_archive(tmp_path / "al", "gztar", files)
    assert prepare(tmp_path / "al.tar.gz", tmp_path) == tmp_path / "copy/src"
    assert not (tmp_path / "copy/python3").is_symlink()


def test_an_archive_beside_the_program_stays_packed(tmp_path):
    write_zip(tmp_path / "al/old.zip", "node.py")
    assert prepare(write_files(tmp_path / "al", "src/node.py"), tmp_path) == tmp_path / "copy/src"
    assert describe_files(tmp_path / "copy") == "The submission has old.zip, src/node.py."


@pytest.mark.parametrize(
    "name", ["lab.zip", "lab.rar", "lab.tgz"], ids=["a text named zip", "an unsupported format", "a text named tgz"]
)
def test_an_archive_that_cannot_be_unpacked_is_named(tmp_path, name):
    with pytest.raises(NotGraded, match=f"{name} cannot be unpacked"):
        prepare(write_files(tmp_path / "al", name), tmp_path)


@pytest.mark.parametrize(
    "content",
    [b"#!/bin/sh\necho ok\n", b"#!/bin/sh\r\necho ok\r\n", b"\xef\xbb\xbf#!/bin/sh\r\necho ok"],
    ids=["without its executable bit", "with CRLF", "with a byte order mark"],
)
def test_a_script_runs_in_the_copy_and_no_original_is_changed(tmp_path, content):
    script = write_files(tmp_path / "al", "run") / "run"
    script.write_bytes(content)
    script.chmod(0o444)
    script.with_name("link").symlink_to(script)
    assert subprocess.check_output(["./run"], cwd=prepare(script.parent, tmp_path, "./run")) == b"ok\n"
    assert script.read_bytes() == content
    assert script.stat().st_mode & 0o777 == 0o444


def test_a_teachers_file_above_the_submission_is_reached_from_the_copy(tmp_path):
    write_files(tmp_path / "course", "lib.py class/al/node.py")
    texts = []

    def read_library(folder):
        texts.append((folder / "../../lib.py").read_text("utf-8"))
        return []

    find_graded_folder(tmp_path / "course/class/al", "python node.py", read_library)
    assert texts == ["lib.py"]
