"""The decisions of the slow test, as transcripts of what the nodes do and what the test answers."""

import itertools
import json
from random import Random

import pytest

from votesync_cli.chaos.results import FaultRecord
from votesync_cli.chaos.slow.accesses import Arrived, Done, Update
from votesync_cli.chaos.slow.findings import describe_finding, list_last_steps
from votesync_cli.chaos.slow.lost_updates import judge_updates
from votesync_cli.chaos.slow.machine import BeginDelay, EndDelay, Progress, Release, SlowTest, TwoWriters
from votesync_cli.chaos.slow.plan import SlowPlan, draw_delays
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.sections.reader import CriticalSection


class Transcript:
    """Plays the calls of three nodes against a test, with a clock of its own."""

    def __init__(self, *, starts_nodes=True, seconds=600):
        self.test = SlowTest(["a", "b", "c"], SlowPlan(3, draw_delays(1, 3), starts_nodes), seconds)
        self.now = 100.0
        self.content = ""
        self.progress = Progress()
        self.numbers = itertools.count(1)
        self.actions = []
        self.wait(0)

    def send(self, event):
        actions = self.test.handle_event(self.now, event)
        self.actions += actions
        return actions

    def wait(self, seconds, **progress):
        self.now += seconds
        self.progress = self.progress._replace(**progress)
        return self.send(self.progress)

    def arrive(self, node, operation):
        call = Arrived(next(self.numbers), node, operation, self.now)
        return call, self.send(call)

    def finish(self, call, text="", start=0):
        """Let time pass until the call is released, and let it return."""
        while Release(call.call) not in self.actions:
            assert not self.test.is_over
            self.wait(0.01)
        self.now += 0.001
        start = len(self.content) if call.operation == "append" else start
        size = len(text) if call.operation in ("read", "write", "append") else None
        if call.operation in ("write", "append"):
            self.content = self.content[:start].ljust(start) + text + self.content[start + len(text) :]
        elif call.operation != "read" or not self.content:  # the first read shows what the file had before the test
            self.content = text
        if call.operation != "read":
            self.progress = self.progress._replace(changed_at=self.now)
        file = len(self.content), self.content.encode()
        return self.send(Done(call.call, call.node, call.operation, self.now, start, size, text.encode(), *file))

    def play(self, script):
        """Make the calls of `NODE OPERATION [TEXT [OFFSET]]; …`, one after the other. `|` separates turns."""
        for turn in script.split("|"):
            self.wait(0.1)
            for step in turn.split(";"):
                node, operation, text, start, *_ = *step.split(), "", ""
                self.finish(self.arrive(node, operation)[0], text, int(start or 0))
        loss = judge_updates(self.test.history.updates, self.test.history.readers)
        return self.test.finding or (loss.update if loss and loss.is_proven else None)


def test_a_write_is_held_and_then_released():
    run = Transcript()
    write, actions = run.arrive("a", "append")
    assert actions == [BeginDelay("write", "a", 2.0)]
    assert run.wait(1.9) == []
    assert run.wait(0.2) == [EndDelay(), Release(write.call)]
    run.finish(write, "x")
    assert run.test.tested == {"a": 1}


def test_a_write_that_is_held_until_the_time_limit_counts_as_tested():
    run = Transcript(seconds=1)
    write, _ = run.arrive("a", "append")
    assert run.wait(1) == [EndDelay(), Release(write.call)]
    assert not run.test.is_over
    run.finish(write, "x")
    later, actions = run.arrive("b", "append")
    assert actions == [Release(later.call)]
    run.wait(0)
    assert (run.test.is_over, run.test.tested) == (True, {"a": 1})


def test_a_held_write_that_is_never_done_does_not_keep_the_test_running():
    run = Transcript(seconds=1)
    run.arrive("a", "append")
    run.wait(1)
    run.wait(1)
    assert (run.test.is_over, run.test.tested) == (True, {})


def test_a_write_that_arrives_after_the_end_begins_no_delay():
    run = Transcript(seconds=10)
    run.wait(10)
    assert run.test.is_over
    write, actions = run.arrive("a", "append")
    assert actions == [Release(write.call)]


def test_a_read_that_arrives_after_the_end_begins_no_delay():
    run = Transcript(seconds=60)
    run.play("a read 1; a empty; a write 2")
    run.wait(60)
    assert run.test.is_over
    read, actions = run.arrive("a", "read")
    assert actions == [Release(read.call)]


