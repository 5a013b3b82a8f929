"""Notices services that exit right after they were started, and says why they did."""

from __future__ import annotations

import time
from collections.abc import Collection

from node_runtime.protocol import votelog
from votesync_cli.advice import add_project_flags, format_command
from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, ServiceState
from votesync_cli.cluster.engines.context import last_lines
from votesync_cli.cluster.engines.node_status import ask_if_started
from votesync_cli.cluster.engines.polling import poll_for, query_in_parallel
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, EnvironmentFault, VotesyncError

_ENVIRONMENT_EXIT_CODE = EnvironmentFault.exit_code  # a node exits with this code too: a full disk, a port in use
_ANSWER_SECONDS = 15.0  # after this, a node that runs but does not answer yet counts as started
# A node of the user's may answer no client until its peers are up, so it is waited for less long.
_CUSTOM_ANSWER_SECONDS = 5.0
_WATCH_SECONDS = 0.5  # how long services are watched that cannot say that they have started
_POLL_SECONDS = 0.1


def find_failed_starts(engine: Engine, project: ComposeProject, names: Collection[str]) -> list[ServiceState]:
    """Return those of these services, which were just started, that have exited again. A client may finish its work.

    Nodes are watched until they answer, and other services for a moment.
    """
    silent = {node.name for node in project.nodes if node.name in names}
    answers_status = project.node_kind.answers_status  # otherwise a node has started only when it serves clients
    watch_until = time.monotonic() + (0 if answers_status and len(silent) == len(names) else _WATCH_SECONDS)
    failed: list[ServiceState] = []
    for _ in poll_for(_ANSWER_SECONDS if answers_status else _CUSTOM_ANSWER_SECONDS, _POLL_SECONDS):
        failed = [service for service in engine.observe(project) if service.service in names and _has_failed(service)]
        silent -= {service.service for service in failed}
        # Checked before the nodes are asked, so that they are observed once more: a node answers before it opens its ports.
        if not silent and time.monotonic() >= watch_until:
            break
        answers, _errors = query_in_parallel(silent, lambda name: ask_if_started(engine, project, name, 2.0))
        silent -= {name for name, answer in answers.items() if answers_status or answer.get("healthy")}
    return failed


def _has_failed(service: ServiceState) -> bool:
    if service.state not in EXITED_STATES:
        return service.state == "restarting"
    return service.role != "client" or bool(service.exit_code)


def explain_exit(engine: Engine, project: ComposeProject, service: ServiceState, command: str) -> VotesyncError:
    """Return the error for a service that has exited, with the end of its log. `command` is the one that started it."""
    if service.oom_killed:
        return EnvironmentFault(
            f"{service.service} was killed: out of memory.",
            f"Raise its `mem_limit` in the compose file, or free some memory, and run {format_command('up')} again.",
        )
    if service.problem:
        hint = service.remedy or f"Then run {format_command(command)} again."
        return EnvironmentFault(f"{service.service} cannot start: {service.problem}", hint)
    lines = last_lines(engine, project, service.service)
    lines = [line for line in lines if votelog.decode(line) is None] or lines  # events would bury the reason
    excerpt = "".join(f"\n  {service.service} | {line}" for line in lines) or " (none)"
    if all(each.runs_votesync for each in project.services if each.name == service.service):  # others' lines stay as they are
        excerpt = add_project_flags(excerpt)
    code = "" if service.exit_code is None else f" with exit code {service.exit_code}"
    is_environment = service.exit_code == _ENVIRONMENT_EXIT_CODE
    error_class = EnvironmentFault if is_environment else CommandFailed
    return error_class(
        f"{service.service} exited{code}. Its last lines:{excerpt}",
        f"Fix the cause and run {format_command(command)} again; {format_command('doctor')} checks this machine.",
    )
