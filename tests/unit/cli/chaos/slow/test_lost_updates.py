"""The rule for a rewritten file, on generated runs. The oracles know what the programs mean, which the rule cannot see."""

import itertools
import json
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from votesync_cli.chaos.slow.accesses import COMPARED_BYTES, AccessHistory, Arrived, Done
from votesync_cli.chaos.slow.findings import describe_doubt, list_last_steps
from votesync_cli.chaos.slow.lost_updates import judge_updates

HEALTH_CHECK = 99


class Disk:
    """A file, whose reads and writes go into a history as the tracer would report them."""

    def __init__(self, content=""):
        self.content = content
        self.history = AccessHistory()
        self.numbers = itertools.count(1)

    def call(self, node, operation, text="", start=0, tree=1):
        number = next(self.numbers)
        self.history.note_arrival(Arrived(number, node, operation, number, tree))
        if operation == "read":
            text = self.content
        elif operation in ("write", "append"):
            start = len(self.content) if operation == "append" else start
            self.content = self.content[:start].ljust(start) + text + self.content[start + len(text) :]
        else:
            self.content = self.content[:start] + text
        size = len(text) if operation in ("read", "write", "append") else None
        file = len(self.content), self.content.encode()[:COMPARED_BYTES]
        self.history.note_result(Done(number, node, operation, number, start, size, text.encode(), *file, tree))
        return text

    def rewrite(self, node, text, style="replace"):
        half = len(text) // 2
        calls = {
            "replace": [("replace", text)],
            "empty and write": [("empty",), ("write", text)],
            "empty and append": [("empty",), ("append", text)],
            "in place": [("write", text), ("resize", "", len(text))],
            "in two parts": [("empty",), *[("write", text[:half])][:half], ("write", text[half:], half)],
        }
        for call in calls[style]:
            self.call(node, *call)

    def play(self, script):
        """Make the calls of `NODE OPERATION [TEXT [OFFSET]]; …`. A node in capitals stands for its health check."""
        for step in script.split(";"):
            node, operation, text, start, *_ = *step.split(), "", ""
            self.call(node.lower(), operation, text, int(start or 0), HEALTH_CHECK if node.isupper() else 1)
        return self

    @property
    def loss(self):
        return judge_updates(self.history.updates, self.history.readers)

    @property
    def result(self):
        if self.loss is None:
            return "PASS"
        return "FAIL" if self.loss.is_proven else "INCONCLUSIVE"


STYLES = st.sampled_from(["replace", "empty and write", "empty and append", "in place", "in two parts"])
# How a program writes its state, which is the list of the deposits that it knows of: (node, amount).
FORMATS = {
    "a balance": lambda deposits: f"{100 + sum(amount for _, amount in deposits)}\n",
    "a balance with cents": lambda deposits: f"EUR {100 + sum(amount * 1.05 for _, amount in deposits):.2f}",
    "the last writer and a balance": lambda deposits: f"{deposits[-1][0] if deposits else 'x'} {sum(n for _, n in deposits)}",
    "a list of names": lambda deposits: " ".join(["visits", *(node for node, _ in deposits)]),
    "JSON": lambda deposits: json.dumps({"count": len(deposits), "rows": deposits}, indent=2),
}
ORDERS = st.one_of(
    st.builds(lambda nodes, laps: list(nodes * laps), st.sampled_from(["ab", "abc", "cabd"]), st.integers(4, 8)),
    st.lists(st.sampled_from("abc"), min_size=2, max_size=30),
)


