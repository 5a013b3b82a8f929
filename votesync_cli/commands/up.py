"""`votesync up`: create and start a cluster, or roll back if that fails."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import typer

from votesync_cli.actions.draft import drafted
from votesync_cli.actions.start import refuse_second_engine, start_cluster
from votesync_cli.common import Common
from votesync_cli.engines.base import NodeStatus
from votesync_cli.engines.context import flags_of, open_engine
from votesync_cli.engines.plan import Operation, changes, plan
from votesync_cli.engines.readiness import leader
from votesync_cli.flags import ClusterOptions, ForceOption, TimeoutOption
from votesync_cli.project.services import OUTPUT, ComposeProject
from votesync_cli.result import Answer, Said, Table, plural

NEXT = (
    ("tail", "watch the votes; Ctrl-C ends only the view"),
    ("kill {node}", "break something, in another terminal"),
    ("verify", "check {file}"),
    ("wait", "wait until all clients have finished{duration}"),
    ("down", "stop and remove the cluster"),
)


def up(
    common: Common,
    cluster: ClusterOptions,
    force: ForceOption = False,
    timeout: TimeoutOption = 60.0,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until the cluster is ready.")] = True,
    rollback: Annotated[bool, typer.Option("--rollback/--no-rollback", help="Undo all changes if something fails.")] = True,
    fresh: Annotated[
        bool, typer.Option("--fresh", help="Move output.txt, histories and journals aside and start over.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would change.")] = False,
) -> Said | Answer:
    """Create and start a cluster, and wait until it is ready.

    Examples:
      votesync up --nodes 3 --rate 5
      votesync up --engine local    processes instead of containers
      votesync up --engine swarm    on several hosts (docs/HOSTS.md)
      votesync up --nodes 7         adds or removes nodes of a running cluster
      votesync up                   upgrades running nodes, one at a time
      votesync up --dry-run         only show what would change, and why
    """
    if dry_run:
        project = drafted(common, cluster, force=force, fresh=fresh).project
        with open_engine(common, project) as engine:
            refuse_second_engine(project, engine)
            return planned(project.name, engine.name, plan(project, engine.observe(project), engine.homes(project)))
    started = start_cluster(common, cluster, force=force, timeout=timeout, wait=wait, rollback=rollback, fresh=fresh)
    return _summary(*started)


def planned(project: str, engine: str, steps: Sequence[Operation]) -> Answer:
    """The output of `--dry-run`: a row for each step."""
    table = Table(("step", "service", "reason"), tuple((step.kind, step.service, step.reason) for step in steps))
    return Answer(
        (table, f"{plural(len(changes(steps)), 'change')} to project {project} on the {engine} engine."), _rows(steps)
    )


def _rows(steps: Sequence[Operation]) -> list[dict[str, str]]:
    return [{"kind": step.kind, "service": step.service, "reason": step.reason} for step in steps]


def _summary(project: ComposeProject, engine: str, done: Sequence[Operation], nodes: Sequence[NodeStatus] | None) -> Said:
    facts: dict[str, object] = {
        "project": project.name,
        "engine": engine,
        "nodes": len(project.nodes),
        "clients": len(project.clients),
        "operations": _rows(done),
        "formed": nodes is not None,
        "secured": project.is_secured,
        "insecure": bool(project.warning),
        "leader": leader(nodes) if nodes else None,
        "output": str(project.output),
    }
    head = f"{project.name}: {plural(len(project.nodes), 'node')} and {plural(len(project.clients), 'client')}"
    head += f" on the {engine} engine, " + _readiness(nodes)
    head += "" if done else " Everything is up to date."
    head += f"\n{project.warning}" if project.warning else ""
    flags = flags_of(project)
    file = f"{project.shared_dir.name}/{'*/' if project.has_copies else ''}{OUTPUT}"
    node = "leader" if project.links is None else len(project.nodes) - 1  # other nodes need not say which of them leads
    words = {"node": node, "file": file, "duration": _duration(project)}
    commands = [(verb.format(**words) + flags, what.format(**words)) for verb, what in NEXT]
    width = max(len(verb) for verb, _ in NEXT) + len(flags)
    lines = [f"  votesync {command:<{width}}  {what}" for command, what in commands]
    return Said("up", "\n".join([head, "Next:", *lines]), facts)


def _duration(project: ComposeProject) -> str:
    """How long the clients send, if a rate was chosen."""
    try:
        environments = [client.environment for client in project.clients]
        sent = [(int(environment["MESSAGES"]), float(environment.get("RATE") or 0)) for environment in environments]
        seconds = max((messages / rate for messages, rate in sent if rate), default=0.0)
    except (KeyError, ValueError):  # a file written by hand; the client says what is wrong with it
        return ""
    return f", in about {seconds:,.0f} s" if seconds >= 1 else ""


def _readiness(nodes: Sequence[NodeStatus] | None) -> str:
    if not nodes:
        return "started without waiting."
    leader_id = leader(nodes)
    return "ready." if leader_id is None else f"led by node {leader_id}."
