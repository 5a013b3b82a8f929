"""`tail` for nodes that log no votes: the rounds of their file, with the critical sections that they have printed."""

import json
import math
import re
import sys
import time

import psutil
import pytest

from node_runtime.protocol.link_records import describe_printed_line
from node_runtime.protocol.votelog import encode
from tests.support.cli import votesync
from tests.support.tables import cells
from tests.support.terminal import Terminal
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.evidence.reading.growing_file import FileFollower
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.votelog.stream import Selection
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.tail.file_rounds import RoundReader
from votesync_cli.views.tail.options import DisplayOptions
from votesync_cli.views.tail.own_file import add_own_lines
from votesync_cli.views.tail.printed import _skip_to_last, merge_batches

START = 1_700_000_000  # all other times are seconds after it
CODES = "\x1b]0;title\x07\x1b[2J\x9b2J"


class Run:
    """A recorded run of two nodes. The clients' monotonic clock shows 0 at `START`."""

    def __init__(self, directory):
        self.directory = directory
        self.file = directory / "output.txt"
        self.lines = []
        self.count = 0
        for name in store.VOTES, store.CLIENTS, "history":
            (directory / name).mkdir()
        store.write_run(store.Run(directory, "lab", "docker", 2, 0, store.now(), node_kind="hand-written"))

    def append(self, name, text):
        with (self.directory / name).open("a", encoding="utf-8", newline="") as file:
            file.write(text)

    def write(self, node, sent, answered=None, *, client=None, text="hi", time=368186):
        """Write a block. Its client's history says when it was sent and answered, unless `sent` is None."""
        session = client or str(node)
        self.count += 1
        self.append(
            "output.txt", f"Container {node} \nMensagem: client {session} time: {time + self.count} - message: {text}\n"
        )
        events = [
            ({"event": "begin", "from": self.count, "ts": START + (sent or 0)}, sent),
            ({"event": "invoke", "seq": self.count, "time": time + self.count, "text": text, "node": node}, sent),
            ({"event": "ok", "seq": self.count}, answered),
        ]
        for event, at in events:
            if at is not None:
                self.append(f"history/{session}.jsonl", json.dumps({**event, "session": session, "mono": at * 10**6}) + "\n")

    def end_round(self):
        self.append("output.txt", "#" * 56 + "\n")

    def print(self, node, at, text):
        service = f"cluster_sync_{node + 1}"
        self.lines.append(LogLine(service, text, START + at))
        self.append(f"{store.VOTES}/{service}.log", f"{text}\n")
        record = encode({"ts": float(START + at), "mono": 0, **describe_printed_line(service, text)})
        self.append(f"{store.CLIENTS}/printed.jsonl", record.decode())

    def print_section(self, node, at, microseconds):
        self.print(node, at, f"ENTER {START + at}.000000")
        self.print(node, at + 0.5, f"LEAVE {START + at}.{microseconds:06}")

    def tail(self, *words, **environment):
        return votesync(self.directory, "tail", "--run", ".", *words, **environment).stdout

    def list_rounds(self, *words):
        return [json.loads(line) for line in self.tail("--event", "round", "--json", *words).splitlines()]

    def list_sections(self):
        return [block["section_us"] for row in self.list_rounds() for block in row["blocks"]]

    def tail_on_terminal(self, *words):
        with Terminal([sys.executable, "-m", "votesync_cli", "tail", "--run", ".", *words], self.directory) as terminal:
            assert terminal.wait() == 0
            return terminal.read().replace("\r\n", "\n")

    def take(self, reader, read_until):
        """Give a reader the new lines, and return the number and the sections of each round that it releases."""
        reader.add_lines(self.lines, {"cluster_sync_1": 0, "cluster_sync_2": 1})
        self.lines = []
        return [(each.number, [one.section_us for one in each.messages]) for each in reader.take_rounds(START + read_until)]


@pytest.fixture
def run(tmp_path):
    return Run(tmp_path)


@pytest.fixture
def two_rounds(run):
    run.write(1, 1, 5, text="first")
    run.write(0, 1, 5, text="second")
    run.end_round()
    run.write(0, 10, 15, text="third", client="ana")
    run.end_round()
    run.print_section(1, 2, 310)
    run.print_section(0, 3, 1250)
    run.print(0, 11, "next")
    run.print_section(0, 12, 7)
    return run


