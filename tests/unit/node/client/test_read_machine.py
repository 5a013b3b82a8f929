"""A read against imaginary nodes and an imaginary clock: failover, timeouts, the local file, a log that was replaced."""

import itertools
import json
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node_runtime.client.credentials import NO_CREDENTIALS, Access
from node_runtime.client.places import ClusterLocation
from node_runtime.protocol.blocks import native_block
from node_runtime.protocol.client_lines import data_line, error_line, ok_line
from node_runtime.protocol.config import Address
from tests.support.formats import render_round
from votesync import read_machine as machine
from votesync.entries import Entry, EntryParser, LogReplaced, to_datetime
from votesync.read_cursor import Cursor
from votesync.read_file import read_chunk

DOWN = "down"
HANGS = "hangs"


def log_of(*texts):
    return b"".join(render_round([native_block(0, "s", 1, text)]) for text in texts)


def place_of(ports, output=None):
    return ClusterLocation(Access("lab", tuple(enumerate(Address("node", port) for port in ports)), NO_CREDENTIALS), output)


def serves(log, *, lines=None, then=HANGS):
    """A node that sends `log` block by block. After so many `lines`, or at the end, it hangs, is down, or sends an error."""

    def answer(offset):
        if offset > len(log) or (offset and log[offset - 1] != ord("\n")):
            yield error_line("bad_offset", "not there")
        for line in split_blocks(log[offset:])[:lines]:
            yield data_line(offset, line.decode())
            offset += len(line)
        if lines is None:
            yield ok_line({"end": offset})
        yield then

    return answer


def split_blocks(data):
    return [part for part in data.replace(b"\nContainer", b"\n\0Container").split(b"\0") if part]


def refuses(code):
    return lambda offset: iter([error_line(code, f"because of {code}"), DOWN])


class World:
    """Carries out the actions of a read. Node number n listens on port n."""

    def __init__(self, *nodes, file=None):
        self.nodes = list(nodes)
        self.file = file
        self.place = place_of(range(len(nodes)), None if file is None else Path("output.txt"))
        self.moved_to = None
        self.now = 0.0
        self.searches = 0
        self.answers = None

    def chunks(self, cursor, *, follow=False, timeout=30.0):
        steps = machine.Read(cursor, follow=follow, timeout=timeout, clock=lambda: self.now, first_node=0).run()
        result = None
        while True:
            try:
                action = steps.send(result)
            except StopIteration:
                return
            self.now += 0.0001
            result = self.execute(action)
            if isinstance(action, machine.Deliver):
                yield action.data

    def read(self, after=None, **options):
        cursor, parser = Cursor(after), EntryParser()
        return [entry for chunk in self.chunks(cursor, **options) for entry in parser.feed(chunk, end=cursor.position)]

    def texts(self, after=None, **options):
        return [entry.text for entry in self.read(after, **options)]

    def run_for(self, seconds, chunks):
        until = self.now + seconds
        data = b""
        while self.now < until:
            data += next(chunks)
        return data

    def execute(self, action):
        match action:
            case machine.Locate(again):
                self.searches += again
                self.place = (again and self.moved_to) or self.place
                return self.place
            case machine.Connect(address, _, request, _):
                return self.connect(self.nodes[address.port], json.loads(request)["offset"])
            case machine.Receive(timeout):
                return self.receive(timeout)
            case machine.ReadFile(_, offset):
                return self.file[offset:]
            case machine.Sleep(seconds):
                self.now += seconds
        return None

    def connect(self, node, offset):
        if node == DOWN:
            return ConnectionRefusedError(111, "Connection refused")
        self.answers = itertools.repeat(HANGS) if node == HANGS else node(offset)
        return None

    def receive(self, timeout):
        answer = next(self.answers)
        if answer == HANGS:
            self.now += timeout
            return TimeoutError()
        return b"" if answer == DOWN else answer.encode()


@pytest.mark.parametrize(
    "failure", [DOWN, HANGS, error_line("no_quorum", "", retry=True), "HTTP/1.1 400\n", "[]\n", '{"ok":true}\n']
)
def test_a_read_goes_on_at_the_next_node_without_a_gap_or_a_repetition(failure):
    log = log_of(*"abcde")
    assert World(serves(log, lines=2, then=failure), DOWN, serves(log)).texts() == list("abcde")


