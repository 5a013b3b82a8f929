"""The parts of a scenario, which `votesync demo` plays in a terminal and `votesync live` on its page. Does no I/O."""

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.engines.node_report import NodeReport
from votesync_cli.evidence.votelog.cluster_state import ClusterState
from votesync_cli.evidence.votelog.text import spell_number
from votesync_cli.support.majority import count_majority

StateCheck = Callable[[ClusterState], bool]
StatusCheck = Callable[[Mapping[str, NodeReport]], bool]  # gets the status of each node, by id


@dataclass(frozen=True, slots=True)
class Command:
    """A command that the user could also type. It must exit with `exit_code`, and its output must match `pattern`.

    Its effect on the cluster may come later. The page waits until the nodes' answers pass `status_check`, and the state from
    their logs, which is some seconds old, passes `state_check`. The terminal shows the vote log's `events` until they match
    `event_pattern`. A command that `is_read_only` is repeated until its output matches.
    """

    line: str
    pattern: str = ""
    exit_code: int = 0
    status_check: StatusCheck | None = None
    state_check: StateCheck | None = None
    events: tuple[str, ...] = ()
    event_pattern: str = ""
    is_read_only: bool = False


@dataclass(frozen=True, slots=True)
class Focus:
    """What the page marks during a step.

    `nodes` may include `leader`, and `link` has the two ends of a link. In the logs of the nodes `cells`, one round is marked:
    the first that was not decided when the lesson first marked cells. `text` is that of a message in the file. With
    `pauses`, the page waits for the presenter at each stage of an election.
    """

    nodes: Sequence[str] = ()
    link: Sequence[str] = ()
    cells: Sequence[str] = ()
    text: str = ""
    pauses: bool = False


@dataclass(frozen=True, slots=True)
class ScenarioStep:
    """Commands that run one after the other. `intro` says what is about to happen, and `outcome` what comes of it.

    `terminal_view` is one more command, with which a terminal shows what the page draws.
    """

    intro: str
    commands: Sequence[Command]
    outcome: str
    focus: Focus = field(default_factory=Focus)
    terminal_view: Command | None = None

    @property
    def expectation(self) -> str:
        """The outcome, as it is announced before the commands."""
        return f"Expect: {self.outcome[0].lower()}{self.outcome[1:]}"


@dataclass(frozen=True, slots=True)
class Setup:
    """The cluster when a scenario begins. The nodes are text, since the tour names them by shell variables.

    `tag` tells the messages of this scenario from those of earlier ones on the same cluster.
    """

    leader: str
    followers: Sequence[str]
    file: str = f"{SHARED_DIR_NAME}/output.txt"
    tag: str = ""
    has_clients: bool = True

    @property
    def size(self) -> int:
        """The number of nodes."""
        return 1 + len(self.followers)

    @property
    def majority(self) -> int:
        """How many votes a decision needs."""
        return count_majority(self.size)

    def describe_share(self, count: int) -> str:
        """Return a share of the nodes, such as `two of five`."""
        return f"{spell_number(count)} of {spell_number(self.size)}"

    def tag_text(self, text: str) -> str:
        """Return the text of a message, made unique."""
        return f"{text} ({self.tag})" if self.tag else text

    def tag_session(self, name: str) -> str:
        """Return the name of a session, made unique."""
        return f"{name}-{self.tag}" if self.tag else name

    def grep(self, option: str, text: str, pattern: str) -> Command:
        """Return the command that searches the file for a text."""
        return Command(f'grep {option} "{text}" {shlex.quote(self.file)}', pattern)


@dataclass(frozen=True, slots=True)
class Scenario:
    """`summary` is its line in a list. `plan` returns its steps for a cluster, or raises CommandFailed if it does not fit."""

    summary: str
    plan: Callable[[Setup], list[ScenarioStep]]


def is_healthy(state: ClusterState) -> bool:
    """Return whether all voters are running and follow the same leader."""
    if len(state.leaders) != 1:
        return False
    nodes = [state.nodes[number] for number in state.voters]
    return all(node.process == "running" and node.leader == state.leaders[0] for node in nodes)
