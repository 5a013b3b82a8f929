"""Records a run: `up` opens it, `down` and `runs keep` gather its evidence, `verify` and `chaos` add their verdicts.

Only a disk without room for the logs makes a command fail; other problems are notes. Evidence is gathered in a staging
directory until it is complete; `run.json` says `gathering` while it is being moved into place.
"""

import contextlib
import json
import os
import platform
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

from node_runtime.client.history import now_mono
from node_runtime.file_system import remove_tree
from node_runtime.platform import boot_id
from votesync_cli.cluster.deploy.fates import assume_entries, list_absent
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.context import load_selected_project
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.compose.file import read_text
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.file_set import NoRoom
from votesync_cli.cluster.project.recovery import current_generation
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, VotesyncError
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.activity import Activity, observe_activity
from votesync_cli.evidence.runs.file_copies import release_spare_copy
from votesync_cli.evidence.runs.gather import CopyBudget, copy_logs, gather_evidence, require_room_for_logs
from votesync_cli.evidence.runs.lives import append_entries, append_rows, read_entries, record_lives
from votesync_cli.evidence.runs.recorded_services import add_services, recorded_log_path
from votesync_cli.evidence.runs.results import size_notice
from votesync_cli.evidence.runs.sharing import share_files
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.output.progress import print_note
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.system import sync_path
from votesync_cli.support.version import full_version
lazy from votesync_cli.verify.rules.journal import JournalChecker, KnownFile

LOCK_WAIT = 5.0  # seconds to wait for another program that gathers the same run


# --- opening ---


class RunStart(NamedTuple):
    """When a run began, how large output.txt was then (None: unknown), and whether the cluster is new.

    `ended_run` is the previous run, if it ends now; its nodes keep working until they are replaced.
    """

    time: datetime
    size: int | None = None
    is_new_cluster: bool = True
    ended_run: store.Run | None = None


def open_run(project: ComposeProject, engine: str, up_options: Mapping[str, Any], start: RunStart) -> store.Run:
    """Open a run: its directory with the compose file and the options of `up`.

    Raises: VotesyncError, OSError.
    """
    directory = project.paths.runs
    earlier_runs = store.project_runs(project)
    for old in earlier_runs:
        if old.ended is None:
            store.write_run(replace(old, ended=start.time))  # its cluster disappeared without `down`
    # The old nodes keep working until they are replaced. So the ended run may get rounds, even if the file is still empty.
    has_earlier_rounds = bool(start.size) or start.ended_run is not None
    run = store.add_run(
        store.Run(
            path=store.create_run_directory(directory, start.time),
            project=project.name,
            engine=engine,
            nodes=len(project.list_replicas()),
            clients=len(project.clients),
            started=start.time,
            continues=earlier_runs[-1].name if earlier_runs and has_earlier_rounds else "",
            begins_at=start.size or 0,
            generation=current_generation(project),
            began_empty=start.size == 0 and not has_earlier_rounds,
            declared_file=project.declared_name,
            node_names=project.name_recorded_nodes(),
            node_kind=project.node_kind.name if project.nodes else "",
        )
    )
    append_entries(run, ())
    if project.file.exists():
        project_files.write_file(run.path / store.COMPOSE, project.file.read_text(encoding="utf-8"))
    settings = {"asked": dict(up_options), "cluster": dict(project.settings), "engine": engine, "project": project.name}
    project_files.write_file(run.path / store.SETTINGS, json.dumps(settings | _versions(), indent=1, default=str) + "\n")
    return run


def _versions() -> dict[str, str]:
    return {
        "votesync": full_version(),
        "python": platform.python_version(),
        "system": f"{platform.system()} {platform.machine()}",
    }