def run_bank(source, order, show, style, seed, *, amounts=None, displays=False, has_health_check=False):
    """Let nodes make deposits in this order. Return the disk, and whether a deposit is missing at the end.

    A node takes the state from its `source`: a read in its `turn`, an `early` read, the `token`, or its own `copy`.
    """
    rng = Random(seed)
    disk = Disk(show([]))
    state = []
    known = {}

    def read(node):
        disk.call(node, "read")
        known[node] = state

    for node in sorted(set(order)):
        if source != "copy" or rng.random() < 0.5:
            read(node)
    for node in order:
        if source == "turn" or node not in known:
            read(node)
        if has_health_check:
            disk.call(node, "read", tree=HEALTH_CHECK)
        amount = amounts[node] if amounts else rng.randint(1, 10**6)
        state = known[node] = [*(state if source == "token" else known[node]), (node, amount)]
        disk.rewrite(node, show(state), style)
        if source == "early" or displays:  # the writer reads before its next turn, and so does some other node
            for reader in node, rng.choice(order):
                read(reader)
    return disk, len(state) < len(order)


AMOUNTS = st.sampled_from([dict.fromkeys("abcd", 1), {"a": 10, "b": 25, "c": 7, "d": 3}, {"a": 9, "b": -4, "c": 2, "d": 5}])
BANKS = {"order": ORDERS, "show": st.sampled_from(list(FORMATS.values())), "style": STYLES, "seed": st.integers(0, 999)}


@settings(max_examples=400)
@given(source=st.sampled_from(["early", "copy"]), amounts=st.none() | AMOUNTS, has_health_check=st.booleans(), **BANKS)
def test_a_run_passes_exactly_if_no_deposit_is_missing(source, amounts, has_health_check, order, show, style, seed):
    disk, has_lost = run_bank(source, order, show, style, seed, amounts=amounts, has_health_check=has_health_check)
    assert (disk.result == "PASS") == (not has_lost)


@settings(max_examples=400)
@given(source=st.sampled_from(["turn", "token"]), amounts=st.none() | AMOUNTS, displays=st.booleans(), **BANKS)
def test_a_correct_program_never_fails_and_passes_if_it_reads_within_its_turn(source, amounts, displays, **bank):
    disk, _ = run_bank(source, amounts=amounts, displays=displays, has_health_check=True, **bank)
    assert disk.result in (["PASS"] if source == "turn" else ["PASS", "INCONCLUSIVE"])


@pytest.mark.parametrize("displays", [False, True], ids=["it reads once", "it displays the file"])
@pytest.mark.parametrize("show", FORMATS.values(), ids=FORMATS)
@given(style=STYLES, seed=st.integers(0, 999), amounts=AMOUNTS)
@settings(max_examples=20)
def test_a_ring_whose_token_carries_the_value_passes(show, displays, style, seed, amounts):
    assert run_bank("token", "abc" * 4, show, style, seed, amounts=amounts, displays=displays)[0].result == "PASS"


@pytest.mark.parametrize("show", FORMATS.values(), ids=FORMATS)
def test_fixed_amounts_prove_that_an_early_read_loses_updates(show):
    amounts = {"a": 10, "b": 25, "c": 7}
    assert run_bank("early", "abc" * 6, show, "empty and write", 1, amounts=amounts, has_health_check=True)[0].result == "FAIL"


@pytest.mark.parametrize(("free", "taken"), [(".", "#"), ("_", "*"), ("o", "x"), ("0", "1")])
def test_a_number_that_continues_does_not_vouch_for_the_rest_of_the_file(free, taken):
    disk = Disk(f"ticket 0\n{free * 12}")
    seen = {node: disk.call(node, "read") for node in "abc"}
    for ticket, node in enumerate("abc" * 4):
        seats = seen[node].split()[-1]
        disk.rewrite(node, f"ticket {ticket + 1}\n{seats[:ticket]}{taken}{seats[ticket + 1 :]}")
        seen[node] = disk.call(node, "read")
    assert disk.result != "PASS"


