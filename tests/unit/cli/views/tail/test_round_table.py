"""The default table of `tail`: votes, messages and writers, and when dense lines take its place."""

import io
import re
from datetime import UTC
from functools import partial

import pytest
from rich.cells import cell_len
from rich.console import Console

from tests.support import snapshots
from tests.support.cli import votesync
from tests.support.run_builders import EPOCH, FakeCluster, sample_run
from tests.support.tables import cells
from tests.support.vote_logs import make_cluster_event, make_round_view, only_rounds, read_stream
from votesync_cli.evidence.reading.round_messages import read_messages
from votesync_cli.evidence.votelog.voters import VoterHistory
from votesync_cli.views.tail.printer import DenseWhenFast, TailPrinter
from votesync_cli.views.tail.round_table import MessageTable, describe_votes


def make_output(maker, width, stream, file=None):
    data = bytes(maker.file) if file is None else file
    console = Console(file=stream, width=width, color_system=None, legacy_windows=False)
    voters = VoterHistory()
    voters.add(0, range(maker.nodes))
    table = MessageTable(console, voters, partial(read_messages, lambda offset, length: data[offset:][:length]), UTC)
    return TailPrinter(console, range(maker.nodes), frozenset(), UTC, table=table)


def render(maker, width=120, file=None):
    stream = io.StringIO()
    output = make_output(maker, width, stream, file)
    output.print_items(read_stream(maker))
    output.finish()
    return stream.getvalue()


def test_the_table_fits_and_matches_its_snapshot():
    maker = sample_run()
    maker.kill(4)
    maker.round(4, 1)
    maker.propose_lost_rounds(1)
    maker.elect(1)
    maker.round(0)
    snapshots.assert_view_matches("tail_table", partial(render, maker))


def test_messages_are_listed_in_the_order_of_the_file_with_writer_and_timestamp():
    maker = FakeCluster()
    maker.kill(4)
    maker.run_overlapping_rounds(1, [(3, "ana", 368186, "first"), (4, "bo", EPOCH * 10**6 + 42, "second")])
    text = render(maker)
    assert cells(text, 2) == ["node 3↓", "node 0"], "the leader writes for a dead node"
    assert cells(text, 3) == ["368186", "22:13:20.000042"]
    assert cells(text, 4) == ["ana", "bo"]
    assert cells(text, 5) == ["first", "second"]
    assert " ".join(cells(text, 1)) == "4 of 5: majority yes: 0, 1, 2, 3 no answer: 4 node 0 wrote in place of node 4"


@pytest.mark.parametrize("width", [72, 80, 109, 110, 200])
def test_any_text_stays_text_inside_its_cell(width):
    maker = FakeCluster(3)
    texts = ["[bold]x[/bold] :smile:", "\x1b[2J\ttab", "日本語" * 200, "a" * 16_000]
    maker.run_overlapping_rounds(1, [(0, "s" * 64, time, text) for time, text in enumerate(texts)])
    text = render(maker, width)
    assert "\x1b" not in text
    assert "[bold]x[/bold]:smile:" in "".join(cells(text, -1)).replace(" ", "")
    table = [line for line in text.splitlines() if line[0] in "┏┃┡│└"]
    assert {cell_len(line) for line in table} == {min(width, 160)}
    assert len(table) <= 4 + 3 * len(texts)


@pytest.mark.parametrize(
    ("client", "message", "shown"),
    [
        ("send-6d1de13706ab", "hi", ["hi (send-6d1de…)"]),
        ("send-6d1de13706ab", "Hello, class", ["Hello, class"]),
        (
            "send-6d1de13706ab",
            "one two three four five six seven eight nine",
            ["one two three", "four five six", "seven eight nine"],
        ),
        ("ana", "hi", ["hi (client ana)"]),
        ("ana", "Hello, class", ["Hello, class", "(client ana)"]),
    ],
)
def test_on_80_columns_a_name_neither_wraps_nor_takes_space_from_the_message(client, message, shown):
    maker = FakeCluster(3)
    maker.run_overlapping_rounds(1, [(0, client, 1, message)])
    assert cells(render(maker, 80), -1) == shown