@pytest.mark.parametrize("timeout", [0.5, 30])
def test_a_timeout_leaves_time_for_a_second_node_and_is_kept(timeout):
    assert World(HANGS, serves(log_of("a"))).texts(timeout=timeout) == ["a"]
    world = World(HANGS, refuses("no_quorum"), DOWN)
    with pytest.raises(TimeoutError, match="node:"):
        world.texts(timeout=timeout)
    assert timeout <= world.now < timeout + 0.1


def test_the_time_that_the_caller_takes_does_not_count():
    log = log_of(*"abc")
    world = World(serves(log, lines=1, then=DOWN), DOWN, serves(log))
    data = b""
    for chunk in filter(None, world.chunks(Cursor(), timeout=1)):
        world.now += 100
        data += chunk
    assert data == log


def test_a_reader_gets_more_patient_with_slow_nodes():
    class Slow(World):
        def receive(self, timeout):
            self.now += min(timeout, 5)
            return super().receive(timeout) if timeout >= 5 else TimeoutError()

    assert Slow(serves(b"")).texts() == []


def test_a_following_reader_outlasts_an_outage_and_warns_once(caplog):
    world = World(serves(log_of("a"), then=DOWN), DOWN)
    chunks = world.chunks(Cursor(), follow=True)
    assert next(chunks) == log_of("a")
    world.nodes[0] = DOWN
    assert world.run_for(600, chunks) == b""
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    assert world.searches < 50
    world.nodes.append(serves(log_of("a", "b")))
    world.moved_to = place_of([2])
    assert world.run_for(20, chunks) == log_of("b")


@pytest.mark.parametrize("node", [DOWN, HANGS, refuses("no_quorum"), refuses("bad_request"), refuses("read_denied")])
def test_the_local_file_is_read_if_no_node_serves(node):
    world = World(*[node] * 5, file=log_of("a", "b"))
    assert world.texts() == ["a", "b"]
    assert world.now < 3.1, "a second for each node of a majority"


@pytest.mark.parametrize("others", [DOWN, HANGS, refuses("no_quorum")])
def test_a_timeout_names_the_damage_that_a_node_has_found(others):
    with pytest.raises(TimeoutError, match="because of unreadable"):
        World(others, refuses("unreadable"), others).texts()


def test_a_timeout_names_up_if_no_node_listens():
    with pytest.raises(TimeoutError, match="run `votesync up`"):
        World(DOWN, DOWN, DOWN).texts()


def test_one_silent_node_is_no_reason_to_read_the_file():
    assert World(HANGS, serves(log_of("a", "b")), DOWN, file=log_of("a")).texts() == ["a", "b"]


@pytest.mark.parametrize("added", [b"\n", b"\r\n", b"a note\n\n", b"Container 0 \n", b"Container 0 \nMensagem: cli"])
def test_what_follows_the_last_block_of_the_file_is_not_read(tmp_path, added):
    path = tmp_path / "output.txt"
    path.write_bytes(log_of("a") + added)
    assert read_chunk(path, 0) == log_of("a")
    assert read_chunk(path, 0, whole_lines=False) == log_of("a") + added


def test_a_following_reader_moves_between_the_file_and_the_nodes():
    world = World(DOWN, file=log_of("a"))
    chunks = world.chunks(Cursor(), follow=True)
    assert world.run_for(100, chunks) == log_of("a")
    assert world.searches < 12
    world.file = log_of("a", "b")
    assert world.run_for(0.2, chunks) == log_of("b")
    world.nodes[0] = serves(log_of("a", "b", "c"))
    assert world.run_for(3, chunks) == log_of("c")


def test_a_local_file_that_lost_its_end_is_not_taken_for_another_log():
    entries = World(serves(log_of(*"abc"))).read()
    with pytest.raises(TimeoutError):
        World(DOWN, file=log_of("a")).texts(entries[1])


def test_with_older_nodes_a_file_that_stays_short_was_replaced_and_one_that_is_repaired_was_not():
    world = World(refuses("bad_request"), file=log_of("a", "b"))
    chunks = world.chunks(Cursor(), follow=True)
    assert world.run_for(1, chunks) == world.file
    world.file = b""
    assert world.run_for(2, chunks) == b""
    world.file = log_of("a", "b", "c")
    assert world.run_for(2, chunks) == log_of("c")
    world.file = log_of("a")
    with pytest.raises(LogReplaced):
        world.run_for(10, chunks)