def test_event_round_shows_one_table_and_no_line(two_rounds):
    text = two_rounds.tail("--event", "round")
    assert [cells(text, column) for column in range(6)] == [
        ["1", "2"],
        ["node 1", "node 0", "node 0"],
        ["368187", "368188", "368189"],
        ["310µs", "1.25ms", "7µs"],
        ["1", "0", "ana"],
        ["first", "second", "third"],
    ]
    assert "".join(line[0] for line in text.splitlines()) == "┏┃┡││├│└"


@pytest.mark.parametrize("has_times", [True, False])
def test_on_a_terminal_each_round_follows_its_lines(two_rounds, has_times):
    two_rounds.print(1, 20, "waiting")
    if not has_times:  # as 0.10.0 recorded a local run without links
        (two_rounds.directory / store.CLIENTS / "printed.jsonl").unlink()
    shown = re.findall("ENTER|LEAVE|next|waiting|first|second|third|└", two_rounds.tail_on_terminal())
    assert " ".join(shown) == "ENTER LEAVE ENTER LEAVE first second └ next ENTER LEAVE third └ waiting"


@pytest.mark.parametrize(
    "timestamps",
    [
        pytest.param(
            [1_700_000_001_100_000, 1_700_000_001_800_000, 1_700_000_005_000_000], id="the client writes microseconds"
        ),
        pytest.param([1_700_000_001, 1_700_000_001, 1_700_000_005], id="the client writes whole seconds"),
    ],
)
def test_without_sections_and_histories_a_round_follows_the_lines_that_led_to_it(run, timestamps):
    """A round is shown after all lines that were printed before its client sent the next message.

    The client sends at 1.1, 1.8 and 5 seconds. A timestamp in whole seconds counts as the end of that second.
    """
    for timestamp, text in zip(timestamps, ["first", "second", "third"], strict=True):
        run.append("output.txt", f"Container 0 \nMensagem: client 0 time: {timestamp} - message: {text}\n")
        run.end_round()
    for at in 1.5, 2.5, 6.5:
        run.print(node=0, at=at, text="voted")
    shown = re.findall("voted|first|second|third", run.tail_on_terminal())
    assert " ".join(shown) == "voted first voted second voted third"


def test_a_client_that_has_finished_early_does_not_move_later_rounds_to_the_end(run):
    """Ana sends nothing more that could date her round. It was complete when Bo's next round was, at 5 seconds."""
    for sent, client, text in (1, "ana", "first"), (3, "bo", "second"), (5, "bo", "third"):
        run.write(0, None, time=(START + sent) * 10**6, client=client, text=text)
        run.end_round()
        run.print(0, sent + 1, "voted")
    shown = re.findall("voted|first|second|third", run.tail_on_terminal())
    assert " ".join(shown) == "voted voted first second voted third"


@pytest.mark.parametrize(
    ("has_separators", "prefixes"),
    [pytest.param(True, ["round 1: ", "round 2: "], id="a round for each"), pytest.param(False, ["", ""], id="no separators")],
)
def test_each_message_of_a_lock_gets_a_line_after_its_section(run, has_separators, prefixes):
    for node, time_of_message in (1, 900), (0, 100):
        run.write(node, 10 - 5 * node, 13 - 5 * node, time=time_of_message)
        run.print_section(node, 11 - 5 * node, 310)
        if has_separators:
            run.end_round()
    shown = re.sub(r"\x1b\[\d+m", "", run.tail_on_terminal())
    assert re.findall("ENTER|LEAVE|──.*|note.*", shown) == [
        *("ENTER", "LEAVE", f'── {prefixes[0]}node 1 wrote "hi" (client 1, time 901, in section 310µs)'),
        *("ENTER", "LEAVE", f'── {prefixes[1]}node 0 wrote "hi" (client 0, time 102, in section 310µs)'),
    ]


def test_the_last_lines_of_a_file_in_another_format_follow_what_the_nodes_printed(run):
    run.append("output.txt", "one\ntwo\nthree \x1b[31m")
    run.print(0, 1, "inside")
    shown = re.sub(r"\x1b\[[01]m", "", run.tail_on_terminal("-n", "2"))
    assert re.findall("inside|──.*", shown) == ["inside", "── output.txt:2: two", r"── output.txt:3: three \x1b[31m"]


def test_a_program_gets_no_rows_for_a_file_in_another_format(run):
    run.append("output.txt", "one\n")
    run.print(0, 1, "inside")
    assert run.list_rounds() == []