def test_a_second_writer_goes_first_and_is_a_finding_once_both_have_written():
    run = Transcript()
    first, _ = run.arrive("a", "append")
    run.wait(0.5)
    second, actions = run.arrive("b", "append")
    assert actions == [EndDelay(), Release(second.call)]
    run.finish(second, "b")
    assert run.test.finding is None
    run.finish(first, "a")
    assert run.test.finding == TwoWriters(first, second, 100.5)
    run.wait(0.2)
    assert run.test.is_over


def test_a_call_that_writes_nothing_is_no_second_writer_and_the_first_stays_held():
    run = Transcript()
    first, _ = run.arrive("a", "open")
    second, _ = run.arrive("b", "open")
    assert run.send(Done(second.call, "b", None, run.now)) == [BeginDelay("write", "a", 2.0)]
    run.finish(first)
    assert run.test.finding is None


def test_two_threads_of_one_node_are_one_writer():
    run = Transcript()
    calls = [run.arrive("a", "append")[0], run.arrive("a", "append")[0]]
    for call in calls:
        run.finish(call, "x")
    assert run.test.finding is None


def test_a_held_node_that_is_killed_ends_its_delay_and_blocks_nobody():
    run = Transcript()
    write, _ = run.arrive("a", "append")
    assert run.send(Done(write.call, "a", None, run.now)) == [EndDelay()]
    assert run.arrive("b", "append")[1] == [BeginDelay("write", "b", 2.0)]


@pytest.mark.parametrize("operation", ["empty", "write", "replace"])
def test_nodes_that_set_the_file_up_at_once_are_not_held(operation):
    run = Transcript()
    calls = [run.arrive(node, operation) for node in "abc"]
    assert [actions for _, actions in calls] == [[Release(1)], [Release(2)], [Release(3)]]


def test_nodes_that_find_the_file_empty_may_all_give_it_a_first_value():
    run = Transcript()
    run.play("a read | b read")
    assert [run.arrive(node, "write")[1] for node in "ab"] == [[Release(3)], [Release(4)]]


def test_a_late_node_that_empties_the_file_is_a_writer():
    run = Transcript()
    run.play("a append x")
    first, _ = run.arrive("b", "append")
    second, _ = run.arrive("c", "empty")
    run.finish(second)
    run.finish(first, "y")
    assert run.test.finding[:2] == (first, second)


def test_the_write_after_an_emptying_is_not_held_so_that_no_reader_meets_an_empty_file_for_long():
    run = Transcript()
    run.play("a read 1; a empty; a write 2 | b read 2; b empty")
    write, actions = run.arrive("b", "write")
    assert actions == [Release(write.call)]


def test_a_later_write_of_a_turn_is_held_briefly_since_the_lock_may_be_gone():
    run = Transcript()
    run.play("a append header")
    body, actions = run.arrive("a", "append")
    assert actions == []
    other, _ = run.arrive("b", "append")
    run.finish(other, "header")
    run.finish(body, "body")
    assert run.test.finding[:2] == (body, other)


def test_a_read_right_after_the_nodes_own_write_is_held_until_another_node_has_written():
    run = Transcript()
    run.play("a read 1; a empty; a write 2")
    read, actions = run.arrive("a", "read")
    assert actions == [BeginDelay("read", "a", 2.0)]
    run.play("b read 2")
    emptying, actions = run.arrive("b", "empty")
    assert actions == [EndDelay(), BeginDelay("write", "b", 2.0)]
    assert run.finish(emptying) == []
    assert run.finish(run.arrive("b", "write")[0], "3") == [Release(read.call)]


def test_a_held_read_goes_on_if_the_other_node_only_empties_the_file():
    run = Transcript()
    run.play("a read 1; a write 2")
    read, _ = run.arrive("a", "read")
    run.finish(run.arrive("b", "empty")[0])
    assert run.wait(0.6) == [Release(read.call)]


