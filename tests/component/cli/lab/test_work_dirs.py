"""The copy of the user's folder in which a graded node runs."""

import os
from pathlib import PurePosixPath

import pytest

from votesync_cli.lab import work_dirs

ORIGINAL = PurePosixPath("/original")


@pytest.fixture
def folder(tmp_path):
    for name in "lab/node.py", "lab/src/a.py", "lab/env/pyvenv.cfg", "lab/.votesync/key", "lib/shared.py":
        (tmp_path / "course" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "course" / name).write_text(name, "utf-8")
    return tmp_path / "course" / "lab"


def test_files_are_copied_and_packages_are_linked(folder, tmp_path):
    (folder / "node.py").chmod(0o755)
    os.mkfifo(folder / "pipe")
    copy = tmp_path / "copy"
    assert work_dirs.copy_folder(folder, copy, ORIGINAL)
    (copy / "src" / "a.py").write_text("changed", "utf-8")
    assert (folder / "src" / "a.py").read_text("utf-8") == "lab/src/a.py"
    assert os.access(copy / "node.py", os.X_OK)
    assert ((copy / "env").readlink(), (copy / "pipe").readlink()) == (ORIGINAL / "env", ORIGINAL / "pipe")
    assert not (copy / ".votesync").exists()


def test_a_link_of_the_student_brings_no_other_files_along(folder, tmp_path):
    (folder / "outside").symlink_to(folder.parent / "lib")
    work_dirs.copy_folder(folder, tmp_path / "copy", ORIGINAL)
    assert (tmp_path / "copy" / "outside").readlink() == folder.parent / "lib"


def test_what_is_too_large_is_linked(folder, tmp_path):
    with (folder / "data.bin").open("wb") as file:
        file.truncate(work_dirs.MAX_BYTES + 1)
    for number in range(work_dirs.MAX_FILES):
        (folder / "src" / str(number)).touch()
    assert not work_dirs.copy_folder(folder, tmp_path / "copy", ORIGINAL)
    assert {path.name for path in (tmp_path / "copy").iterdir() if not path.is_symlink()} == {"node.py"}


def test_a_copy_inside_of_the_folder_is_not_copied_again(folder):
    assert work_dirs.copy_folder(folder, folder / "tmp" / "copy", ORIGINAL)
    assert not (folder / "tmp" / "copy" / "tmp").exists()


def test_relative_paths_out_of_the_copy_lead_where_they_did(folder, tmp_path):
    copy = work_dirs.link_surroundings(folder, tmp_path / "above")
    work_dirs.copy_folder(folder, copy, folder)
    assert (copy / "../lib/shared.py").read_text("utf-8") == "lib/shared.py"
    assert (copy / "../../course/lab").resolve() == copy
