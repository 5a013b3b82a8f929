"""The scenarios of `votesync demo`: narration, commands and expected output. Data only.

docs/guides/tour.md has the same steps in the same words; a test compares them.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from string import Template

DEMO_ROLES = ("leader", "second", "third")  # the node that leads when a scenario begins, and the two after it


@dataclass(frozen=True, slots=True)
class DemoStep:
    """One step of a scenario: a command that the user could also type.

    `narration` says what is about to happen, and `expectation` what to look for. In both and in `command`,
    `$leader`, `$second` and `$third` stand for node ids.

    The output must match the regular expression `expected_pattern`, and the command must exit with `exit_code`, or
    the demo fails. With `live`, the votes are shown while the command runs. The tour cannot show them live, so it
    runs the commands in `afterwards`. Of a long output, the tour shows only the lines that contain `only`.
    """

    narration: str
    command: str
    expectation: str
    expected_pattern: str
    live: bool = False
    exit_code: int = 0
    afterwards: str = ""
    only: str = ""

    def with_node_ids(self, roles: Mapping[str, int]) -> DemoStep:
        """Return this step with node ids in place of `$leader`, `$second` and `$third`."""
        words = Template(self.narration).substitute(roles)
        command = Template(self.command).substitute(roles)
        expectation = Template(self.expectation).substitute(roles)
        return DemoStep(words, command, expectation, self.expected_pattern, self.live, self.exit_code)


@dataclass(frozen=True, slots=True)
class Demo:
    """`summary` is its line in the list, `lesson` its title in the tour. Each client sends `messages`, one a second."""

    summary: str
    lesson: str
    steps: tuple[DemoStep, ...]
    messages: int = 9999

    def all_steps(self, engine: str, *, fresh: bool = False, is_up: bool = False) -> tuple[DemoStep, ...]:
        """Return its steps, with the common first and last ones. `is_up`: the cluster is running, and its clients are idle."""
        has_load = self.messages > 1
        steps = []
        if not is_up:
            steps.append(start_step(engine, self.messages, fresh=fresh))
        elif has_load:
            steps.append(RESUME_STEP)
        steps += self.steps
        if has_load:
            steps.append(STOP_STEP)
        steps.append(VERIFY_STEP)
        return tuple(steps)


def start_step(engine: str, messages: int, *, fresh: bool = False) -> DemoStep:
    """Return the step that starts five clients and five nodes, slowed down so that they can be watched."""
    fresh_flag = "--fresh " if fresh else ""
    return DemoStep(
        "Five nodes write one shared file, and five clients send them messages. The nodes start and elect a leader.",
        f"votesync up {fresh_flag}--engine {engine} --nodes 5 --messages {messages} --rate 1"
        " --round-window 200 --election-min 1500 --election-max 2500",
        "the last line says which node leads.",
        r"led by node \d",
    )


RESUME_STEP = DemoStep(
    "The clients send again.", "votesync start clients", "the same five nodes keep running.", r"Started client"
)
STOP_STEP = DemoStep(
    "The clients stop, so the file no longer changes.", "votesync stop clients", "the nodes keep running.", r"Stopped client"
)
VERIFY_STEP = DemoStep(
    "Now the proof: check the file against what the clients sent, how the nodes voted, and their journals.",
    "votesync verify",
    "PASS for every rule. One lost, duplicated or invented message would be a FAIL.",
    r" 11 rules \(",
)

DEMOS: Mapping[str, Demo] = {
    "vote": Demo(
        "A message is voted on and written",
        "What a round is",
        (
            DemoStep(
                "A client sends a line. The leader puts it into a round with other new messages, and asks all nodes to vote.",
                'votesync send "Hello, class"',
                "each row of the table is a round, with its votes and its messages. Three of five votes are enough.",
                r"#1: round \d+",
                live=True,
                afterwards="votesync tail --no-follow --event round -n 1",
            ),
            DemoStep(
                "Decided messages are written to one file that all nodes share.",
                'grep -B 1 "Hello, class" shared_data/output.txt',
                "the node that wrote it, then the client, the time and the message.",
                r"message: Hello, class",
            ),
        ),
    ),
    "dead-leader": Demo(
        "The leader dies, and the others elect a new one",
        "A dead leader",
        (
            DemoStep(
                "Node $leader leads: it proposes each round. We kill it, as a power cut would: it has no time to say goodbye.",
                "votesync kill $leader",
                "the votes stop for two seconds. Then another node becomes the leader, and voting continues.",
                r"leads term",
                live=True,
                afterwards='votesync send "Who leads now?"\nvotesync tail --no-follow --event leader --plain',
            ),
            DemoStep(
                "The dead node comes back. It reads its journal, and asks the others for the rounds it has missed.",
                "votesync start $leader",
                "while it was down, the votes column showed no answer from it. Now it votes again.",
                r"started with rounds",
                live=True,
            ),
        ),
    ),
    "split-brain": Demo(
        "The network is cut in two, and only the larger side continues",
        "A partition",
        (
            DemoStep(
                "We cut the network in two: the leader ($leader) and node $second on one side, three nodes on the other."
                " Will there be two leaders, and two files?",
                "votesync fault partition $leader,$second",
                "the three elect a leader and continue. The old leader cannot reach a majority, so it steps down.",
                r"steps down",
                live=True,
                afterwards="until votesync tail --no-follow --event step_down --plain 2> /dev/null | grep majority;"
                " do sleep 0.2; done",
            ),
            DemoStep(
                "A client sends a message to the smaller side.",
                'votesync send --node $leader --no-failover --timeout 5 "From the smaller side"',
                "no_quorum. Two of five are not a majority, so they cannot decide anything.",
                r"no_quorum",
                exit_code=1,
            ),
            DemoStep(
                "Another client sends one to the larger side.",
                'votesync send --node $third "From the larger side"',
                "a round number. Three of five nodes are a majority, so they decide the message.",
                r"#1: round \d+",
            ),
            DemoStep(
                "We heal the network. The two nodes learn what was decided without them.",
                "votesync fault heal",
                "five nodes vote again, for one leader.",
                r"[Hh]ealed",
                live=True,
            ),
            DemoStep(
                "Were there two files for a while? We look for both messages.",
                'grep -o "From the .* side" shared_data/output.txt',
                "only the larger side has written. There is one file, in one order.",
                r"\AFrom the larger side\Z",
            ),
        ),
    ),
    "zombie-writer": Demo(
        "A node writes after losing its permission, and does no harm",
        "A zombie writer",
        (
            DemoStep(
                "A node writes when the leader gives it permission."
                " From now on, the leader's messages reach node $second 600 ms late.",
                "votesync fault delay $leader:$second 600ms",
                "everything that the leader sends to node $second is delayed, including the permission.",
                r"600 ms",
            ),
            DemoStep(
                "A client sends a message to this node.",
                'votesync send --session send-zombie --number 1 --node $second --no-failover "From the grave"',
                "node $second does not answer. After 250 ms the leader revokes the permission and writes the message itself.",
                r"stalled",
                live=True,
            ),
            DemoStep(
                "Then the old permission arrives. The node cannot know that it was revoked, so it writes too.",
                "votesync explain send-zombie:1",
                "the line with “stale permission”: the same bytes at the same offset.",
                r"stale permission",
                only="stale",
            ),
            DemoStep(
                "Two nodes have written it. How many times is it in the file?",
                'grep -c "From the grave" shared_data/output.txt',
                "a count of 1. A round is decided together with its offset in the file, so a late writer only repeats it.",
                r"\A1\Z",
            ),
            DemoStep(
                "We heal the link.",
                "votesync fault heal",
                "no fault is left.",
                r"[Hh]ealed",
            ),
        ),
        messages=1,
    ),
    "lost-majority": Demo(
        "Three of five nodes die, and the other two refuse to decide",
        "A lost majority",
        (
            DemoStep(
                "Three of five nodes die at once. The remaining two could still agree with each other.",
                "votesync kill majority",
                "the votes stop, and no new leader is elected.",
                r"lost node",
                live=True,
            ),
            DemoStep(
                "A client sends a message anyway.",
                'votesync send --timeout 6 "Is anybody there?"',
                "no_quorum. The other three might be running behind a broken cable and decide something else,"
                " so two nodes must not decide alone.",
                r"no_quorum",
                exit_code=1,
            ),
            DemoStep(
                "The three come back, and read their journals.",
                "votesync up",
                "they elect a leader, and voting continues where it stopped.",
                r"led by node \d",
                live=True,
            ),
        ),
    ),
    "retry": Demo(
        "A message is sent three times and written once",
        "A client that retries",
        (
            DemoStep(
                "A client sends a message. It is number 1 of its session.",
                'votesync send --session send-max --number 1 --time 700 --node 0 "Exactly once"',
                "its round, and its byte offset in the file.",
                r"#1: ",
            ),
            DemoStep(
                "Suppose the reply was lost. The client cannot know whether the message was written, so it sends number 1"
                " again, to another node.",
                'votesync send --session send-max --number 1 --time 700 --node 4 "Exactly once"',
                "the same round and offset. The nodes already have number 1, so they reply without writing it again.",
                r"#1: ",
            ),
            DemoStep(
                "And once more, to a third node.",
                'votesync send --session send-max --number 1 --time 700 --node 2 "Exactly once"',
                "the same reply.",
                r"#1: ",
            ),
            DemoStep(
                "How many times is it in the file?",
                'grep -c "Exactly once" shared_data/output.txt',
                "a count of 1. The message was sent three times and written once.",
                r"\A1\Z",
            ),
        ),
        messages=1,
    ),
}