def prepare_run_start(
    engine: Engine,
    project: ComposeProject,
    steps: Sequence[Operation],
    *,
    is_new_cluster: bool,
    old_compose: str | None = None,
    observed: Activity | None = None,
) -> RunStart:
    """Note where the next run starts. Call this before `up` changes any service. `is_new_cluster` means that none exists yet.

    Nodes that are replaced lose their logs, so these are gathered first, and a new run begins. `old_compose` is the text that
    the compose file had, if `up` has already rewritten it. If it has stopped services, `observed` is their state before.
    """
    started = store.now()
    ended = None
    if any(step.role == "node" and step.kind in ("recreate", "remove") for step in steps):
        ended = _end_run_of_old_nodes(engine, project, started, old_compose, observed)
    # What the nodes write from now on belongs to the new run.
    size = _measure_written_size(project) if ended is None else ended.size or 0
    return RunStart(started, size, is_new_cluster or ended is not None, ended)


def _end_run_of_old_nodes(
    engine: Engine, project: ComposeProject, now: datetime, old_compose: str | None, observed: Activity | None
) -> store.Run | None:
    """Record and end the run of the existing nodes. If Compose has started them, they have none yet, so open one first."""
    with store.warn_on_failure("the run is not recorded", unless=NoRoom):
        if store.current_run(project) is None:
            run = open_run(project, engine.name, {}, RunStart(now))
            if old_compose is not None:
                project_files.write_file(run.path / store.COMPOSE, old_compose)
        return finish_run(engine, project, observed)
    return None


def _measure_written_size(project: ComposeProject) -> int:
    """Return the size of the file. If it was deleted or cut since the last run, return the size that the nodes will restore."""
    size = 0
    with suppress_and_log(OSError):
        size = project.output.stat().st_size
    runs = store.project_runs(project)
    recorded_size = (runs[-1].size or 0) if runs else 0
    if size >= recorded_size:
        return size
    with tempfile.TemporaryFile() as empty:
        journals = JournalChecker(empty, [node.data_dir for node in project.nodes if node.data_dir], KnownFile(0))
    # Journals that end elsewhere are new, or come from a backup, so the logs of the last run do not describe them.
    return recorded_size if journals.log_end == recorded_size else size


def save_final_log(engine: Engine, project: ComposeProject, start: RunStart, name: str) -> None:
    """Stop a node, and save its complete log in the run that ends. Call this right before `up` removes the node."""
    run = start.ended_run
    if run is None or name in run.cut_logs:
        return
    with store.warn_on_failure(f"the last log lines of {name} are not recorded"):
        grace_period = next((service.stop_grace_period for service in project.services if service.name == name), 5.0)
        engine.stop(project, name, grace_period)
        service = next(observed for observed in engine.observe(project) if observed.service == name)
        with tempfile.TemporaryDirectory(dir=run.path, prefix=store.STAGING_PREFIX) as draft:
            budget = CopyBudget.default(run.path)
            copy_logs(engine, project, [service], Path(draft), budget)
            if budget.missing:
                raise CommandFailed(f"{budget.missing[0]}.", "Check the engine and the free disk space.")
            project_files.chown_to_invoking_user(recorded_log_path(Path(draft), service))
            recorded_log_path(Path(draft), service).replace(recorded_log_path(run.path, service))


@contextlib.contextmanager
def open_run_afterwards(
    engine: Engine,
    project: ComposeProject,
    up_options: Mapping[str, Any],
    start: RunStart,
    get_observed: Callable[[], Sequence[ServiceState]] = tuple,
) -> Iterator[None]:
    """Open a run after this block, which changes the cluster: for a new cluster, or for one without a run.

    A block that fails may leave nodes whose run has ended. What they write from then on belongs to a new run, too.
    `get_observed` returns the services if the block has observed them after its last change.
    """
    is_done = False
    try:
        yield
        is_done = True
    finally:
        if start.ended_run is not None or (is_done and (start.is_new_cluster or store.current_run(project) is None)):
            with store.warn_on_failure("this run is not recorded"):
                if is_done or any(service.role == "node" for service in engine.observe(project)):
                    _record_first_lives(engine, project, open_run(project, engine.name, up_options, start), get_observed())


