"""Gets the config hash that docker compose would label a service with.

Only compose can compute it, so compose is run if it is installed. With any other value, a later `docker compose up` would
recreate every container.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.programs import command_output

COMPOSE_COMMANDS = (("docker", "compose"), ("docker-compose",))
_TIMEOUT = 30.0  # seconds; compose v1 takes about one


def compose_hashes(project: ComposeProject) -> Sequence[Mapping[str, str]]:
    """Return one {service: hash} mapping for each installed compose that understands the file, v2 first.

    The versions compute different hashes, and a container may have been created by either.
    compose v1 hashes the image's id too, so call this after the image was built.
    """
    files = [word for file in project.files for word in ("-f", str(file))]
    project_options = ("-p", project.name, *files, "--project-directory", str(project.directory))
    answers = [_query_hashes((*compose, *project_options)) for compose in COMPOSE_COMMANDS]
    return [hashes for hashes in answers if hashes]


def _query_hashes(compose: tuple[str, ...]) -> dict[str, str]:
    """Run `compose config --hash`. Return nothing if it is not installed or hangs; then votesync's own hash is used."""
    pairs = map(str.split, command_output([*compose, "config", "--hash=*"], _TIMEOUT).splitlines())
    return {pair[0]: pair[1] for pair in pairs if len(pair) == 2}
