"""Checks a project's data before `up`, writes the files that its services need, and moves the data aside for `--fresh`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from votesync_cli.advice import format_command
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.needed_calls import require_needed_calls
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.errors import CommandFailed
from votesync_cli.operations.draft import ComposeDraft
from votesync_cli.operations.hard_links import separate_hard_links
from votesync_cli.operations.saving import create_mounted_directories, require_mounted_paths, save_draft
from votesync_cli.operations.standalone import require_source
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.operations.up.backend import Starter
from votesync_cli.operations.up.file_rollback import prepare_file_rollback
from votesync_cli.progress import print_progress


def choose_intent(engine: Engine, *, fresh: bool, wait: bool) -> Intent:
    """Return what `up` does with these options. Journals that are missing here cannot be replaced on other hosts."""
    if fresh:
        return Intent.DISCARD
    return Intent.WAIT if wait or engine.capabilities.has_remote_files else Intent.APPLY


def check_data(engine: Engine, project: ComposeProject, before: Sequence[ServiceState], intent: Intent) -> list[removal.Move]:
    """Make sure that the nodes can continue with the shared file and the journals, or return how these are moved aside."""
    require_mounted_paths(project.services)
    diagnosis = diagnose_project(engine, project, observed=before)
    diagnosis.require(intent)
    if project.source_dir is not None:
        require_source(project.source_dir)
    if not before:
        require_needed_calls(project.state_dir)
    if intent is not Intent.DISCARD:
        leaving = {each.service for each in before if each.role == "node"} - {node.name for node in project.nodes}
        for name in sorted(leaving) if project.members_changed else ():
            removal.plan_retirement(project, name)
        if diagnosis.state is ProjectState.FAULTS_STORED:
            print_progress(f"note: {diagnosis}")
        return []
    if before:
        raise CommandFailed(
            f"--fresh requires that the cluster is removed, but {project.name} still exists.",
            f"Run {format_command('down')} first.",
        )
    return removal.plan_fresh_start(project)


def write_files(start: Starter, draft: ComposeDraft, intent: Intent, moves: list[removal.Move]) -> None:
    """Write the files that the services need, and make the `moves` of `check_data`. A rollback of `start` undoes both."""
    restore_files = prepare_file_rollback(draft, start.previous)
    start.after_undo = restore_files
    save_draft(draft)
    if intent is Intent.DISCARD:
        _start_fresh(start, moves)
        start.after_undo = partial(_undo_fresh_start, start, moves, restore_files)
    else:
        removal.discard_recovery_plan(start.project)
        separate_hard_links(start.engine, start.project, start.before)


def _start_fresh(start: Starter, moves: list[removal.Move]) -> None:
    """Move the data aside. The images and the ports come first, so that it stays where it is if they cannot be had."""
    project = start.project
    if not start.engine.capabilities.has_remote_files:  # other hosts are prepared for the data that they have
        with start.undo_on_failure():
            start.prepare()
    removal.start_fresh(project, moves)
    for line in start.engine.discard_remote_data(project):
        print_progress(line)
    create_mounted_directories(project, [source for source, target in moves if target.is_dir()])


def _undo_fresh_start(start: Starter, moves: list[removal.Move], restore_files: Callable[..., None]) -> None:
    is_undone = not start.engine.capabilities.has_remote_files and removal.undo_fresh_start(start.project, moves)
    restore_files(is_fresh_start=not is_undone)