def _record_first_lives(engine: Engine, project: ComposeProject, run: store.Run, observed: Sequence[ServiceState]) -> None:
    """Record the lives with which a run begins. A node's log ends with its container, except on other hosts."""
    observed = observed or engine.observe(project)
    append_entries(run, assume_entries(observed))
    nodes = (each for each in observed if each.role == "node" and not each.replica_states)  # any replica may stand for all
    containers = {each.service: each.container for each in nodes if each.container}
    if containers and not engine.hosts:
        store.write_run(replace(run, containers=containers))


# --- adding to a run ---


def ensure_open_run(project: ComposeProject, engine: str) -> None:
    """Open a run for a cluster that only Compose has started, so that what votesync does to it can be recorded."""
    with store.warn_on_failure("this is not recorded"):
        if store.current_run(project) is None:
            open_run(project, engine, {}, RunStart(store.now()))


def record_starts(project: ComposeProject, starts: Sequence[Start], *, has_emptied_file: bool) -> None:
    """Add starts of services to the open run. If they have emptied the file, the run no longer continues another."""
    if run := store.current_run(project):
        if has_emptied_file:
            run = replace(run, continues="")
        with store.warn_on_failure("this start is not recorded"):
            store.write_run(replace(run, starts=(*run.starts, *starts)))


def record_chaos(project: ComposeProject, record: Path) -> None:
    """Add a record of chaos to the open run."""
    if run := store.current_run(project):
        with store.warn_on_failure("the faults are not recorded"):
            store.write_run(replace(run, chaos=(*run.chaos, record.name)))


def record_manual_action(project: ComposeProject, command: str, target: str) -> None:
    """Add a manual fault or repair to the open run, for its displays."""
    if run := store.current_run(project):
        name = project.to_evidence_name(target)
        row = {"ts": round(time.time(), 3), "mono": now_mono(), "verb": command, "what": name, "boot": boot_id()}
        with store.warn_on_failure("this is not recorded"):
            append_rows(run, store.MANUAL_ACTIONS, [row])


def record_step(project: ComposeProject, step: Operation) -> None:
    """Record a step of `up` that ends or begins the downtime of a node, as the command with the same name does."""
    if step.role == "node" and step.kind in ("start", "unpause", "stop", "pause"):
        record_manual_action(project, step.kind, step.service)


# --- gathering ---


def finish_run(engine: Engine, project: ComposeProject, observed: Activity | None = None) -> store.Run | None:
    """Gather all evidence right before the services are removed, and end the run; None if that fails.

    If the services were stopped for that, `observed` is their state before.

    Raises: NoRoom if their logs do not fit on the disk.
    """
    with store.warn_on_failure("the run is not recorded", unless=NoRoom):
        # If the directory was replaced by a backup, running nodes still write to the old one. Their logs then have rounds
        # that are not in the project's file. Mark these logs, so that `explain` does not show those rounds in a later run.
        observed = observed or observe_activity(engine, project)
        unrelated = [service.service for service in observed.services if service.has_other_files]
        run = record_run(engine, project, end=True, observed=observed)
        return store.write_run(replace(add_services(run, observed.services), cut_logs=(*run.cut_logs, *unrelated)))
    return None


def drop_run(project: ComposeProject, engine: str) -> None:
    """End a run that is still open, without evidence. Call this after `down`."""
    run = store.current_run(project)
    if run is not None and run.engine == engine:
        with store.warn_on_failure("the run is still marked as open"):
            store.write_run(replace(run, ended=store.now(), dropped=True))


