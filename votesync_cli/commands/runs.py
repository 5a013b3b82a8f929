"""`votesync runs …`: list the recorded runs, show one, record the one in progress, pack one, prune old ones."""

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.context import compose_sources, open_engine, read_project_or_empty, warn_of_project_above
from votesync_cli.cluster.project.ownership import require_own_state
from votesync_cli.cluster.project.spec import WATCH_RATE
from votesync_cli.commands import completions
from votesync_cli.commands.options import output_option
from votesync_cli.commands.typer_adapter import CommandApp
from votesync_cli.errors import CommandFailed, UsageError, VotesyncError
from votesync_cli.evidence.reading.locate import find_runs_directory, resolve_run_directory
from votesync_cli.evidence.reading.observing import record_facts
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.gather import CopyBudget
from votesync_cli.evidence.runs.logs import read_manual_actions
from votesync_cli.evidence.runs.prune import find_prune_candidates, parse_age, remove_runs
from votesync_cli.evidence.runs.results import RunSummary, prune_result, run_details, run_listing, size_notice
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import format_command, format_command_line, quote_word
from votesync_cli.output.progress import print_note, print_progress
from votesync_cli.result import CommandResult, Said, format_size
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import parse_json_lines
lazy from votesync_cli.evidence.runs.pack import archive_name, pack_run

runs = CommandApp(
    invoke_without_command=True,
    help="""Manage recorded runs. `votesync down` records each run under .votesync/runs.

    explain, timeline, tail, verify and report read a recorded run with --run.
    """,
)

RunArgument = Annotated[
    str,
    typer.Argument(
        metavar="[RUN]",
        help="latest, a run's name or a prefix of it, a directory, or an archive.",
        autocompletion=completions.runs,
    ),
]


@runs.register("list")
def list_runs(global_options: GlobalOptions) -> CommandResult:
    """List the recorded runs."""
    runs_dir = find_runs_directory(compose_sources(global_options))
    newest = store.latest_run(runs_dir)
    look = partial(_look_at_cluster, global_options)
    if notice := size_notice(runs_dir):
        print_note(notice)
    return run_listing(str(runs_dir), [RunSummary.from_run(run, newest, look) for run in store.all_runs(runs_dir)])


@runs.register()
def show(global_options: GlobalOptions, run: RunArgument = store.LATEST) -> CommandResult:
    """Show what was recorded of a run.

    Examples:
      votesync runs show
      votesync runs show 2026-01-31
    """
    runs_dir = find_runs_directory(compose_sources(global_options))
    record = _find_run(runs_dir, run)
    sizes = {name: record.lengths.get(name, status.st_size) for name, status in store.walk_files(record.path)}
    files = tuple((name, size) for name, size in sizes.items() if not name.startswith("."))
    settings = store.read_json(record.path / store.SETTINGS)
    cluster = settings.get("cluster")
    if isinstance(cluster, dict) and cluster:
        cluster.setdefault("rate", WATCH_RATE)  # compose files leave out the default rate
    newest = store.latest_run(runs_dir) if record.path.parent == runs_dir else None
    listed = RunSummary.from_run(record, newest, partial(_look_at_cluster, global_options))
    # How the suggested commands name this run: as the user did, unless that was only a prefix of its name.
    is_exact = Path(run).exists() or (listed.latest and run == store.LATEST)
    run_argument = quote_word(run) if is_exact else record.name
    actions = tuple(parse_json_lines(read_manual_actions(record.path)))
    return run_details(listed, settings, actions, files, run_argument)


@runs.register()
def keep(
    global_options: GlobalOptions,
    whole: Annotated[bool, typer.Option("--whole", help="Record everything, regardless of size.")] = False,
) -> Said:
    """Record the run in progress now, without stopping it."""
    warn_of_project_above(global_options)
    project = read_project_or_empty(global_options)
    with open_engine(global_options, project) as engine:
        services = engine.observe(project)
        if not any(service.role == "node" for service in services):
            raise CommandFailed(
                f"Project {project.name} has no nodes on the {engine.name} engine.",
                f"Start them with {format_command('up')}, or list the recorded runs with {format_command('runs')}.",
            )
        record_facts(engine, project, services)
        try:
            run = recorder.record_run(engine, project, budget=CopyBudget.unlimited() if whole else None)
        except OSError as error:
            raise CommandFailed(
                f"Cannot record the run: {error.strerror or error} ({error.filename}).", "Check the disk and its permissions."
            ) from error
    size = store.disk_size(run.path)
    text = f"Recorded run {run.name} ({format_size(size)}). It is still in progress."
    text += "".join(f"\nNot recorded: {item}." for item in run.missing)
    return Said("runs", text, {"run": run.name, "bytes": size, "missing": list(run.missing), "path": str(run.path)})


