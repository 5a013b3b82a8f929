"""`votesync down`: stop and remove all services of the project; their data stays."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Annotated

import typer

from votesync_cli.common import Common
from votesync_cli.engines import choice
from votesync_cli.engines.base import Engine, Observed
from votesync_cli.engines.context import open_engine, read_or_bare
from votesync_cli.engines.polling import each
from votesync_cli.progress import say
from votesync_cli.project import journals
from votesync_cli.project.services import ComposeProject
from votesync_cli.result import Said, plural
from votesync_cli.runs import recorder


def down(
    common: Common,
    volumes: Annotated[bool, typer.Option("-v", "--volumes", help="Also remove the nodes' journals.")] = False,
    keep: Annotated[bool, typer.Option("--keep/--no-keep", help="Record the run under .votesync/runs.")] = True,
) -> Said:
    """Stop and remove the cluster. Keeps output.txt and the journals, and records the run: see `votesync runs`.

    Examples:
      votesync down
      votesync down -v    also remove the journals
    """
    project = read_or_bare(common)
    removed, run = [], None
    held = choice.alone(project, 10.0) if project.state_dir.is_dir() else contextlib.nullcontext()
    with held, open_engine(common, project) as engine:
        there = sorted(engine.observe(project), key=lambda observed: (observed.role == "node", -observed.id))
        stop_all(engine, project, there)
        if keep and any(service.role == "node" for service in there):
            run = recorder.finish(engine, project)
        for line in engine.discard(project) if volumes else ():
            say(line)
        for service in there:
            say(f"Removing {service.service}")
            engine.remove(project, service.service)
            removed.append(service.service)
        rest = [*engine.teardown(project), *(journals.remove_journals(project) if volumes else ())]
        choice.note_engine(project, None)
        if any(service.role == "node" for service in there):
            recorder.drop(project, engine.name)
    if volumes:
        journals.forget_members(project)
        journals.forget_marks(project)
    text = f"{project.name}: removed {plural(len(removed), 'service')}." if removed else f"{project.name}: nothing to remove."
    if project.services and project.output.exists():
        text += f" {project.output.relative_to(project.shared_dir.parent)} was kept."
        text += " The journals are gone, so start again with `votesync up --fresh`." if volumes else ""
    if run is not None:
        text += f"\nThe run was recorded: votesync runs show {run.name}"
    facts = {"project": project.name, "removed": removed, "also": [str(item) for item in rest]}
    return Said("down", text, facts | {"run": run.name if run is not None else None})


def stop_all(engine: Engine, project: ComposeProject, there: Sequence[Observed], *, is_last_try: bool = False) -> None:
    """Stop the clients, then all nodes at once; otherwise the remaining nodes would start an election.

    Some may restart or vanish meanwhile, so there is a second try. Raises: VotesyncError of the first that it could not stop.
    """
    grace = {service.name: service.stop_grace_period for service in project.services}
    for role in ("client", "node"):
        running = [observed for observed in there if observed.role == role and observed.state in {"running", "restarting"}]
        names = [observed.service for observed in running if not observed.problem]  # the others cannot be reached, only removed
        _, errors = each(names, lambda name: engine.stop(project, name, grace.get(name, 5.0)))
        if errors and is_last_try:
            raise next(iter(errors.values()))
        if errors:
            stop_all(engine, project, engine.observe(project), is_last_try=True)
            return
