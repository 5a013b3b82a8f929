"""The scenarios of `votesync demo`, which are also the lessons of the page and a part of docs/guides/tour.md. Does no I/O."""

from collections.abc import Mapping

from votesync_cli.demo.steps import Command, Focus, Scenario, ScenarioStep, Setup, is_healthy
from votesync_cli.evidence.votelog.text import spell_number
from votesync_cli.support.majority import count_minority
from votesync_cli.verify.wording import capitalize
from votesync_cli.views.timeline.captions import can_decide

_WRITTEN = r"#1: round \d+"
_ONCE = r"\A1\Z"
_REFUSED = "not acknowledged"

VERIFY_STEP = ScenarioStep(
    "Now check the file against what the clients sent and how the nodes voted.",
    [Command("votesync verify", is_read_only=True)],
    "No rule is broken. One lost or repeated message would be a FAIL.",
)


def _plan_vote(setup: Setup) -> list[ScenarioStep]:
    text = setup.tag_text("Hello, class")
    return [
        ScenarioStep(
            "A client sends a line. The leader puts it into a round (entry), and asks all to vote (AppendEntries).",
            [Command(f'votesync send "{text}"', _WRITTEN)],
            f"The round is decided (committed) once {setup.describe_share(setup.majority)} nodes have it on disk.",
            Focus(["leader"], text=text),
            terminal_view=Command("votesync tail --no-follow -n 1 --event round", "majority", is_read_only=True),
        ),
        ScenarioStep(
            "Decided messages are written to one file that all nodes share.",
            [setup.grep("-B 1", text, "message: Hello, class")],
            "The file has the message, below the node that received it.",
            Focus(text=text),
        ),
    ]


def _plan_dead_leader(setup: Setup) -> list[ScenarioStep]:
    leader = setup.leader
    kill = Command(
        f"votesync kill {leader}",
        state_check=lambda state: can_decide(state) and state.leaders[0] != int(leader),
        events=("election", "leader"),
        event_pattern="leads term",
    )
    return [
        ScenarioStep(
            f"Node {leader} is the leader. We kill it, as a power cut would.",
            [kill, Command(f'votesync send "{setup.tag_text("Who leads now?")}"', _WRITTEN)],
            "A timer runs out, another node is elected, and work goes on.",
            Focus([leader, "leader"], pauses=True),
        ),
        ScenarioStep(
            f"Node {leader} comes back. Its log lacks the rounds of the new term.",
            [Command(f"votesync start {leader}", state_check=is_healthy, events=("follow",), event_pattern="follow")],
            "It follows the new leader, which sends it what it has missed.",
            Focus([leader]),
        ),
    ]


def _plan_split_brain(setup: Setup) -> list[ScenarioStep]:
    leader = setup.leader
    smaller = count_minority(setup.size)
    larger = setup.size - smaller
    minority = [leader, *setup.followers[: smaller - 1]]
    partition = Command(
        f"votesync fault partition {','.join(minority)}",
        state_check=lambda state: can_decide(state) and int(leader) not in state.leaders,
        events=("leader", "step_down"),
        event_pattern="(?=.*leads term).*steps down",
    )
    small_text = setup.tag_text("From the smaller side")
    large_text = setup.tag_text("From the larger side")
    return [
        ScenarioStep(
            f"We cut the network in two, with {spell_number(larger)} nodes on the larger side and the leader, node {leader},"
            " on the smaller side. Will there be two leaders, and two files?",
            [partition],
            "The larger side elects a new leader. The old one cannot reach a majority, so it steps down.",
            Focus(minority),
        ),
        ScenarioStep(
            "A client sends a message to the smaller side.",
            [Command(f'votesync send --node {leader} --no-failover --timeout 5 "{small_text}"', _REFUSED, exit_code=1)],
            f"The message is not confirmed. {capitalize(setup.describe_share(smaller))} is not a majority.",
            Focus(minority),
        ),
        ScenarioStep(
            "Another client sends one to the larger side.",
            [Command(f'votesync send --node {setup.followers[smaller - 1]} --no-failover "{large_text}"', _WRITTEN)],
            f"The message is written. {capitalize(setup.describe_share(larger))} is a majority.",
            Focus(setup.followers[smaller - 1 :], text=large_text),
        ),
        ScenarioStep(
            "We heal the network.",
            [Command("votesync fault heal", state_check=is_healthy, events=("follow",), event_pattern="follow")],
            "All nodes follow one leader again, and the smaller side gets the rounds that it has missed.",
            Focus(minority),
        ),
        ScenarioStep(
            "Were there two files for a while? We look for both messages.",
            [setup.grep("-o", setup.tag_text("From the .* side"), r"\AFrom the larger side( \S+)?\Z")],
            "Only the larger side has written. There is one file, in one order.",
            Focus(text=large_text),
        ),
    ]


