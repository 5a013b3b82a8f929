"""The paths in a project's `.votesync`. No other module spells them out. Stored projects rely on them, so they never change."""

from pathlib import Path

from node_runtime.protocol.layout import STATE_DIR_NAME, STATE_NAME

LOCAL_STATE_FILE = "state.json"  # in a project's directory in `local`
_ENGINE_PREFIX = "engine-"
_LAST_ENGINE_PREFIX = "last-engine-"


def name_old_directory(stamp: str) -> str:
    """Return the name of a directory that keeps data which was moved aside at this time."""
    return f"old-{stamp}"


class StatePaths:
    """The paths in the directory `root`. Several projects may share it, so some paths depend on a project's name."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.data = root / "data"  # the data directory of each service
        self.members = self.data / "members"  # how many nodes the cluster has, and how many it had at first
        self.cluster_id = root / "cluster-id"
        self.generation = root / "generation"  # raised by each recovery
        self.recovery = root / "recovery"  # where `recover` prepares the new cluster
        self.restore = root / "restore"  # exists until `restore` has finished
        self.tls = root / "tls"
        self.key_record = root / "key-directory"  # names the directory to which votesync has linked `tls`
        self.operator_keys = self.tls / "operator"  # created for the first connection to a service of a swarm
        self.image = root / "image"  # the build context that votesync writes
        self.new_mount = root / "new-mount"  # names a mount that votesync has created, until the nodes have access to it
        self.runs = root / "runs"
        self.kept = root / "kept"  # copies of the shared file from before a start that could empty it
        self.chaos = root / "chaos"
        self.local = root / "local"  # the local engine's directory for each project
        self.swarm = root / "swarm"  # the same for a swarm

    @classmethod
    def of(cls, directory: Path) -> StatePaths:
        """Return the paths of the project whose compose file is in `directory`."""
        return cls(directory / STATE_DIR_NAME)

    @classmethod
    def around_run(cls, run: Path) -> StatePaths | None:
        """Return the paths of the project that stores a run in this directory; None for a run elsewhere, as from an archive."""
        paths = cls(run.parent.parent)
        return paths if paths.runs == run.parent else None

    @property
    def project_directory(self) -> Path:
        """The directory of the compose file."""
        return self.root.absolute().parent

    def locate_engine_record(self, project: str) -> Path:
        """Return the file that names the engine on which a project has services."""
        return self.root / f"{_ENGINE_PREFIX}{project}"

    def locate_last_engine_record(self, project: str) -> Path:
        """Return the file that names a project's engine after `down`."""
        return self.root / f"{_LAST_ENGINE_PREFIX}{project}"

    def locate_container_record(self, project: str) -> Path:
        """Return the file that lists the containers which Compose has created for votesync."""
        return self.root / f"containers-{project}.json"

    def locate_lock(self, project: str) -> Path:
        """Return the file that a command locks while it changes a project."""
        return self.root / f"up-{project}"

    def locate_rollback_log(self, project: str) -> Path:
        """Return the file with what the services of a failed `up` have printed."""
        return self.root / f"rollback-{project}.log"

    def locate_spare_copy(self, project: str) -> Path:
        """Return the copy of the shared file from before a project's latest start."""
        return self.kept / f"spare-{project}.txt"

    def locate_old_data(self, stamp: str) -> Path:
        """Return the directory for the data that was moved aside at this time."""
        return self.root / name_old_directory(stamp)

    def list_recorded_projects(self) -> set[str]:
        """Return the names of the projects that have a record of their engine."""
        return {path.name.removeprefix(_ENGINE_PREFIX) for path in self.root.glob(f"{_ENGINE_PREFIX}*")}

    def list_engine_records(self) -> list[Path]:
        """Return for each project the file that names its engine, whether the project has services or not."""
        records: dict[str, Path] = {}
        for prefix in (_LAST_ENGINE_PREFIX, _ENGINE_PREFIX):
            records |= {path.name.removeprefix(prefix): path for path in self.root.glob(f"{prefix}*")}
        return sorted(records.values())

    def list_node_dirs(self) -> list[Path]:
        """Return the data directories of generated nodes, also of those that are no longer in the compose file."""
        return sorted(self.data.glob("cluster_sync_*"))

    def list_journal_owners(self) -> set[str]:
        """Return the names of the services whose data directory has a journal."""
        return {path.parent.name for path in self.data.glob(f"*/{STATE_NAME}")}
