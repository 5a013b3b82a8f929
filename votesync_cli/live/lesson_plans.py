"""The lessons of the page: the scenarios of `votesync demo`, worded for the ring and fitted to the cluster's size. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from votesync_cli.errors import CommandFailed
from votesync_cli.insight.timeline.captions import can_decide, capitalize, describe_share, spell_number
from votesync_cli.votes.cluster_state import ClusterState
from votesync_cli.votes.text import nodes_text

MIN_NODES = 3
_WRITTEN = r"#1: round \d+"

StateCheck = Callable[[ClusterState], bool]


@dataclass(frozen=True, slots=True)
class LessonStep:
    """One command. `words` come before it; the `conclusion` is shown only if it has come true.

    That takes the exit `code`, output that matches `shows`, and a state of which `expects` holds. A step that only reads is
    repeated until then.
    """

    words: str
    command: str
    conclusion: str
    shows: str = ""
    code: int = 0
    expects: StateCheck | None = None
    is_read_only: bool = False


@dataclass(frozen=True, slots=True)
class _Setting:
    """The cluster when a lesson begins. `tag` tells the messages of this lesson from those of earlier ones."""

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

    Raises: CommandFailed if the cluster is too small or not whole.
    """
    if len(state.voters) < MIN_NODES:
        hint = f"Run `votesync up --nodes {MIN_NODES}` first."
        raise CommandFailed(f"A lesson needs at least {spell_number(MIN_NODES)} nodes.", hint)
    if state.faults or not _is_united(state):
        raise CommandFailed("A lesson needs all nodes, a leader, and no faults.", "Click on Heal first.")
    leader = state.leaders[0]
    setting = _Setting(state, leader, [node for node in state.voters if node != leader], file, tag)
    proof = LessonStep(
        "Now the proof: check the file against what the clients sent, how the nodes voted, and their journals.",
        "votesync verify",
        "No rule is broken.",
    )
    return [*_PLANS[name](setting), proof]


def _is_united(state: ClusterState) -> bool:
    """Whether all voters run and follow one leader."""
    if len(state.leaders) != 1:
        return False
    nodes = [state.nodes[number] for number in state.voters]
    return all(node.process == "running" and node.leader == state.leaders[0] for node in nodes)


def _plan_vote(setting: _Setting) -> list[LessonStep]:
    text = f"Hello, class ({setting.tag})"
    return [
        LessonStep(
            "A client sends a line. The leader appends it to its log as a new round, and asks all nodes to vote.",
            f'votesync send "{text}"',
            f"The round was decided as soon as {setting.majority} nodes had it on disk. Later votes change nothing.",
            _WRITTEN,
        ),
        LessonStep(
            "Decided messages are written to one file. How many times is this one in it?",
            setting.count_in_file(text),
            "Once.",
            r"\A1\Z",
        ),
    ]


def _plan_dead_leader(setting: _Setting) -> list[LessonStep]:
    leader = setting.leader
    return [
        LessonStep(
            f"Node {leader} leads. We kill it, as a power cut would. Watch the election timers of the others.",
            f"votesync kill {leader}",
            "The heartbeats stopped, a timer ran out, and another node was elected in a higher term.",
            expects=lambda state: can_decide(state) and state.leaders[0] != leader,
        ),
        LessonStep(
            f"Node {leader} comes back. Its log lacks the rounds of the new term.",
            f"votesync start {leader}",
            "It follows the new leader, who sends it the rounds that it has missed.",
            expects=_is_united,
        ),
    ]


