"""Puts the compose files back as they were, byte for byte, when `up` is rolled back."""

from collections.abc import Callable
from pathlib import Path

from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.project_files import replace_atomically, translate_os_errors
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.operations.draft import ComposeDraft
from votesync_cli.output.progress import print_progress


def prepare_file_rollback(draft: ComposeDraft, previous: ComposeProject) -> Callable[..., None]:
    """Read the files that saving a draft would change, and return a function that restores them.

    `previous` is the project of the existing file. The first file of a project stays, because all other commands need one.
    The function takes `is_fresh_start`, which says that the old journals have been moved aside.

    Raises: EnvironmentFault.
    """
    project = draft.project
    if not draft.needs_write or draft.old_text is None:
        return lambda is_fresh_start=False: None
    older_backup = draft.choose_older_backup()
    contents = {path: _read_if_present(path) for path in (project.file.resolve(), draft.backup, older_backup)}
    contents |= {path.resolve(): _read_if_present(path) for path in project.upgraded_overrides}
    had_journals = journals.initial_member_count(project.state_dir) is not None

    def restore_files(*, is_fresh_start: bool = False) -> None:
        has_journals = had_journals and not is_fresh_start
        has_new_journals = not has_journals and not all(map(journals.is_fresh, project.nodes))
        if has_new_journals and len(project.nodes) != len(previous.nodes):
            print_progress(f"Kept the new {project.file.name}, because journals were begun for its number of nodes.")
            return
        for path, content in contents.items():
            _restore_file(path, content, older_backup if path == draft.backup else None)
        if has_journals:
            journals.record_member_count(previous)
        print_progress(f"Restored the previous {previous.file.name}. To try again, repeat the options.")

    return restore_files


def _read_if_present(path: Path) -> bytes | None:
    with translate_os_errors(path):
        return path.read_bytes() if path.is_file() else None


def _restore_file(path: Path, content: bytes | None, renamed: Path | None) -> None:
    """Give a file its old content, which may have been `renamed`, or delete it if it did not exist."""
    if content is None:
        with translate_os_errors(path):
            path.unlink(missing_ok=True)
    elif content != _read_if_present(path):
        with replace_atomically(path, original=renamed) as temporary:
            temporary.write_bytes(content)
