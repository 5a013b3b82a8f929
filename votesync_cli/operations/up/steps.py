"""The steps of `up`, which `start_cluster` lists, and its plan for `--dry-run`."""

from __future__ import annotations

import contextlib
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from votesync_cli.cluster.deploy.compose_choice import look_for_compose_early
from votesync_cli.cluster.deploy.edited_scripts import describe_edited_script
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import Engine, NodeStatus, ServiceState
from votesync_cli.cluster.engines.context import open_engine, read_project
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.cluster.project.removal import describe_move
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.state import Intent
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import UsageError, VotesyncError
from votesync_cli.evidence.runs import store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import (
    ComposeDraft,
    draft_compose_file,
)
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.remove import describe_recorded_run, remove_cluster, sort_for_removal
from votesync_cli.operations.saving import create_mounted_directories
from votesync_cli.operations.up.backend import Backend, StartWatcher, UpOptions, record_failed_update, record_update
from votesync_cli.operations.up.data_check import check_data, choose_intent
from votesync_cli.operations.up.journal_move import move_journals
from votesync_cli.operations.up.run import UpRun, choose_backend
from votesync_cli.progress import print_note, print_progress, report_activity

PATIENCE_SECONDS = 60.0


class StartResult(NamedTuple):
    """The result of `start_cluster`: the changes made, and the status of the nodes if they were waited for.

    `is_first` is True if the project had neither services nor a recorded run. The `ended` clients had exited with 0, and were
    left alone. `has_older_lines` and `has_begun_again` are as in `FileWatch`. The `dependencies` are the other services that
    run with the cluster.
    """

    project: ComposeProject
    engine: str
    changes: Sequence[Operation]
    nodes: Sequence[NodeStatus] | None
    is_first: bool
    ended: Sequence[str] = ()
    has_older_lines: bool = False
    has_begun_again: bool = False
    dependencies: Sequence[str] = ()
    outdated_jobs: Sequence[str] = ()
    outdated_services: Sequence[str] = ()
    edit_note: str = ""  # on a node that was left running although its script has changed


def start_cluster(
    global_options: GlobalOptions,
    options: Mapping[str, Any],
    *,
    force: bool = False,
    timeout: float | None = None,
    wait: bool = True,
    rollback: bool = True,
    fresh: bool = False,
    watcher: StartWatcher = contextlib.nullcontext,
) -> StartResult:
    """Write the compose file for these settings of `ClusterSpec`, and run it.

    Without a `timeout` in seconds, it gives up only when nothing has made progress for `PATIENCE_SECONDS`.

    Raises: VotesyncError.
    """
    up_options = UpOptions(options, timeout=timeout, wait=wait, rollback=rollback, fresh=fresh, watcher=watcher)
    draft = draft_compose_file(global_options, options, force=force, fresh=fresh)
    look_for_compose_early(draft.project)
    with open_engine(global_options, draft.project) as engine, selection.project_lock(draft.project):
        try:
            engine.check_start(draft.project, needs_hashes=not fresh)
        except UsageError:
            record_update(draft.project, has_failed=True)
            raise
        if not fresh and engine.restore_records(draft.project):
            draft = draft_compose_file(global_options, options, force=force)
        backend = _begin_start(engine, global_options, draft, up_options)
        if not fresh:
            backend.check_update(up_options)
        else:
            engine.check_discard(backend.previous, starts_over=True)
        moves = check_data(engine, draft.project, backend.before, choose_intent(engine, fresh=fresh, wait=wait))
        is_first = not backend.before and not store.project_runs(draft.project)
        if fresh and backend.before:
            _remove_old_cluster(backend)
            backend = _begin_start(engine, global_options, draft, up_options)
            moves = check_data(engine, draft.project, backend.before, Intent.DISCARD)  # the nodes wrote until they stopped
        run = UpRun(backend, up_options)
        run.write_files(draft, moves)
        with move_journals(engine, draft.project):
            run.plan_steps()
            nodes = run.start_services(draft.old_text)
        if engine.hosts:
            engine.hosts.record_start(draft.project, are_nodes_ready=wait)
        if engine.containers:
            engine.containers.remove_replaced_images(draft.project)
        return _report_result(backend, nodes, run.file_watch, is_first=is_first)


def _remove_old_cluster(backend: Backend) -> None:
    """Do what `down` does, once the images of the new cluster are there."""
    with contextlib.ExitStack() as stack:
        try:
            with record_failed_update(backend.project):
                create_mounted_directories(backend.project)  # the engine checks that it sees them
                if backend.engine.containers:
                    stack.enter_context(backend.engine.containers.prepare_next_cluster(backend.project))
        except VotesyncError:
            print_progress("Nothing was stopped or moved. The services and the file are still those of the old code.")
            raise
        run = remove_cluster(backend.engine, backend.previous).run
    if run is not None:
        recorded, *gaps = describe_recorded_run(run)
        report_activity("", recorded)
        for gap in gaps:
            print_progress(gap)


