"""The functions of `RemoteHosts` and `Containers` that work on every engine: one without that part has nothing to do."""

from collections.abc import Collection, Sequence

from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.journal_place import SwarmFacts
from votesync_cli.cluster.project.services import ComposeProject


def inspect_hosts(engine: Engine, project: ComposeProject) -> SwarmFacts | None:
    """Return what other hosts have under the project's name, or None if the engine has no other hosts."""
    return engine.hosts.inspect_hosts(project) if engine.hosts else None


def restore_records(engine: Engine, project: ComposeProject, *, takes_over: bool = False) -> bool:
    """Write what other hosts know of the cluster into its directory. Return True if the project has to be read again."""
    return engine.hosts.restore_records(project, takes_over=takes_over) if engine.hosts else False


def fetch_files(engine: Engine, project: ComposeProject) -> Sequence[str]:
    """Copy the services' files from other hosts. Return a warning for each service whose files could not be fetched."""
    return engine.hosts.fetch_files(project) if engine.hosts else ()


def check_discard(engine: Engine, project: ComposeProject, *, starts_over: bool = False) -> None:
    """Raise CheckFailed if erasing the data on other hosts would lose something."""
    if engine.hosts:
        engine.hosts.check_discard(project, starts_over=starts_over)


def discard_remote_data(engine: Engine, project: ComposeProject, names: Collection[str] | None = None) -> Sequence[str]:
    """Erase the data that these services (default: all) have on other hosts. Return a sentence for each whose data stays."""
    return engine.hosts.discard_remote_data(project, names) if engine.hosts else ()


def list_other_containers(engine: Engine, project: ComposeProject) -> Sequence[str]:
    """Return the containers that run for the project in its directory, but are not known to be the cluster's."""
    return engine.containers.list_other_containers(project) if engine.containers else ()