def _plan_zombie_writer(setup: Setup) -> list[ScenarioStep]:
    writer = setup.followers[0]
    session = setup.tag_session("send-zombie")
    text = setup.tag_text("From the slow node")
    delay = Command(
        f"votesync fault delay {setup.leader}:{writer} 600ms",
        state_check=lambda state: bool(state.faults) and is_healthy(state),
    )
    send = Command(
        f'votesync send --session {session} --number 1 --node {writer} --no-failover "{text}"',
        _WRITTEN,
        events=("timeout",),
        event_pattern="stalled",
    )
    return [
        ScenarioStep(
            f"A node writes when the leader gives it permission. We delay messages from the leader to node {writer} by 600 ms.",
            [delay],
            f"Everything that the leader sends to node {writer} arrives late, including the permission to write.",
            Focus([writer], link=[setup.leader, writer]),
        ),
        ScenarioStep(
            f"A client sends a message to node {writer}.",
            [send],
            f"Node {writer} does not answer in time, so the leader takes the permission back and writes the message itself.",
            Focus([setup.leader, writer], text=text),
        ),
        ScenarioStep(
            "Then the old permission arrives. We ask what each node logged about this message.",
            [Command(f"votesync explain {session}:1", "stale permission", is_read_only=True)],
            f"Node {writer} cannot know that its permission is stale, and writes the same bytes to the same place.",
            Focus([writer], text=text),
        ),
        ScenarioStep(
            "Two nodes have written it. How many times is it in the file?",
            [setup.grep("-c", text, _ONCE)],
            "It is there once. A round is decided together with its offset in the file, so a late writer only repeats it.",
            Focus(text=text),
        ),
        ScenarioStep(
            "We heal the link.",
            [Command("votesync fault heal", state_check=lambda state: not state.faults)],
            "No fault is left.",
            Focus(link=[setup.leader, writer]),
        ),
    ]


def _plan_lost_majority(setup: Setup) -> list[ScenarioStep]:
    dead = " ".join([setup.leader, *setup.followers[: setup.majority - 1]])
    survivors = setup.followers[setup.majority - 1 :]
    kill = Command(
        f"votesync kill {dead}",
        state_check=lambda state: state.has_majority is False and not state.leaders,
        events=("election",),
        event_pattern="pre-vote",
    )
    start = Command(f"votesync start {dead}", state_check=is_healthy, events=("leader",), event_pattern="leads term")
    return [
        ScenarioStep(
            f"{capitalize(setup.describe_share(setup.majority))} nodes die at once, among them the leader.",
            [kill],
            f"No leader is elected: {setup.describe_share(setup.size - setup.majority)} is not a majority."
            " The PreVote fails, so the term does not rise.",
            Focus(survivors),
        ),
        ScenarioStep(
            "A client sends a message anyway.",
            [Command(f'votesync send --timeout 6 "{setup.tag_text("Is anybody there?")}"', _REFUSED, exit_code=1)],
            "The message is not confirmed. The others might be running behind a broken cable, and decide something else.",
            Focus(survivors),
        ),
        ScenarioStep(
            "The dead nodes come back, and read their journals.",
            [start, Command(f'votesync send "{setup.tag_text("Are you back?")}"', _WRITTEN)],
            "The nodes elect a leader, and write messages again.",
            Focus(dead.split()),
        ),
    ]


def _plan_retry(setup: Setup) -> list[ScenarioStep]:
    text = setup.tag_text("Exactly once")
    session = setup.tag_session("send-max")

    def send_to(node: str) -> list[Command]:
        return [Command(f'votesync send --session {session} --number 1 --time 700 --node {node} "{text}"', "#1: ")]

    return [
        ScenarioStep(
            "A client sends a message. It is number 1 of its session.",
            send_to(setup.leader),
            "The reply names its round and its offset in the file.",
            Focus([setup.leader], text=text),
        ),
        ScenarioStep(
            "Suppose the reply was lost. The client cannot know whether the message was written, so it sends number 1 again,"
            " to another node.",
            send_to(setup.followers[0]),
            "The message is confirmed again. The nodes already have number 1, so they do not write it again.",
            Focus([setup.followers[0]], text=text),
        ),
        ScenarioStep(
            "And once more, to a third node.",
            send_to(setup.followers[1]),
            "The message is confirmed again.",
            Focus([setup.followers[1]], text=text),
        ),
        ScenarioStep(
            "How many times is it in the file?",
            [setup.grep("-c", text, _ONCE)],
            "It is there once, although it was sent three times.",
            Focus(text=text),
        ),
    ]


SCENARIOS: Mapping[str, Scenario] = {
    "vote": Scenario("A message is voted on and written", _plan_vote),
    "dead-leader": Scenario("The leader dies, and the others elect a new one", _plan_dead_leader),
    "split-brain": Scenario("The network is cut in two, and only the larger side continues", _plan_split_brain),
    "zombie-writer": Scenario("A node writes after losing its permission, and does no harm", _plan_zombie_writer),
    "lost-majority": Scenario("A majority dies, and the other nodes refuse to decide", _plan_lost_majority),
    "retry": Scenario("A message is sent three times and written once", _plan_retry),
}
