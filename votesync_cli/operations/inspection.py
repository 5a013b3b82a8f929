"""Asks the engine for the services of a project, and the nodes for their status."""

from collections.abc import Sequence
from typing import NamedTuple

from votesync_cli.cluster.engines.any_engine import list_other_containers
from votesync_cli.cluster.engines.base import NodeStatus, ServiceState
from votesync_cli.cluster.engines.context import open_engine, open_project, read_project_or_empty
from votesync_cli.cluster.engines.node_status import query_after_election
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.state import Intent, ProjectDiagnosis
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.survey import diagnose_project

STATUS_TIMEOUT = 2.0  # seconds


class ServiceList(NamedTuple):
    """The names of a project and of its engine, and the services that exist there.

    `other_containers` run too, but only a compose file, which is missing or unusable, could say what they are.
    `unnumbered` names the services whose ids votesync has chosen.
    """

    project: str
    engine: str
    services: Sequence[ServiceState]
    other_containers: Sequence[str] = ()
    unnumbered: Sequence[str] = ()


class ClusterStatus(NamedTuple):
    """A project, what each of its nodes reports, and the state of the project that follows from these reports."""

    project: ComposeProject
    nodes: Sequence[NodeStatus]
    diagnosis: ProjectDiagnosis


def list_services(global_options: GlobalOptions) -> ServiceList:
    """Return the project's services, including those that the compose file no longer names.

    Raises: VotesyncError.
    """
    project = read_project_or_empty(global_options)
    with open_engine(global_options, project, only_reads=True) as engine:
        others = () if project.services else list_other_containers(engine, project)
        observed = engine.observe_with_ports(project)
    declared = {service.name: service.has_declared_id for service in (*project.services, *project.switched_off)}
    unnumbered = [each.service for each in observed if not declared.get(each.service, not project.has_assumed_roles)]
    return ServiceList(project.name, engine.name, observed, others, unnumbered)


def query_cluster(global_options: GlobalOptions, timeout: float = STATUS_TIMEOUT) -> ClusterStatus:
    """Ask each node for its status, and wait at most `timeout` seconds for the answers.

    Raises: VotesyncError.
    """
    with open_project(global_options, only_reads=True) as (engine, project):
        observed = engine.observe_with_hashes(project)
        if not observed:
            diagnose_project(engine, project, observed=observed).require(Intent.WAIT)
        nodes = query_after_election(engine, project, timeout)
        diagnosis = diagnose_project(engine, project, observed=observed, statuses=nodes)
    return ClusterStatus(project, nodes, diagnosis)
