"""Warns of the other services that lose a service's network namespace when its container starts again."""

from collections.abc import Iterable

from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.output.advice import format_compose_command, quote_word
from votesync_cli.output.progress import print_warning


def warn_of_sidecars(engine: Engine, project: ComposeProject, renewed: Iterable[ServiceState]) -> None:
    """Name the other services that run in the old network namespace of a `renewed` one, given as it was before its start."""
    others = {*project.other_services, *project.inactive_services}
    if not others or engine.containers is None:
        return
    for old in renewed:
        if names := [name for name in engine.containers.list_sidecars(project, old) if name in others]:
            command = format_compose_command(f"up -d --no-deps --force-recreate {' '.join(map(quote_word, names))}")
            print_warning(
                f"{old.service} has a new network namespace, and the old one is still used by {', '.join(names)}."
                f" To join the new one, run {command}."
            )
