"""Makes a copy of a submission that can be run, however it was packed, and finds the program in it."""

from __future__ import annotations

import codecs
import os
import shutil
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.verify.findings import join_names

MAX_UNPACKED_BYTES = 1 << 30
_ARCHIVE_ENDINGS = (".zip", ".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tar.xz", ".rar", ".7z")
_CLUTTER = ("__MACOSX", ".DS_Store", "Thumbs.db", "desktop.ini", ".git", STATE_DIR_NAME, "__pycache__")
_LISTED_NAMES = 8


class NotGraded(Exception):
    """A submission gets no mark. The message says why."""


class UnreadableArchive(NotGraded):
    """An archive that may have the program cannot be unpacked."""


def is_empty_folder(path: Path) -> bool:
    """Return whether this is a folder in which nothing was handed in. A link or a repository may lead to a program."""
    is_readable = path.is_dir() and os.access(path, os.R_OK)
    return is_readable and all(entry.name in _CLUTTER and entry.name != ".git" for entry in path.iterdir())


def name_student(path: Path) -> str:
    """Return the student to whom a folder or an archive belongs; "" if it is no submission."""
    if path.name in _CLUTTER:
        return ""
    return path.name if path.is_dir() else _name_archive(path)


def _name_archive(path: Path) -> str:
    """Return the name of an archive without its ending; "" for any other file."""
    for ending in _ARCHIVE_ENDINGS:
        if path.name.lower().endswith(ending) and not path.name.startswith(".") and path.is_file():
            return path.name[: -len(ending)]
    return ""


def list_entries(folder: Path) -> list[Path]:
    """Return what a student has put into a folder, without links, hidden files and installed packages."""
    entries = []
    for path in sorted(folder.iterdir()):
        has_packages = path.name == "node_modules" or os.path.exists(path / "pyvenv.cfg")
        if not (has_packages or path.name in _CLUTTER or path.name.startswith(".") or path.is_symlink()):
            entries.append(path)
    return entries


def list_files(folder: Path) -> Iterator[Path]:
    """Yield the files among the entries of a folder and of its subfolders."""
    for path in list_entries(folder):
        if path.is_dir():
            yield from list_files(path)
        else:
            yield path


def describe_files(folder: Path) -> str:
    """Return a sentence that names the first files of a submission."""
    files = list(list_files(folder))
    return f"The submission has {_join_paths(files, folder) if files else 'no files'}."


def _join_paths(paths: Iterable[Path], folder: Path) -> str:
    return join_names([path.relative_to(folder).as_posix() for path in paths], limit=_LISTED_NAMES)


def prepare_copy(submission: Path, copy: Path, has_program: Callable[[Path], bool]) -> Path | None:
    """Copy or unpack a submission to the new folder `copy`. Return the outermost folder there that has the program, if any.

    Raises: NotGraded if several folders have it; UnreadableArchive, after the rest of a folder is prepared; OSError.
    """
    if submission.is_dir():
        shutil.copytree(submission, copy, symlinks=True, ignore=shutil.ignore_patterns(STATE_DIR_NAME))
    else:
        _unpack_archive(submission, copy)
    for folder, _, _ in os.walk(copy):
        _add_permissions(Path(folder), stat.S_IRWXU)
    found = _find_folders(copy, has_program)
    errors = []
    if not found:
        for archive in list(filter(_name_archive, list_files(copy))):
            target = archive.with_name(f"{archive.name}-unpacked")
            try:
                _unpack_archive(archive, target)
            except UnreadableArchive as error:
                errors.append(error)
                shutil.rmtree(target)
        found = _find_folders(copy, has_program)
    if len(found) > 1:
        raise NotGraded(f"Several folders have the program: {_join_paths(found, copy)}. Keep only the one that counts.")
    for file in list_files(copy):
        _make_runnable(file)
    if errors and not found:
        raise errors[0]
    return found[0] if found else None


def _find_folders(folder: Path, has_program: Callable[[Path], bool]) -> list[Path]:
    if has_program(folder):
        return [folder]
    subfolders = filter(Path.is_dir, list_entries(folder))
    return [found for subfolder in subfolders for found in _find_folders(subfolder, has_program)]


def _unpack_archive(archive: Path, target: Path) -> None:
    """Unpack an archive to a new folder, outside of which nothing is written. Raises: UnreadableArchive, OSError."""
    target.mkdir()
    try:
        if archive.suffix.lower() == ".zip":
            with zipfile.ZipFile(archive) as zipped:
                _check_size(member.file_size for member in zipped.infolist())
                for member in zipped.infolist():
                    member.filename = member.filename.replace("\\", "/")  # as Windows PowerShell writes it
                    zipped.extract(member, target)
        elif hasattr(tarfile, "data_filter") and tarfile.is_tarfile(archive):  # Python has had this filter since 3.11.4
            with tarfile.open(archive) as tar:
                _check_size(member.size for member in tar)
                tar.extractall(target, filter=_filter_member)
        else:
            raise ValueError("its format is not supported")
    except (zipfile.BadZipFile, tarfile.TarError, zlib.error, EOFError, RuntimeError, ValueError) as error:
        raise UnreadableArchive(f"{archive.name} cannot be unpacked: {error}. Replace it with its files.") from error
    for state in list(target.rglob(STATE_DIR_NAME)):  # it describes clusters on the student's machine
        if state.is_dir() and not state.is_symlink():
            shutil.rmtree(state)


def _filter_member(member: tarfile.TarInfo, target: str) -> tarfile.TarInfo | None:
    """Leave out a link to the student's machine, or a special file. Neither has any content. Raises: FilterError."""
    try:
        return tarfile.data_filter(member, target)
    except (tarfile.AbsoluteLinkError, tarfile.LinkOutsideDestinationError, tarfile.SpecialFileError):
        log_suppressed_error()
        return None


def _check_size(sizes: Iterable[int]) -> None:
    if sum(sizes) > MAX_UNPACKED_BYTES:
        raise ValueError(f"it holds more than {MAX_UNPACKED_BYTES >> 30} GiB")


def _make_runnable(file: Path) -> None:
    """Give a script or a binary its executable bit, and a script that was saved on Windows the form that a shell needs."""
    with file.open("rb") as stream:
        first_line = stream.readline(4096)
    is_script = first_line.removeprefix(codecs.BOM_UTF8).startswith(b"#!") or file.suffix == ".sh"
    if is_script or first_line.startswith(b"\x7fELF"):
        _add_permissions(file, 0o755)
    if is_script and (first_line.endswith(b"\r\n") or first_line.startswith(codecs.BOM_UTF8)):
        file.write_bytes(file.read_bytes().removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n"))


def _add_permissions(path: Path, permissions: int) -> None:
    path.chmod(path.stat().st_mode | permissions)