def test_every_second_read_of_a_node_that_has_overwritten_an_unread_write_waits_for_the_held_write():
    run = Transcript()
    run.play("a read 1 | b read 1 | a write 2 | b write 2")
    write, _ = run.arrive("c", "write")
    assert run.arrive("a", "read")[1] == [Release(write.call + 1)]
    first, actions = run.arrive("b", "read")
    assert actions == []
    assert run.arrive("b", "read")[1] == [Release(first.call + 1)]
    assert run.finish(write, "3") == [Release(first.call)]


def run_program(compute, *, reads_early, nodes="abc", turns=5, first="100", pause=0.3, lock_order=None):
    """Run nodes that take turns with a correct lock under a whole test, and return that test.

    In each turn, a node waits for a `pause`, reads the file before or after it gets the lock, and writes
    `compute(index of the node, its turn, what it has read, what the file has, the time)`.
    """
    run = Transcript()
    content = first
    queue = []

    def call(node, operation, text=""):
        nonlocal content
        arrived, _ = run.arrive(node, operation)
        while Release(arrived.call) not in run.actions:
            yield
        content = content if operation == "read" else text
        run.finish(arrived, content)
        return content

    def take_turns(node):
        for turn in range(turns):
            until = run.now + pause
            while run.now < until:
                yield
            seen = (yield from call(node, "read")) if reads_early else None
            queue.append(node)
            if lock_order:
                queue[1:] = lock_order.sample(queue[1:], len(queue) - 1)
            while queue[0] != node:
                yield
            seen = seen if reads_early else (yield from call(node, "read"))
            text = compute(nodes.index(node), turn, seen, content, run.now)
            yield from call(node, "replace", text)
            queue.pop(0)

    running = [take_turns(node) for node in nodes]
    while running and not run.test.is_over:
        run.wait(0.05)
        running = [node for node in running if next(node, "ended") is None]
    while not run.test.is_over:
        run.wait(0.1, have_nodes_ended=True)
    return run.test


def add_to_json(node, turn, seen, content, now):
    return json.dumps({"by": node, "balance": json.loads(seen)["balance"] + 2.1 * (node + 1)})


# The first content of the file, and how a node computes its write from its read.
COMPUTED = {
    "a counter": ("0", lambda node, turn, seen, content, now: str(int(seen) + 1)),
    "deposits and withdrawals": ("100", lambda node, turn, seen, content, now: str(int(seen) + (10, -25, 7)[node])),
    "a balance beside the writer's number": ('{"by": 0, "balance": 100}', add_to_json),
    "a list that is written again as a whole": ("visits:", lambda node, turn, seen, content, now: f"{seen} {'abc'[node]}"),
}
# The same for nodes that only display what they read.
DISPLAYED = {
    "the holder and its turn": ("holder 0 turn 0", lambda node, turn, seen, content, now: f"holder {node} turn {turn + 1}"),
    "only the turn": ("0", lambda node, turn, seen, content, now: str(turn + 1)),
    "a total of its own": ("0", lambda node, turn, seen, content, now: str(10 * (turn + 1))),
    "its name": ("-", lambda node, turn, seen, content, now: "abc"[node]),
    "the time": ("100.0", lambda node, turn, seen, content, now: f"{now:.3f}"),
    "the time in whole seconds": ("100", lambda node, turn, seen, content, now: f"{now:.0f}"),
    "a roll of a die": ("1", lambda node, turn, seen, content, now: str(Random(now).randint(1, 6))),
    "a value that comes with a token": ("0", lambda node, turn, seen, content, now: str(int(content) + 1)),
}
SCHEDULES = [
    pytest.param({}, id="three nodes"),
    pytest.param({"pause": 0}, id="no pause"),
    pytest.param({"nodes": "ab", "turns": 4}, id="two nodes"),
    pytest.param({"nodes": "ab", "turns": 4, "pause": 0}, id="two nodes without a pause"),
]


@pytest.mark.parametrize("schedule", SCHEDULES)
@pytest.mark.parametrize(("first", "compute"), COMPUTED.values(), ids=COMPUTED)
def test_nodes_lose_updates_if_they_compute_from_a_read_before_their_turn(first, compute, schedule):
    lost = run_program(compute, reads_early=True, first=first, **schedule).finding
    assert isinstance(lost, Update)
    assert lost.unread.text != lost.read.text
    assert run_program(compute, reads_early=False, first=first, **schedule).finding is None


