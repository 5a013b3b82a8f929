"""`votesync up`: create and start a cluster, or roll back if that fails."""

from contextlib import nullcontext
from dataclasses import replace
from typing import Annotated

import typer

from votesync_cli.cluster.engines.any_engine import restore_records
from votesync_cli.cluster.engines.context import in_current_directory, open_engine, warn_of_project_above
from votesync_cli.cluster.project.node_source import require_supported_source
from votesync_cli.cluster.project.spec import format_option
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.commands.options import ClusterOptions, ForceOption, parse_timeout, starting_option
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.operations.up.data_check import choose_intent
from votesync_cli.operations.up.steps import plan_start, start_cluster
from votesync_cli.output.advice import ProjectFlags, advise_for
from votesync_cli.output.progress import print_note, print_progress
from votesync_cli.result import CommandResult, Said
from votesync_cli.support.system import treat_termination_as_interrupt
from votesync_cli.views.start_summary import describe_plan, summarize_start
from votesync_cli.views.steps import show_steps

_NODE_OPTIONS = ("node", "node_image", "node_protocol")


def up(
    global_options: GlobalOptions,
    cluster: ClusterOptions,
    force: ForceOption = False,
    timeout: Annotated[
        float | None,
        starting_option(
            "--timeout",
            metavar="SECONDS",
            help="How long to wait for the cluster to be ready; default: until 60 s pass without progress.",
            parser=parse_timeout,
        ),
    ] = None,
    wait: Annotated[bool, starting_option("--wait/--no-wait", help="Wait until the cluster is ready; default: --wait.")] = True,
    rollback: Annotated[
        bool, starting_option("--rollback/--no-rollback", help="Undo all changes after a failure; default: --rollback.")
    ] = True,
    fresh: Annotated[
        bool, typer.Option("--fresh", help="Move output.txt, histories and journals aside and start over.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would change.")] = False,
    detach: Annotated[
        bool, starting_option("-d", "--detach", help="No effect: a cluster always runs in the background.")
    ] = True,
    build: Annotated[bool, starting_option("--build", help="No effect: the image is always built if it has changed.")] = True,
) -> Said | CommandResult:
    """Create and start a cluster, and wait until it is ready.

    Its clients write to shared_data/output.txt. Then try `tail`, `verify` and `down`.

    Examples:
      votesync up --nodes 5         starts a cluster, or resizes a running one
      votesync up --clients 0       without demo clients, for your own messages
      votesync up --engine local    processes instead of containers
      votesync up --fresh           starts over with an empty file
      votesync up                   applies edits and upgrades
    """
    if cluster or force or fresh:
        global_options = in_current_directory(global_options)
    with advise_for(_add_options(global_options.project_flags, cluster, force=force, fresh=fresh, rollback=rollback)):
        if dry_run:
            return _show_plan(global_options, cluster, force=force, fresh=fresh, wait=wait)
        warn_of_project_above(global_options)
        termination = (
            treat_termination_as_interrupt(ends_process=True) if fresh else nullcontext()
        )  # the old data has to return
        with termination, show_steps(global_options, is_brief=fresh):
            started = start_cluster(
                global_options, cluster, force=force, timeout=timeout, wait=wait, rollback=rollback, fresh=fresh
            )
    return summarize_start(started)


def _add_options(flags: ProjectFlags, cluster: ClusterOptions, *, force: bool, fresh: bool, rollback: bool) -> ProjectFlags:
    """Return the flags with the options that a suggested `up` has to repeat if this one fails."""
    settings = {name: format_option(name, value) for name, value in cluster.items() if value is not None}
    switches = tuple(name for name, is_given in (("--force", force), ("--fresh", fresh)) if is_given)
    return replace(
        flags,
        is_up=True,
        up_options=tuple(settings[name] for name in _NODE_OPTIONS if name in settings),  # the file may not name the node
        retry_before_start=switches,  # one of the settings may be the mistake
        retry_after_start=(*settings.values(), *switches) if rollback else (),
    )


def _show_plan(
    global_options: GlobalOptions, cluster: ClusterOptions, *, force: bool, fresh: bool, wait: bool
) -> CommandResult:
    """Return what `up` would change, and print a note if it would refuse."""
    draft = draft_compose_file(global_options, cluster, force=force, fresh=fresh)
    project = draft.project
    require_supported_source(project.source_dir)
    with open_engine(global_options, project) as engine:
        if not fresh and restore_records(engine, project):
            return _show_plan(global_options, cluster, force=force, fresh=fresh, wait=wait)
        diagnosis = diagnose_project(engine, project)
        if diagnosis.state is ProjectState.OTHER_ENGINE:  # the plan would be for the wrong engine
            diagnosis.require(Intent.DISCARD)
        engine.check_start(project)
        for notice in draft.notices:
            print_progress(notice)
        if not fresh and diagnosis.prevents(choose_intent(engine, wait=wait)):
            print_note(f"`up` would refuse. {diagnosis}")
        return describe_plan(project.name, engine.name, plan_start(engine, global_options, draft, fresh=fresh))