def _plan_split_brain(setting: _Setting) -> list[LessonStep]:
    state = setting.state
    leader = setting.leader
    minority = sorted([leader, *setting.followers[: (len(state.voters) - 1) // 2 - 1]])
    larger = len(state.voters) - len(minority)
    small_text = f"From the smaller side ({setting.tag})"
    return [
        LessonStep(
            f"We cut the network in two: {nodes_text(minority)} on one side, {spell_number(larger)} nodes on the other."
            f" The leader, node {leader}, is on the smaller side. Will there be two leaders, and two files?",
            f"votesync fault partition {','.join(map(str, minority))}",
            "The larger side has elected a leader. The old one heard no majority, and has stepped down.",
            expects=lambda now: can_decide(now) and leader not in now.leaders,
        ),
        LessonStep(
            "A client sends a message to the smaller side.",
            f'votesync send --node {leader} --no-failover --timeout 5 "{small_text}"',
            f"It was not confirmed. {capitalize(describe_share(len(minority), state))} is not a majority.",
            "not acknowledged",
            code=1,
        ),
        LessonStep(
            "Another client sends one to the larger side.",
            f'votesync send --node {setting.followers[-1]} --no-failover "From the larger side ({setting.tag})"',
            f"It is written. {capitalize(describe_share(larger, state))} is a majority.",
            _WRITTEN,
        ),
        LessonStep(
            "We heal the network. Watch the logs of the smaller side.",
            "votesync fault heal",
            "All nodes follow one leader again, and get what was decided without them.",
            expects=_is_united,
        ),
        LessonStep(
            "Were there two files for a while? We look for both messages.",
            f'grep -o "From the .* side .{setting.tag}." {shlex.quote(setting.file)}',
            "Only the larger side has written. There is one file, in one order.",
            r"\AFrom the larger side \S+\Z",
        ),
    ]


def _plan_zombie_writer(setting: _Setting) -> list[LessonStep]:
    writer = setting.followers[0]
    session = f"send-zombie-{setting.tag}"
    text = f"From the grave ({setting.tag})"
    return [
        LessonStep(
            f"A node writes when the leader gives it permission. From now on, node {writer} hears the leader 600 ms late.",
            f"votesync fault delay {setting.leader}:{writer} 600ms",
            f"What the leader sends to node {writer} is delayed, the permission too.",
            expects=lambda state: bool(state.faults) and _is_united(state),
        ),
        LessonStep(
            f"A client sends a message to node {writer}.",
            f'votesync send --session {session} --number 1 --node {writer} --no-failover "{text}"',
            "It is written. But by whom?",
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
            setting.count_in_file(text),
            "Once. A round is decided together with its place in the file, so a late writer only repeats what is there.",
            r"\A1\Z",
        ),
        LessonStep("We heal the link.", "votesync fault heal", "No fault is left.", expects=lambda state: not state.faults),
    ]


def _plan_lost_majority(setting: _Setting) -> list[LessonStep]:
    state = setting.state
    dead = " ".join(map(str, sorted([setting.leader, *setting.followers[: state.majority - 1]])))
    left = describe_share(len(state.voters) - state.majority, state)
    return [
        LessonStep(
            f"{capitalize(setting.majority)} nodes die at once, among them the leader.",
            f"votesync kill {dead}",
            f"Nobody is elected: {left} is not a majority.",
            expects=lambda now: now.has_majority is False and not now.leaders,
        ),
        LessonStep(
            "A client sends a message anyway.",
            f'votesync send --timeout 6 "Is anybody there? ({setting.tag})"',
            "It was not confirmed. The others might be alive behind a broken cable, and decide otherwise.",
            "not acknowledged",
            code=1,
        ),
        LessonStep(
            "The dead nodes come back, and read their journals.",
            f"votesync start {dead}",
            "The nodes have elected a leader, and go on where they stopped.",
            expects=_is_united,
        ),
    ]


def _plan_retry(setting: _Setting) -> list[LessonStep]:
    text = f"Exactly once ({setting.tag})"

    def send_to(node: int) -> str:
        return f'votesync send --session send-retry-{setting.tag} --number 1 --time 700 --node {node} "{text}"'

    return [
        LessonStep(
            "A client sends a message. It is number 1 of its session.",
            send_to(setting.leader),
            "The reply names its round, and its place in the file.",
            _WRITTEN,
        ),
        LessonStep(
            "Suppose the reply was lost. The client cannot know whether the message was written, so it sends number 1 again,"
            " to another node.",
            send_to(setting.followers[0]),
            "It is confirmed again. The nodes know number 1, and only reply.",
            "#1: ",
        ),
        LessonStep("And once more, to a third node.", send_to(setting.followers[1]), "Confirmed again.", "#1: "),
        LessonStep("How many times is it in the file?", setting.count_in_file(text), "Once.", r"\A1\Z"),
    ]


_PLANS: Mapping[str, Callable[[_Setting], list[LessonStep]]] = {
    "vote": _plan_vote,
    "dead-leader": _plan_dead_leader,
    "split-brain": _plan_split_brain,
    "zombie-writer": _plan_zombie_writer,
    "lost-majority": _plan_lost_majority,
    "retry": _plan_retry,
}

SUMMARIES = {
    "vote": "A message is voted on and written",
    "dead-leader": "The leader dies, and the others elect a new one",
    "split-brain": "The network is cut in two, and only one side goes on",
    "zombie-writer": "A node writes after it lost the permission, and does no harm",
    "lost-majority": "A majority dies, and the rest refuses to decide",
    "retry": "A message is sent three times and written once",
}
