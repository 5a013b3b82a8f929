"""Following logs despite the quirks of a Docker Engine: long lines, streams that end too early or never, restarts."""

import queue
import re
import threading
from datetime import UTC, datetime
from itertools import chain, takewhile

import pytest
from hypothesis import given
from hypothesis import strategies as st
from requests.exceptions import ChunkedEncodingError

from tests.support.docker_api import FakeDocker, frame, stamp
from tests.support.waiting import LIMIT
from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.logs import (
    LogPosition,
    frames_from_terminal,
    join_http_chunks,
    lines_from_frames,
    split_frames,
)
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import EnvironmentFault


def texts(frames, bookmark=None):
    made = (bookmark or LogPosition()).unread(lines_from_frames("a", map(str.encode, frames)))
    return [line.line for line in made]


def test_the_parts_of_a_long_line_are_joined_without_their_timestamps():
    frames = [f"{stamp(1)} aaa", f"{stamp(1)} bbb", f"{stamp(1)} \n", f"{stamp(2)} next\n"]
    assert texts(frames) == ["aaabbb", "next"]


def test_a_last_line_without_newline_counts():
    assert texts([f"{stamp(1)} one\n", f"{stamp(2)} end"]) == ["one", "end"]


def test_lines_are_not_repeated_and_a_clock_set_back_loses_none():
    frames = [f"{stamp(1)} old\n", f"{stamp(2)} old too\n", f"{stamp(3)} new\n", f"{stamp(1)} newer\n"]
    bookmark = LogPosition()
    assert texts(frames[:2], bookmark) == ["old", "old too"]
    assert texts(frames, bookmark) == ["new", "newer"]


@given(st.lists(st.tuples(st.integers(0, 3), st.sampled_from("abc")), max_size=12), st.integers(0, 12))
def test_lines_of_the_same_second_are_told_apart_by_what_they_say(lines, place):
    frames = [f"2026-11-23T23:00:0{second}Z {text}\n" for second, text in sorted(lines, key=lambda line: line[0])]
    bookmark = LogPosition()
    assert [*texts(frames[:place], bookmark), *texts(frames, bookmark)] == texts(frames)


def test_invalid_utf8_does_not_stop_the_log():
    assert [line.line for line in lines_from_frames("a", [stamp(1).encode() + b" a\xff\xfe\n"])] == ["a\ufffd\ufffd"]


@given(
    st.lists(
        st.tuples(st.text(st.characters(exclude_characters="\n", exclude_categories=["Cs"])), st.integers(1, 7)), max_size=8
    )
)
def test_lines_survive_any_splitting(lines):
    frames = []
    for number, (text, size) in enumerate(lines):
        data, prefix = text.encode() + b"\n", f"{stamp(number)} ".encode()
        frames += [prefix + data[start : start + size] for start in range(0, len(data), size)]
    assert [line.line for line in lines_from_frames("a", frames)] == [text for text, _ in lines]


@given(st.lists(st.binary(max_size=40), max_size=8), st.integers(1, 50))
def test_the_raw_log_survives_any_splitting_of_its_frames(bodies, step):
    heads = [bytes([1 + number % 2, 0, 0, 0]) + len(body).to_bytes(4, "big") for number, body in enumerate(bodies)]
    stream = b"".join(head + body for head, body in zip(heads, bodies, strict=True))
    chunks = (stream[place : place + step] for place in range(0, len(stream), step))
    assert b"".join(chain(*split_frames(chunks))) == b"".join(bodies)


@given(st.lists(st.binary(min_size=1, max_size=40) | st.just(b"\r\n0\r\n"), max_size=8), st.integers(1, 50))
def test_the_chunks_of_an_answer_survive_any_splitting(chunks, step):
    body = b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in [*chunks, b""])
    blocks = (body[place : place + step] for place in range(0, len(body), step))
    assert b"".join(join_http_chunks(blocks)) == b"".join(chunks)


@pytest.mark.parametrize("body", [b"", b"3\r\non", b"3\r\none\r\n", b"3\r\none\r\ntwo\r\n"])
def test_an_answer_without_its_last_chunk_is_not_a_whole_log(body):
    with pytest.raises(ChunkedEncodingError):
        list(join_http_chunks([body]))


def test_the_raw_log_of_a_container_with_a_terminal_has_no_frames():
    assert b"".join(chain(*split_frames([b'{"ts":', b"1}\n", b"more\n"]))) == b'{"ts":1}\nmore\n'