@runs.register()
def pack(
    global_options: GlobalOptions,
    run: RunArgument = store.LATEST,
    output: Annotated[Path | None, output_option("-o", "--output", kind="an archive", help="The archive to write.")] = None,
    force: Annotated[bool, typer.Option("--force", help="Overwrite the archive if it exists.")] = False,
) -> Said:
    """Pack a run into one archive.

    Examples:
      votesync runs pack
      votesync runs pack latest -o homework.tar.gz
    """
    runs_dir = find_runs_directory(compose_sources(global_options))
    record = _find_run(runs_dir, run)
    if record.state == "open" and record.path.parent == runs_dir:
        print_progress(f"Run {record.name} is in progress. Recording its current state.")
        with store.warn_on_failure("packing what was recorded earlier"):
            keep(global_options)
        record = store.read_run(record.path) or record
    archive = pack_run(record, output if output is not None else Path(archive_name(record)), force=force)
    for name in archive.left_out:
        print_note(f"{name} was skipped: its name is not valid on every system.")
    text = f"Wrote {archive.path}: {archive.files} files, {archive.size:,} bytes, sha256 {archive.sha256}."
    facts = {
        "run": record.name,
        "file": str(archive.path),
        "files": archive.files,
        "bytes": archive.size,
        "sha256": archive.sha256,
    }
    return Said("runs", text, facts | {"left_out": list(archive.left_out)})


@runs.register()
def prune(
    global_options: GlobalOptions,
    keep: Annotated[int | None, typer.Option("--keep", metavar="N", min=0, help="Remove all but the newest N.")] = None,
    older_than: Annotated[str | None, typer.Option("--older-than", metavar="AGE", help="Remove runs older than AGE.")] = None,
    even_latest: Annotated[bool, typer.Option("--even-latest", help="Also remove the latest run.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Remove the runs; without it, only list them.")] = False,
) -> CommandResult:
    """Remove old runs.

    Examples:
      votesync runs prune --keep 10
      votesync runs prune --older-than 2w --yes
    """
    if keep is None and older_than is None:
        raise UsageError("Specify which runs to remove.", f"For example: {format_command_line('runs prune --keep 10')}")
    age = parse_age(older_than) if older_than is not None else None
    runs_dir = find_runs_directory(compose_sources(global_options))
    total = len(store.all_runs(runs_dir))
    candidates = find_prune_candidates(runs_dir, datetime.now(UTC), keep=keep, older_than=age, even_latest=even_latest)
    if yes:
        warn_of_project_above(global_options)
        require_own_state(read_project_or_empty(global_options))
        remove_runs(candidates, runs_dir)
    return prune_result(candidates, total, done=yes)


def _look_at_cluster(global_options: GlobalOptions, run: store.Run) -> tuple[Path, Sequence[ServiceState]] | None:
    """Return the file and the services of an open run; None if it is another project's, or the engine does not answer."""
    with suppress_and_log(VotesyncError):
        project = read_project_or_empty(global_options)
        if project.nodes and store.current_run(project) == run:
            with open_engine(global_options, project) as engine:
                return project.output, engine.observe(project)
    return None


def _find_run(runs_dir: Path, name: str) -> store.Run:
    """Return the run that a name, a directory or an archive refers to.

    Raises: UsageError, EnvironmentFault.
    """
    directory = resolve_run_directory(Path(name))
    if directory is None:
        return store.find_run(name, runs_dir)
    run = store.read_run(directory.resolve())
    if run is None:
        raise UsageError(
            f"{name} is not a recorded run: it has no {store.RUN_FILE}.", f"{format_command('runs')} lists the recorded runs."
        )
    return run