def test_a_followed_file_in_another_format_shows_each_new_or_changed_line_once(run):
    def write_versions():
        for text in "9", "10", "10", "10\nend\n":
            run.file.write_text(text)
            yield []

    display = DisplayOptions(GlobalOptions(), Selection(), 20, follow=True, dense=None)
    batches = add_own_lines(write_versions(), run.file, display, lambda: True)
    assert [line for batch in batches for line in batch] == [(1, "9"), (1, "10"), (2, "end")]


def test_a_program_still_gets_a_file_without_separators_as_one_round(run):
    run.write(0, 1, 2)
    run.write(1, 3, 4)
    run.print(0, 1, "got the lock")
    assert [(row["round"], len(row["blocks"])) for row in run.list_rounds()] == [(1, 2)]


def test_a_followed_file_without_separators_gives_each_message_once_until_a_round_ends(run):
    run.write(0, None, text="first")
    run.write(1, None, text="second")
    run.end_round()
    content = run.file.read_bytes()
    run.file.write_bytes(b"")
    reader = RoundReader(FileFollower(run.file, lists_messages=True), Selection(), None, follow=True)
    taken = []
    for byte in content:
        run.append("output.txt", chr(byte))
        taken += [(each.number, each.is_single, len(each.messages)) for each in reader.take_rounds(math.inf)]
        assert list(reader.take_rounds(math.inf)) == []
    assert taken == [(0, True, 1), (0, True, 1), (1, False, 2)]


def test_the_header_is_not_repeated_after_the_nodes_lines(two_rounds):
    assert two_rounds.tail_on_terminal().count("Writer") == 1


def test_the_column_of_the_sections_appears_with_the_first_section(run):
    for sent in 1, 10, 20:
        run.write(0, sent, sent + 2)
        run.end_round()
    run.print_section(0, 11, 5)
    headers = re.findall("Writer|In section", run.tail("--event", "round"))
    assert headers == ["Writer", "Writer", "In section"]


def test_the_last_border_overwrites_what_the_terminal_has_echoed(two_rounds):
    assert re.search("\n\r└.*\n$", two_rounds.tail_on_terminal("--event", "round"))


def test_a_file_that_cannot_be_read_hides_no_line(two_rounds):
    (two_rounds.directory / "history/other.jsonl").mkdir()
    shown = two_rounds.tail_on_terminal()
    assert (shown.count("other.jsonl cannot be read"), shown.count("LEAVE")) == (1, 3)


def test_a_pipe_and_json_get_only_the_lines(two_rounds):
    lines = two_rounds.lines
    assert two_rounds.tail() == "".join(f"{each.service} | {each.line}\n" for each in lines)
    as_json = "".join(json.dumps({"service": each.service, "line": each.line}) + "\n" for each in lines)
    assert two_rounds.tail("--json") == as_json
    assert two_rounds.tail_on_terminal("--json").endswith(as_json)


def test_the_options_select_rounds(two_rounds):
    block = {"node": 0, "time": "368189", "session": "ana", "text": "third", "section_us": 7}
    assert two_rounds.list_rounds("-n", "1") == [{"event": "round", "round": 2, "blocks": [block]}]
    assert [row["round"] for row in two_rounds.list_rounds("--node", "1", "-n", "1")] == [1]
    assert [row["round"] for row in two_rounds.list_rounds("--since", "2023-11-14T22:13:29+00:00")] == [2]


@pytest.mark.parametrize(("words", "columns"), [(["--plain"], "200"), (["--dense"], "200"), ([], "60")])
def test_without_a_table_each_message_gets_a_line(two_rounds, words, columns):
    text = two_rounds.tail("--event", "round", "-n", "1", *words, COLUMNS=columns)
    assert text == "round 2: writer node 0; timestamp 368189; in section 7 microseconds; client ana | third\n"


@pytest.mark.parametrize("words", [(), ("--plain",), ("--json",), ("--event", "round", "--json")], ids=" ".join)
def test_control_codes_in_lines_and_messages_do_not_reach_a_terminal(run, words):
    run.write(0, 1, 2, text=f"{CODES}end", client="a\x1bc")
    run.end_round()
    run.print(0, 1, f"{CODES}end")
    shown = run.tail_on_terminal(*words)
    assert shown.replace("\n\r└", "└").replace("\n", "").isprintable()
    if "--json" in words:
        assert json.dumps(CODES)[1:-1] in shown
    else:
        assert shown.count(r"\x1b]0;title") == 2