@pytest.mark.parametrize("schedule", SCHEDULES)
@pytest.mark.parametrize(("first", "compute"), DISPLAYED.values(), ids=DISPLAYED)
def test_nodes_that_only_display_the_file_before_their_turn_never_fail(first, compute, schedule):
    for lock_order in None, Random(1):
        assert run_program(compute, reads_early=True, first=first, lock_order=lock_order, **schedule).finding is None


def test_a_doubt_remains_if_the_amounts_differ_from_turn_to_turn():
    test = run_program(lambda node, turn, seen, *_: str(int(seen) + turn * turn + node), reads_early=True, nodes="ab", turns=2)
    assert test.finding is None
    assert test.doubt.update.unread


@pytest.mark.parametrize("schedule", SCHEDULES)
def test_nodes_pass_if_they_display_the_file_and_get_its_value_with_a_token(schedule):
    first, compute = DISPLAYED["a value that comes with a token"]
    test = run_program(compute, reads_early=True, first=first, **schedule)
    assert (test.finding, test.doubt) == (None, None)


@pytest.mark.parametrize("starts_nodes", [True, False])
def test_nodes_that_ran_before_the_test_may_have_read_the_file_then(starts_nodes):
    run = Transcript(starts_nodes=starts_nodes)
    run.play("a replace 10 | b replace 10 | a replace 20 | b replace 20 | a replace 30")
    run.wait(600)
    assert bool(run.test.doubt) is not starts_nodes


WARM_UP = "a read 0; a empty; a write 1 | b read 1; b empty; b write 2 | a read 2; a write 3 | a read 3; a write 4 | "
LOST = {
    "reads before it takes the lock": WARM_UP + "a read 4 | b read 4; b empty; b write 5 | a empty; a write 5",
    "replaces the file by a rename": WARM_UP + "a read 4 | b read 4; b replace 5 | a replace 5",
    "empties the file, and appends the new value": WARM_UP + "a read 4 | b read 4; b write 5 | a empty; a append 5",
    "writes in place": WARM_UP + "a read 4 | b read 4; b write 5 | a write 5",
}
CORRECT = {
    "reads within the lock": WARM_UP + "a read 4; a empty; a write 5",
    "shows the file outside the lock, then appends": "a append 1 | b append 2 | a read 12 | b append 3 | a append 4",
    "shows the file, then seeks to its end": "a append 1 | b append 2 | a read 12 | b write 3 2 | a write 4 3",
    "looks first, and reads again within the lock": WARM_UP + "a read 4 | b read 4; b write 5 | a read 5; a write 6",
    "shows the value once, then gets it with a token": "a read 1 | b read 1 | a write 2 | b write 3 | a write 4 | b write 5",
    "checks its own write within the lock": "a write a; a read a | b write b; b read b | " * 3 + "a write a",
    "shows all records, and rewrites only its own": WARM_UP + "a read 4 | b write y 10 | a write x 20",
    "shows who was last, then writes its own name": "a read - | a write a | b write b | a read b | b write b | a write a",
    "both find the file empty, and write the same first value": "a read | b read | a write 0 | b write 0",
    "both find the file empty, and write their names": "a read | b read | a write a | b write b",
    "the first node writes a header, and all rewrite its first field": (
        "a write 10,header; a read 10,header; a write 11 | b read 11,header; b write 12 | a read 12,header; a write 13"
    ),
    "the same with a status, which they display outside the lock": (
        "a write a,header; a read a,header; a write a; a read a,header | b read a,header; b write b | a write a"
    ),
    "one node refills the stock, and then shows it": (
        "a write 9; a read 9 | b read 9; b write 8 | a write 9; a read 9 | b read 9; b write 8 | b read 8; b write 7 |"
        "a write 9; a read 9 | b read 9; b write 8"
    ),
    "all nodes write the first value": "a write 0 | b write 0 | a read 0; a write 1 | b read 1; b write 2",
}


@pytest.mark.parametrize("script", LOST.values(), ids=LOST)
def test_a_node_that_overwrites_what_it_has_not_read_loses_an_update(script):
    assert isinstance(Transcript().play(script), Update)


@pytest.mark.parametrize("script", CORRECT.values(), ids=CORRECT)
def test_correct_programs_that_come_close_to_a_lost_update_never_fail(script):
    assert Transcript().play(script) is None


