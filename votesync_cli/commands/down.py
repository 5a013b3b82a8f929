"""`votesync down`: stop and remove all services of the project; their data stays."""

import os
from pathlib import Path
from typing import Annotated

import typer

from votesync_cli.cluster.engines.context import compose_sources, read_project_or_empty, warn_of_project_above
from votesync_cli.cluster.engines.existing import describe_other_containers
from votesync_cli.cluster.project import journals, removal
from votesync_cli.cluster.project.compose.assumed_roles import describe_assumed_roles
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.remove import RemovalResult, describe_recorded_run, remove_project
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_note
from votesync_cli.result import Said, plural
from votesync_cli.views.steps import show_steps


def down(
    global_options: GlobalOptions,
    volumes: Annotated[bool, typer.Option("-v", "--volumes", help="Also remove the nodes' journals.")] = False,
    keep: Annotated[bool, typer.Option("--keep/--no-keep", help="Record the run under .votesync/runs.")] = True,
) -> Said:
    """Stop and remove the cluster. Keeps output.txt and the journals, and records the run: see `votesync runs`.

    Examples:
      votesync down
      votesync down -v    also remove the journals
    """
    sources = compose_sources(global_options)
    if volumes and sources.is_in_parent:
        raise UsageError(
            f"--volumes would remove the journals of the project in {sources.directory}, above this directory.",
            "Run the command there, or name its compose file with --file.",
        )
    warn_of_project_above(global_options)
    project = read_project_or_empty(global_options, for_removal=True)
    if roles := describe_assumed_roles(project.services, project.declared_file):
        print_note(roles)
    with show_steps(global_options):
        result = remove_project(global_options, project, record=keep, volumes=volumes)
    keeps_data = volumes and not project.services and any(project.paths.data.glob("*/*"))
    keeps_data = keeps_data and not result.has_discarded_remote_journals  # what is left of these is only a copy
    has_file = os.path.lexists(project.file)
    if not (has_file or result.services or result.other_containers or keeps_data):
        print_note(f"There is no {project.file}. To remove a cluster, change to its directory, or name its file with --file.")
    run = result.run
    if volumes:
        removal.clear_member_count(project)
        removal.remove_markers(project)
    text = f"{project.name}: {_describe_outcome(project, result, keeps_data=keeps_data)}."
    if project.services and project.output.exists():
        text += f" {project.declared_name or project.output.relative_to(project.shared_dir.parent)} was kept."
        if volumes:
            text += f" {_describe_remaining_data(project, result)}"
    if keeps_data:
        text += f" The nodes' data was kept, because only a usable {project.file.name} says what belongs to it."
    if result.other_containers:
        text += f"\n{describe_other_containers(project.name, result.other_containers)}"
    if run is not None:
        text = "\n".join([text, *describe_recorded_run(run)])
    facts = {"project": project.name, "removed": result.services, "also": list(result.others)}
    return Said("down", text, facts | {"run": run.name if run is not None else None})


def _describe_outcome(project: ComposeProject, result: RemovalResult, *, keeps_data: bool) -> str:
    """Return what was removed: services, or else the nodes' data, or else nothing, although something may be left."""
    if result.services:
        return f"removed {plural(len(result.services), 'service')}"
    data_dirs = [node.data_dir for node in project.nodes if node.data_dir]
    has_removed_data = any(Path(path).is_relative_to(data_dir) for path in result.others for data_dir in data_dirs)
    if has_removed_data or result.has_discarded_remote_journals:
        return f"{'gave up' if result.has_left_remote_data else 'removed'} the {project.node_kind.data_name}"
    return "removed nothing" if result.other_containers or keeps_data else "nothing to remove"


def _describe_remaining_data(project: ComposeProject, result: RemovalResult) -> str:
    """Return a sentence about what is left of the nodes' data after `down -v`, and about how to go on with the file."""
    has_data = not all(map(journals.is_fresh, project.nodes))
    start_over = format_command("up --fresh")
    if project.node_kind.is_built_in:
        if has_data:
            return "Journals that lie outside of .votesync were kept too."
        fate = "No node will use the old journals" if result.has_left_remote_data else "The journals are gone"
        return f"{fate}: continue it with {format_command('recover')}, or start again with {start_over}."
    if has_data:
        return "The nodes' data that lies outside of .votesync, or that another service mounts, was kept too."
    if journals.find_lost_journals(project):
        return f"The nodes' data is gone: start again with {start_over}."
    return f"{format_command('up')} continues it, and {start_over} starts again."
