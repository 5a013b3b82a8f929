"""Finds out what is left of a cluster, and whether it may be recovered. Nothing here changes the cluster."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from node_runtime.errors import ConfigError, NodeError
from node_runtime.protocol.config import NodeConfig
from node_runtime.recovery.old_file import OldFile
from node_runtime.recovery.survivors import (
    LOCAL_DISK,
    Quorum,
    Survivor,
    count_voters,
    find_newer_data,
    inspect_journal,
    local_journal,
    most_up_to_date,
)
from votesync_cli.engines import selection
from votesync_cli.engines.base import Engine, NodeStatus, ServiceState
from votesync_cli.engines.node_status import query_node_statuses
from votesync_cli.errors import CheckFailed, EnvironmentFault, UsageError
from votesync_cli.progress import print_progress
from votesync_cli.project.journals import is_superseded
from votesync_cli.project.project_files import file_error
from votesync_cli.project.recovery import RecoveryDir, current_generation
from votesync_cli.project.services import OUTPUT_FILE, ComposeProject, Service
from votesync_cli.project.spec import node_service_name, parse_node_service_name


@dataclass(frozen=True, slots=True)
class Survey:
    """The journals and the copies of the file that are left. `configs` are those of the old nodes, by id.

    `newer` is the path of a file or journal that shows a majority of intact journals to be an older copy, or empty.
    """

    configs: Mapping[int, NodeConfig]
    survivors: Sequence[Survivor]
    files: Sequence[OldFile]
    quorum: Quorum
    newer: str

    @property
    def most_advanced(self) -> Survivor | None:
        """The journal that the new cluster continues; None if none can be read."""
        return most_up_to_date(self.survivors)


@contextlib.contextmanager
def convert_recovery_errors(project: ComposeProject) -> Iterator[None]:
    """Convert errors from journals and disks into command-line errors."""
    try:
        yield
    except NodeError as error:
        kind = EnvironmentFault if error.exit_code == EnvironmentFault.exit_code else CheckFailed
        message = f"Cannot recover the cluster: {str(error).removesuffix('.')}."
        raise kind(message, "Fix that, or restore a backup (docs/guides/backup.md), and run the command again.") from None
    except OSError as error:
        raise file_error(Path(error.filename or project.state_dir), error) from None


def survey_cluster(engine: Engine, project: ComposeProject) -> Survey:
    """Examine all journals and copies.

    Raises: CheckFailed while the cluster can still continue without a recovery (invariant 112); VotesyncError.
    """
    observed = {service.service: service for service in engine.observe(project) if service.role == "node"}
    _refuse_working_cluster(engine, project, observed)
    configs = {node.id: _config_of(project, node) for node in project.nodes}
    first_config = configs[project.nodes[0].id]
    with tempfile.TemporaryDirectory(prefix="votesync-recover-") as directory, convert_recovery_errors(project):
        states = engine.fetch_states(project, Path(directory))
        for problem in engine.fetch_files(project):
            print_progress(problem)
        # The files are measured first, so that nodes which still write cannot make them look newer than the journals.
        files = [OldFile(LOCAL_DISK, str(path), path.stat().st_size) for path in find_old_outputs(project)]
        survivors = []
        for node, data_dir in _data_dirs(project).items():
            name = node_service_name(node)
            state_dir = data_dir if states is None else states / name
            survivor = inspect_journal(local_journal(first_config.cluster_tag, node, str(data_dir), str(state_dir)))
            if states is None and not survivor.problem and is_superseded(project, node, survivor.identity):
                survivor.problem = "another journal has replaced this one"
            if survivor.problem and name in observed and observed[name].problem:
                survivor.problem = observed[name].problem.removesuffix(".")
            survivors.append(survivor)
        quorum = count_voters(survivors, first_config.peers)
        current_files = [file for file in files if Path(file.path) in project.outputs.values()]
        survey = Survey(configs, survivors, files, quorum, find_newer_data(survivors, quorum, current_files))
    _refuse_needless_recovery(survey)
    return survey


def find_old_outputs(project: ComposeProject) -> list[Path]:
    """Return all copies of the file that exist, also those of former members."""
    shared = project.shared_dir
    paths = {shared / OUTPUT_FILE, *shared.glob(f"node_*/{OUTPUT_FILE}"), *project.outputs.values()}
    return sorted(path for path in paths if path.is_file())


def _data_dirs(project: ComposeProject) -> dict[int, Path]:
    """Return the data directories by node id. A node that the compose file no longer has may still be a member."""
    directories = {}
    for path in (project.state_dir / "data").glob("cluster_sync_*"):
        node_id = parse_node_service_name(path.name)
        if node_id is not None:
            directories[node_id] = path
    for node in project.nodes:
        directories[node.id] = data_dir_of(node)
    return dict(sorted(directories.items()))


def data_dir_of(node: Service) -> Path:
    """Return a node's data directory on this machine.

    Raises: UsageError if it has none.
    """
    if node.data_dir is None:
        raise UsageError(f"{node.name} has no data directory on this machine.", "Mount one at DATA_DIR in the compose file.")
    return node.data_dir


def _config_of(project: ComposeProject, node: Service) -> NodeConfig:
    try:
        config = NodeConfig.from_env(node.environment)
    except ConfigError as error:
        raise UsageError(f"{node.name}: {error}", f"Correct it in {project.file.name}.") from None
    return replace(config, generation=current_generation(project))


def _refuse_working_cluster(engine: Engine, project: ComposeProject, observed: Mapping[str, ServiceState]) -> None:
    """Refuse if the running nodes have a leader, or if journals on other hosts cannot be examined."""
    if not observed and engine.name in selection.REMOTE_ENGINES:
        if RecoveryDir(project).uploads.exists():
            raise CheckFailed("The cluster is already recovered.", "Start it with `votesync up`.")
        raise CheckFailed(
            "The journals on other hosts can only be examined through their services, and there are none.",
            "Run `votesync up --no-wait`, then `votesync recover` again.",
        )
    nodes = query_node_statuses(engine, project, 5.0) if observed else ()
    for node in nodes:
        if node.is_healthy and _reaches_majority(node):
            raise CheckFailed(
                f"The cluster still has a majority: {node.name} is healthy.",
                "To replace a lost node, run `votesync replace NODE`. If a node has stopped because journals are an older"
                " copy, run `votesync stop all` first.",
            )


def _reaches_majority(node: NodeStatus) -> bool:
    """Return whether a node is connected to a majority. It still reports itself healthy for a moment after losing one."""
    peers = node.get("peers", {}).values()
    reachable = 1 + sum(1 for peer in peers if peer.get("connected"))  # including the node itself
    return 2 * reachable > 1 + len(peers)


def _refuse_needless_recovery(survey: Survey) -> None:
    quorum = survey.quorum
    if quorum.is_reached and not survey.newer:
        lost = [f"`votesync replace {node}`" for node in quorum.voters if node not in quorum.able_to_vote]
        hint = "Start the nodes with `votesync up`."
        if lost:
            hint = f"Start them with `votesync up --no-wait`, then run {' and '.join(lost)}."
        count = f"{len(quorum.able_to_vote)} of its {len(quorum.voters)} nodes have intact journals"
        raise CheckFailed(f"The cluster still has a majority: {count}.", hint)
    if survey.most_advanced is None and not any(file.size for file in survey.files):
        raise CheckFailed("There is nothing to recover: no journal and no file is left.", "Run `votesync up --fresh`.")
