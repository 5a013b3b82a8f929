"""Decides which state a project is in, from a survey of its files and services (docs/internals/project-states.md).

Nothing here reads or changes anything. The first rule that applies wins, and the rules are sorted by how much their state
prevents, so a lesser problem never hides a greater one.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import NamedTuple

from votesync_cli.cluster.project.spec import node_service_name
from votesync_cli.errors import CheckFailed, CommandFailed, EnvironmentFault
from votesync_cli.output.advice import format_command, quote_word
from votesync_cli.support.majority import is_majority


class Intent(IntEnum):
    """What a command is about to do. A state that prevents one of these also prevents all later ones."""

    DISCARD = 1  # `up --fresh` and `down -v`, which take the journals away
    START = 2  # `start`, `restart` and `replace`
    APPLY = 3  # `up --no-wait`, which also applies the compose file's number of nodes
    WAIT = 4  # `up`, which needs every node to become healthy


class ProjectState(Enum):
    """The states of a project, in the order of their rules. `prevents` is the first intent that a state refuses."""

    FOREIGN_DATA = "foreign data", Intent.DISCARD
    LINK_BROKEN = "link broken", Intent.DISCARD
    OTHER_ENGINE = "other engine", Intent.DISCARD
    IN_USE = "in use", Intent.DISCARD
    FILE_IN_USE = "file in use", Intent.DISCARD
    RECOVERY_UNFINISHED = "recovery unfinished", Intent.START
    OTHER_IMPLEMENTATION = "other implementation", Intent.START
    CUSTOM_DATA_LOST = "custom data lost", Intent.START
    JOURNALS_ON_HOSTS = "journals on hosts", Intent.START
    TWO_CLUSTERS = "two clusters", Intent.START
    CANNOT_MOVE = "cannot move", Intent.START
    BACKUP_NEEDED = "backup needed", Intent.START
    FILE_ONLY = "file only", Intent.START
    MAJORITY_LOST = "majority lost", Intent.START
    JOURNALS_OLDER = "journals older", Intent.START
    COPIES_NEEDED = "copies needed", Intent.START
    OLD_GENERATION = "old generation", Intent.START
    OTHER_SIZE = "other size", Intent.APPLY
    TOO_FEW_NODES = "too few nodes", Intent.APPLY
    MINORITY_LOST = "minority lost", Intent.WAIT
    FILE_REFUSED = "file refused", Intent.WAIT
    ELECTIONS_HELD = "elections held", Intent.WAIT
    MISPLACED = "misplaced", None
    OUTDATED = "outdated", None
    FAULTS_STORED = "faults stored", None
    HARD_LINKED = "hard linked", None
    RUNNING = "running", None
    STOPPED = "stopped", None
    NEW = "new", None

    def __init__(self, label: str, prevents: Intent | None) -> None:
        self.label = label
        self.prevents = prevents


MOVE_STATES = frozenset({ProjectState.JOURNALS_ON_HOSTS, ProjectState.TWO_CLUSTERS, ProjectState.CANNOT_MOVE})
RECOVERABLE_STATES = MOVE_STATES | {ProjectState.FILE_ONLY, ProjectState.MAJORITY_LOST, ProjectState.JOURNALS_OLDER}
ORDINARY_STATES = frozenset({ProjectState.RUNNING, ProjectState.STOPPED, ProjectState.NEW})


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineChange:
    """A start on a swarm with the data of this machine, or a start on this machine after a swarm.

    `local_engine` is the engine of this machine in either case. `hosts_have_journals` is None if the swarm does not answer.
    """

    is_to_hosts: bool
    local_engine: str
    hosts_have_journals: bool | None
    has_only_copies: bool = False  # the journals here were fetched from hosts, so no node can vote with them


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """What was found of a project. Nodes are given by id. The defaults describe an empty directory."""

    # the compose file
    name: str
    nodes: int
    is_saved: bool = True  # False if the compose file is only a draft
    keeps_journals: bool = True  # False for nodes of the user's
    has_copies: bool = False
    is_resized: bool = False  # whether its nodes may differ from those that the cluster started with
    generation_hint: str = ""  # what to change in it, if it describes the cluster from before a recovery
    is_updated_by_up: bool = False  # whether `up` makes that change

    # the services
    other_engine: str = ""  # another engine on which they exist
    other_cluster: tuple[str, str] | None = None  # the problem and its solution, if some are those of another compose file
    other_user: str | None = None  # the project whose nodes have locked the journals; "" if its name is unknown
    file_in_use: str = ""  # a file of the project that nodes of another cluster write
    refusing: tuple[int, ...] = ()  # running nodes that found it so when they started
    later_directory: str = ""  # the one that runs them, if it has restored or recovered this directory's cluster
    can_take_over: bool = True  # whether `up` may make that cluster this directory's
    has_services: bool = False
    healthy: tuple[int, ...] = ()
    available: int = 0  # nodes of the compose file, plus others that still run
    misplaced: tuple[str, ...] = ()  # services that use other directories than the project's
    drifted: tuple[tuple[str, str], ...] = ()  # nodes that were changed after their creation, each with what has changed
    outdated: tuple[str, ...] = ()  # running nodes with other settings than the compose file's
    is_standalone: bool = False  # then its source is part of those settings
    stored_faults: tuple[str, ...] = ()  # the kinds of faults with which stopped nodes would start again
    are_elections_held: bool = False  # there is no leader, and no node will ask for votes

    # the data
    engine_change: EngineChange | None = None  # if it is set, the fields below describe the data on this machine
    foreign_data: tuple[str, str] | None = None  # the problem and its solution, if a path leads to another project's data
    broken_link: tuple[str, str] | None = None  # the same, if one leads nowhere
    is_hard_linked: bool = False  # whether the journals have other names too
    is_recovery_prepared: bool = False  # `recover` has written its plan
    is_recovery_unfinished: bool = False  # and has begun to replace the old files
    is_written_by_votesync: bool = False  # False without data, and for that of custom nodes
    file: str = ""  # the longest file, whether shared or a copy
    file_size: int = 0
    has_journals: bool = False
    members: int = 0  # how many nodes the journals are for; 0 if that is unknown
    has_majority: bool = True  # whether enough journals are left to elect a leader
    lost: tuple[int, ...] = ()  # nodes of the compose file that cannot vote with their journals
    newer: str = ""  # a file or journal with decided messages that a majority of the journals lack
    is_compacted: bool = False
    compacted_bytes: int = 0  # the beginning of the file that no journal has any more

    @property
    def data_name(self) -> str:
        """What messages call the content of the nodes' data directories."""
        return "journals" if self.keeps_journals else "nodes' data"