def test_a_gap_in_the_numbers_is_explained_only_if_the_file_has_no_gap():
    maker, stream = FakeCluster(3), io.StringIO()
    maker.round(0)
    maker.elect(1)
    for _ in range(3):
        maker.round(0)
    first, second, _, fourth = only_rounds(read_stream(maker))
    make_output(maker, 80, stream).print_items([first, second, fourth])
    assert [line for line in stream.getvalue().splitlines() if line[0].isalpha()] == [
        'Nodes vote on each round: "yes" accepts its messages, sorted by timestamp.',
        "Then one writer at a time holds the permission to write, and passes it on.",
        "Round 1 has no messages, so it is not in the file.",
        "Round 3 has no messages, so it is not in the file.",
    ]


def test_of_a_large_round_the_first_messages_are_listed():
    maker = FakeCluster(3)
    maker.run_overlapping_rounds(1, [(0, "s", time, f"text {time}") for time in range(8000)])
    assert cells(render(maker), 5) == [*(f"text {time}" for time in range(10)), "and 7,990 more"]


def test_the_messages_of_another_file_are_not_shown_as_those_of_a_round():
    maker, other = FakeCluster(3), FakeCluster(3)
    maker.round(0, 1)
    other.run_overlapping_rounds(1, [(0, "s", time, "other") for time in range(20)])
    for file in b"", bytes(other.file):
        assert cells(render(maker, file=file), 5) == ["2 messages, not found in the file"]


@pytest.mark.parametrize(
    ("owners", "dead", "writers"),
    [
        pytest.param([1, 2, 1], [], ["node 1↓", "node 2↓", "node 1"], id="a node has two turns"),
        pytest.param([1, 1, 2], [], ["node 1", "node 1↓", "node 2"], id="a turn has two messages"),
        pytest.param([3, 0, 4], [3, 4], ["node 0", "node 0", "node 0"], id="the leader writes the whole round"),
        pytest.param([10, 11], [], ["node 10↓", "node 11"], id="ids of two digits"),
    ],
)
def test_an_arrow_shows_where_the_permission_passes_to_another_node(owners, dead, writers):
    maker = FakeCluster(12)
    for node in dead:
        maker.kill(node)
    maker.run_overlapping_rounds(1, [(owner, "s", time, "hi") for time, owner in enumerate(owners)])
    assert cells(render(maker, 80), 2) == writers


def test_a_round_that_was_not_decided_has_no_majority():
    maker = FakeCluster()
    maker.propose_lost_rounds()
    (view,) = only_rounds(read_stream(maker))
    assert describe_votes(view, range(5)).plain.startswith("1 of 5: too few\nyes: 0\nno answer: 1, 2, 3, 4")


def test_only_voters_are_counted_and_an_unknown_total_is_not_guessed():
    view = make_round_view(7, n0="yes", n1="yes", n2="silent", n3="late")
    assert describe_votes(view, (0, 1, 2)).plain == "2 of 3: majority\nyes: 0, 1\nno answer: 2"
    assert describe_votes(view, None).plain == "3 votes: majority\nyes: 0, 1, 3"


def test_the_voters_follow_the_changes_of_members():
    voters = VoterHistory()
    assert voters.voters_of(5) is None
    voters.observe(make_cluster_event("start", nodes=3, pid=1, last=0))
    voters.observe(make_cluster_event("members", round=10, voters=[0, 1, 2, 3], learners=[]))
    voters.observe(make_round_view(10))
    voters.observe(make_cluster_event("leader", term=2, votes=[1, 2, 3]))
    voters.observe(make_cluster_event("members", term=2, round=20, voters=[1, 2, 3], learners=[]))
    voters.observe(make_cluster_event("leader", term=3, votes=[0, 2, 3]))  # before round 20 was decided
    assert [voters.voters_of(number) for number in (9, 10, 21)] == [(0, 1, 2), (0, 1, 2, 3), None]
    voters.add(20, [3, 2, 1])
    assert voters.voters_of(21) == (1, 2, 3)


def test_a_followed_log_is_dense_while_rounds_come_fast():
    maker, stream, clock = FakeCluster(3), io.StringIO(), [0.0]
    maker.run_overlapping_rounds(122)
    views = only_rounds(read_stream(maker))
    output = DenseWhenFast(make_output(maker, 120, stream), lambda: clock[0])
    for batch, clock[0] in (views[:1], 0.0), (views[1:-1], 1.0), (views[-1:], 10.0):
        output.print_items(batch)
    assert re.findall(r"(?m)^│ (\d+) ", stream.getvalue()) == ["2", "123"]
    assert len(re.findall(r"✓✓~", stream.getvalue())) == 120