@settings(max_examples=500)
@given(st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from(["read", "check", "append", 0, 1, 2])), max_size=25))
def test_an_overwrite_is_unread_exactly_if_the_node_has_not_read_that_byte(steps):
    disk = Disk("...").play("a read; a write x")
    owners = {0: "a"}
    unseen = {"a": set(), "b": {0}, "c": {0}}
    culprits = set()
    for node, action in steps:
        if action in ("read", "check"):
            disk.call(node, "read", tree=1 if action == "read" else HEALTH_CHECK)
            unseen[node] = set() if action == "read" else unseen[node]
        elif action == "append":
            disk.call(node, "append", "x")
        else:
            disk.call(node, "write", "x", action)
            culprits |= {node} if action in unseen[node] and owners[action] != node else set()
            owners[action] = node
            for each in unseen.values():
                each.add(action)
    assert {update.write.node for update in disk.history.updates if update.unread} == culprits


LAPS = range(1, 5)
RUNS = {
    "nobody reads a status": ("a replace a1; b replace b1; a replace a2; b replace b2; a replace a3", "PASS"),
    "only a health check reads it": ("a replace a1; a replace a2; B read; a replace a3; b replace b1", "PASS"),
    "all nodes write the first value": ("a write 0; b write 0; a read; a write 1; b read; b write 2", "PASS"),
    "each node rewrites only its own record": ("a read; b read; a write 1 0; b write 1 5; a write 2 0; b write 2 5", "PASS"),
    "a node shows who was last": ("a read; b read; a replace a; b replace b; a replace a; b replace b", "INCONCLUSIVE"),
    "a late node resets the value": ("a read; a write 1; b write 0; b read; b write 1", "INCONCLUSIVE"),
    "a late node empties the log": ("a empty; a append x; b empty; b append y", "INCONCLUSIVE"),
    "each node keeps its own position": (
        "a write a 0; a write a 1; b write b 0; b write b 1; a write a 2; b write b 2",
        "INCONCLUSIVE",
    ),
    "a node opens with w+, and then reads": ("a read; a write 1; b empty; b read; b write 1", "INCONCLUSIVE"),
    "a number from the token stands beside a copied balance": (
        "a read; b read; " + "; ".join(f"a replace {2 * n},{10 * n}; b replace {2 * n + 1},{10 * n}" for n in LAPS),
        "INCONCLUSIVE",
    ),
    "the test ends within a turn of a ring": (
        "a read; b read; " + "".join(f"a replace {2 * n - 1}; b replace {2 * n}; " for n in LAPS) + "a empty",
        "PASS",
    ),
    "the last write of a ring goes back": (
        "a read; b read; " + "".join(f"a replace {2 * n - 1}; b replace {2 * n}; " for n in LAPS) + "a replace 8",
        "INCONCLUSIVE",
    ),
}


@pytest.mark.parametrize(("script", "result"), RUNS.values(), ids=RUNS)
def test_programs_that_come_close_to_a_lost_update(script, result):
    assert Disk("0").play(script).result == result


def test_a_node_that_has_found_no_file_is_a_reader():
    disk = Disk().play("a write 1; a write 2")
    disk.history.note_arrival(Arrived(0, "b", "read", 0.0, 1))
    assert disk.play("b write 1").result == "INCONCLUSIVE"


def test_a_ring_does_not_pass_by_the_beginning_of_a_long_file():
    def show(deposits):
        return f"{len(deposits)} {'x' * COMPARED_BYTES}"

    assert run_bank("token", "abc" * 4, show, "replace", 1)[0].result == "INCONCLUSIVE"


def test_a_doubt_shows_what_the_overwrite_has_removed_however_far_into_the_file():
    start = "x" * 200
    disk = Disk(start).play(f"a read; b read; b replace {start},tea; a replace {start},milk")
    quoted = f"…{'x' * 19}"
    assert describe_doubt(disk.loss, {"a": "north"}).startswith(
        f'an update may be lost: north overwrote a write of b that it had not read, and replaced "{quoted},tea" with'
        f' "{quoted},milk". The test saw 1 such overwrite'
    )
    steps = list_last_steps(disk.loss.update, disk.history, {"a": [], "b": []}, {})
    verbs = f"reads: {quoted}", f"replaces the file: {quoted},tea", f"replaces the file: {quoted},milk"
    assert tuple(text for _, text in steps) == verbs