class ProjectDiagnosis(NamedTuple):
    """The state of a project, why it is in it, and what to do next. `is_serving` is True while a node is healthy."""

    state: ProjectState
    explanation: str
    next_step: str
    is_serving: bool = False

    def prevents(self, intent: Intent) -> bool:
        """Return whether a command with this intent has to refuse."""
        return self.state.prevents is not None and intent >= self.state.prevents

    def require(self, intent: Intent) -> None:
        """Check that a command with this intent may go ahead.

        Raises: CheckFailed, CommandFailed, EnvironmentFault.
        """
        if self.prevents(intent):
            error_classes = {ProjectState.OTHER_ENGINE: CommandFailed, ProjectState.LINK_BROKEN: EnvironmentFault}
            raise error_classes.get(self.state, CheckFailed)(self.explanation, self.next_step)

    def __str__(self) -> str:
        """Return the explanation and the next step."""
        return f"{self.explanation} {self.next_step}"


@dataclass(frozen=True, slots=True)
class _Advice:
    """Words the commands of a next step, so that they can be pasted for the surveyed project."""

    survey: Survey

    def up(self, options: str = "", nodes: int = 0) -> str:
        """Return `up`, with the settings that the journals need and the compose file does not have."""
        survey = self.survey
        if not survey.is_saved and survey.has_journals:
            nodes = nodes or survey.members
        if survey.is_compacted and not (survey.is_saved and survey.has_copies):
            options += " --copies --keep recent"
        if nodes:
            options = f" --nodes {nodes}{options}"
        return format_command(f"up{options}")

    @property
    def start_over(self) -> str:
        down = f"run {format_command('down')}, then " if self.survey.has_services else ""
        return f"To start over, {down}add --fresh to {format_command('up')}: it moves the data aside."

    @property
    def recover(self) -> str:
        stop = f"{format_command('stop all')}, then " if self.survey.healthy else ""
        return f"Or continue with what is left: run {stop}{format_command('recover')}. {self.start_over}"


