"""What `up` says at its end: what is running and what to try next, or the plan of a dry run."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from votesync_cli.advice import format_command, format_command_list, format_compose_command, get_project_flags, quote_word
from votesync_cli.cluster.deploy.plan import Operation, effective_operations
from votesync_cli.cluster.deploy.readiness import agreed_leader
from votesync_cli.cluster.engines.base import EXITED_STATES, NodeStatus
from votesync_cli.cluster.project.services import DECLARE_CLIENT_HINT, OUTPUT_FILE, ComposeProject
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.operations.up.compose_backend import describe_outdated_job
from votesync_cli.operations.up.steps import StartResult
from votesync_cli.result import CommandResult, Said, Table, plural

# Suggested after a cluster was created: a command and its description.
NEXT_STEPS = (
    ("tail", "watch the votes; Ctrl-C ends only the view"),
    ("live", "watch them in the browser"),
    ("kill {node}", "break something, in another terminal"),
    ("verify", "check {file}"),
    ("wait", "wait until all clients have finished{duration}"),
    ("down", "stop and remove the cluster"),
)


def describe_plan(project: str, engine: str, steps: Sequence[Operation]) -> CommandResult:
    """Return the output of `--dry-run`: a row for each step."""
    table = Table(("step", "service", "reason"), tuple((step.kind, step.service, step.reason) for step in steps))
    summary = f"{plural(len(effective_operations(steps)), 'change')} to project {project} on the {engine} engine."
    return CommandResult((table, summary), _steps_to_json(steps))


def _steps_to_json(steps: Sequence[Operation]) -> list[dict[str, str]]:
    return [{"kind": step.kind, "service": step.service, "reason": step.reason} for step in steps]


def summarize_start(started: StartResult) -> Said:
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
    headline = (
        f"{project.name}: {project.describe_services()} on the {started.engine} engine, {_describe_readiness(started.nodes)}"
    )
    edit_advice = _advise_on_edits(started)
    if not started.changes:
        may_be_outdated = started.outdated_jobs or started.edit_note or (edit_advice and started.engine == "local")
        headline += " Nothing was restarted." if may_be_outdated else " Everything is up to date."
    lines = [headline, *edit_advice, *_advise_on_ended_clients(started)]
    lines += map(describe_outdated_job, started.outdated_jobs)
    if project.insecure_warning:
        lines.append(project.insecure_warning)
    unstarted = [name for name in project.other_services if name not in started.dependencies]
    if started.changes and project.leaves_clients_to_compose and unstarted:
        lines.append(DECLARE_CLIENT_HINT)
        if started.engine == "docker":  # containers could not reach the nodes of another engine
            names = " ".join(map(quote_word, unstarted))
            lines.append(f"To start the other services too, run {format_compose_command(f'up --build -d --no-deps {names}')}.")
    if started.is_new and started.continues_file:
        commands = f"{format_command('down')} and {format_command(_choose_fresh_start(started.engine))}"
        lines.append(f"{project.output.name} continues an earlier run; to begin with an empty file, run {commands}.")
    if started.is_new and not _have_all_ended(started.nodes):
        lines += ["Next:", *_format_next_steps(project)]
    return Said("up", "\n".join(lines), facts)


def _choose_fresh_start(engine: str) -> str:
    """Return the command that starts over after `down`, which forgets the engine."""
    return "up --fresh --engine local" if engine == "local" else "up --fresh"


def _advise_on_ended_clients(started: StartResult) -> list[str]:
    """Return how to run the user's clients that have exited with 0. They may have finished, or been stopped."""
    clients = started.project.repeatable_clients
    names = [client.name for client in clients if client.name in started.ended and not client.runs_votesync]
    if not names:
        return []
    if len(names) == 1:
        return [f"{names[0]} has ended with exit code 0. To run it again: {format_command(f'start {quote_word(names[0])}')}."]
    words = "clients" if len(names) == len(clients) else " ".join(map(quote_word, names))
    return [f"{', '.join(names)} have ended with exit code 0. To run them again: {format_command(f'start {words}')}."]


def _advise_on_edits(started: StartResult) -> list[str]:
    """Return how to run an edit of the user's programs, if `up` has left one alone whose files it does not compare."""
    project = started.project
    restarted = {step.service for step in started.changes if step.kind != "unpause"}
    if all(service.runs_votesync or service.name in restarted for service in project.services):
        return []
    if project.settings.get("node"):
        return [f"Nodes that were running keep their old program. To run an edit of it: {format_command('restart all')}."]
    if started.engine != "local":
        return [started.edit_note] if started.edit_note else []
    # The user's clients need not survive a restart of their nodes. `down` forgets the engine.
    commands = f"{format_command('down')}, then {format_command('up --engine local')}"
    return [f"Processes that were running keep their old code. To run an edit: {commands}."]


def _format_next_steps(project: ComposeProject) -> list[str]:
    """Return `NEXT_STEPS` as aligned lines that can be pasted for this project."""
    output_name = f"*/{OUTPUT_FILE}" if project.has_copies else OUTPUT_FILE
    # Custom nodes need not report which of them is the leader, so suggest an id for them.
    node = "leader" if project.node_kind.is_built_in else project.nodes[-1].id
    values = {"node": node, "file": f"{project.shared_dir.name}/{output_name}", "duration": _describe_duration(project)}
    steps = [(command.format(**values), description.format(**values)) for command, description in NEXT_STEPS]
    steps = [step for step in steps if step[0] != "wait" or project.clients]
    if not project.node_kind.is_built_in:
        steps[0] = "tail", "watch what the nodes print; Ctrl-C ends only the view"
        steps[1] = "live", "watch the nodes in the browser"
    return format_command_list(steps, replace(get_project_flags(), engine=None))  # `up` has recorded the engine


def _describe_duration(project: ComposeProject) -> str:
    """Return a clause that says how long the clients will send, or "" if they have no rate."""
    seconds = 0.0
    for client in project.own_clients:
        try:
            messages = int(client.environment["MESSAGES"])
            rate = float(client.environment.get("RATE") or 0)
        except (KeyError, ValueError):  # a hand-written compose file; the client itself reports the mistake
            log_suppressed_error()
            return ""
        if rate:
            seconds = max(seconds, messages / rate)
    return f", in about {seconds:,.0f} s" if seconds >= 1 else ""


def _have_all_ended(nodes: Sequence[NodeStatus] | None) -> bool:
    return all(node.state in EXITED_STATES for node in nodes) if nodes else False


def _describe_readiness(nodes: Sequence[NodeStatus] | None) -> str:
    if not nodes:
        return "started without waiting."
    if _have_all_ended(nodes):
        return f"but all nodes have ended. {format_command('tail --no-follow')} shows what they printed."
    leader_id = agreed_leader(nodes)
    return "ready." if leader_id is None else f"led by node {leader_id}."