def test_rounds_of_another_form_and_one_that_has_not_ended_are_shown(run):
    run.append("output.txt", "Container 0 \nMessage: client 0 time: 1 - message: translated\n")
    run.end_round()
    run.write(0, 1)
    run.print(0, 2, f"ENTER {START + 2}")
    text = run.tail("--event", "round")
    assert cells(text, -1) == ["no message in the usual form", "hi"]


def test_messages_of_an_earlier_start_take_no_section_of_this_one(run):
    run.write(0, 1, 2, client="sender")
    run.write(0, 3)  # the nodes were stopped before the answer
    run.write(0, 10, 12)
    run.print_section(0, 11, 5)
    assert run.list_sections() == [None, None, 5]


def test_sections_of_a_deleted_file_and_empty_ones_belong_to_no_message(run):
    for at in 1, 11, 15, 21:
        run.print_section(0, at, at)
    run.write(0, 10, 12)
    run.write(0, 20, 22)
    assert run.list_sections() == [11, 21]


def test_two_clients_of_one_node_get_a_section_each(run):
    run.write(0, 1, 4, client="a")
    run.write(0, 2, 7, client="b")
    run.write(0, 4, 9, client="a")
    for at in 3, 5, 8:
        run.print_section(0, at, at)
    assert run.list_sections() == [3, 5, 8]


def test_without_a_history_only_a_unix_timestamp_tells_the_section(run):
    for at in 1, 10:
        run.write(0, None, time=(START + at) * 10**6)
    run.write(1, None)
    run.print_section(0, 11, 5)
    run.print_section(1, 12, 6)
    assert run.list_sections() == [None, 5, None]


def write_without_peers(run, first, nodes):
    """Let these nodes write a round each. Their program numbers them from `first`, and node n stays for n + 1 microseconds."""
    names = {0: "sync1", 1: "sync2"}
    store.write_run(store.Run(run.directory, "lab", "docker", 2, 0, store.now(), node_kind="without-peers", node_names=names))
    for index, node in enumerate(nodes):
        run.write(first + node, 10 * index + 1, 10 * index + 5)
        run.end_round()
        run.print_section(node, 10 * index + 2, node + 1)


@pytest.mark.parametrize("first", [0, 1])
def test_without_peers_the_program_may_number_its_nodes_from_0_or_1(run, first):
    write_without_peers(run, first, [0, 1, 1, 0])
    assert run.list_sections() == [1, 2, 2, 1]
    assert [row["round"] for row in run.list_rounds("--node", "1")] == [2, 3]
    rows = map(json.loads, votesync(run.directory, "timeline", "--run", ".", "--json").stdout.splitlines())
    assert [row["round"] for row in rows if row.get("is") == "holds"] == [1, 2, 3, 4]


def test_a_writer_that_may_be_either_service_gets_no_section(run):
    write_without_peers(run, 1, [0])
    run.print_section(1, 3, 7)
    assert run.list_sections() == [None]


def test_a_followed_round_waits_for_its_end_and_for_its_sections_but_not_for_ever(run):
    reader = RoundReader(FileFollower(run.file), Selection(), 20, follow=True)
    run.write(0, 1, 4)
    run.print_section(0, 2, 5)
    assert run.take(reader, math.inf) == []
    run.write(1, 1, 4)
    run.end_round()
    assert run.take(reader, 5) == [], "the log of node 1 may lag"
    run.print_section(1, 3, 6)
    assert run.take(reader, 5) == [(1, [5, 6])]
    run.write(1, 10, 12)
    run.end_round()
    assert run.take(reader, 11) == []
    assert run.take(reader, 20) == [(2, [None])]


def test_a_round_does_not_wait_for_a_timestamp_in_the_future(run):
    for ahead in 600, 1200:
        run.write(0, None, time=int(time.time() + ahead) * 10**6)
        run.end_round()
    reader = RoundReader(FileFollower(run.file), Selection(), 20, follow=True)
    assert run.take(reader, time.time() + 1 - START) == [(1, [None]), (2, [None])]
    assert not reader.has_waiting_rounds


def test_a_followed_file_that_is_deleted_begins_with_round_1(two_rounds):
    reader = RoundReader(FileFollower(two_rounds.file), Selection(), 1, follow=True)
    assert two_rounds.take(reader, 13) == [(2, [7])]
    two_rounds.file.unlink()
    assert two_rounds.take(reader, 20) == []
    two_rounds.write(1, 21, 23)
    two_rounds.end_round()
    two_rounds.print_section(1, 22, 9)
    assert two_rounds.take(reader, 23) == [(1, [9])]
    assert reader.explain_overwriting() == ""