def record_run(
    engine: Engine,
    project: ComposeProject,
    *,
    end: bool = False,
    budget: CopyBudget | None = None,
    observed: Activity | None = None,
) -> store.Run:
    """Gather all evidence into the open run, or a new one if none is open; `end` ends the run.

    The engine is asked for the services unless the caller has `observed` them. Raises: VotesyncError, OSError.
    """
    run = store.current_run(project) or open_run(project, engine.name, {}, RunStart(store.now()))
    if not project.nodes:
        project = _read_recorded_project(project, run)
        observed = None  # that file may name more services
    observed = observed or observe_activity(engine, project)
    record_lives(project, [*observed.services, *list_absent(project, observed.services, read_entries(run, ()))])
    if end:
        release_spare_copy(project)  # the run's evidence may need the disk space of that copy
        require_room_for_logs(engine, project, observed.services)
    with project_files.hold_lock(run.path / store.LOCK, LOCK_WAIT, f"Run {run.name} is being recorded"):
        run = store.read_run(run.path) or run  # another program may have changed it
        for leftover in run.path.glob(f"{store.STAGING_PREFIX}*"):
            remove_tree(leftover)  # from an interrupted gathering
        stage = run.path / f"{store.STAGING_PREFIX}{os.getpid()}"
        stage.mkdir(exist_ok=True)
        try:
            gathered = gather_evidence(engine, project, run, stage, budget or CopyBudget.default(stage), observed=observed)
            _keep_longer_logs(run.path, stage)
            if earlier := _find_previous_recorded_run(project, run):
                share_files(stage, earlier)
            for path in (stage, *stage.rglob("*")):
                project_files.chown_to_invoking_user(path)
                sync_path(path)
            _move_into_run(run, stage)
        finally:
            shutil.rmtree(stage, ignore_errors=True)
        now = store.now()
        run = store.write_run(replace(gathered, gathering=False, kept=now, ended=now if end else None, final=end))
    if notice := size_notice(run.path.parent):
        print_note(notice)
    return run


def _read_recorded_project(project: ComposeProject, run: store.Run) -> ComposeProject:
    """Return what the run's copy of the compose file describes, for a project whose own file is missing or has no node."""
    files = (project.file,) if project.file.exists() else project.files  # the overrides of another file do not apply
    with suppress_and_log(VotesyncError):  # then the run lists its file as missing
        sources = replace(find_sources(project.file, os.environ), files=files, is_found=True)
        return load_selected_project(sources, project.name, read_text(run.path / store.COMPOSE))
    return project


def _find_previous_recorded_run(project: ComposeProject, run: store.Run) -> store.Run | None:
    """Return the newest other run of the project that has its evidence."""
    recorded = [other for other in store.project_runs(project) if other.state == "kept" and other.name != run.name]
    return recorded[-1] if recorded else None


def _keep_longer_logs(path: Path, stage: Path) -> None:
    """Keep the earlier copy of a log if the new one is shorter, which means that its service is gone.

    The exception is a log that has shrunk because it reached its size limit.
    """
    for old in [log for kind in (store.VOTES, store.CLIENTS) for log in (path / kind).glob("*.log")]:
        new = stage / old.relative_to(path)
        if not new.exists() or (new.stat().st_size < old.stat().st_size and not _is_trimmed_version(new, old)):
            new.parent.mkdir(exist_ok=True)
            shutil.copyfile(old, new)


def _is_trimmed_version(new: Path, old: Path) -> bool:
    """Return whether a shorter log is a later state of the same log: it has lost its beginning, or lines from its middle."""
    with new.open("rb") as stream:
        first_event = next((line for line in stream if line.startswith(b'{"ts"')), None)
        if first_event is None:
            return False
        is_limited = b'"event":"start"' not in first_event or any(b'"event":"thinned"' in line for line in stream)
    return is_limited and not project_files.file_starts_with(old, new)


def _move_into_run(run: store.Run, stage: Path) -> None:
    store.write_run(replace(run, gathering=True))
    for name in store.GATHERED:
        old = run.path / name
        new = stage / name
        if old.is_dir():
            old.rename(stage / f"old-{name}")  # on NFS, it cannot be removed while a reader has one of its files open
        elif old.exists():
            old.unlink()
        if new.exists():
            new.rename(old)
