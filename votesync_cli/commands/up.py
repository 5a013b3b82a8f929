"""`votesync up`: create and start a cluster, or roll back if that fails."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated

import typer

from votesync_cli.advice import advise_for, format_command
from votesync_cli.cluster.deploy.exits import ServiceExited
from votesync_cli.cluster.engines.context import in_current_directory, open_engine, warn_of_project_above
from votesync_cli.cluster.project.spec import format_option
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.commands.options import ClusterOptions, ForceOption, parse_timeout, starting_option
from votesync_cli.errors import CheckFailed, TimedOut, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file
from votesync_cli.operations.start import plan_start, start_cluster
from votesync_cli.operations.start_files import choose_intent
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.progress import print_progress
from votesync_cli.result import CommandResult, Said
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
            help="How long to wait; default: until 60 s pass without progress.",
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

    Examples:
      votesync up --nodes 3 --rate 5
      votesync up --engine local    processes instead of containers
      votesync up --engine swarm    on several hosts (docs/guides/hosts.md)
      votesync up --nodes 7         adds or removes nodes of a running cluster
      votesync up                   upgrades running nodes, one at a time
      votesync up --dry-run         only show what would change, and why
    """
    if cluster or force or fresh:
        global_options = in_current_directory(global_options)
    # If `up` fails, the compose file does not name the user's node, so a suggested `up` has to.
    node_options = tuple(format_option(name, cluster[name]) for name in _NODE_OPTIONS if cluster.get(name) is not None)
    with advise_for(replace(global_options.project_flags, node_options=node_options)):
        if dry_run:
            return _show_plan(global_options, cluster, force=force, fresh=fresh, wait=wait)
        warn_of_project_above(global_options)
        with _repeat_options(cluster, force=force, fresh=fresh, rollback=rollback), show_steps(global_options):
            started = start_cluster(
                global_options, cluster, force=force, timeout=timeout, wait=wait, rollback=rollback, fresh=fresh
            )
    return summarize_start(started)


@contextlib.contextmanager
def _repeat_options(cluster: ClusterOptions, *, force: bool, fresh: bool, rollback: bool) -> Iterator[None]:
    """If the block fails and advises another `up`, give that command the options which have had no lasting effect."""
    try:
        yield
    except CheckFailed:  # its advice is about the data, and no second attempt
        raise
    except VotesyncError as error:
        has_started = isinstance(error, ServiceExited | TimedOut)  # otherwise, one of the settings may be the mistake
        options = [format_option(name, value) for name, value in cluster.items() if has_started and value is not None]
        options += [name for name, is_given in (("--force", force), ("--fresh", fresh)) if is_given]
        if rollback or not has_started:
            for words in ("up", "up --no-wait"):
                error.hint = error.hint.replace(format_command(words), format_command(" ".join([words, *options])))
        raise


def _show_plan(
    global_options: GlobalOptions, cluster: ClusterOptions, *, force: bool, fresh: bool, wait: bool
) -> CommandResult:
    """Return what `up` would change, and print a note if it would refuse."""
    draft = draft_compose_file(global_options, cluster, force=force, fresh=fresh)
    project = draft.project
    with open_engine(global_options, project) as engine:
        if not fresh and engine.restore_records(project):
            return _show_plan(global_options, cluster, force=force, fresh=fresh, wait=wait)
        diagnosis = diagnose_project(engine, project)
        if diagnosis.state is ProjectState.OTHER_ENGINE:  # the plan would be for the wrong engine
            diagnosis.require(Intent.DISCARD)
        engine.check_start(project)
        if diagnosis.prevents(choose_intent(engine, fresh=fresh, wait=wait)):
            print_progress(f"note: `up` would refuse. {diagnosis}")
        return describe_plan(project.name, engine.name, plan_start(engine, global_options, draft))
