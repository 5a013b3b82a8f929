"""Reads the journals and the copies of the file that are left of a cluster. Nothing here changes them."""

import contextlib
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from node_runtime.errors import ConfigError, DiskError, NodeError
from node_runtime.protocol.config import NodeConfig
from node_runtime.recovery.old_file import OldFile
from node_runtime.recovery.quorum import Quorum
from node_runtime.recovery.survivors import (
    LOCAL_DISK,
    Survivor,
    count_voters,
    find_newer_data,
    inspect_journal,
    locate_journal,
    most_up_to_date,
)
from votesync_cli.cluster.engines.any_engine import fetch_files
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project.journals import find_outputs, is_superseded
from votesync_cli.cluster.project.project_files import file_error
from votesync_cli.cluster.project.recovery import current_generation
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import node_service_name, parse_node_service_name
from votesync_cli.errors import CheckFailed, EnvironmentFault, UsageError
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import suppress_and_log


@dataclass(frozen=True, slots=True)
class Remains:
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

    @property
    def has_messages(self) -> bool:
        """Whether any journal or file has a message."""
        return any(survivor.last.end for survivor in self.survivors) or any(file.size for file in self.files)


@contextlib.contextmanager
def convert_recovery_errors(project: ComposeProject) -> Iterator[None]:
    """Convert errors from journals and disks into command-line errors."""
    try:
        yield
    except DiskError as error:
        hint = "Check the disk and its free space, and run the command again."
        raise EnvironmentFault(f"Cannot recover the cluster: {error.reason}.", hint) from None
    except NodeError as error:
        hint = "Fix that, or restore a backup (docs/guides/backup.md), and run the command again."
        raise CheckFailed(f"Cannot recover the cluster: {str(error).removesuffix('.')}.", hint) from None
    except OSError as error:
        raise file_error(Path(error.filename or project.state_dir), error) from None


def read_remains(engine: Engine, project: ComposeProject, observed: Sequence[ServiceState], *, quick: bool = False) -> Remains:
    """Examine all journals and copies. With `quick`, only those on this machine, from their newest checkpoints on.

    Raises: VotesyncError.
    """
    problems = {service.service: service.problem for service in observed}
    configs = {node.id: read_node_config(project, node) for node in project.nodes}
    first_config = configs[project.nodes[0].id]
    with tempfile.TemporaryDirectory(prefix="votesync-recover-") as directory, convert_recovery_errors(project):
        states = None
        if engine.hosts:
            if observed:
                states = Path(directory)
                engine.hosts.fetch_states(project, states)
            for problem in () if quick else fetch_files(engine, project):
                print_progress(problem)
        # The files are measured first, so that nodes which still write cannot make them look newer than the journals.
        files = [OldFile(LOCAL_DISK, str(path), path.stat().st_size) for path in find_outputs(project)]
        survivors = []
        for node, data_dir in find_data_dirs(project).items():
            name = node_service_name(node)
            state_dir = data_dir if states is None else states / name
            journal = locate_journal(LOCAL_DISK, first_config.cluster_tag, node, str(data_dir), str(state_dir))
            survivor = inspect_journal(journal, quick=quick)
            if states is None and not survivor.problem and is_superseded(project, node, survivor.identity):
                survivor.problem = "another journal has replaced this one"
            if survivor.problem and problems.get(name):
                survivor.problem = problems[name].removesuffix(".")
            survivors.append(survivor)
        quorum = count_voters(survivors, first_config.peers)
        newer = find_newer_data(survivors, quorum, files, quick=quick)
    running = {service.id for service in observed if (service.role, service.state) == ("node", "running")}
    if any(survivor.node in running and survivor.journal.directory == newer for survivor in survivors):
        newer = ""  # it may only have been read later than the others
    return Remains(configs, survivors, files, quorum, newer)


def find_compacted_bytes(project: ComposeProject) -> int:
    """Return how many bytes at the start of the file no journal has any more."""
    ends = []
    for node in project.nodes:
        data_dir = str(data_dir_of(node))
        with suppress_and_log(NodeError, UsageError, OSError):  # a journal that is missing or damaged has none of them
            journal = locate_journal(LOCAL_DISK, read_node_config(project, node).cluster_tag, node.id, data_dir)
            base = journal.load_checkpoints().base
            ends.append(0 if base is None else base.round.end)
    return min(ends, default=0)


def find_data_dirs(project: ComposeProject) -> dict[int, Path]:
    """Return the data directories by node id. A node that the compose file no longer has may still be a member."""
    directories = {}
    for path in project.paths.list_node_dirs():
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


def read_node_config(project: ComposeProject, node: Service) -> NodeConfig:
    """Return a node's configuration, with the generation of its journal. Raises: UsageError."""
    try:
        config = NodeConfig.from_env(node.environment)
    except ConfigError as error:
        raise UsageError(f"{node.name}: {error}", f"Correct it in {project.file.name}.") from None
    return replace(config, generation=current_generation(project))
