"""Injects and heals faults, and notes that in the recording of the current run."""

from collections.abc import Sequence

from votesync_cli.chaos import inject
from votesync_cli.chaos.inject import FaultDone
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.runs import recorder
from votesync_cli.global_options import GlobalOptions


def start_fault(
    global_options: GlobalOptions, words: Sequence[str], seconds: float | None = None, seed: int | None = None
) -> FaultDone:
    """Inject a fault such as `delay 2 80ms`.

    Raises: UsageError, CommandFailed if the cluster allows no faults or a node refuses.
    """
    with open_project(global_options) as (engine, project):
        return record_fault(project, inject.inject_fault(engine, project, words, seconds, seed))


def heal_faults(global_options: GlobalOptions, kinds: Sequence[str] = ()) -> FaultDone:
    """Heal all faults, or those of some kinds."""
    with open_project(global_options) as (engine, project):
        return record_fault(project, inject.heal_nodes(engine, project, kinds))


def heal_one_fault(global_options: GlobalOptions, identity: str, title: str) -> FaultDone:
    """Heal the fault whose injection has this id and this title, and leave all others."""
    with open_project(global_options) as (engine, project):
        return record_fault(project, inject.heal_one_fault(engine, project, identity, title))


def record_fault(project: ComposeProject, done: FaultDone) -> FaultDone:
    """Note an injection or a healing in the current run's recording, if it reached a node and changed something there."""
    if done.applied and done.changed:
        recorder.record_manual_action(project, "fault", done.text)
    return done
