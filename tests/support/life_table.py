"""Each way in which a service's life can end, and the finding that every command has to give for it."""

from typing import NamedTuple


class Case(NamedTuple):
    """`steps` are words such as `exit 1`, and the reason is None if the history is no failure and no doubt.

    The program causes `exit CODE`, `oom` and `policy`. `votesync` and `docker` are followed by their command.
    """

    steps: str
    of_users_node: str | None
    of_built_in_node: str | None
    of_users_client: str | None


CASES = [
    Case("", None, None, None),
    Case("exit 0", None, "killed", None),
    Case("exit 1", "crash", "crash", "crash"),
    Case("exit 139", "crash", "crash", "crash"),
    Case("oom", "crash", "crash", "crash"),
    Case("policy", "restart", None, "restart"),
    Case("exit 1, votesync start", "crash", "crash", "crash"),
    Case("exit 1, votesync stop", "crash", "crash", "crash"),
    Case("exit 1, look, docker start", "crash", "crash", "crash"),
    Case("exit 1, look, docker rm", "crash", "crash", "crash"),
    Case("exit 1, docker start", "killed", None, "killed"),
    Case("exit 1, docker rm", "killed", "killed", "killed"),
    Case("exit 0, look, docker start", None, None, None),
    Case("votesync kill", None, None, None),
    Case("votesync stop", None, None, None),
    Case("votesync pause", None, None, None),
    Case("votesync restart", None, None, None),
    Case("votesync kill, votesync start", None, None, None),
    Case("votesync kill, docker start", None, None, None),
    Case("votesync kill, docker rm", None, None, None),
    Case("votesync kill, votesync start, exit 1", "crash", "crash", "crash"),
    Case("votesync kill, votesync start, docker kill", "killed", "killed", "killed"),
    Case("votesync kill, docker start, exit 1, docker start", "killed", None, "killed"),
    Case("docker kill", "killed", "killed", "killed"),
    Case("docker kill, votesync start", "killed", None, "killed"),
    Case("docker kill, votesync stop", "killed", "killed", "killed"),
    Case("docker restart", "killed", None, "killed"),
    Case("docker rm", "killed", "killed", "killed"),
    Case("docker pause", None, None, None),
]
