"""Gets the config hash that docker compose would label a service with.

Only compose can compute it, so compose is run if it is installed. With any other value, a later `docker compose up` would
recreate every container.
"""

import threading
from collections.abc import Iterator

from votesync_cli.cluster.project.compose_reading import list_compose_options
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.support.programs import COMPOSE_COMMANDS, command_output

_TIMEOUT = 30.0  # seconds; compose v1 takes about one


class ComposeHashes:
    """The hashes of a project's services. Each installed Compose is run at most once, and only when its answer is needed.

    Compose v1 takes a second. It hashes the image's id too, so make a new instance after the image was built.
    """

    def __init__(self, project: ComposeProject) -> None:
        self.project = project
        self._answers: dict[tuple[str, ...], dict[str, str]] = {}
        self._lock = threading.Lock()

    def find(self, name: str) -> Iterator[str]:
        """Yield a service's hash from each Compose that understands the file, v2 first. The versions compute different ones."""
        project = self.project
        is_found = project.is_found and project.node_kind.is_hand_written  # version 1 may prefer another file to compose.yml
        options = list_compose_options(project.name, project.files, is_found=is_found)
        if not is_found:
            options += "--project-directory", str(project.directory)
        for compose in COMPOSE_COMMANDS:
            with self._lock:
                if compose not in self._answers:
                    self._answers[compose] = _query_hashes((*compose, *options))
            if name in self._answers[compose]:
                yield self._answers[compose][name]


def _query_hashes(compose: tuple[str, ...]) -> dict[str, str]:
    """Run `compose config --hash`. Return nothing if it is not installed or hangs; then votesync's own hash is used."""
    pairs = map(str.split, command_output([*compose, "config", "--hash=*"], _TIMEOUT).splitlines())
    return {pair[0]: pair[1] for pair in pairs if len(pair) == 2}