def decide_state(survey: Survey) -> ProjectDiagnosis:
    """Return the state of a surveyed project, with one explanation and one next step."""
    advice = _Advice(survey)
    rules: Sequence[Callable[[Survey, _Advice], Iterator[ProjectDiagnosis]]]
    rules = (
        _find_conflicts,
        _find_obstacles_to_move,
        _find_lost_data,
        _find_wrong_settings,
        _find_obstacles,
        _find_service_problems,
        _describe_ordinary_state,
    )
    if not survey.keeps_journals:
        rules = (_find_conflicts, _find_custom_data_problems, _find_service_problems, _describe_custom_state)
    first = next(diagnosis for rule in rules for diagnosis in rule(survey, advice))
    if survey.later_directory and first.state in {ProjectState.OLD_GENERATION, ProjectState.OUTDATED}:
        first = _point_to_later_directory(first.state, survey, advice)
    return first._replace(is_serving=bool(survey.healthy))


def _point_to_later_directory(state: ProjectState, survey: Survey, advice: _Advice) -> ProjectDiagnosis:
    """Word a state that `up` would end, for an abandoned directory: after that `up`, `down -v` could erase the cluster."""
    explanation = f"The cluster was restored or recovered, and is now run from {survey.later_directory}."
    if not survey.can_take_over:
        return ProjectDiagnosis(state, explanation, "Use that directory.")
    edit = "" if survey.is_updated_by_up else survey.generation_hint
    step = f"Use that directory. Only if it is gone, take the cluster over with {advice.up()}. {edit}"
    return ProjectDiagnosis(state, explanation, step.rstrip())


