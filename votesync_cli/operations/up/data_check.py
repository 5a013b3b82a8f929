"""Checks before `up` changes anything that the nodes can continue with the project's data, or how `--fresh` moves it aside."""

from collections.abc import Sequence

from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project import journals, removal
from votesync_cli.cluster.project.needed_calls import require_needed_calls
from votesync_cli.cluster.project.node_source import require_supported_source
from votesync_cli.cluster.project.services import BUILT_IN, ComposeProject
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.runs import store
from votesync_cli.operations.saving import require_mounted_paths
from votesync_cli.operations.standalone import require_source
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_note


def choose_intent(engine: Engine, *, wait: bool) -> Intent:
    """Return what `up` does without `--fresh`. Journals that are missing here cannot be replaced on other hosts."""
    return Intent.WAIT if wait or engine.hosts else Intent.APPLY


def check_data(engine: Engine, project: ComposeProject, before: Sequence[ServiceState], intent: Intent) -> list[removal.Move]:
    """Make sure that the nodes can continue with the shared file and the journals, or return how these are moved aside."""
    require_supported_source(project.source_dir)
    require_mounted_paths(project.services)
    diagnosis = diagnose_project(engine, project, observed=before)
    diagnosis.require(intent)
    if project.source_dir is not None:
        require_source(project.source_dir)
    if not before and project.state_dir.is_dir():  # a dry run does not create that directory
        require_needed_calls(project.state_dir)
    if intent is not Intent.DISCARD:
        leaving = {each.service for each in before if each.role == "node"} - {node.name for node in project.nodes}
        for name in sorted(leaving) if project.members_changed else ():
            removal.plan_retirement(project, name)
        if diagnosis.state is ProjectState.FAULTS_STORED:
            print_note(str(diagnosis))
        return []
    if before and _may_be_built_in(project, before):
        raise CommandFailed(
            f"--fresh requires that the cluster is removed, but {project.name} still exists.",
            f"Run {format_command('down')} first.",
        )
    return removal.plan_fresh_start(project)


def _may_be_built_in(project: ComposeProject, before: Sequence[ServiceState]) -> bool:
    """Return whether the existing nodes may be votesync's, with a live log. The `project` may already describe others."""
    if project.node_kind.is_built_in:
        return True
    if any(each.role == "links" for each in before):  # such nodes may be built on votesync's, and write the same files
        return False
    run = store.current_run(project)
    return journals.has_votesync_data(project) or (run is not None and run.node_kind == BUILT_IN.name)
