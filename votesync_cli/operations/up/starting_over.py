"""The phase of `--fresh` before an ordinary start: it removes the old cluster, and moves its data aside."""

import contextlib
from collections.abc import Sequence

from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.engines.any_engine import check_discard
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.state import Intent
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.runs.file_copies import release_spare_copy
from votesync_cli.operations.draft import ComposeDraft
from votesync_cli.operations.remove import describe_recorded_run, remove_cluster, sort_for_removal
from votesync_cli.operations.saving import create_mounted_directories
from votesync_cli.operations.up.backend import Backend, UpOptions, record_failed_update
from votesync_cli.operations.up.data_check import check_data
from votesync_cli.operations.up.old_cluster import OldCluster
from votesync_cli.operations.up.run import UpRun, choose_backend, create_monitor
from votesync_cli.output.progress import print_note, print_progress, report_activity


def start_over(engine: Engine, draft: ComposeDraft, previous: ComposeProject, options: UpOptions, old: OldCluster) -> UpRun:
    """Leave a project with its new files, but without services and data, and return the run that starts it.

    `old` records what becomes of the `previous` cluster. The data stays in place if a build fails or a port is taken.

    Raises: VotesyncError.
    """
    project = draft.project
    services = engine.observe(project)
    moves = _plan_moves(engine, project, previous, services)
    if services:
        _remove_old_cluster(engine, draft, previous)
        old.is_removed = True
        services = engine.observe(project)
        moves = check_data(engine, project, services, Intent.DISCARD)  # the nodes wrote until they stopped
    backend = choose_backend(create_monitor(engine, project, options), services, previous)
    run = UpRun(backend, options, old)
    run.write_files(draft)
    with run.undo_on_failure():
        if not engine.hosts:  # other hosts are prepared for the data that they have
            backend.prepare_resources()
        release_spare_copy(project)
        old.move_data_aside(engine, project, moves)
        create_mounted_directories(project, [source for source, target in moves if target.is_dir()])
    return run


def _plan_moves(
    engine: Engine, project: ComposeProject, previous: ComposeProject, services: Sequence[ServiceState]
) -> list[removal.Move]:
    """Make sure that a project can start over, and return what it would move aside now. Nothing is changed."""
    check_discard(engine, previous, starts_over=True)
    return check_data(engine, project, services, Intent.DISCARD)


def _remove_old_cluster(engine: Engine, draft: ComposeDraft, previous: ComposeProject) -> None:
    """Do what `down` does, once the images of the new cluster are there."""
    project = draft.project
    with contextlib.ExitStack() as stack:
        try:
            with record_failed_update(project):
                create_mounted_directories(project)  # the engine checks that it sees them
                if engine.containers:
                    stack.enter_context(engine.containers.prepare_next_cluster(project, is_saved=not draft.needs_write))
        except VotesyncError:
            print_progress("Nothing was stopped or moved. The services and the file are still those of the old code.")
            raise
        run = remove_cluster(engine, previous).run
    if run is not None:
        recorded, *gaps = describe_recorded_run(run)
        report_activity("", recorded)
        for gap in gaps:
            print_progress(gap)


def predict_fresh_start(backend: Backend) -> Sequence[Operation]:
    """Return the steps of `up --fresh`, and print which data it would move, or why it would refuse.

    Raises: VotesyncError.
    """
    try:
        moves = _plan_moves(backend.engine, backend.project, backend.previous, backend.before)
    except VotesyncError as error:
        print_note(f"`up` would refuse. {error.message} {error.hint}")
        return backend.predict_steps()
    if backend.before and (dependencies := backend.list_dependencies()):
        print_progress(f"Would stop and start {', '.join(dependencies)}, which the cluster depends on.")
    for move in moves:
        print_progress(f"Would move {removal.describe_move(backend.project, *move)}.")
    if backend.engine.hosts:
        print_progress("Would move the nodes' data aside on their hosts.")
    removals = [Operation("remove", each.service, each.role, "--fresh") for each in sort_for_removal(backend.before)]
    return [*removals, *choose_backend(backend.monitor, (), backend.previous).predict_steps()]
