"""`votesync recover`: continue the file with a new cluster after a majority of the nodes is permanently lost."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from node_runtime import platform
from node_runtime.file_system import is_same_path
from node_runtime.recovery.evidence import Basis, Disagreement
from node_runtime.recovery.salvage import DiscardingSink, Salvage
from node_runtime.recovery.survivors import Survivor
from votesync_cli.cluster.deploy.stopping import stop_all
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import restore_records
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import open_engine, warn_of_project_above
from votesync_cli.cluster.project.ownership import require_own_data
from votesync_cli.cluster.project.project_files import HISTORY_DIR, relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.state import ORDINARY_STATES, RECOVERABLE_STATES, Intent, ProjectDiagnosis, ProjectState
from votesync_cli.cluster.project.uploads import are_all_waiting
from votesync_cli.errors import CheckFailed, EnvironmentFault, UsageError
from votesync_cli.evidence.runs.lives import record_change
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file, read_or_draft_project
from votesync_cli.operations.recovery.histories import count_lost_acks, find_sent_lines
from votesync_cli.operations.recovery.phases import (
    RecoveryPlan,
    install_recovery,
    list_old_journal_dirs,
    old_generation_dir,
    prepare_recovery,
    read_plan,
    require_movable_journals,
)
from votesync_cli.operations.recovery.remains import Remains, convert_recovery_errors, read_remains
from votesync_cli.operations.saving import save_draft
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress, print_warning
from votesync_cli.result import CommandResult, PagePart, Table, plural
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.verify.readers.quoting import printable_text

_REASONS = {
    Basis.CHECKSUM: "A checksum confirms the other version.",
    Basis.MAJORITY: "Most copies have the other version.",
    Basis.HISTORY: "A client's history has the other version.",
    Basis.GUESS: "No checksum and no majority says which version is right: correct the wrong copy first, if you can.",
}

YesOption = Annotated[bool, typer.Option("--yes", help="Prepare the new cluster; without it, only show what would happen.")]


def recover(global_options: GlobalOptions, yes: YesOption = False) -> CommandResult:
    """Continue the file with a new cluster after most nodes have lost their journals, or have journals older than the file.

    Shows what survived and what may be lost. With --yes, it removes the old services and prepares the same number of new
    nodes, which `votesync up` starts. No journal or file is deleted. See docs/guides/backup.md#lost-journals.

    Examples:
      votesync recover          only show what survived
      votesync recover --yes    then run `votesync up`
    """
    if yes:
        warn_of_project_above(global_options)
    project, options = read_or_draft_project(global_options)
    if not project.node_kind.is_built_in:
        raise UsageError("Only votesync's own nodes can be recovered.", f"To start over, run {format_command('up --fresh')}.")
    if not platform.IS_POSIX:
        raise EnvironmentFault(
            "Journals can only be written on Linux, macOS or WSL.", f"Run {format_command('recover')} in WSL."
        )
    require_own_data(project)
    with selection.project_lock(project):
        plan = read_plan(project)
        engine_options = replace(global_options, engine=plan.engine) if plan else global_options
        with open_engine(engine_options, project, recovers=True) as engine:
            if plan is None or not yes:
                remains, state = _read_recoverable(engine, project)
                if state is ProjectState.JOURNALS_ON_HOSTS:
                    print_warning("This uses only what was copied from the swarm. Any later message stays on its hosts.")
            if not yes:
                return _preview(project, remains)
            if not project.file.exists():
                save_draft(draft_compose_file(global_options, options, force=False))
            return _resume(global_options, engine, project, plan) if plan else _recover(global_options, engine, project)


def _read_recoverable(engine: Engine, project: ComposeProject) -> tuple[Remains, ProjectState]:
    """Return what is left of a cluster that cannot continue without a recovery, and its state.

    Raises: CheckFailed for any other cluster (invariant 112); VotesyncError.
    """
    restore_records(engine, project)
    observed = engine.observe_with_hashes(project)
    diagnosis = diagnose_project(engine, project, observed=observed)
    diagnosis.require(Intent.DISCARD)
    if diagnosis.state is ProjectState.RECOVERY_UNFINISHED or diagnosis.is_serving:
        raise _refusal(diagnosis)
    if not observed and engine.hosts:
        if are_all_waiting(project):
            raise CheckFailed("The cluster is already recovered.", f"Start it with {format_command('up')}.")
        if diagnosis.state not in RECOVERABLE_STATES and engine.hosts.has_remote_journals(project):
            raise CheckFailed(
                "The journals on other hosts can only be examined through their services, and there are none.",
                f"Run {format_command('up --no-wait')}, then {format_command('recover')} again.",
            )
    remains = read_remains(engine, project, observed)
    diagnosis = diagnose_project(engine, project, observed=observed, remains=remains)
    if diagnosis.state not in RECOVERABLE_STATES or diagnosis.is_serving:
        raise _refusal(diagnosis)
    if diagnosis.state is ProjectState.JOURNALS_ON_HOSTS and not remains.has_messages and remains.most_advanced is None:
        raise _refusal(diagnosis)
    return remains, diagnosis.state


def _refusal(diagnosis: ProjectDiagnosis) -> CheckFailed:
    is_reason = diagnosis.prevents(Intent.WAIT) or diagnosis.state in ORDINARY_STATES
    prefix = "" if is_reason else "The cluster still has a majority. "
    return CheckFailed(prefix + diagnosis.explanation, diagnosis.next_step)


def _preview(project: ComposeProject, remains: Remains) -> CommandResult:
    with convert_recovery_errors(project):
        history = project.shared_dir / HISTORY_DIR
        salvage = Salvage(remains.survivors, remains.files, DiscardingSink(), partial(find_sent_lines, history))
        salvage.run(remains.configs[project.nodes[0].id].policy)
        lost_acks = sum(count_lost_acks(history, salvage.log.sessions.last_seq).values())
    alternative = "If the other nodes can come back, wait for them: then nothing is lost."
    if remains.newer:
        alternative = "If you still have the newer journals, put them back."
    elif remains.quorum.is_reached:
        alternative = "If the cluster stays on this machine, it needs no recovery."
    advice = f"Nothing was changed. {alternative} Otherwise run {format_command('recover --yes')}."
    page: tuple[PagePart, ...] = (_survivor_table(remains), *_describe_losses(project, remains, salvage, lost_acks), advice)
    return CommandResult(page, [_remains_facts(project, remains, salvage, lost_acks) | {"recovered": False}])


def _recover(global_options: GlobalOptions, engine: Engine, project: ComposeProject) -> CommandResult:
    require_movable_journals(project)
    services = engine.observe(project)
    with record_change(engine, project, services, [each.service for each in services]):
        stop_all(engine, project, services)
    remains, _ = _read_recoverable(engine, project)  # read again, now that no node changes its journal
    print_progress(f"Writing the journals of {plural(len(project.nodes), 'new node')}")
    plan, salvage = prepare_recovery(engine, project, remains)
    project = install_recovery(global_options, engine, project, plan)
    page: tuple[PagePart, ...] = (
        _survivor_table(remains),
        *_describe_losses(project, remains, salvage, plan.lost_acks),
        _describe_outcome(engine, project, plan),
    )
    return CommandResult(page, [_remains_facts(project, remains, salvage, plan.lost_acks) | _plan_facts(project, plan)])


def _resume(global_options: GlobalOptions, engine: Engine, project: ComposeProject, plan: RecoveryPlan) -> CommandResult:
    print_progress("Finishing the recovery that was interrupted")
    project = install_recovery(global_options, engine, project, plan, is_resumed=True)
    if diagnose_project(engine, project, thorough=True).state in RECOVERABLE_STATES:
        print_progress("The files have changed since then, so the cluster is recovered once more")
        return _recover(global_options, engine, project)
    return CommandResult((_describe_outcome(engine, project, plan),), [_plan_facts(project, plan)])


def _survivor_table(remains: Remains) -> Table:
    rows = []
    for survivor in remains.survivors:
        position = ("-", "-", "-")
        if survivor.is_readable:
            position = (f"{survivor.last.term:,}", f"{survivor.last.index:,}", f"{survivor.last.end:,}")
        remarks = [_condition(remains, survivor)]
        if survivor is remains.most_advanced:
            remarks.append("furthest")
        rows.append((str(survivor.node), *position, "; ".join(remarks)))
    return Table(("node", "term", "round", "bytes", "state"), tuple(rows), frozenset({"term", "round", "bytes"}))


def _condition(remains: Remains, survivor: Survivor) -> str:
    if survivor.node in remains.quorum.able_to_vote:
        return "intact"
    return survivor.problem or "not a voting member"


def _describe_losses(project: ComposeProject, remains: Remains, salvage: Salvage, lost_acks: int) -> Iterator[str]:
    """Yield a sentence for each thing that is kept or lost."""
    size = salvage.log.last.end
    voters = f"{len(remains.quorum.able_to_vote)} of {plural(len(remains.quorum.voters), 'node')} can still vote"
    if remains.newer:
        yield f"{voters}, but with journals that are older than {relative_to_cwd(Path(remains.newer))}."
    elif not remains.quorum.is_reached:
        yield f"{voters}, which is not a majority."
    source = "the file alone" if remains.most_advanced is None else f"the journal of node {remains.most_advanced.node}"
    yield f"Kept: {plural(size, 'byte')} of the file and {plural(len(salvage.log.sessions), 'session')}, from {source}."
    if salvage.from_file and remains.most_advanced is not None:
        yield f"That includes {plural(salvage.from_file, 'later message')} that only the file has."
    if salvage.undecided:
        yield f"That includes {plural(salvage.undecided, 'message')} that the lost nodes may or may not have decided."
    if salvage.overruled:
        yield f"Left out: {plural(salvage.overruled, 'message')} that the lost nodes replaced with others."
    for file in remains.files:
        if file.size > size:
            yield (
                f"Left out: the last {plural(file.size - size, 'byte')} of {relative_to_cwd(Path(file.path))}, "
                "which do not fit."
            )
    yield from map(_describe_disagreement, salvage.evidence.disagreements)
    for damaged in salvage.damaged:
        yield f"Damaged in every copy, and kept as they are: bytes {damaged.start:,} to {damaged.stop:,}."
    if lost_acks:
        yield f"Lost: {plural(lost_acks, 'acknowledged message')}, according to the clients' histories."
    if lost_acks or not _keeps_whole_shared_file(project, remains, salvage):
        yield f"May be lost: whatever the lost nodes decided after byte {size:,}, even if it was acknowledged."
    else:
        yield (
            "No acknowledged message is lost, unless the shared file has lost its end, for example in a power failure"
            " or by a restore from a backup."
        )


def _keeps_whole_shared_file(project: ComposeProject, remains: Remains, salvage: Salvage) -> bool:
    """Return whether all nodes wrote to one file, and all of it is kept. A message is acknowledged once it is there."""
    if project.has_copies or salvage.damaged or salvage.evidence.disagreements:
        return False
    return any(is_same_path(file.path, project.output) and 0 < file.size <= salvage.log.last.end for file in remains.files)


def _describe_disagreement(disagreement: Disagreement) -> str:
    place = f"at byte {disagreement.start:,}"
    if disagreement.end > disagreement.start + 1:
        place = f"in bytes {disagreement.start:,} to {disagreement.end:,}"
    return (
        f"{relative_to_cwd(Path(disagreement.path))} differs {place}. {_REASONS[disagreement.basis]}\n"
        f"  it has: {printable_text(disagreement.found)}\n"
        f"  chosen: {printable_text(disagreement.chosen)}"
    )


def _describe_outcome(engine: Engine, project: ComposeProject, plan: RecoveryPlan) -> str:
    diagnosis = diagnose_project(engine, project)
    places = ", ".join(str(relative_to_cwd(path)) for path in list_old_journal_dirs(project, plan))
    return (
        f"Prepared {plural(len(project.nodes), 'new node')} to continue the file at byte {plan.size:,}."
        f" {'What was copied of the old journals is' if engine.hosts else 'The old journals are'} in {places}.\n"
        f"{diagnosis if diagnosis.prevents(Intent.WAIT) else diagnosis.next_step}"
    )


def _remains_facts(project: ComposeProject, remains: Remains, salvage: Salvage, lost_acks: int) -> dict[str, Any]:
    return {
        "verb": "recover",
        "project": project.name,
        "nodes": [_survivor_facts(remains, survivor) for survivor in remains.survivors],
        "furthest": None if remains.most_advanced is None else remains.most_advanced.node,
        "size": salvage.log.last.end,
        "sessions": len(salvage.log.sessions),
        "from_file": salvage.from_file,
        "undecided": salvage.undecided,
        "overruled": salvage.overruled,
        "damaged": [[damaged.start, damaged.stop] for damaged in salvage.damaged],
        "lost_acks": lost_acks,
        "newer": remains.newer or None,
        "disagreements": [pick_attributes(item, "path", "start", "end", "basis") for item in salvage.evidence.disagreements],
    }


def _survivor_facts(remains: Remains, survivor: Survivor) -> dict[str, Any]:
    facts: dict[str, Any] = {"node": survivor.node, "can_vote": survivor.node in remains.quorum.able_to_vote}
    facts |= {"problem": survivor.problem, "term": None, "round": None, "size": None}
    if survivor.is_readable:
        facts |= {"term": survivor.last.term, "round": survivor.last.index, "size": survivor.last.end}
    return facts


def _plan_facts(project: ComposeProject, plan: RecoveryPlan) -> dict[str, Any]:
    return {
        "verb": "recover",
        "project": project.name,
        "size": plan.size,
        "lost_acks": plan.lost_acks,
        "recovered": True,
        "generation": plan.generation,
        "old": str(old_generation_dir(project, plan)),
    }
