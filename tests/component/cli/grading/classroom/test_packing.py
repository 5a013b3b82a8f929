"""The copy of a submission has the files as the student had them, or the submission is not graded."""

import bz2
import gzip
import io
import lzma
import os
import stat
import sys
import tarfile
import zipfile

import pytest

from votesync_cli.grading.classroom.folders import NotGraded, prepare_copy


def make_copy(submission):
    return prepare_copy(
        submission, submission.with_name(f"copy-{submission.name}"), lambda folder: (folder / "node.py").is_file()
    )


def write_zip(path, name="rule.py", content="", mode=0o644, year=2020):
    """Pack a node.py of the year 2020, and then this file."""
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr(zipfile.ZipInfo("node.py", (2020, 1, 1, 0, 0, 0)), "the node")
        member = zipfile.ZipInfo(name, (year, 1, 1, 0, 0, 0))
        member.external_attr = mode << 16
        archive.writestr(member, content)
    return path


def pack_tar():
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for name in "node.py", "rule.py":
            member = tarfile.TarInfo(name)
            member.size = 9
            tar.addfile(member, io.BytesIO(b"SIGN = +1"))
    return packed.getvalue()


def write_folder(folder):
    folder.mkdir()
    (folder / "node.py").touch(0o600)
    os.utime(folder / "node.py", (1000, 1000))
    return folder


@pytest.mark.parametrize(
    "stored",
    [
        pytest.param("eleição.py".encode(), id="zipped on Linux"),
        pytest.param("eleic\u0327a\u0303o.py".encode(), id="zipped on macOS"),
        pytest.param("eleição.py".encode("cp850"), id="zipped on a Brazilian Windows"),
    ],
)
def test_a_name_without_the_utf8_flag_keeps_its_accents(tmp_path, stored):
    archive = write_zip(tmp_path / "al.zip", "X" * len(stored))
    archive.write_bytes(archive.read_bytes().replace(b"X" * len(stored), stored))
    assert sorted(os.listdir(make_copy(archive))) == ["eleição.py", "node.py"]


def test_a_link_in_a_zip_leads_to_its_file(tmp_path):
    copy = make_copy(write_zip(tmp_path / "al.zip", "client/common.py", "../node.py", stat.S_IFLNK))
    assert (copy / "client/common.py").read_bytes() == b"the node"


def test_a_link_follows_a_file_whose_accents_macos_has_stored_apart(tmp_path):
    folder = write_folder(tmp_path / "al")
    (folder / "no\u0301.py").write_bytes(b"the rule")
    (folder / "rule.py").symlink_to("no\u0301.py")
    assert (make_copy(folder) / "rule.py").read_bytes() == b"the rule"


def test_a_name_whose_accents_macos_has_stored_apart_is_kept_with_a_warning(tmp_path, capsys):
    """The student may have typed the name into the program, or may have pasted it."""
    (write_folder(tmp_path / "al") / "no\u0301.py").touch()
    assert sorted(os.listdir(make_copy(tmp_path / "al"))) == ["node.py", "no\u0301.py"]
    assert "The accents in nó.py are not stored as they are typed." in capsys.readouterr().err


def test_an_unusual_name_outside_the_programs_folder_gets_the_warning_too(tmp_path, capsys):
    (tmp_path / "al").mkdir()
    write_folder(tmp_path / "al/src")
    (tmp_path / "al/no\u0301.py").touch()
    make_copy(tmp_path / "al")
    assert "The accents in nó.py" in capsys.readouterr().err


@pytest.mark.skipif(sys.platform != "linux", reason="other systems store only Unicode names")
def test_the_programs_folder_gets_a_name_that_docker_accepts(tmp_path):
    (tmp_path / "al").mkdir()
    write_folder(tmp_path / "al" / os.fsdecode("eleição".encode("cp850")))
    assert list(make_copy(tmp_path / "al").iterdir()) == [tmp_path / "copy-al/eleição/node.py"]


def test_a_link_out_of_a_zip_is_left_out(tmp_path):
    copy = make_copy(write_zip(tmp_path / "al.zip", "python3", "/usr/bin/python3", stat.S_IFLNK))
    assert os.listdir(copy) == ["node.py"]


def test_a_folder_to_which_a_link_out_of_a_zip_leads_stays_unchanged(tmp_path):
    outside = write_folder(tmp_path / "teacher")
    (outside / ".votesync").mkdir()
    make_copy(write_zip(tmp_path / "al.zip", "common", "../teacher", stat.S_IFLNK))
    assert sorted(os.listdir(outside)) == [".votesync", "node.py"]
    assert stat.filemode((outside / "node.py").stat().st_mode) == "-rw-------"


def test_the_attribute_files_of_macos_are_left_out(tmp_path):
    assert os.listdir(make_copy(write_zip(tmp_path / "al.zip", "._node.py"))) == ["node.py"]


def test_a_pipe_that_a_run_has_left_is_not_copied(tmp_path):
    os.mkfifo(write_folder(tmp_path / "al") / "pipe")
    assert os.listdir(make_copy(tmp_path / "al")) == ["node.py"]


def test_a_private_file_can_be_read_by_the_user_of_a_container(tmp_path):
    assert stat.filemode((make_copy(write_folder(tmp_path / "al")) / "node.py").stat().st_mode) == "-rw-r--r--"


def test_two_students_files_get_different_times_so_that_buildkit_tells_them_apart(tmp_path):
    first = make_copy(write_folder(tmp_path / "al")) / "node.py"
    second = make_copy(write_folder(tmp_path / "bo")) / "node.py"
    assert first.stat().st_mtime_ns != second.stat().st_mtime_ns