@pytest.mark.parametrize(
    ("code", "error", "text"),
    [
        ("read_denied", PermissionError, "because of read_denied"),
        ("wrong_cluster", PermissionError, "because of wrong_cluster"),
        ("bad_request", FileNotFoundError, "too old"),
        ("no_token", FileNotFoundError, "too old"),
    ],
)
def test_a_refusal_by_most_nodes_ends_the_read_at_once(code, error, text):
    world = World(DOWN, refuses(code), refuses(code))
    with pytest.raises(error, match=text) as raised:
        world.texts(follow=True)
    assert isinstance(raised.value, FileNotFoundError), "what 0.2 raised on another machine"
    assert world.now < 0.1


def test_a_reader_looks_for_new_credentials_before_it_gives_up():
    world = World(DOWN, serves(log_of("a")))
    world.place = place_of([0])
    chunks = world.chunks(Cursor(), follow=True)
    world.run_for(20, chunks)  # by now, it looks for its cluster only rarely
    world.nodes[0] = refuses("read_denied")
    world.moved_to = place_of([1])
    assert world.run_for(1, chunks) == log_of("a")


def test_one_upgraded_node_is_enough():
    assert World(refuses("bad_request"), refuses("no_token"), serves(log_of("a"))).texts() == ["a"]


@pytest.mark.parametrize("follow", [False, True])
@pytest.mark.parametrize("new_log", ["", "a", "ab", "abx", "abxyz", "xbc", ["a", "b", "longer"]])
def test_a_reader_notices_that_the_log_was_replaced(new_log, follow):
    world = World(serves(log_of(*"abcd"), lines=3, then=DOWN), serves(log_of(*new_log)))
    with pytest.raises(LogReplaced, match="was replaced"):
        world.texts(follow=follow)


def test_a_restored_log_that_has_everything_a_reader_saw_is_read_on():
    world = World(serves(log_of(*"abc"), lines=2, then=DOWN), serves(log_of(*"abxy")))
    assert world.texts() == list("abxy")


def test_after_takes_an_entry_its_cursor_or_its_offset():
    world = World(serves(log_of(*"abc")))
    entries = world.read()
    for index, entry in enumerate(entries):
        assert world.read(entry) == world.read(entry.cursor) == world.read(entry.offset) == entries[index + 1 :]
    for after in (entries[1], entries[1].cursor):
        with pytest.raises(LogReplaced, match="another message"):
            World(serves(log_of(*"axc"))).read(after)
    for offset in (1, len(b"Container 0 \n"), entries[1].offset - 57, len(log_of(*"abc")), 10**30):
        with pytest.raises(LogReplaced, match=f"or offset {offset} is wrong"):
            world.read(offset)
    for wrong, error in ((-1, ValueError), ("0", ValueError), (entries[0].cursor[:-1], ValueError), (True, TypeError)):
        with pytest.raises(error, match="after: "):
            Cursor(wrong)
    with pytest.raises(ValueError, match="the offset of this entry is not known"):
        Cursor(entries[0]._replace(offset=None))


def test_a_cursor_that_a_program_has_stored_keeps_its_form_and_may_end_with_a_newline():
    entry = Entry("paid", "shop", to_datetime(1_700_000_000_000_001), 0, 137)
    assert entry.cursor == "137-4bc989b66b947d27"
    assert Cursor(f"{entry.cursor}\r\n").start == 137


TEXTS = st.sampled_from(["a", "é€", "Container 0 ", "#" * 56, "x" * 700, ""])


@settings(max_examples=60, deadline=None)
@given(st.lists(TEXTS, max_size=8), st.lists(st.tuples(st.integers(1, 900), st.booleans()), min_size=1))
def test_entries_do_not_depend_on_chunks_or_interruptions(texts, steps):
    log = log_of(*texts)
    cursor, parser, entries, offset = Cursor(), EntryParser(), [], 0
    for size, is_interrupted in [*steps, (len(log), False)]:
        chunk = log[offset : offset + size]
        entries += parser.feed(cursor.accept(offset, chunk), end=cursor.position)
        offset = cursor.start if is_interrupted else offset + len(chunk)
        assert cursor.start == 0 or log[cursor.start - 1] == ord("\n")
    assert [entry.text for entry in entries] == texts
    assert [entry.offset for entry in entries] == [len(log_of(*texts[:index])) for index in range(len(texts))]


@pytest.mark.parametrize("nodes", [(HANGS, DOWN, DOWN), (DOWN, DOWN, HANGS), (DOWN, HANGS, HANGS), (DOWN, DOWN, DOWN)])
def test_a_timeout_names_the_missing_majority_behind_a_silent_node(nodes):
    with pytest.raises(TimeoutError) as caught:
        World(*nodes).read(timeout=3)
    assert ("a read needs a majority" in str(caught.value)) == (nodes.count(DOWN) == 2)
