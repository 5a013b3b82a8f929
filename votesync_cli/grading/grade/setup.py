"""What is graded and how: the options of `grade`, and what the contract check has learned about the node. No I/O."""

from dataclasses import dataclass
from typing import Literal

DEFAULT_NODES = 3
DEFAULT_TIMEOUT = 10.0
MIN_START_LIMIT = 60.0  # seconds that a node may take to listen, as with `votesync up`

Protocol = Literal["json", "text"]


@dataclass(frozen=True, slots=True)
class GradeSetup:
    """The settings of a grading. `command` starts a node (None: votesync's own). All durations are in seconds.

    `timeout` is how long the clients wait without any answer. `startup` is how long the nodes took from their start
    to their first acknowledgements, and `answer_time` how long one acknowledgement took.
    """

    command: str | None = None
    engine: str | None = None
    nodes: int = DEFAULT_NODES
    timeout: float = DEFAULT_TIMEOUT
    repeat: int = 1
    protocol: Protocol = "json"
    startup: float = 0.0
    answer_time: float = 0.0
    node_memory: int = 0  # the bytes that the largest node used in the contract check, if they are known
    counts_line_faults: bool = True  # only if the user has named the scenario

    @property
    def start_limit(self) -> float:
        """How long a node may take until it accepts clients."""
        return max(MIN_START_LIMIT, self.timeout)

    @property
    def timeout_after_start(self) -> float:
        """The timeout if a node has just been started: the time that it needs to start does not count against it."""
        return self.timeout + 1.5 * self.startup

    @property
    def failover_after(self) -> float:
        """How long a client waits before it first asks another node. A slow node has to be able to serve all clients first."""
        return min(max(0.15 * self.timeout, 2 * self.nodes * self.answer_time), self.timeout / 2)
