"""Keeps a copy of the file while programs of the user's are started, stopped or tested, since they may empty it.

A project has one spare copy, from its latest start. It is removed once it is no longer needed and the file still has all of it.
Otherwise it gets a name with the time, and stays until the user removes it. No spare copy is made of bytes that are stored
already. Each copy includes the file's companions; see `file_set`.
"""

import contextlib
import itertools
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from node_runtime.file_system import file_size
from votesync_cli.cluster.engines.polling import wait_until
from votesync_cli.cluster.project.file_set import (
    advise_on_putting_back,
    copy_files,
    has_same_companions,
    has_same_content,
    list_with_companions,
    measure_files,
    pair_files,
)
from votesync_cli.cluster.project.journals import timestamp
from votesync_cli.cluster.project.project_files import (
    file_starts_with,
    make_directory,
    relative_to_cwd,
    remove_unlocked_drafts,
    translate_os_errors,
)
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.runs import store
from votesync_cli.output.progress import print_note, print_warning
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log

_CLOSE_WAIT_S = 0.5  # for the nodes to close the file; some never do
_CONTENT_WAIT_S = 3.0  # the same while the file is empty, as it is within a rewrite
_LAST_START = "votesync last started a service"

# --- the spare copy ---


def keep_file(project: ComposeProject) -> Path:
    """Return a copy of the project's file as it is now. Raises: EnvironmentFault, OSError."""
    spare = project.paths.locate_spare_copy(project.name)
    recorded = [run.path / OUTPUT_FILE for run in reversed(store.project_runs(project)) if run.state == "kept"]
    existing = _find_same_copy(project, [*recorded, *_list_lasting_copies(project), spare])
    if existing != spare:
        release_spare_copy(project)
    if existing is not None:
        return existing
    if spare.exists():  # it could not be released, and may be all that is left of an older file
        raise EnvironmentFault(f"{relative_to_cwd(spare)} is in the way.", "Move it elsewhere.")
    make_directory(spare.parent)
    _copy_file(project, spare)
    return spare


def _list_lasting_copies(project: ComposeProject) -> list[Path]:
    return sorted(project.paths.kept.glob("output-*.txt"))


def _find_same_copy(project: ComposeProject, copies: list[Path]) -> Path | None:
    """Return the first of these copies that has what the project's file has now. Raises: OSError."""
    file = project.output
    same = (copy for copy in copies if copy.is_file() and has_same_content(file, copy) and has_same_companions(file, copy))
    return next(same, None)


def _copy_file(project: ComposeProject, copy: Path, *, reserve: int = 0) -> None:
    """Copy the file and its companions. Raises: EnvironmentFault, OSError."""
    for leftover in list_with_companions(copy)[1:]:  # of a command that was killed
        leftover.unlink(missing_ok=True)
    pairs = pair_files(project.output, copy)
    copy_files({file: pairs[file] for file in pairs if file.is_file()}, reserve=reserve)


def _remove_copy(copy: Path) -> None:
    for path in list_with_companions(copy):
        path.unlink(missing_ok=True)


def release_spare_copy(project: ComposeProject) -> None:
    """Remove the spare copy if the file has all of it, and otherwise say where it stays."""
    spare = project.paths.locate_spare_copy(project.name)
    with store.warn_on_failure(f"{relative_to_cwd(spare)} stays"):
        remove_unlocked_drafts(spare.parent.glob(".*.new"))
        if not project.nodes or not spare.is_file():
            return
        if has_all_of(project.output, spare):
            _remove_copy(spare)
        else:
            report_old_file(project, keep_for_good(project, spare), _LAST_START)


def keep_for_good(project: ComposeProject, copy: Path) -> Path:
    """Return where a copy from `keep_file` is from now on, so that no later one replaces it. Raises: OSError."""
    if copy != project.paths.locate_spare_copy(project.name):
        return copy
    lasting = _choose_lasting_name(project)
    for old, new in reversed(pair_files(copy, lasting).items()):
        if old.exists():
            old.rename(new)
    return lasting