@given(st.integers(1, 200))
def test_the_lines_of_a_terminal_have_their_times_however_they_are_split(step):
    stream = f"{stamp(1)} one\r\n{stamp(2)} \r\n{stamp(3)} lo{stamp(3)} ng\r\n{stamp(4)} é".encode()
    chunks = (stream[place : place + step] for place in range(0, len(stream), step))
    lines = list(lines_from_frames("a", frames_from_terminal(chunks)))
    assert [line.line for line in lines] == ["one", "", "long", "é"]
    assert [line.ts for line in lines] == [datetime.fromisoformat(stamp(number)).timestamp() for number in range(1, 5)]


def test_engine_times_are_read_with_any_precision_in_every_zone():
    frames = [f"1970-01-01T{time} x\n".encode() for time in ("00:00:01.000005001Z", "01:00:01.5+01:00", "00:00:02Z")]
    assert [line.ts for line in lines_from_frames("a", frames)] == [1.000005, 1.5, 2.0]


class Container:
    """A container of the fake engine: its log, its state, and the behaviour of its log streams."""

    def __init__(self, fake, directory, name):
        self.id = f"id_{name}"
        self.name = name
        self.written = []
        self.state = "running"
        self.opened = queue.Queue()  # streams that follow; None ends one
        self.labels = {
            labels.NUMBER: "1",
            labels.PROJECT: "toy",
            labels.SERVICE: name,
            labels.WORKING_DIR: str(directory),
        }
        self.was_emptied = False
        fake.on("GET", f"/containers/{self.id}/json", self._inspect)
        fake.on("GET", f"/containers/{self.id}/logs", self._logs)

    def summary(self):
        """How the engine lists it."""
        return {"Id": self.id, "Names": [f"/toy-{self.name}-1"], "State": self.state, "Labels": self.labels}

    def _inspect(self, exchange):
        exchange.say({"Id": self.id, "Config": {"Tty": False, "Labels": self.labels}, "State": {"Status": self.state}})

    def _logs(self, exchange):
        asked = (re.search(r"since=([^&]+)", exchange.path) or ["", "0"])[1]
        if not re.fullmatch(r"\d+(\.\d+)?", asked):  # the real one takes no exponent
            exchange.fail(400, f'strconv.ParseInt: parsing "{asked}": invalid syntax')
            return
        since = float(asked)
        last = re.search(r"tail=(\d+)", exchange.path)
        feed = queue.Queue()
        if last and self.was_emptied:
            exchange.stream(iter(feed.get, None))
            return
        for text in takewhile(bool, self.written[-int(last[1]) :] if last else self.written):  # None is a damaged line
            if datetime.fromisoformat(text.partition(" ")[0]).timestamp() >= since:
                feed.put(text)
        if "follow=1" in exchange.path:
            self.opened.put(feed)
        else:
            feed.put(None)
        exchange.stream(frame(text) for text in iter(feed.get, None))

    def follower(self):
        """The next stream that somebody opens to follow."""
        return self.opened.get(timeout=LIMIT)


class Scene:
    """A project of one or two containers, and somebody who follows the logs."""

    def __init__(self, fake, directory, *names):
        services = tuple(Service(name, "node", number, "img", ("x",), {}) for number, name in enumerate(names))
        self.fake = fake
        self.project = ComposeProject("toy", directory, directory / "compose.yml", services)
        self.containers = [Container(fake, directory, name) for name in names]
        self.lines = queue.Queue()
        self.names = names
        fake.on("GET", "/containers/json", lambda exchange: exchange.say([one.summary() for one in self.containers]))

    def follow(self):
        def run():
            try:
                for line in self.fake.engine().logs(self.project, self.names, follow=True, since=None):
                    self.lines.put(line)
            except EnvironmentFault as error:
                self.lines.put(error)
            self.lines.put(None)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def end(self, stream=None):
        """Let the container end, and its stream if that does not hang; no more lines may come."""
        self.containers[0].state = "exited"
        if stream is not None:
            stream.put(None)
        assert self.next() is None

    def next(self):
        line = self.lines.get(timeout=LIMIT)
        assert not isinstance(line, Exception), line
        return None if line is None else line.line


@pytest.fixture
def scene(tmp_path):
    with FakeDocker() as fake:
        yield Scene(fake, tmp_path, "cluster_sync_1")


