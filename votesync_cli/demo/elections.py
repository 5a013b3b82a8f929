"""Two lessons on elections that are lost: a split vote, and a node whose log is behind. Does no I/O.

Both hold the election timers, so that only the chosen nodes stand. Only the page plays them, since they are about its picture.
"""

from collections.abc import Mapping, Sequence

from votesync_cli.demo.steps import Command, Focus, Scenario, ScenarioStep, Setup, StateCheck, is_healthy
from votesync_cli.evidence.votelog.cluster_state import ClusterState
from votesync_cli.evidence.votelog.text import spell_number
from votesync_cli.views.timeline.captions import can_decide

SLOW_LINK_SECONDS = 2  # the two candidates may time out this far apart
_WRITTEN = r"#1: round \d+"
_HOLD = Command("votesync fault hold", state_check=is_healthy)


def _plan_split_vote(setup: Setup) -> list[ScenarioStep]:
    """Each half of the followers has a candidate, and the links between the halves are slow.

    So both candidates have their PreVotes before anybody has voted, and each one's request reaches its own half first.
    """
    leader = setup.leader
    half = len(setup.followers) // 2
    left = setup.followers[:half]
    right = setup.followers[half:]
    first = left[0]
    second = right[0]
    delay = Command(f'votesync fault delay "{",".join(left)}<->{",".join(right)}" {SLOW_LINK_SECONDS}s')
    send = Command(f'votesync send "{setup.tag_text("After the tie")}"', _WRITTEN)
    return [
        ScenarioStep(
            "Can an election end without a winner? We hold the election timers, slow down some links, and kill the leader.",
            [_HOLD, delay, Command(f"votesync kill {leader}", state_check=lambda state: not state.leaders)],
            f"Nodes {first} and {second} hear of each other only over slow links. Each node has one vote per term.",
            Focus([first, second]),
        ),
        ScenarioStep(
            f"Nodes {first} and {second} time out at the same moment. Who gets the votes?",
            [Command(f"votesync fault timeout {first},{second}", state_check=_is_refused({first: right, second: left}))],
            f"Neither has the {spell_number(setup.majority)} votes that it needs, so this term never gets a leader.",
            Focus([first, second], pauses=True),
        ),
        ScenarioStep(
            "We heal the links, and release the timers. Each node draws its timeout at random, so one of them will be first.",
            [Command("votesync fault heal", state_check=can_decide), send],
            "In a new term, every node may vote again. Random timeouts make another tie unlikely.",
            Focus(["leader"]),
        ),
        ScenarioStep(
            f"Node {leader} comes back.",
            [Command(f"votesync start {leader}", state_check=is_healthy)],
            "It follows the new leader.",
            Focus([leader]),
        ),
    ]


def _plan_short_log(setup: Setup) -> list[ScenarioStep]:
    leader = setup.leader
    behind, winner, *_ = setup.followers
    others = [leader, *setup.followers[1:]]
    send = Command(f'votesync send --node {leader} --no-failover "{setup.tag_text("Do not lose me")}"', _WRITTEN)
    step_down = Command(f"votesync fault timeout {leader}", state_check=lambda state: not state.leaders)
    return [
        ScenarioStep(
            f"May any node become the leader? We hold the election timers, cut node {behind} off, and send a message.",
            [_HOLD, Command(f"votesync fault partition {behind}"), send],
            f"The others have decided (committed) a round (entry) that node {behind} lacks.",
            Focus([behind], cells=others),
        ),
        ScenarioStep(
            f"The leader steps down, and node {behind} is connected again.",
            [step_down, Command("votesync fault heal partition", state_check=lambda state: not state.cuts)],
            f"Only a leader sends rounds (AppendEntries), so node {behind} stays behind.",
            Focus([behind], cells=others),
        ),
        ScenarioStep(
            f"Node {behind} times out first. Will the others vote for it?",
            [Command(f"votesync fault timeout {behind}", state_check=_is_refused({behind: others}))],
            f"Nobody votes for a log that is behind their own. As the leader, node {behind} would overwrite a decided round.",
            Focus([behind], cells=others, pauses=True),
        ),
        ScenarioStep(
            f"Node {winner} times out, and asks for votes (RequestVote). Then we release the timers.",
            [Command(f"votesync fault timeout {winner}", state_check=is_healthy), Command("votesync fault heal")],
            f"Node {winner} has every decided round, so it wins. It sends node {behind} the missing round.",
            Focus([behind, winner], cells=[behind, *others]),
        ),
    ]


def _is_refused(voters_by_candidate: Mapping[str, Sequence[str]]) -> StateCheck:
    """Return a check that nobody leads, and that each candidate has got the refusals of these nodes."""

    def check(state: ClusterState) -> bool:
        refused = [state.nodes[int(node)].refused_by >= set(map(int, voters)) for node, voters in voters_by_candidate.items()]
        return all(refused) and not state.leaders

    return check


SPLIT_VOTE = Scenario("Two candidates split the vote, and nobody wins", _plan_split_vote)
SHORT_LOG = Scenario("A node whose log is behind may not win", _plan_short_log)
