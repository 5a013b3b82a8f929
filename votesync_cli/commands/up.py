"""`votesync up`: create and start a cluster, or roll back if that fails."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated

import typer

from votesync_cli.advice import advise_for, format_command_list, get_project_flags
from votesync_cli.cluster.deploy.plan import Operation, effective_operations, plan
from votesync_cli.cluster.deploy.readiness import agreed_leader
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.cluster.engines.context import in_current_directory, open_engine, warn_of_project_above
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.commands.options import ClusterOptions, ForceOption, parse_timeout, starting_option
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file
from votesync_cli.operations.start import StartResult, choose_intent, start_cluster
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.progress import print_progress
from votesync_cli.result import CommandResult, Said, Table, plural
from votesync_cli.views.steps import show_steps

# Suggested after a cluster was created: a command and its description.
NEXT_STEPS = (
    ("tail", "watch the votes; Ctrl-C ends only the view"),
    ("live", "watch them in the browser"),
    ("kill {node}", "break something, in another terminal"),
    ("verify", "check {file}"),
    ("wait", "wait until all clients have finished{duration}"),
    ("down", "stop and remove the cluster"),
)


def up(
    global_options: GlobalOptions,
    cluster: ClusterOptions,
    force: ForceOption = False,
    timeout: Annotated[
        float, starting_option("--timeout", metavar="SECONDS", help="How long to wait; default: 60.", parser=parse_timeout)
    ] = 60.0,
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
    if dry_run:
        project = draft_compose_file(global_options, cluster, force=force, fresh=fresh).project
        with open_engine(global_options, project) as engine:
            diagnosis = diagnose_project(engine, project)
            if diagnosis.state is ProjectState.OTHER_ENGINE:  # the plan would be for the wrong engine
                diagnosis.require(Intent.DISCARD)
            if diagnosis.prevents(choose_intent(engine, fresh=fresh, wait=wait)):
                print_progress(f"note: `up` would refuse. {diagnosis}")
            steps = plan(project, engine.observe(project), engine.describe_placement(project))
            return describe_plan(project.name, engine.name, steps)
    warn_of_project_above(global_options)
    with show_steps(global_options), advise_for(global_options.project_flags):
        started = start_cluster(
            global_options, cluster, force=force, timeout=timeout, wait=wait, rollback=rollback, fresh=fresh
        )
    return _summarize(started)


def describe_plan(project: str, engine: str, steps: Sequence[Operation]) -> CommandResult:
    """Return the output of `--dry-run`: a row for each step."""
    table = Table(("step", "service", "reason"), tuple((step.kind, step.service, step.reason) for step in steps))
    summary = f"{plural(len(effective_operations(steps)), 'change')} to project {project} on the {engine} engine."
    return CommandResult((table, summary), _steps_to_json(steps))


def _steps_to_json(steps: Sequence[Operation]) -> list[dict[str, str]]:
    return [{"kind": step.kind, "service": step.service, "reason": step.reason} for step in steps]


def _summarize(started: StartResult) -> Said:
    """Return the output of `up`: what is running, and what to try next with a new cluster."""
    project = started.project
    facts: dict[str, object] = {
        "project": project.name,
        "engine": started.engine,
        "nodes": len(project.nodes),
        "clients": len(project.clients),
        "operations": _steps_to_json(started.changes),
        "formed": started.nodes is not None,
        "secured": project.is_secured,
        "insecure": bool(project.insecure_warning),
        "leader": agreed_leader(started.nodes) if started.nodes else None,
        "output": str(project.output),
    }
    services = f"{plural(len(project.nodes), 'node')} and {plural(len(project.clients), 'client')}"
    headline = f"{project.name}: {services} on the {started.engine} engine, {_describe_readiness(started.nodes)}"
    if not started.changes:
        headline += " Everything is up to date."
    lines = [headline]
    if project.insecure_warning:
        lines.append(project.insecure_warning)
    if started.is_new:
        lines += ["Next:", *_format_next_steps(project)]
    return Said("up", "\n".join(lines), facts)


def _format_next_steps(project: ComposeProject) -> list[str]:
    """Return `NEXT_STEPS` as aligned lines that can be pasted for this project."""
    output_name = f"*/{OUTPUT_FILE}" if project.has_copies else OUTPUT_FILE
    # Custom nodes need not report which of them is the leader, so suggest an id for them.
    node = len(project.nodes) - 1 if project.has_custom_nodes else "leader"
    values = {"node": node, "file": f"{project.shared_dir.name}/{output_name}", "duration": _describe_duration(project)}
    steps = [(command.format(**values), description.format(**values)) for command, description in NEXT_STEPS]
    return format_command_list(steps, replace(get_project_flags(), engine=None))  # `up` has recorded the engine


def _describe_duration(project: ComposeProject) -> str:
    """Return a clause that says how long the clients will send, or "" if they have no rate."""
    seconds = 0.0
    for client in project.clients:
        try:
            messages = int(client.environment["MESSAGES"])
            rate = float(client.environment.get("RATE") or 0)
        except (KeyError, ValueError):  # a hand-written compose file; the client itself reports the mistake
            return ""
        if rate:
            seconds = max(seconds, messages / rate)
    return f", in about {seconds:,.0f} s" if seconds >= 1 else ""


def _describe_readiness(nodes: Sequence[NodeStatus] | None) -> str:
    if not nodes:
        return "started without waiting."
    leader_id = agreed_leader(nodes)
    return "ready." if leader_id is None else f"led by node {leader_id}."
