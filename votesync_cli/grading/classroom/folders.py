"""Makes a copy of a submission that can be run, however it was packed, and finds the program in it."""

import codecs
import os
import shutil
import stat
import tarfile
import time
import unicodedata
import zipfile
from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate
from pathlib import Path

from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.grading.classroom.tar_check import check_tar
from votesync_cli.output.escapes import escape_text
from votesync_cli.output.progress import print_warning
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.verify.readers.quoting import join_names

MAX_UNPACKED_BYTES = 1 << 30
_ARCHIVE_ENDINGS = (".zip", ".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tar.xz", ".rar", ".7z")
_CLUTTER = ("__MACOSX", ".DS_Store", "Thumbs.db", "desktop.ini", ".git", STATE_DIR_NAME, "__pycache__")
_LISTED_NAMES = 8
_ZIP_UTF8_FLAG = 0x800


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
    names = [_normalize_name(path.relative_to(folder).as_posix()) for path in paths]
    return join_names(list(map(escape_text, names)), limit=_LISTED_NAMES)


def prepare_copy(submission: Path, copy: Path, has_program: Callable[[Path], bool]) -> Path | None:
    """Copy or unpack a submission to the new folder `copy`. Return the outermost folder there that has the program, if any.

    Raises: NotGraded if several folders have it; UnreadableArchive, after the rest of a folder is prepared; OSError.
    """
    if submission.is_dir():
        shutil.copytree(submission, copy, symlinks=True, ignore=_list_uncopied)
        _normalize_files(copy)
    else:
        _unpack_archive(submission, copy)
    found = _find_folders(copy, has_program)
    errors = []
    if not found:
        for archive in list(filter(_name_archive, list_files(copy))):
            target = archive.with_name(f"{archive.name[:50]}-unpacked")  # a name has at most 255 bytes
            while os.path.lexists(target):
                target = target.with_name(f"{target.name}_")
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
    _warn_of_unusual_names(copy)
    return _rename_to_utf8(found[0], copy) if found else None


def _rename_to_utf8(folder: Path, copy: Path) -> Path:
    """Rename the folders that lead to the program if their names are not UTF-8, which Docker needs. Return its new path."""
    path = copy
    for name in folder.relative_to(copy).parts:
        path /= name
        decoded = path.with_name(_normalize_name(name))
        is_utf8 = os.fsencode(name).decode(errors="replace") == name
        if not is_utf8 and not os.path.lexists(decoded):
            path.rename(decoded)
            path.symlink_to(decoded.name)  # the program may use the stored name
            path = decoded
    return path


def _list_uncopied(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if name == STATE_DIR_NAME or Path(folder, name).is_socket() or Path(folder, name).is_fifo()]


def _normalize_files(copy: Path) -> None:
    """Remove what the student's system and the packing have done to the files of a copy."""
    times = {path: path.stat().st_mtime_ns for path in [copy, *copy.rglob("*")] if not path.is_symlink()}
    # BuildKit reuses another student's file that has the same name, size and time. `make` needs the order of the times.
    now = time.time_ns()
    new_times = {old: now - age * 10**9 for age, old in enumerate(sorted(set(times.values()), reverse=True))}
    for path, old in times.items():
        _add_permissions(path, 0o755 if path.is_dir() else 0o644)  # a container may have any user
        os.utime(path, ns=(now, new_times[old]))
    for path in list(filter(Path.is_file, copy.rglob("._*"))):  # attributes from macOS, which a compiler would take for source
        path.unlink()


def _warn_of_unusual_names(folder: Path) -> None:
    """Name the files that are not stored as a student would type them. The program may use either form, so none is renamed."""
    names = {file: str(file.relative_to(folder)) for file in list_files(folder)}
    if unusual := [file for file, name in names.items() if _normalize_name(name) != name]:
        print_warning(
            f"The accents in {_join_paths(unusual, folder)} are not stored as they are typed."
            " If the program does not find such a file, rename it by typing its name."
        )


def _normalize_name(name: str, assumed_encoding: str = "utf-8") -> str:
    """Return the name of a file as a student would type it. macOS stores an accent apart from its letter."""
    stored = name.encode(assumed_encoding, "surrogateescape")
    with suppress_and_log(UnicodeDecodeError):
        return unicodedata.normalize("NFC", stored.decode())
    return stored.decode("cp850")  # Windows does not name its code page. This one has the letters of western Europe.


def _find_folders(folder: Path, has_program: Callable[[Path], bool]) -> list[Path]:
    if has_program(folder):
        return [folder]
    subfolders = filter(Path.is_dir, list_entries(folder))
    return [found for subfolder in subfolders for found in _find_folders(subfolder, has_program)]


def _unpack_archive(archive: Path, target: Path) -> None:
    """Unpack an archive to a new folder, outside of which nothing is written. Raises: UnreadableArchive, OSError."""
    target.mkdir()
    try:
        if tarfile.is_tarfile(archive):
            _unpack_tar(archive, target)
        elif archive.suffix.lower() == ".zip":
            _unpack_zip(archive, target)
        else:
            raise ValueError("it is damaged, or its format is not supported")
    except Exception as error:  # each decompressor has errors of its own, and a damaged header can cause any other
        raise UnreadableArchive(f"{archive.name} cannot be unpacked: {error}. Replace it with its files.") from error
    for state in list(target.rglob(STATE_DIR_NAME)):  # this directory describes clusters on the student's machine
        if state.is_dir() and not state.is_symlink():
            shutil.rmtree(state)
    _normalize_files(target)


def _unpack_zip(archive: Path, target: Path) -> None:
    links = {}
    with zipfile.ZipFile(archive) as zipped:
        _check_size(member.file_size for member in zipped.infolist())
        for member in zipped.infolist():
            has_second_name = member.filename != member.orig_filename.replace(os.sep, "/")  # in an extra field
            if not (member.flag_bits & _ZIP_UTF8_FLAG or has_second_name):
                member.filename = _normalize_name(member.filename, "cp437")
            member.filename = member.filename.replace("\\", "/")  # as Windows PowerShell writes it
            path = Path(zipped.extract(member, target))
            os.utime(path, (time.time(), time.mktime((*member.date_time, 0, 0, -1))))
            mode = member.external_attr >> 16
            _add_permissions(path, mode & 0o111)
            if stat.S_ISLNK(mode):
                links[path] = os.fsdecode(path.read_bytes())
    for path, destination in links.items():  # only now, so that nothing is written through a link
        path.unlink()
        path.symlink_to(destination if os.path.lexists(path.parent / destination) else _normalize_name(destination))
    for path in [link for link in links if not Path(os.path.realpath(link)).is_relative_to(target.resolve())]:
        path.unlink()


def _unpack_tar(archive: Path, target: Path) -> None:
    with tarfile.open(archive) as tar:
        _check_size(member.size for member in tar)
        if not check_tar(archive, tar):
            print_warning(f"{archive.name} lacks the end marker of an archive. Check that it has all of the student's files.")
        tar.extractall(target, filter=_filter_member)


def _filter_member(member: tarfile.TarInfo, target: str) -> tarfile.TarInfo | None:
    """Leave out a link to the student's machine, or a special file. Neither has any content. Raises: FilterError."""
    with suppress_and_log(tarfile.AbsoluteLinkError, tarfile.LinkOutsideDestinationError, tarfile.SpecialFileError):
        return tarfile.data_filter(member, target)
    return None


def _check_size(sizes: Iterable[int]) -> None:
    if any(total > MAX_UNPACKED_BYTES for total in accumulate(sizes)):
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