def _find_conflicts(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    """Yield the states in which something else has a claim on the data."""
    if survey.foreign_data:
        yield ProjectDiagnosis(ProjectState.FOREIGN_DATA, *survey.foreign_data)
    if survey.broken_link:
        yield ProjectDiagnosis(ProjectState.LINK_BROKEN, *survey.broken_link)
    if engine := survey.other_engine:
        step = f"Omit --engine, or run {format_command(f'down --engine {engine}')} first."
        yield ProjectDiagnosis(ProjectState.OTHER_ENGINE, f"Project {survey.name} already exists on the {engine} engine.", step)
    if survey.other_cluster:
        yield ProjectDiagnosis(ProjectState.IN_USE, *survey.other_cluster)
    if survey.other_user is not None:
        name = f" ({survey.other_user})" if survey.other_user else ""
        stop = f"Run {format_command(f'down -p {quote_word(survey.other_user)}')}" if survey.other_user else "Stop it"
        explanation = f"Another cluster{name} is using the {survey.data_name} in this directory."
        yield ProjectDiagnosis(ProjectState.IN_USE, explanation, f"{stop} first, or use another directory.")
    if survey.file_in_use:
        explanation = f"Nodes of another cluster are writing {survey.file_in_use}."
        step = "Stop that cluster, or give one of the two another directory (docs/guides/backup.md)."
        yield ProjectDiagnosis(ProjectState.FILE_IN_USE, explanation, step)
    if survey.is_recovery_unfinished:
        step = f"Run {format_command('recover --yes')} to finish it."
        yield ProjectDiagnosis(ProjectState.RECOVERY_UNFINISHED, "A recovery was interrupted.", step)
    if not survey.keeps_journals and survey.is_written_by_votesync:
        explanation = "The data in this directory was written by votesync's own nodes, which yours cannot continue."
        yield ProjectDiagnosis(ProjectState.OTHER_IMPLEMENTATION, explanation, f"Use another directory. {advice.start_over}")


def _find_custom_data_problems(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    """Yield the states in which custom nodes would start on data that does not fit. Those that exist decide for themselves."""
    if survey.has_services:
        return
    if survey.lost:
        explanation = f"{survey.file} was not written by this cluster, or what its nodes kept in DATA_DIR was taken away."
        step = f"Restore that from a backup. {advice.start_over}"
        yield ProjectDiagnosis(ProjectState.CUSTOM_DATA_LOST, explanation, step)
    if survey.has_journals and not survey.is_resized and survey.members not in (0, survey.nodes):
        explanation = f"The nodes' data belongs to a cluster of {survey.members} nodes, not {survey.nodes}."
        step = f"Run {advice.up(nodes=survey.members)}. {advice.start_over}"
        yield ProjectDiagnosis(ProjectState.OTHER_SIZE, explanation, step)


def _find_obstacles_to_move(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    """Yield the states in which the messages cannot follow the project to a swarm, or from one to this machine."""
    change = survey.engine_change
    if change is None or survey.file_size < survey.compacted_bytes:  # then a recovery needs a backup first
        return
    engine = "swarm" if change.is_to_hosts else change.local_engine
    recover = f"{format_command(f'recover --yes --engine {engine}')}, then {format_command(f'up --engine {engine}')}"
    up_on_swarm = format_command("up --engine swarm")
    if change.is_to_hosts and change.hosts_have_journals:
        explanation = f"The swarm has another cluster named {survey.name} than the one whose messages are in this directory."
        step = f"To keep both, run {format_command(f'up --engine {change.local_engine}')}, or choose another name with -p NAME."
        if survey.has_services:
            yield ProjectDiagnosis(ProjectState.IN_USE, explanation, step)
        step += " To go back to the swarm's, see docs/guides/hosts.md."
        step += f" To replace the swarm's, whose data stays in its old volumes, run {recover}. {advice.start_over}"
        yield ProjectDiagnosis(ProjectState.TWO_CLUSTERS, explanation, step)
    if survey.has_services:  # existing services already have their data
        return
    if change.hosts_have_journals:
        yield ProjectDiagnosis(
            ProjectState.JOURNALS_ON_HOSTS,
            "The journals are on the swarm's hosts, and this machine may lack some of their messages.",
            f"To fetch them all, run {up_on_swarm}, then {format_command('down --engine swarm')}."
            f" To continue with them here, run {recover}. {advice.start_over}",
        )
    if change.hosts_have_journals is None and change.has_only_copies:
        yield ProjectDiagnosis(
            ProjectState.JOURNALS_ON_HOSTS,
            "The journals are on the hosts of a swarm that does not answer, and this machine may lack some of their messages.",
            f"Set DOCKER_HOST to one of its managers, and run {up_on_swarm}."
            f" If the swarm is gone, continue with the copy here: run {recover}. {advice.start_over}",
        )
    step = f"To continue with the messages in this directory, run {recover}. {advice.start_over}"
    if change.has_only_copies:
        explanation = f"No host of this swarm has a journal of {survey.name}, and this directory has only copies of them."
        explanation += " They may lack messages: if another directory ran `down -v`, that one has the whole file."
        yield ProjectDiagnosis(ProjectState.CANNOT_MOVE, explanation, step)
    if change.is_to_hosts and survey.has_journals and survey.lost:
        explanation = f"The journal of {_name_nodes(survey.lost)} is missing or unusable, so it cannot move to the swarm."
        yield ProjectDiagnosis(ProjectState.CANNOT_MOVE, explanation, step)


def _find_lost_data(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    """Yield the states in which the file and the journals do not belong together."""
    is_file_alone = survey.file_size > 0 and not survey.has_journals
    orphaned = f"{survey.file} was not written by this cluster, or its journals were taken away."
    missing = f"The journal of {_name_nodes(survey.lost)} is missing or unusable" if survey.lost else "Journals are missing"
    if survey.file_size < survey.compacted_bytes:
        yield ProjectDiagnosis(
            ProjectState.BACKUP_NEEDED,
            f"The journals are compacted up to byte {survey.compacted_bytes:,}, and no copy of the file goes beyond byte"
            f" {survey.file_size:,}.",
            f"Restore a backup of {survey.file} that is at least that long, or a backup of the whole project."
            f" {advice.start_over}",
        )
    if not survey.has_majority and not survey.has_journals and not survey.file_size:
        explanation = "There is nothing to recover: no journal and no file is left."
        yield ProjectDiagnosis(ProjectState.BACKUP_NEEDED, explanation, f"Restore a backup of the project. {advice.start_over}")
    if is_file_alone:
        yield ProjectDiagnosis(
            ProjectState.FILE_ONLY, orphaned, f"Bring .votesync back (`git stash pop`, a backup). {advice.recover}"
        )
    if not survey.has_majority:
        explanation = f"{missing}, so that no majority can vote."
        if survey.is_recovery_prepared:
            explanation += " A recovery was interrupted before it changed anything."
        yield ProjectDiagnosis(ProjectState.MAJORITY_LOST, explanation, f"Restore them under .votesync/data. {advice.recover}")
    if survey.newer:
        explanation = f"The journals are an older copy: {survey.newer} has messages that most of them lack."
        yield ProjectDiagnosis(ProjectState.JOURNALS_OLDER, explanation, f"Put the newer ones back. {advice.recover}")


def describe_older_than_edit(names: Sequence[str]) -> str:
    """Return a sentence about the outdated services of a standalone project."""
    subject = f"{names[0]} was" if len(names) == 1 else f"{names[0]} and {len(names) - 1} more were"
    return f"{subject} created before an edit of node_runtime, the Dockerfile or the compose file."


def _find_wrong_settings(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    """Yield the states in which the compose file does not fit the journals."""
    if survey.is_compacted and not survey.has_copies:
        explanation = "The journals are compacted, so each node needs its own copy of the file."
        yield ProjectDiagnosis(ProjectState.COPIES_NEEDED, explanation, f"Run {advice.up()}.")
    if survey.generation_hint:
        explanation = "The cluster was recovered, but the compose file still describes the old one."
        step = f"Run {format_command('up')}, which updates it." if survey.is_updated_by_up else survey.generation_hint
        yield ProjectDiagnosis(ProjectState.OLD_GENERATION, explanation, step)
    members = survey.members
    if not survey.has_journals or not members:
        return
    if not survey.is_resized and members != survey.nodes:
        explanation = f"The journals belong to a cluster of {members} nodes, not {survey.nodes}."
        yield ProjectDiagnosis(ProjectState.OTHER_SIZE, explanation, f"Run {advice.up(nodes=members)}. {advice.start_over}")
    if not is_majority(survey.available, members):
        yield ProjectDiagnosis(
            ProjectState.TOO_FEW_NODES,
            f"The cluster has {members} nodes, and only a majority of them can change that: {survey.available} are not enough.",
            f"Run {advice.up(nodes=members)}, then {advice.up(nodes=survey.nodes)}. {advice.start_over}",
        )


def _find_obstacles(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    """Yield the states in which the cluster can start, but perhaps not all of its nodes can work."""
    if survey.lost:
        commands = [format_command(f"replace {node}") for node in survey.lost]
        if not survey.healthy:
            commands.insert(0, advice.up(" --no-wait"))
        yield ProjectDiagnosis(
            ProjectState.MINORITY_LOST,
            f"The journal of {_name_nodes(survey.lost)} is missing or unusable, but the cluster still has a majority.",
            f"Restore it under .votesync/data, or put a new node in its place: {', '.join(commands)}. {advice.start_over}",
        )
    if survey.refusing:
        explanation = f"Another cluster was writing the file when {_name_nodes(survey.refusing)} started. It has stopped since."
        restart = format_command(f"restart {' '.join(map(str, survey.refusing))}")
        yield ProjectDiagnosis(ProjectState.FILE_REFUSED, explanation, f"Run {restart}.")
    heal = f"Run {format_command('fault heal')}, then {advice.up()}."
    if survey.are_elections_held:
        yield ProjectDiagnosis(
            ProjectState.ELECTIONS_HELD, "No leader can be elected: `fault hold` holds every election timer.", heal
        )


def _find_service_problems(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    """Yield the states that prevent nothing, but in which services do not work as the user may expect."""
    if survey.misplaced:
        explanation = (
            f"{survey.misplaced[0]} uses other directories than the project's, which were moved, restored or deleted after it"
            " was created."
        )
        yield ProjectDiagnosis(ProjectState.MISPLACED, explanation, f"Run {advice.up()}, which recreates it.")
    if survey.drifted:
        name, change = survey.drifted[0]
        explanation = f"{name} is not as the compose file describes it: {change}."
        yield ProjectDiagnosis(ProjectState.OUTDATED, explanation, f"Run {advice.up()}, which recreates it.")
    if survey.outdated and survey.is_standalone:
        explanation = describe_older_than_edit(survey.outdated)
        yield ProjectDiagnosis(ProjectState.OUTDATED, explanation, f"Run {advice.up()}, which applies it.")
    elif survey.outdated:
        explanation = f"{survey.outdated[0]} runs with older settings than the compose file, which other commands go by."
        yield ProjectDiagnosis(ProjectState.OUTDATED, explanation, f"Run {advice.up()}, which recreates it.")
    if survey.stored_faults:
        explanation = f"Stopped nodes start again with their faults: {', '.join(survey.stored_faults)}."
        yield ProjectDiagnosis(ProjectState.FAULTS_STORED, explanation, f"To end them, run {format_command('fault heal')}.")
    if survey.is_hard_linked and survey.healthy:
        subject = "The journals" if survey.keeps_journals else "The nodes' files"
        explanation = f"{subject} have hard links, as after `cp -al`. That copy changes with them, so it is no backup."
        step = f"To separate the two, run {format_command('stop all')}, then {advice.up()}."
        yield ProjectDiagnosis(ProjectState.HARD_LINKED, explanation, step)


def _describe_ordinary_state(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    if survey.healthy:
        explanation = f"The cluster still has a majority: node {survey.healthy[0]} is healthy."
        yield ProjectDiagnosis(
            ProjectState.RUNNING, explanation, f"To replace a lost node, run {format_command('replace NODE')}."
        )
    start = f"Start the nodes with {advice.up()}."
    if survey.has_journals:
        members = survey.members or survey.nodes
        explanation = f"The cluster still has a majority: {members} of its {members} nodes have intact journals."
        yield ProjectDiagnosis(ProjectState.STOPPED, explanation, start)
    yield ProjectDiagnosis(ProjectState.NEW, "There is nothing to recover: no node has written anything.", start)


def _describe_custom_state(survey: Survey, advice: _Advice) -> Iterator[ProjectDiagnosis]:
    if survey.healthy:
        yield ProjectDiagnosis(ProjectState.RUNNING, f"Node {survey.healthy[0]} is healthy.", f"See {format_command('ps')}.")
    start = f"Start the nodes with {advice.up()}."
    if survey.has_journals or survey.file_size:
        yield ProjectDiagnosis(ProjectState.STOPPED, "The nodes can continue with their data.", start)
    yield ProjectDiagnosis(ProjectState.NEW, "No node has written anything.", start)


def _name_nodes(nodes: tuple[int, ...]) -> str:
    return ", ".join(map(node_service_name, nodes))
