"""What `votesync demo` can play: the words, the commands and what has to be seen. Pure data.

docs/TOUR.md tells the same steps in the same words; a test compares them.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from string import Template

DEMO_SEATS = ("leader", "second", "third")  # the node that leads when a scenario begins, and the two after it


@dataclass(frozen=True, slots=True)
class DemoStep:
    """One command, as anybody could type it.

    `words` say what is about to happen and `look` what to look at. `$leader`, `$second` and `$third` stand for nodes.
    `shows` is a regular expression for what must be seen, or the demo has failed. `live`: the votes are shown meanwhile;
    on the page, where nothing moves, the commands in `afterwards` show them. `code` is the exit code. Of a long output, the
    page has only the lines with the word `only`.
    """

    words: str
    command: str
    look: str
    shows: str
    live: bool = False
    code: int = 0
    afterwards: str = ""
    only: str = ""

    def seated(self, seats: Mapping[str, int]) -> DemoStep:
        """The same step with the numbers of the nodes."""
        words, command, look = (Template(text).substitute(seats) for text in (self.words, self.command, self.look))
        return DemoStep(words, command, look, self.shows, self.live, self.code)


@dataclass(frozen=True, slots=True)
class Demo:
    """`summary` is its line in the list, `lesson` its title in the tour. Each client sends `messages`, one a second."""

    summary: str
    lesson: str
    steps: tuple[DemoStep, ...]
    messages: int = 9999

    def all_steps(self, engine: str, *, fresh: bool = False, is_up: bool = False) -> tuple[DemoStep, ...]:
        """Its steps, between those that begin and end every scenario. `is_up`: the cluster runs, and its clients are idle."""
        begin = (start_step(engine, self.messages, fresh=fresh),) if not is_up else (RESUME,) if self.messages > 1 else ()
        return (*begin, *self.steps, *((STOP,) if self.messages > 1 else ()), PROOF)


def start_step(engine: str, messages: int, *, fresh: bool = False) -> DemoStep:
    """Start five nodes, slow enough to be watched, and five clients."""
    more = "--fresh " if fresh else ""
    return DemoStep(
        "Five nodes write one shared file, and five clients send them messages. The nodes start and elect a leader.",
        f"votesync up {more}--engine {engine} --nodes 5 --messages {messages} --rate 1"
        " --round-window 200 --election-min 1500 --election-max 2500",
        "the last line says which node leads.",
        r"led by node \d",
    )


RESUME = DemoStep("The clients send again.", "votesync start clients", "the same five nodes go on.", r"Started client")
STOP = DemoStep(
    "The clients stop, so the file no longer changes.", "votesync stop clients", "the nodes keep running.", r"Stopped client"
)
PROOF = DemoStep(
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
                "the votes stop for two seconds. Then another node leads, and the votes go on.",
                r"leads term",
                live=True,
                afterwards='votesync send "Who leads now?"\nvotesync tail --no-follow --event leader --plain',
            ),
            DemoStep(
                "The dead node comes back. It reads its journal, and asks the others for the rounds it has missed.",
                "votesync start $leader",
                "while it was down, the votes column said that it gave no answer. Now it votes again.",
                r"started with rounds",
                live=True,
            ),
        ),
    ),
    "split-brain": Demo(
        "The network is cut in two, and only one half goes on",
        "A partition",
        (
            DemoStep(
                "We cut the network in two: the leader ($leader) and node $second on one side, three nodes on the other."
                " Will there be two leaders, and two files?",
                "votesync fault partition $leader,$second",
                "the three elect a leader and go on. The old leader hears no majority, and steps down.",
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
                code=1,
            ),
            DemoStep(
                "Another client sends one to the larger side.",
                'votesync send --node $third "From the larger side"',
                "the number of its round: three of five nodes have decided it.",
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
        "A node writes after it lost the permission, and does no harm",
        "A zombie writer",
        (
            DemoStep(
                "A node writes when the leader gives it permission. From now on, node $second hears the leader 600 ms late.",
                "votesync fault delay $leader:$second 600ms",
                "what the leader sends to node $second is delayed, the permission too.",
                r"600 ms",
            ),
            DemoStep(
                "A client sends a message to this node.",
                'votesync send --session send-zombie --number 1 --node $second --no-failover "From the grave"',
                "node $second is silent. After 250 ms the leader takes the permission back, and writes in its place.",
                r"stalled",
                live=True,
            ),
            DemoStep(
                "Then the old permission arrives. The node cannot know that it is void, and writes after all.",
                "votesync explain send-zombie:1",
                "the line with “stale permission”: the same bytes at the same place.",
                r"stale permission",
                only="stale",
            ),
            DemoStep(
                "Two nodes have written it. How many times is it in the file?",
                'grep -c "From the grave" shared_data/output.txt',
                "once. A round is decided together with its place in the file, so a late writer only repeats what is there.",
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
                "the votes stop, and nobody elects a new leader.",
                r"lost node",
                live=True,
            ),
            DemoStep(
                "A client sends a message anyway.",
                'votesync send --timeout 6 "Is anybody there?"',
                "no_quorum. The other three might be alive behind a broken cable, and decide otherwise. So two decide nothing.",
                r"no_quorum",
                code=1,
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
                "its round, and its place in the file.",
                r"#1: ",
            ),
            DemoStep(
                "Suppose the reply was lost. The client cannot know whether the message was written, so it sends number 1"
                " again, to another node.",
                'votesync send --session send-max --number 1 --time 700 --node 4 "Exactly once"',
                "the same round and place. The nodes know number 1, and only reply.",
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
                "once.",
                r"\A1\Z",
            ),
        ),
        messages=1,
    ),
}