@pytest.mark.parametrize(
    ("nodes", "round_count", "options", "is_table"),
    [
        (3, 3, [], True),
        (3, 3, ["--dense"], False),
        (10, 3, [], False),
        (10, 3, ["--no-dense"], True),
        (3, 201, [], False),
        (3, 201, ["-n", "2"], True),
    ],
)
def test_a_recorded_run_gets_the_table_unless_it_is_large(tmp_path, nodes, round_count, options, is_table):
    maker = FakeCluster(nodes)
    maker.run_overlapping_rounds(round_count)
    printed = votesync(tmp_path, "tail", "--run", str(maker.write_run(tmp_path / "run")), *options).stdout
    assert (f"{nodes} of {nodes}: majority" in printed) == is_table
    assert ("✓ yes" in printed) != is_table
    assert printed.endswith("┘\n") == is_table


@pytest.mark.parametrize(("nodes", "options"), [(3, []), (3, ["--plain"]), (10, [])], ids=["table", "sentences", "dense lines"])
def test_a_pipe_gets_each_message_on_one_line(tmp_path, nodes, options):
    texts = [f"order {number} was paid in full by the customer on Monday" for number in range(12)]
    texts += ["5µs → [bold]日本語" * 9, "a  b" * 4000]
    maker = FakeCluster(nodes)
    maker.run_overlapping_rounds(1, [(0, "ana", time, text) for time, text in enumerate(texts)])
    printed = votesync(tmp_path, "tail", "--run", str(maker.write_run(tmp_path / "run")), *options, COLUMNS="").stdout
    assert [text for text in texts if text not in printed] == []


def tail_in_pipe(directory, *texts):
    """Return what a pipe gets for a round with each of these messages."""
    maker = FakeCluster(3)
    for number, text in enumerate(texts):
        maker.run_overlapping_rounds(1, [(0, f"a{number}", 1, text), (1, f"b{number}", 2, "hi")])
    return votesync(directory, "tail", "--run", str(maker.write_run(directory / "run")), COLUMNS="").stdout


@pytest.mark.parametrize(
    ("texts", "table_count"),
    [
        pytest.param(["short", "x" * 70, "short", "x" * 90], 2, id="ordinary log lines"),
        pytest.param(["日本語🙂" * 9, "short", "e\u0301" * 90], 1, id="wide and combining characters"),
        pytest.param(["short", "x" * 16_000, "short"], 3, id="a huge message does not widen later rounds"),
    ],
)
def test_in_a_pipe_the_borders_of_each_table_line_up(tmp_path, texts, table_count):
    printed = tail_in_pipe(tmp_path, *texts)
    tables = re.findall("(?s)┏.*?┘", printed)
    assert [len(set(map(cell_len, table.splitlines()))) for table in tables] == [1] * table_count
    assert cells(printed, -1)[::2] == texts


def test_a_pipe_gets_the_writers_without_arrows(tmp_path):
    assert cells(tail_in_pipe(tmp_path, "hi"), 2) == ["node 0", "node 1"]


@pytest.mark.parametrize("word", ["vote", "permission"])
def test_votes_and_the_permission_are_shown_with_their_rounds(tmp_path, word):
    tail = partial(votesync, tmp_path, "tail", "--run", str(sample_run().write_run(tmp_path / "run")), "--event")
    assert tail(word).stdout == tail("round").stdout


@pytest.mark.parametrize(
    ("word", "advice"),
    [
        ("votes", "Did you mean vote?"),
        ("Leader", "Did you mean leader?"),
        ("elections", "Did you mean election?"),
        ("grant", "Did you mean round?"),
        ("xyz", "Use round, vote, permission, checkpoint,"),
    ],
)
def test_an_unknown_event_gets_the_nearest_name(tmp_path, word, advice):
    run = sample_run().write_run(tmp_path / "run")
    assert advice in votesync(tmp_path, "tail", "--run", str(run), "--event", word, code=2).stderr


@pytest.mark.parametrize(("old", "new"), [(b"Mensagem", b"Messages"), (b"Container", b"Contenitr"), (b"#", b"-")])
def test_lines_of_another_form_are_not_called_missing(old, new):
    maker = FakeCluster(3)
    maker.round(0, 1)
    assert cells(render(maker, file=bytes(maker.file).replace(old, new)), 5) == ["2 messages, in lines of another form"]
