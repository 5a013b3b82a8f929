"""What `up` says at its end: what is running and what to try next, or the plan of a dry run."""

from collections.abc import Sequence
from dataclasses import replace

from votesync_cli.cluster.deploy.plan import Operation, effective_operations
from votesync_cli.cluster.deploy.readiness import agreed_leader
from votesync_cli.cluster.engines.base import EXITED_STATES, NodeStatus
from votesync_cli.cluster.project.services import DECLARE_CLIENT_HINT, OUTPUT_FILE, ComposeProject
from votesync_cli.operations.file_watch import describe_continued_file
from votesync_cli.operations.up.compose_backend import describe_outdated_job, describe_outdated_service
from votesync_cli.operations.up.steps import StartResult
from votesync_cli.output.advice import (
    advise_fresh_start,
    format_command,
    format_command_list,
    format_compose_command,
    get_project_flags,
    quote_word,
)
from votesync_cli.result import CommandResult, Said, Table, plural

_OLD_CODE = "Processes that were running keep their old code."


def describe_plan(project: str, engine: str, steps: Sequence[Operation]) -> CommandResult:
    """Return the output of `--dry-run`: a row for each step."""
    table = Table(("step", "service", "reason"), tuple((step.kind, step.service, step.reason) for step in steps))
    summary = f"{plural(len(effective_operations(steps)), 'change')} to project {project} on the {engine} engine."
    return CommandResult((table, summary), _steps_to_json(steps))


def _steps_to_json(steps: Sequence[Operation]) -> list[dict[str, str]]:
    return [{"kind": step.kind, "service": step.service, "reason": step.reason} for step in steps]


def summarize_start(started: StartResult) -> Said:
    """Return the output of `up`: what is running, and what to try next with a new project."""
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
    readiness = "finished." if project.declared_file and _have_all_ended(started.nodes) else _describe_readiness(started.nodes)
    headline = f"{project.name}: {project.describe_services()} on the {started.engine} engine, {readiness}"
    keeps_programs = _keeps_programs(started)
    if not started.changes:
        has_edits = started.outdated_jobs or started.outdated_services or started.edit_note
        may_be_outdated = has_edits or started.has_old_images or (keeps_programs and started.engine == "local")
        headline += " Nothing was restarted." if may_be_outdated else " Everything is up to date."
    advise = _advise_on_built_in_cluster if project.node_kind.is_built_in else _advise_on_own_nodes
    lines = [headline, *map(describe_outdated_service, started.outdated_services), *advise(started)]
    if project.insecure_warning:
        lines.append(project.insecure_warning)
    unstarted = [name for name in project.other_services if name not in started.dependencies]
    if started.changes and unstarted:
        lines.append(f"Left to Compose, as neither node nor client: {', '.join(unstarted)}.")
    if started.changes and project.leaves_clients_to_compose and unstarted:
        lines.append(DECLARE_CLIENT_HINT)
        if started.engine == "docker":  # containers could not reach the nodes of another engine
            names = " ".join(map(quote_word, unstarted))
            lines.append(f"To start the other services too, run {format_compose_command(f'up --build -d --no-deps {names}')}.")
    if started.is_first and (project.declared_file or not _have_all_ended(started.nodes)):
        lines += ["Next:", *_format_next_steps(project)]
    return Said("up", "\n".join(lines), facts)


def _advise_on_own_nodes(started: StartResult) -> list[str]:
    """Return why the file will not show what the user's current code does, and then the one command that changes that."""
    reasons = list(map(describe_outdated_job, started.outdated_jobs))
    if started.edit_note or _keeps_programs(started):
        reasons.append(started.edit_note or _OLD_CODE)
    if started.has_older_lines:
        reasons.append(describe_continued_file(started.project))
    if (ended := _list_ended_clients(started)) and not started.has_begun_again:
        reasons.append(_describe_ended_clients(ended))
    return [*reasons, advise_fresh_start(started.project.directory)] if reasons else []


def _advise_on_built_in_cluster(started: StartResult) -> list[str]:
    """Return how to run the user's scripts and clients again. The file is a log, which they continue."""
    lines = []
    if started.edit_note:
        lines.append(f"{started.edit_note} To run the edit: {format_command('restart all')}.")
    elif _keeps_programs(started):
        lines.append(f"{_OLD_CODE} To run an edit: {format_command('down')}, then {format_command('up --engine local')}.")
    if ended := _list_ended_clients(started):
        are_all = 1 < len(ended) == len(started.project.repeatable_clients)
        command = format_command("start clients" if are_all else f"start {' '.join(map(quote_word, ended))}")
        lines.append(f"{_describe_ended_clients(ended)} To run {'them' if ended[1:] else 'it'} again: {command}.")
    return lines


def _list_ended_clients(started: StartResult) -> list[str]:
    """Return the user's clients that have exited with 0. They may have finished, or been stopped."""
    return [each.name for each in started.project.repeatable_clients if each.name in started.ended and not each.runs_votesync]


def _describe_ended_clients(names: Sequence[str]) -> str:
    return f"{', '.join(names)} {'have' if names[1:] else 'has'} ended with exit code 0."


def _keeps_programs(started: StartResult) -> bool:
    """Return whether `up` has left a program of the user's alone whose files it does not compare."""
    restarted = {step.service for step in started.changes if step.kind != "unpause"}
    is_compared = started.engine != "local" and not started.project.settings.get("node")
    return not is_compared and not all(each.runs_votesync or each.name in restarted for each in started.project.services)


def _format_next_steps(project: ComposeProject) -> list[str]:
    """Return three commands for the first start of a project, as aligned lines that can be pasted."""
    output_name = f"*/{OUTPUT_FILE}" if project.has_copies else OUTPUT_FILE
    file = project.declared_name or f"{project.shared_dir.name}/{output_name}"
    first = "tail", "watch what the nodes print; Ctrl-C ends only the view"
    if project.node_kind.is_built_in:
        first = ("tail", "watch the votes; Ctrl-C ends only the view") if project.clients else ("send hello", "write a message")
    steps = [first, ("verify", f"check {file}"), ("down", "stop and remove the cluster")]
    return format_command_list(steps, replace(get_project_flags(), engine=None))  # `up` has recorded the engine


def _have_all_ended(nodes: Sequence[NodeStatus] | None) -> bool:
    return all(node.state in EXITED_STATES for node in nodes) if nodes else False


def _describe_readiness(nodes: Sequence[NodeStatus] | None) -> str:
    if not nodes:
        return "started without waiting."
    if _have_all_ended(nodes):
        return f"but all nodes have ended. {format_command('tail --no-follow')} shows what they printed."
    leader_id = agreed_leader(nodes)
    return "ready." if leader_id is None else f"led by node {leader_id}."