def _choose_lasting_name(project: ComposeProject) -> Path:
    name = f"output-{timestamp()}"
    paths = (project.paths.kept / (f"{name}-{number}.txt" if number > 1 else f"{name}.txt") for number in itertools.count(1))
    return next(path for path in paths if not any(map(Path.exists, list_with_companions(path))))


# --- copies for a test or a stop ---


def keep_before_test(project: ComposeProject) -> Path | None:
    """Return a copy of a stopped project's file that no command removes, or None if the file has no content.

    Raises: EnvironmentFault.
    """
    if not (project.output.is_file() and measure_files(project.output)):
        return None
    with translate_os_errors(project.output):
        return _find_same_copy(project, _list_lasting_copies(project)) or _make_lasting_copy(project)


def _make_lasting_copy(project: ComposeProject) -> Path:
    """Copy the file if that leaves the nodes room to write it once more. Raises: EnvironmentFault, OSError."""
    copy = _choose_lasting_name(project)
    _copy_file(project, copy, reserve=measure_files(project.output))
    return copy


@contextlib.contextmanager
def keep_during_test(project: ComposeProject) -> Iterator[None]:
    """Keep a copy of a running project's file, and remove it after the block if the file still has all of it.

    Raises: EnvironmentFault.
    """
    with translate_os_errors(project.output), delay_writers(project.output):
        copy = _make_lasting_copy(project) if file_size(project.output) else None
    try:
        yield
    finally:
        if copy:
            with store.warn_on_failure(f"{relative_to_cwd(copy)} stays"):
                if has_all_of(project.output, copy):
                    _remove_copy(copy)
                else:
                    report_old_file(project, copy, "the test")


@contextlib.contextmanager
def keep_during_stop(project: ComposeProject) -> Iterator[None]:
    """Keep a copy of a declared file while the block stops nodes. It stays if the file is shorter afterwards.

    A node that is stopped within a rewrite leaves the file so. A stop goes on if no copy can be made, as on a full disk.
    """
    if not project.declared_file:
        yield
        return
    file = project.output
    copy = None
    with store.warn_on_failure(f"no copy of {file.name} is kept"), delay_writers(file):
        copy = _make_lasting_copy(project) if file_size(file) else None
    yield  # if this fails, the engine may still go on with the stop, so the copy stays
    if copy:
        with store.warn_on_failure(f"{relative_to_cwd(copy)} stays"), delay_writers(file):
            if file_size(file) >= file_size(copy):
                _remove_copy(copy)
            else:
                print_warning(f"{file.name} is shorter now. A node may have been stopped while it was rewriting the file.")
                report_old_file(project, copy, "the stop")


@contextlib.contextmanager
def delay_writers(file: Path) -> Iterator[None]:
    """Wait briefly until nobody has a file open for writing, and let the next writer wait for the end of the block.

    That works where `system.is_open_for_writing` does.
    """
    with contextlib.ExitStack() as stack:
        with suppress_and_log(OSError):  # the file is missing or private, which the block finds out itself
            handle = stack.enter_context(file.open("rb")).fileno()
            # It tries without a pause, because the next node may open the file microseconds after one has closed it.
            wait_until(partial(system.try_to_delay_writers, handle), _CLOSE_WAIT_S if file_size(file) else _CONTENT_WAIT_S, 0)
        yield


# --- what the file has lost ---


def report_old_file(project: ComposeProject, copy: Path, moment: str) -> None:
    """Say that the file has lost some of the `copy` from before a `moment`, and how to put that back."""
    print_note(f"{describe_old_file(project.output, copy, moment)}\n{advise_on_putting_back(project, copy)}")


def describe_old_file(file: Path, copy: Path, moment: str = _LAST_START) -> str:
    """Return the sentences for a file that has lost some of the `copy` from before a `moment`."""
    return f"{file.name} no longer has all that it had before {moment}. The old file is in {relative_to_cwd(copy)}."


def has_all_of(file: Path, copy: Path) -> bool:
    """Return whether the file still begins with the content of its copy, and its companions are unchanged. Raises: OSError."""
    return file.is_file() and file_starts_with(file, copy) and has_same_companions(file, copy)