@pytest.mark.skipif(sys.platform != "linux", reason="counts the bytes that this process reads")
def test_a_new_round_is_read_without_the_earlier_rounds_and_histories(run):
    for at in range(300):
        run.write(0, at, at + 1)
        run.end_round()
    reader = RoundReader(FileFollower(run.file), Selection(), 0, follow=True)
    run.write(0, 400, 402)
    run.end_round()
    run.print_section(0, 401, 5)
    before = psutil.Process().io_counters().read_chars
    assert run.take(reader, 403) == [(301, [5])]
    assert psutil.Process().io_counters().read_chars - before < run.file.stat().st_size / 4


def test_a_file_and_a_history_may_be_read_in_the_middle_of_any_line(two_rounds):
    contents = {path: path.read_bytes() for path in (two_rounds.directory / "history/ana.jsonl", two_rounds.file)}
    lines = two_rounds.lines
    for length in range(two_rounds.file.stat().st_size):
        for path, content in contents.items():
            path.write_bytes(content[:length])
        reader = RoundReader(FileFollower(two_rounds.file), Selection(), None, follow=True)
        for path, content in contents.items():
            path.write_bytes(content)
        two_rounds.lines = lines
        assert two_rounds.take(reader, 20) == [(1, [310, 1250]), (2, [7])]


def test_a_line_after_a_section_keeps_its_recorded_time(run):
    run.print_section(0, 1, 5)
    run.print(0, 1.6, "I pass the permission")
    run.print(1, 1.7, f"ENTER {START + 1}.1")
    run.print(1, 1.8, f"LEAVE {START + 1}.2")
    reader = RoundReader(FileFollower(run.file), Selection(), None, follow=True)
    assert reader.add_lines(run.lines, {"cluster_sync_1": 0, "cluster_sync_2": 1}) == run.lines


def test_a_new_line_waits_for_its_cause_in_a_log_that_is_read_later():
    old, cause, effect = LogLine("a", "old", 5.0), LogLine("a", "cause", 10.01), LogLine("b", "effect", 10.02)
    clock = iter([10.0, 10.1, 10.2, 10.5])
    assert list(merge_batches([[old, effect], [cause], []], clock.__next__)) == [[old], [], [cause, effect], []]


def test_a_file_without_a_separator_is_explained_once_after_a_while(tmp_path):
    run = Run(tmp_path)
    reader = RoundReader(FileFollower(run.file), Selection(), None, follow=True)
    assert reader.explain_form(0, is_last=False) == ""
    run.write(0, None)
    assert list(reader.take_rounds(math.inf)) == []
    assert reader.explain_form(100, is_last=False) == "", "the round may still be going on"
    assert "no separator ends the round that begins at line 1" in reader.explain_form(120, is_last=False)
    assert reader.explain_form(140, is_last=True) == ""


@pytest.mark.parametrize("text", ["a", "new", "much longer"])
def test_an_overwritten_file_is_read_again_and_explained_once(run, text):
    run.write(0, None, text="old")
    run.end_round()
    reader = RoundReader(FileFollower(run.file), Selection(), 0, follow=True)
    assert reader.explain_overwriting() == ""
    run.file.write_bytes(b"")
    run.write(0, None, text=text)
    run.end_round()
    assert [(each.number, each.messages[0].block.text) for each in reader.take_rounds(math.inf)] == [(1, text)]
    assert "output.txt was overwritten or cut" in reader.explain_overwriting()
    assert reader.explain_overwriting() == ""


@pytest.mark.parametrize("has_messages", [False, True])
def test_a_declared_file_may_be_overwritten_unless_it_had_messages(run, has_messages):
    run.append("output.txt", "100\n")
    if has_messages:
        run.write(0, None)
    reader = RoundReader(FileFollower(run.file), Selection(), 0, follow=True)
    run.file.write_text("101\n")
    assert list(reader.take_rounds(math.inf)) == []
    assert bool(reader.explain_overwriting(is_declared=True)) == has_messages


def test_a_pause_among_the_old_lines_does_not_end_them():
    first, second, third = (LogLine("a", text, 1.0) for text in "123")
    has_caught_up = iter([False, False, False, True]).__next__
    batches = [[], [first], [], [second], [], [third]]
    assert list(_skip_to_last(batches, 1, has_caught_up, follow=True)) == [[second], [third]]