@pytest.fixture
def container(scene):
    return scene.containers[0]


@pytest.mark.parametrize("first", [0, 500, 3000, 4990, 5000])
def test_the_lines_since_a_time_are_complete_however_far_it_is_from_the_end(scene, container, first):
    """The engine takes the last `tail` lines, and of those the ones after `since` (daemon/logger/loggerutils/logfile.go)."""
    start = 1_800_000_000
    container.written = [f"{datetime.fromtimestamp(start + number, UTC).isoformat()} {number}\n" for number in range(5000)]
    lines = scene.fake.engine().logs(scene.project, scene.names, follow=False, since=start + first)
    assert [int(line.line) for line in lines] == list(range(first, 5000))


def test_the_whole_log_is_read_if_the_engine_never_finds_its_end(scene, container):
    """Once a log's file was emptied, the engine looks for the last lines at the old size (loggerutils/logfile.go)."""
    container.written = [f"{stamp(1)} one\n", f"{stamp(2)} two\n"]
    container.was_emptied = True
    engine = scene.fake.engine()
    assert [line.line for line in engine.logs(scene.project, scene.names, follow=False, since=1.0)] == ["one", "two"]
    assert engine.last_lines(scene.project, scene.names[0], 1) == ["two"]


def test_a_log_that_ends_at_a_damaged_line_is_reported(scene, container, capsys):
    container.written = [f"{stamp(1)} one\n", None, f"{stamp(2)} two\n"]
    assert [line.line for line in scene.fake.engine().logs(scene.project, scene.names, follow=False, since=1.0)] == ["one"]
    assert "log of cluster_sync_1 is damaged" in capsys.readouterr().err


def test_the_raw_log_is_read_completely_and_errors_are_reported(scene, container):
    container.written = [f"{stamp(1)} one\n", f"{stamp(2)}{' two' * 100_000}\n"]
    engine = scene.fake.engine()
    assert b"".join(engine.raw_log(scene.project, "cluster_sync_1")).decode() == "".join(container.written)
    scene.fake.on("GET", f"/containers/{container.id}/logs", lambda exchange: exchange.say({"message": "no such thing"}, 500))
    with pytest.raises(EnvironmentFault, match=r"no such thing|500"):
        list(engine.raw_log(scene.project, "cluster_sync_1"))


def test_a_raw_log_that_the_engine_cuts_off_is_an_error(scene, container):
    def hang_up_after_a_line(exchange):
        yield frame("one\n")
        exchange.hang_up()

    scene.fake.on("GET", f"/containers/{container.id}/logs", lambda exchange: exchange.stream(hang_up_after_a_line(exchange)))
    with pytest.raises(EnvironmentFault, match="read the log of cluster_sync_1"):
        list(scene.fake.engine().raw_log(scene.project, "cluster_sync_1"))


def test_a_stream_that_ends_early_is_reopened_without_lost_or_repeated_lines(scene, container):
    container.written = [f"{stamp(1)} one\n"]
    scene.follow()
    assert scene.next() == "one"
    first = container.follower()
    first.put(f"{stamp(2)} two\n")
    assert scene.next() == "two"
    container.written += [f"{stamp(2)} two\n", f"{stamp(3)} three\n"]
    first.put(None)
    second = container.follower()
    assert scene.next() == "three"
    scene.end(second)


def test_lines_that_come_again_after_a_rotation_are_skipped_and_a_clock_set_back_loses_none(scene, container):
    scene.follow()
    stream = container.follower()
    for second, text in [(1, "a"), (2, "b"), (3, "c"), (2, "b"), (3, "c"), (4, "d"), (4, "d"), (1, "earlier"), (5, "d")]:
        stream.put(f"{stamp(second, 1000)} {text}\n")
    assert [scene.next() for _ in range(6)] == ["a", "b", "c", "d", "earlier", "d"]
    scene.end(stream)


def test_an_engine_whose_clock_has_whole_seconds_loses_no_line(scene, container):
    container.written = ["2026-11-23T23:00:01Z one\n"]
    scene.follow()
    assert scene.next() == "one"
    first = container.follower()
    container.written += ["2026-11-23T23:00:01Z two\n", "2026-11-23T23:00:01Z two\n"]
    first.put("2026-11-23T23:00:01Z two\n")
    assert scene.next() == "two"
    first.put(None)
    second = container.follower()
    assert scene.next() == "two"
    scene.end(second)


