"""The lessons of the page: the scenarios of `votesync demo`, adapted to the page and to the size of the cluster. No I/O."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from votesync_cli.analysis.timeline.captions import can_decide, capitalize, describe_share, spell_number
from votesync_cli.errors import CommandFailed
from votesync_cli.votelog.cluster_state import ClusterState
from votesync_cli.votelog.text import format_nodes

MIN_NODES = 3
_WRITTEN = r"#1: round \d+"

StateCheck = Callable[[ClusterState], bool]


@dataclass(frozen=True, slots=True)
class LessonStep:
    """One command of a lesson. `intro` is shown before it, `conclusion` after it has succeeded.

    It succeeds if it exits with `exit_code`, its output matches `output_pattern`, and the state of the cluster passes
    `state_check`. A read-only step is repeated until it succeeds.
    """

    intro: str
    command: str
    conclusion: str
    output_pattern: str = ""
    exit_code: int = 0
    state_check: StateCheck | None = None
    is_read_only: bool = False


@dataclass(frozen=True, slots=True)
class _LessonSetup:
    """The cluster when a lesson begins. `tag` distinguishes the messages of this lesson from those of earlier ones."""

    state: ClusterState
    leader: int
    followers: Sequence[int]
    file: str
    tag: str

    @property
    def majority(self) -> str:
        return describe_share(self.state.majority, self.state)

    def count_in_file(self, text: str) -> str:
        return f'grep -c "{text}" {shlex.quote(self.file)}'


def plan_lesson(name: str, state: ClusterState, file: str, tag: str) -> list[LessonStep]:
    """Return the steps of a lesson for this cluster, which writes `file`.

    Raises: CommandFailed if the cluster is too small or not healthy.
    """
    if len(state.voters) < MIN_NODES:
        hint = f"Run `votesync up --nodes {MIN_NODES}` first."
        raise CommandFailed(f"A lesson needs at least {spell_number(MIN_NODES)} nodes.", hint)
    if state.faults or not _is_healthy(state):
        raise CommandFailed("A lesson needs all nodes, a leader, and no faults.", "Click on Heal first.")
    leader = state.leaders[0]
    setup = _LessonSetup(state, leader, [node for node in state.voters if node != leader], file, tag)
    verify_step = LessonStep(
        "Finally, verify the file against the clients' histories, the vote logs and the journals.",
        "votesync verify",
        "No rule is broken.",
    )
    return [*_PLANS[name](setup), verify_step]


def _is_healthy(state: ClusterState) -> bool:
    """Return whether all voters are running and follow the same leader."""
    if len(state.leaders) != 1:
        return False
    nodes = [state.nodes[number] for number in state.voters]
    return all(node.process == "running" and node.leader == state.leaders[0] for node in nodes)


def _plan_vote(setup: _LessonSetup) -> list[LessonStep]:
    text = f"Hello, class ({setup.tag})"
    return [
        LessonStep(
            "A client sends a line. The leader appends it to its log as a new round, and asks all nodes to vote.",
            f'votesync send "{text}"',
            f"The round was decided as soon as {setup.majority} nodes had it on disk. Later votes change nothing.",
            _WRITTEN,
        ),
        LessonStep(
            "Decided messages are written to one file. How many times is this one in it?",
            setup.count_in_file(text),
            "The message is in the file exactly once.",
            r"\A1\Z",
        ),
    ]


def _plan_dead_leader(setup: _LessonSetup) -> list[LessonStep]:
    leader = setup.leader
    return [
        LessonStep(
            f"Node {leader} is the leader. We kill it, as a power cut would. Watch the election timers of the others.",
            f"votesync kill {leader}",
            "The heartbeats stopped, a timer ran out, and another node was elected in a higher term.",
            state_check=lambda state: can_decide(state) and state.leaders[0] != leader,
        ),
        LessonStep(
            f"Node {leader} comes back. Its log lacks the rounds of the new term.",
            f"votesync start {leader}",
            "It follows the new leader, which sends it the rounds that it has missed.",
            state_check=_is_healthy,
        ),
    ]


def _plan_split_brain(setup: _LessonSetup) -> list[LessonStep]:
    state = setup.state
    leader = setup.leader
    minority_size = (len(state.voters) - 1) // 2
    minority = sorted([leader, *setup.followers[: minority_size - 1]])
    larger = len(state.voters) - len(minority)
    small_text = f"From the smaller side ({setup.tag})"
    return [
        LessonStep(
            f"We cut the network in two: {format_nodes(minority)} on one side, {spell_number(larger)} nodes on the other."
            f" The leader, node {leader}, is on the smaller side. Will there be two leaders, and two files?",
            f"votesync fault partition {','.join(map(str, minority))}",
            "The larger side has elected a new leader. The old leader lost contact with the majority, and has stepped down.",
            state_check=lambda current: can_decide(current) and leader not in current.leaders,
        ),
        LessonStep(
            "A client sends a message to the smaller side.",
            f'votesync send --node {leader} --no-failover --timeout 5 "{small_text}"',
            f"The message was not confirmed. {capitalize(describe_share(len(minority), state))} is not a majority.",
            "not acknowledged",
            exit_code=1,
        ),
        LessonStep(
            "Another client sends one to the larger side.",
            f'votesync send --node {setup.followers[-1]} --no-failover "From the larger side ({setup.tag})"',
            f"The message is written. {capitalize(describe_share(larger, state))} is a majority.",
            _WRITTEN,
        ),
        LessonStep(
            "We heal the network. Watch the logs of the smaller side.",
            "votesync fault heal",
            "All nodes follow one leader again, and the smaller side gets the rounds that it has missed.",
            state_check=_is_healthy,
        ),
        LessonStep(
            "Were there two files for a while? We look for both messages.",
            f'grep -o "From the .* side .{setup.tag}." {shlex.quote(setup.file)}',
            "Only the larger side has written. There is one file, in one order.",
            r"\AFrom the larger side \S+\Z",
        ),
    ]


def _plan_zombie_writer(setup: _LessonSetup) -> list[LessonStep]:
    writer = setup.followers[0]
    session = f"send-zombie-{setup.tag}"
    text = f"From the slow node ({setup.tag})"
    return [
        LessonStep(
            f"A node writes when the leader gives it permission. We delay messages from the leader to node {writer} by 600 ms.",
            f"votesync fault delay {setup.leader}:{writer} 600ms",
            f"Everything that the leader sends to node {writer} now arrives late, including the permission to write.",
            state_check=lambda state: bool(state.faults) and _is_healthy(state),
        ),
        LessonStep(
            f"A client sends a message to node {writer}.",
            f'votesync send --session {session} --number 1 --node {writer} --no-failover "{text}"',
            "The message is written. The next step shows which node wrote it.",
            _WRITTEN,
        ),
        LessonStep(
            "We ask what each node logged about this message.",
            f"votesync explain {session}:1",
            f"The leader took the permission back and wrote the message itself. Then node {writer} got the old permission, and"
            " wrote the same bytes to the same place.",
            "stale permission",
            is_read_only=True,
        ),
        LessonStep(
            "Two nodes have written it. How many times is it in the file?",
            setup.count_in_file(text),
            "The message is in the file exactly once. A round is decided together with its offset in the file, so a late"
            " writer only repeats the bytes that are already there.",
            r"\A1\Z",
        ),
        LessonStep("We heal the link.", "votesync fault heal", "No fault is left.", state_check=lambda state: not state.faults),
    ]


def _plan_lost_majority(setup: _LessonSetup) -> list[LessonStep]:
    state = setup.state
    dead = " ".join(map(str, sorted([setup.leader, *setup.followers[: state.majority - 1]])))
    survivors = describe_share(len(state.voters) - state.majority, state)
    return [
        LessonStep(
            f"{capitalize(setup.majority)} nodes die at once, among them the leader.",
            f"votesync kill {dead}",
            f"No leader is elected: {survivors} is not a majority.",
            state_check=lambda current: current.has_majority is False and not current.leaders,
        ),
        LessonStep(
            "A client sends a message anyway.",
            f'votesync send --timeout 6 "Is anybody there? ({setup.tag})"',
            "The message was not confirmed. The remaining nodes cannot tell a crash from a network partition, in which the"
            " others could still decide rounds.",
            "not acknowledged",
            exit_code=1,
        ),
        LessonStep(
            "The dead nodes come back, and read their journals.",
            f"votesync start {dead}",
            "The nodes have elected a leader, and continue where they stopped.",
            state_check=_is_healthy,
        ),
    ]


def _plan_retry(setup: _LessonSetup) -> list[LessonStep]:
    text = f"Exactly once ({setup.tag})"

    def send_to(node: int) -> str:
        return f'votesync send --session send-retry-{setup.tag} --number 1 --time 700 --node {node} "{text}"'

    return [
        LessonStep(
            "A client sends a message. It is number 1 of its session.",
            send_to(setup.leader),
            "The reply names its round and its offset in the file.",
            _WRITTEN,
        ),
        LessonStep(
            "Suppose the reply was lost. The client cannot know whether the message was written, so it sends number 1 again,"
            " to another node.",
            send_to(setup.followers[0]),
            "The message is confirmed again. The nodes recognize number 1 as a duplicate, and do not write it again.",
            "#1: ",
        ),
        LessonStep(
            "The client sends it once more, to a third node.",
            send_to(setup.followers[1]),
            "The message is confirmed again.",
            "#1: ",
        ),
        LessonStep(
            "How many times is the message in the file?",
            setup.count_in_file(text),
            "The message is in the file exactly once.",
            r"\A1\Z",
        ),
    ]


_PLANS: Mapping[str, Callable[[_LessonSetup], list[LessonStep]]] = {
    "vote": _plan_vote,
    "dead-leader": _plan_dead_leader,
    "split-brain": _plan_split_brain,
    "zombie-writer": _plan_zombie_writer,
    "lost-majority": _plan_lost_majority,
    "retry": _plan_retry,
}

LESSON_SUMMARIES = {
    "vote": "A message is voted on and written",
    "dead-leader": "The leader dies, and the others elect a new one",
    "split-brain": "The network is cut in two, and only one side keeps working",
    "zombie-writer": "A node writes after it lost the permission, and does no harm",
    "lost-majority": "A majority dies, and the other nodes stop deciding rounds",
    "retry": "A message is sent three times and written once",
}
