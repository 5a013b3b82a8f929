"""Says after a failed start which settings the compose file keeps for the next one, and how to drop one of them.

The first compose file of a project outlasts a rollback, and no option of `up` takes back a setting such as `--publish`.
"""

import contextlib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from node_runtime.file_system import is_same_path
from votesync_cli.cluster.engines.base import PortInUse
from votesync_cli.cluster.project.compose.file import authorship, read_text
from votesync_cli.cluster.project.compose.regeneration import format_generate_command
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import format_option
from votesync_cli.errors import EnvironmentFault, VotesyncError
from votesync_cli.evidence.runs import store
from votesync_cli.operations.draft import ComposeDraft
from votesync_cli.output.advice import get_project_flags
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import suppress_and_log

_PUBLISHING_SETTINGS = ("publish", "listen")


@contextlib.contextmanager
def explain_kept_settings(draft: ComposeDraft) -> Iterator[None]:
    """Return a context for the start of a draft. If that fails, and the generated file stays, it says what the file keeps."""
    try:
        yield
    except VotesyncError as error:
        with suppress_and_log(VotesyncError):  # the file may be missing, and the first error matters more
            if authorship(draft.text) == "ours" and read_text(draft.project.file) == draft.text:
                _explain_failure(draft, error)
        raise


def _explain_failure(draft: ComposeDraft, error: VotesyncError) -> None:
    project = draft.project
    settings = project.settings
    published = {name: settings[name] for name in _PUBLISHING_SETTINGS if settings.get(name) is not None}
    if isinstance(error, PortInUse) and published:
        others = {name: value for name, value in settings.items() if name not in published}
        if command := _format_generate(project, others):
            options = " ".join(format_option(name, value) for name, value in published.items())
            error.hint += f" {project.file.name} has kept {options} for every later `up`. To drop only that, run {command}."
    elif draft.old_text is None or (isinstance(error, EnvironmentFault) and not store.project_runs(project)):
        command = _format_generate(project, settings)
        if command not in {"", _format_generate(project, {})}:
            kept = f"{project.file.name} has kept its settings for every later `up`."
            print_progress(f"{kept} To drop one, leave it out when you run {command}.")


def _format_generate(project: ComposeProject, settings: Mapping[str, Any]) -> str:
    """Return the command that writes the file with these settings, and where to run it. Empty if there is no such command."""
    command = format_generate_command(settings, project.directory)
    is_found = get_project_flags().file is not None or is_same_path(project.directory, Path.cwd())
    return command if is_found or not command else f"{command} in {project.directory}"