def test_an_outdated_build_stays_older_than_its_source_so_that_make_repeats_it(tmp_path):
    copy = make_copy(write_zip(tmp_path / "al.zip", "built", year=2019))
    assert (copy / "built").stat().st_mtime < (copy / "node.py").stat().st_mtime


@pytest.mark.parametrize("name", ["x" * 250 + ".zip", "lab.zip"], ids=["a platform's long name", "the folder's name is taken"])
def test_an_archive_of_any_name_is_unpacked(tmp_path, name):
    (tmp_path / "al/lab.zip-unpacked").mkdir(parents=True)
    write_zip(tmp_path / "al" / name)
    assert (make_copy(tmp_path / "al") / "node.py").read_bytes() == b"the node"


def test_a_tar_file_that_was_renamed_for_the_upload_is_unpacked(tmp_path):
    (tmp_path / "al.zip").write_bytes(gzip.compress(pack_tar()))
    assert (make_copy(tmp_path / "al.zip") / "rule.py").read_bytes() == b"SIGN = +1"


@pytest.mark.parametrize(
    ("name", "content"),
    [
        pytest.param("al.tgz", gzip.compress(pack_tar(), 0).replace(b"+1", b"-1"), id="only the checksum shows a changed byte"),
        pytest.param("al.tar.xz", lzma.compress(pack_tar())[:-20] + bytes(20), id="the end of the file is overwritten"),
        pytest.param("al.tgz", gzip.compress(pack_tar(), 0)[:1100], id="a compressed upload lacks its second file"),
        pytest.param("al.zip", bytes(10240), id="a failed download has only zeros"),
        pytest.param("al.tar", pack_tar()[:1540], id="the upload has ended within a file"),
        pytest.param("al.tar", pack_tar()[:1100], id="the upload has ended within a header"),
        pytest.param("al.tar", pack_tar().replace(b"rule", b"mule"), id="the header of the second file is damaged"),
    ],
)
def test_a_damaged_archive_is_not_graded(tmp_path, name, content):
    (tmp_path / name).write_bytes(content)
    with pytest.raises(NotGraded, match=f"{name} cannot be unpacked"):
        make_copy(tmp_path / name)


@pytest.mark.parametrize("tail", [b"", b"\r\n"], ids=["as it was packed", "the download has added a line break"])
def test_a_tar_file_that_was_never_closed_is_unpacked_with_a_warning(tmp_path, capsys, tail):
    """An upload that has ended between two files looks the same, so only the teacher can find out."""
    (tmp_path / "al.tar").write_bytes(pack_tar()[:2048] + tail)
    assert (make_copy(tmp_path / "al.tar") / "rule.py").read_bytes() == b"SIGN = +1"
    assert "al.tar lacks the end marker" in capsys.readouterr().err


@pytest.mark.parametrize("compression", [gzip, bz2, lzma], ids=["tar.gz", "tar.bz2", "tar.xz"])
def test_an_archive_that_is_cut_after_all_of_its_files_is_unpacked_with_a_warning(tmp_path, capsys, compression):
    (tmp_path / "al.tar").write_bytes(compression.compress(pack_tar())[:-4])
    assert (make_copy(tmp_path / "al.tar") / "rule.py").read_bytes() == b"SIGN = +1"
    assert "al.tar lacks the end marker" in capsys.readouterr().err


def test_a_tar_file_without_members_may_be_empty_rather_than_damaged(tmp_path):
    tarfile.open(tmp_path / "al.tar", "w").close()
    with pytest.raises(NotGraded, match="it is empty or damaged"):
        make_copy(tmp_path / "al.tar")


def test_a_whole_tar_file_gives_no_warning(tmp_path, capsys):
    (tmp_path / "al.tar").write_bytes(pack_tar())
    make_copy(tmp_path / "al.tar")
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("compression", [gzip, bz2, lzma], ids=["tar.gz", "tar.bz2", "tar.xz"])
@pytest.mark.parametrize(
    "tail",
    [
        pytest.param(bytes(10000), id="bsdtar has filled its last record with zeros"),
        pytest.param(bytes(4), id="the padding is shorter than a header"),
        pytest.param(b"\r\n", id="the download has added a line break"),
    ],
)
def test_bytes_after_a_compressed_archive_are_no_damage(tmp_path, compression, tail):
    (tmp_path / "al.tar").write_bytes(compression.compress(pack_tar()) + tail)
    assert (make_copy(tmp_path / "al.tar") / "rule.py").read_bytes() == b"SIGN = +1"


@pytest.mark.parametrize("compression", [gzip, bz2, lzma], ids=["tar.gz", "tar.bz2", "tar.xz"])
def test_an_archive_that_a_parallel_compressor_has_split_into_streams_is_unpacked(tmp_path, compression):
    tar = pack_tar() + bytes(1_000_000)
    (tmp_path / "al.tar").write_bytes(compression.compress(tar[:1024]) + compression.compress(tar[1024:]))
    assert (make_copy(tmp_path / "al.tar") / "rule.py").read_bytes() == b"SIGN = +1"


def test_a_compressed_tar_file_that_was_never_closed_is_unpacked_with_a_warning(tmp_path, capsys):
    (tmp_path / "al.tgz").write_bytes(gzip.compress(pack_tar()[:2048]))
    assert (make_copy(tmp_path / "al.tgz") / "rule.py").read_bytes() == b"SIGN = +1"
    assert "al.tgz lacks the end marker" in capsys.readouterr().err