def test_a_program_that_first_writes_after_half_a_minute_is_waited_for():
    run = Transcript()
    run.wait(30)
    assert not run.test.is_over
    run.play("a append x")
    run.wait(16)
    assert run.test.is_over


def test_the_time_limit_begins_once_the_services_have_started():
    run = Transcript(seconds=10)
    run.wait(50, is_starting=True)
    run.wait(9, is_starting=False)
    assert not run.test.is_over
    run.wait(2)
    assert run.test.is_over


@pytest.mark.parametrize("starts_nodes", [True, False])
def test_a_long_run_pauses_each_node_and_has_one_delay_at_a_time(starts_nodes):
    run = Transcript(starts_nodes=starts_nodes)
    for node in itertools.cycle("abc"):
        for _ in range(10):
            run.wait(0.05)
        if run.test.is_over:
            break
        run.finish(run.arrive(node, "append")[0], "x")
    delays = [action for action in run.actions if not isinstance(action, Release)]
    assert [type(delay) for delay in delays] == [BeginDelay, EndDelay] * (len(delays) // 2)
    assert {delay.node for delay in delays[::2] if delay.kind == "pause"} == {"a", "b", "c"}
    assert run.now < 200


def meet(delay):
    return TwoWriters(Arrived(1, "a", "append", 10.0), Arrived(2, "b", "append", 10.0 + delay), 10.0 + delay)


@pytest.mark.parametrize(
    ("delay", "pause_ended", "text"),
    [
        pytest.param(0.02, 7.0, "while a write of node 0 was delayed by 0.02 s, b came to write too", id="a brief hold"),
        pytest.param(
            2.5,
            7.0,
            "while a write of node 0 was delayed by 2.50 s, b came to write too."
            " So the program breaks when a node is that slow, and perhaps sooner",
            id="a hold of seconds",
        ),
        pytest.param(
            0.02,
            9.9,
            "just after a delay of 6.00 s (pause c), node 0 was about to write, and b came to write too."
            " So the program breaks when a node is that slow, and perhaps sooner",
            id="after a long pause",
        ),
    ],
)
def test_two_writers_are_named_with_the_delay_that_brought_them_together(delay, pause_ended, text):
    pause = FaultRecord(1, "pause one", (2,), pause_ended - 6, pause_ended, (0, 0), title="pause c")
    assert describe_finding(meet(delay), {"a": "node 0"}, [pause]) == text


@pytest.mark.parametrize(("end", "is_confirmed"), [(13_000_000, True), (10_000_100, False)], ids=["both wait", "a late LEAVE"])
def test_only_sections_that_overlap_during_the_delay_confirm_two_writers(end, is_confirmed):
    sections = [CriticalSection(0, end, node=0), CriticalSection(10_000_000, 13_000_000, node=1)]
    assert meet(2.0).is_confirmed_by(sections) is is_confirmed


def test_a_finding_has_the_steps_of_both_nodes_in_the_order_of_time():
    run = Transcript()
    run.play("a read 100")
    run.wait(0.1)
    first, _ = run.arrive("a", "replace")
    run.play("b read 100")
    run.wait(0.1)
    second, _ = run.arrive("b", "replace")
    run.wait(0.1)
    run.finish(second, "120\n")
    run.finish(first, "110\n")
    printed = {"a": [LogLine("a", "my turn\x1b[2J", 100.0), LogLine("a", "too late", 200.0)], "b": []}
    steps = list_last_steps(run.test.finding, run.test.history, printed, {})
    assert [(place.split()[-1], text) for place, text in steps] == [
        ("a", "prints: my turn\\x1b[2J"),
        ("a", "reads: 100"),
        ("a", "is about to write, and is HELD by the test"),
        ("b", "reads: 100"),
        ("b", "comes to write too"),
        ("b", "replaces the file: 120"),
        ("a", "replaces the file: 110"),
    ]
    assert steps[1][0] == "0.101 s  a"


def test_the_time_of_the_test_begins_with_the_first_write():
    nodes = Transcript(seconds=20)
    nodes.wait(19)
    nodes.finish(nodes.arrive("a", "append")[0], "first\n")
    nodes.wait(2, messages=1, changed_at=nodes.now)
    _, actions = nodes.arrive("b", "append")
    assert not nodes.test.is_over
    assert [action[:2] for action in actions if isinstance(action, BeginDelay)] == [("write", "b")]
