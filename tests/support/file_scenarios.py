"""Writes a round in a scenario, and says what the shared file has to hold."""

from node_runtime.protocol.round_codec import file_bytes_of
from tests.scenarios.harness import Group
from tests.support.node_builders import make_message


def three(group: Group, base: int = 0) -> None:
    """One message of each node, 2 before 1 before 0."""
    for place, node in enumerate((2, 1, 0)):
        group.submit(node, make_message(f"s{node}", base + 1, base * 10 + place, node))


def truth(group: Group, node: int = 0) -> bytes:
    log = group.peers[node].state.log
    return b"".join(file_bytes_of(log.round(index)) for index in range(1, log.decided + 1))