def _report_result(backend: Backend, nodes: Sequence[NodeStatus] | None, watch: FileWatch, *, is_first: bool) -> StartResult:
    """Print the warnings of a start that has succeeded, and return its result."""
    changes = backend.report_changes()
    changed = {step.service for step in changes}
    return StartResult(
        project=backend.project,
        engine=backend.engine.name,
        changes=changes,
        nodes=nodes,
        is_first=is_first,
        ended=[step.service for step in backend.steps if step.state == "finished"],
        has_older_lines=watch.has_older_lines,
        has_begun_again=watch.has_begun_again,
        dependencies=backend.list_dependencies(),
        outdated_jobs=backend.outdated_jobs,
        outdated_services=backend.outdated_services,
        edit_note=describe_edited_script(backend.project, (each for each in backend.before if each.service not in changed)),
    )


def plan_start(engine: Engine, global_options: GlobalOptions, draft: ComposeDraft) -> Sequence[Operation]:
    """Return the steps that `start_cluster` would execute for a draft, without changing anything.

    Raises: VotesyncError.
    """
    return _begin_start(engine, global_options, draft, UpOptions()).predict_steps()


def predict_fresh_start(engine: Engine, global_options: GlobalOptions, draft: ComposeDraft) -> Sequence[Operation]:
    """Return the steps of `up --fresh`, and print which data it would move, or why it would refuse.

    Raises: VotesyncError.
    """
    backend = _begin_start(engine, global_options, draft, UpOptions())
    try:
        engine.check_discard(backend.previous, starts_over=True)
        moves = check_data(engine, draft.project, backend.before, Intent.DISCARD)
    except VotesyncError as error:
        print_note(f"`up` would refuse. {error.message} {error.hint}")
        return backend.predict_steps()
    if backend.before and (dependencies := backend.list_dependencies()):
        print_progress(f"Would stop and start {', '.join(dependencies)}, which the cluster depends on.")
    for move in moves:
        print_progress(f"Would move {describe_move(draft.project, *move)}.")
    if engine.hosts:
        print_progress("Would move the nodes' data aside on their hosts.")
    removals = [Operation("remove", each.service, each.role, "--fresh") for each in sort_for_removal(backend.before)]
    return [*removals, *choose_backend(backend.monitor, (), backend.previous).predict_steps()]


def _begin_start(engine: Engine, global_options: GlobalOptions, draft: ComposeDraft, options: UpOptions) -> Backend:
    """Observe the services of a draft, and return what starts them. The timeout begins now."""
    project = draft.project
    deadline = time.monotonic() + (PATIENCE_SECONDS if options.timeout is None else options.timeout)
    patience = PATIENCE_SECONDS if options.timeout is None else None
    monitor = StartMonitor(engine, project, deadline, patience, wait=options.wait)
    previous = project if project.node_kind.is_hand_written else previous_project(global_options, project)
    before = engine.observe(project) if options.fresh else observe_draft(engine, draft, previous)  # --fresh keeps no service
    return choose_backend(monitor, before, previous)


def previous_project(global_options: GlobalOptions, project: ComposeProject) -> ComposeProject:
    """Return the project of the old compose file, which says where its evidence is. Without an old file, return `project`."""
    with suppress_and_log(VotesyncError):
        return read_project(global_options)
    return project


def observe_draft(engine: Engine, draft: ComposeDraft, previous: ComposeProject) -> Sequence[ServiceState]:
    """Return the services of a project whose compose file has not been written yet. `previous` is from the file that exists.

    Compose can compare its containers only with a file on the disk. So these are observed with the `previous` project, and
    a container that matches the old file gets the hash of the old settings. If there is no old file that can be read, they are
    compared with a temporary copy of the draft.
    """
    if not draft.needs_write:
        return engine.observe_with_hashes(draft.project)
    observed = engine.observe(draft.project)
    if not any(each.container_facts.is_from_compose for each in observed):
        return observed
    compared = _observe_with_copy(engine, draft) if previous is draft.project else engine.observe_with_hashes(previous)
    hashes = {each.service: each.config_hash for each in compared}
    return [
        replace(each, config_hash=hashes.get(each.service, "")) if each.container_facts.is_from_compose else each
        for each in observed
    ]


def _observe_with_copy(engine: Engine, draft: ComposeDraft) -> Sequence[ServiceState]:
    with tempfile.TemporaryDirectory(prefix="votesync-") as directory:
        copy = Path(directory, draft.project.file.name)
        write_file(copy, draft.text)
        return engine.observe_with_hashes(replace(draft.project, file=copy))