def test_a_hanging_stream_ends_after_the_containers_die_event_with_its_last_line(scene, container):
    scene.follow()
    container.follower()  # and nothing is ever sent on it
    container.written = [f"{stamp(4)} last words\n"]
    container.state = "exited"
    assert scene.next() == "last words"
    assert scene.next() is None


def test_following_continues_after_a_restart(scene, container):
    scene.follow()
    first = container.follower()
    first.put(f"{stamp(1)} before\n")
    assert scene.next() == "before"
    container.written = [f"{stamp(1)} before\n"]
    container.state = "exited"
    first.put(None)
    container.state = "running"
    second = container.follower()
    second.put(f"{stamp(5)} after\n")
    assert scene.next() == "after"
    container.written.append(f"{stamp(5)} after\n")
    scene.end(second)


def test_following_continues_with_a_replacement_container(scene, tmp_path):
    [old] = scene.containers
    scene.follow()
    first = old.follower()
    first.put(f"{stamp(1)} before\n")
    assert scene.next() == "before"
    new = Container(scene.fake, tmp_path, "anew")
    new.labels = old.labels
    scene.containers[:] = [new]
    second = new.follower()
    second.put(f"{stamp(5)} after\n")
    assert scene.next() == "after"
    new.written = [f"{stamp(5)} after\n"]
    scene.end()  # a stream left open by the first one does not block


def test_following_a_stopped_container_ends_immediately(scene, container):
    container.state = "exited"
    container.written = [f"{stamp(1)} done\n"]
    thread = scene.follow()
    assert scene.next() == "done"
    assert scene.next() is None
    thread.join(LIMIT)
    assert not thread.is_alive()


def test_a_lost_engine_is_reported_immediately(scene, container):
    scene.follow()
    container.follower()
    scene.fake.on("GET", "/containers/json", lambda exchange: exchange.hang_up())
    line = scene.lines.get(timeout=LIMIT)
    assert isinstance(line, EnvironmentFault)
    assert "Cannot connect to the Docker Engine" in line.message


def test_the_history_of_many_containers_is_chronological(tmp_path):
    with FakeDocker() as fake:
        scene = Scene(fake, tmp_path, "cluster_sync_1", "cluster_sync_2")
        one, two = scene.containers
        one.written = [f"{stamp(1)} a\n", f"{stamp(4)} d\n"]
        two.written = [f"{stamp(2)} b\n", f"{stamp(3)} c\n", f"{stamp(5)} e\n"]
        lines = list(fake.engine().logs(scene.project, scene.names, follow=False, since=None))
    assert [line.line for line in lines] == ["a", "b", "c", "d", "e"]
    assert [line.service for line in lines][:2] == ["cluster_sync_1", "cluster_sync_2"]


def test_only_the_last_lines_are_requested_from_the_engine(scene, container):
    container.written = [f"{stamp(second)} line {second}\n" for second in range(1, 10)]
    assert scene.fake.engine().last_lines(scene.project, container.name, 2) == ["line 8", "line 9"]


def test_an_abandoned_follower_leaves_no_thread(scene, container):
    container.written = [f"{stamp(1)} one\n"]
    lines = scene.fake.engine().logs(scene.project, scene.names, follow=True, since=None)
    assert next(lines).line == "one"
    live = threading.Thread(target=lambda: container.follower().put(f"{stamp(2)} two\n"))
    live.start()
    assert next(lines).line == "two"
    lines.close()
    for thread in threading.enumerate():
        if thread.name.startswith("docker-"):
            thread.join(LIMIT)
            assert not thread.is_alive(), thread.name


@pytest.mark.parametrize("is_in_file", [False, True])
def test_the_end_of_the_old_lines_is_reported_after_them(scene, container, tmp_path, is_in_file):
    container.written = [f"{stamp(1)} one\n", f"{stamp(2)} two\n"]
    container.state = "exited"
    (tmp_path / "votes.log").write_bytes(b"one\ntwo\n")
    engine = scene.fake.engine()
    engine._find_kept_logs = lambda *_: {"cluster_sync_1": tmp_path / "votes.log"} if is_in_file else {}
    seen = []
    lines = engine.logs(scene.project, scene.names, follow=True, since=None, on_caught_up=lambda: seen.append("end"))
    seen.extend(line.line for line in lines)
    assert seen == ["one", "two", "end"]
