"""One table of behaviors for the blocking log, the async log and `send`, so that they cannot drift apart."""

import asyncio
import contextlib
import gc
import signal
import threading
import time
from itertools import accumulate, islice
from types import SimpleNamespace

import pytest

import votesync
from node_runtime.client import background
from node_runtime.client.credentials import NO_CREDENTIALS, Access
from node_runtime.client.places import ClusterLocation, Locator
from node_runtime.load.sender import Sender, SendJob
from node_runtime.protocol.config import Address
from tests.support.gateway_node import FakeNode, texts
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, eventually
from votesync import drain


class Library:
    async def write(self, *texts):
        """Returns the session, number and offset of each acknowledged text."""
        try:
            entries = await self.call("append_all", texts)
        except (votesync.NotWritten, votesync.Unknown) as error:
            entries = error.written
        return [(entry.session, entry.seq, entry.offset) for entry in entries]


class Async(Library):
    """The calls that differ between the logs, as coroutines."""

    def __init__(self, port, timeout=LIMIT, session=None):
        self.log = votesync.open_async(f"127.0.0.1:{port}", timeout=timeout, session=session)

    async def call(self, method, *arguments, **options):
        return await getattr(self.log, method)(*arguments, **options)

    async def leave_with_block(self, failure=None):
        await self.log.__aexit__(failure, None, None)

    async def result_of(self, post):
        return await post

    async def next_of(self, reader):
        return await anext(reader, None)

    async def interrupt_append(self, text):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.1):
                await self.log.append(text)


class Blocking(Library):
    """The same in threads, because the node runs in the event loop."""

    def __init__(self, port, timeout=LIMIT, session=None):
        self.log = votesync.open(f"127.0.0.1:{port}", timeout=timeout, session=session)

    async def call(self, method, *arguments, **options):
        return await asyncio.to_thread(getattr(self.log, method), *arguments, **options)

    async def leave_with_block(self, failure=None):
        await self.call("__exit__", failure, None, None)

    async def result_of(self, post):
        return await asyncio.to_thread(post.result)

    async def next_of(self, reader):
        return await asyncio.to_thread(next, reader, None)

    async def interrupt_append(self, text):
        previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
        with pytest.raises(KeyboardInterrupt):  # noqa: PT012 - the signal may come at once
            threading.Timer(0.1, signal.pthread_kill, [threading.get_ident(), signal.SIGUSR1]).start()
            self.log.append(text)
        signal.signal(signal.SIGUSR1, previous)


class Send:
    """`send` offers only what `each_writer` tests."""

    def __init__(self, port, timeout=LIMIT, session="new"):
        access = Access(None, ((0, Address("127.0.0.1", port)),), NO_CREDENTIALS)
        self.sender = Sender(SendJob(session, timeout=timeout), ClusterLocation(access))

    async def write(self, *texts):
        data = "".join(f"{text}\n" for text in texts).encode()
        replies = await asyncio.to_thread(self.sender.send, data, time.time_ns() // 1000)
        return [(reply["session"], reply["seq"], reply["offset"]) for reply in replies if reply["ok"]]

    async def call(self, method):
        getattr(self.sender, method)()


def offsets(node):
    return [*accumulate((len(message.block) for message in node.file), initial=0)][:-1]


ENDINGS = {
    "close": lambda user: user.call("close"),
    "with": lambda user: user.leave_with_block(),
    "exception in with": lambda user: user.leave_with_block(SystemExit),
}
each_ending = pytest.mark.parametrize("end", ENDINGS.values(), ids=ENDINGS)
each_writer = pytest.mark.parametrize("writer", [Blocking, Async, Send])


@pytest.fixture(params=[Blocking, Async])
def connect(request):
    gc.collect()  # a log of an earlier test may still have something to report
    return request.param


@pytest.fixture
def complaints(capsys, connect):
    """Returns the lines that were printed on stderr since the last call."""
    capsys.readouterr()
    return lambda: capsys.readouterr().err.splitlines()


# --- all writers ---


@each_writer
async def test_a_long_batch_is_written_in_order_and_each_message_has_its_offset(writer):
    lines = [str(number) for number in range(1500)]  # more than fit into the window
    async with FakeNode() as node:
        user = writer(node.address.port, session="job")
        acks = await user.write(*lines)
        assert texts(node) == lines
        assert acks == [("job", seq, offset) for seq, offset in enumerate(offsets(node), 1)]
        await user.call("close")


@each_writer
async def test_a_later_run_continues_a_named_session(writer):
    async with FakeNode() as node:
        for seq in (1, 2):
            user = writer(node.address.port, session="job")
            assert [ack[:2] for ack in await user.write("same")] == [("job", seq)]
            await user.call("close")


@each_writer
@pytest.mark.parametrize("other", [Blocking, Send])
async def test_invariant_58_overlapping_writers_of_one_name_and_text_get_a_line_each(writer, other):
    async with FakeNode() as node:
        users = [kind(node.address.port, session="job") for kind in (writer, other)]
        node.is_deciding = False
        writes = []
        for user in users:
            writes.append(asyncio.create_task(user.write("same")))
            await eventually(lambda: len(node.queue) == len(writes))
        node.is_deciding = True
        node.decide()
        assert [len(acks) for acks in await asyncio.gather(*writes)] == [1, 1]
        for user in (*users, *users):
            assert len(await user.write("same")) == 1
        assert texts(node) == ["same"] * 6
        for user in users:
            await user.call("close")


@each_writer
async def test_a_writer_continues_in_a_log_that_was_replaced(writer):
    port = free_port()
    user = writer(port, session="job")
    for text in ("old", "new"):
        async with FakeNode(port=port) as node:
            assert await user.write(text) == [("job", 1, 0)]
            assert texts(node) == [text]
    await user.call("close")


@each_writer
@pytest.mark.parametrize("other_cluster", [{"cluster_id": "second"}, {"cluster": "other"}], ids=["identity", "name"])
async def test_a_writer_refuses_another_cluster_at_its_address(writer, other_cluster):
    port = free_port()
    user = writer(port, session="job")
    async with FakeNode(port=port, cluster_id="first"):
        await user.write("here")
    async with FakeNode(port=port, **other_cluster) as other:
        writing = asyncio.create_task(user.write("not there"))
        await eventually(lambda: len(other.refused) + other.hellos > 1 or writing.done())
    async with FakeNode(port=port, cluster_id="first") as node:
        await writing
    assert (texts(other), texts(node)) == ([], ["not there"])
    await user.call("close")


# --- both logs ---


async def test_messages_are_written_in_the_order_of_their_calls(connect):
    async with FakeNode() as node:
        user = connect(node.address.port)
        first = user.log.post("a")
        await user.call("append", "b")
        user.log.post("c")
        last = await user.call("append_all", ["d", "e"])
        assert texts(node) == [*"abcde"]
        assert [entry.seq for entry in (await user.result_of(first), *last)] == [1, 4, 5]
        await user.call("close")


@pytest.mark.parametrize("end", [*ENDINGS.values(), lambda user: user.call("flush")], ids=[*ENDINGS, "flush"])
async def test_invariant_118_pending_posts_are_written_and_have_their_results(connect, end, complaints, monkeypatch):
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", LIMIT)
    async with FakeNode() as node:
        user = connect(node.address.port)
        posts = [user.log.post(str(number)) for number in range(1500)]  # more than fit into the window
        await end(user)
        assert texts(node) == [str(number) for number in range(1500)]
        assert [post.result().seq for post in posts] == list(range(1, 1501))
        await user.call("close")
    assert complaints() == []


def test_the_wait_at_exit_keeps_its_deadline_while_no_cluster_is_found(tmp_path, monkeypatch):
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", 0.5)
    writer = SimpleNamespace(session=SimpleNamespace(is_ready=False, has_connected=False))
    deadlines = set()
    for call in islice(drain.Drain(writer, Locator(tmp_path)).plan_calls(), 3):
        deadlines.add(call.deadline)
        call.error = TimeoutError("no cluster")
    assert len(deadlines) == 1


@each_ending
async def test_posts_that_no_node_takes_are_counted_once(connect, end, complaints, monkeypatch):
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", 0.05)
    user = connect(free_port(), timeout=0.2)
    posts = [user.log.post(text) for text in "abc"]
    await end(user)
    assert all(post.done() for post in posts)
    await user.call("close")
    assert complaints() == ["votesync: 3 posted messages may be lost: no node answers."]


@pytest.mark.parametrize(("text", "error"), [("two\nlines", votesync.NotWritten), (5, TypeError)])
async def test_invariant_118_a_failed_post_is_reported_unless_the_program_has_its_error(connect, text, error, complaints):
    async with FakeNode() as node:
        user = connect(node.address.port)
        with pytest.raises(error):
            await user.result_of(user.log.post(text))
        await user.call("flush")
        assert complaints() == []
        user.log.post(text)
        await user.call("append", "next")
        await user.call("close")
    (line,) = complaints()
    assert line.startswith("votesync: 1 posted message may be lost: ")


async def test_a_program_that_keeps_running_hears_of_failed_posts(connect, complaints, monkeypatch):
    monkeypatch.setattr(drain, "REPORT_AFTER_S", 0.0)
    async with FakeNode() as node:
        user = connect(node.address.port)
        user.log.post("two\nlines")
        await user.call("append", "next")
        user.log.post("later")
        assert len(complaints()) == 1
        await user.call("close")


async def test_a_post_is_written_even_if_it_is_cancelled(connect):
    async with FakeNode() as node:
        user = connect(node.address.port)
        user.log.post("a").cancel()
        await user.call("append", "b")
        assert texts(node) == ["a", "b"]
        await user.call("close")


@pytest.mark.parametrize("how", ["interrupted", "timed out"])
async def test_an_append_that_ends_before_it_was_sent_is_never_written(connect, how):
    port = free_port()
    user = connect(port)
    if how == "interrupted":
        await user.interrupt_append("first attempt")
    else:
        with pytest.raises(votesync.NotWritten):
            await user.call("append", "first attempt", timeout=0.05)
    async with FakeNode(port=port) as node:
        assert (await user.call("append", "second attempt")).seq == 1
        assert texts(node) == ["second attempt"]
        await user.call("close")


async def test_a_message_with_an_unknown_outcome_is_written_once_and_can_be_asked_for(connect):
    async with FakeNode() as node:
        user = connect(node.address.port)
        await user.call("append", "first")
        node.is_deciding = False
        with pytest.raises(votesync.Unknown) as failure:
            await user.call("append", "second", timeout=0.05)
        with pytest.raises(TimeoutError):
            await user.call("flush", timeout=0.05)
        await eventually(lambda: node.queue)
        node.is_deciding = True
        node.decide()
        await user.call("flush")
        assert await user.call("is_written", failure.value)
        assert texts(node) == ["first", "second"]
        await user.call("close")


async def test_every_entry_has_the_offset_at_which_a_reader_finds_it(connect):
    async with FakeNode() as node:
        user = connect(node.address.port)
        posts = [user.log.post("é" * length) for length in range(300)]
        batch = await user.call("append_all", ["a", "bb", "ccc"])
        entries = [*[await user.result_of(post) for post in posts], *batch]
        assert [entry.offset for entry in entries] == offsets(node)
        assert (await user.next_of(user.log.read(after=batch[1].offset))).text == "ccc"
        await user.call("close")


async def test_every_error_of_the_cluster_has_one_base_class(connect):
    user = connect(free_port(), timeout=0.05)
    user.log.post("a", timeout=1)
    for failure in (user.call("flush"), user.call("is_written", votesync.Unknown("", "s", 1)), user.next_of(user.log.read())):
        with pytest.raises(votesync.Timeout) as error:
            await failure
        assert isinstance(error.value, votesync.ClientError)
        assert isinstance(error.value, TimeoutError)
    await user.call("close")


async def test_a_failed_batch_says_which_messages_are_written(connect):
    async with FakeNode() as node:
        user = connect(node.address.port)
        with pytest.raises(votesync.NotWritten) as failure:
            await user.call("append_all", ["one", "two", "th\nree", "four"])
        assert [entry.text for entry in failure.value.written] == texts(node) == ["one", "two"]
        await user.call("close")


async def test_closing_ends_a_following_reader_and_the_log_can_be_used_again(connect):
    async with FakeNode() as node:
        user = connect(node.address.port)
        await user.call("append_all", ["a", "b"])
        following = user.log.read(follow=True)
        finite = user.log.read()
        assert [(await user.next_of(reader)).text for reader in (following, following, finite)] == [*"aba"]
        waiting = asyncio.create_task(user.next_of(following))
        await user.call("close")
        await user.call("append", "c")
        assert await waiting is None
        assert (await user.next_of(finite)).text == "b"
        assert await user.next_of(finite) is None
        await user.call("close")


async def test_a_reader_raises_if_the_log_cannot_be_read_to_its_end(connect):
    async with FakeNode() as node:
        node.write("a", "b")
        del node.content[-1:]
        user = connect(node.address.port, timeout=0.3)
        with pytest.raises(TimeoutError, match="No node served the read"):
            await user.next_of(user.log.read())


# --- asyncio alone ---


async def test_a_wait_for_the_next_entry_may_be_cancelled_any_number_of_times():
    async with FakeNode() as node, votesync.open_async(str(node.address)) as log:
        seen = []
        async with contextlib.aclosing(log.read(follow=True)) as reader:
            for text in "abc":
                await log.append(text)
                while text not in seen:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(0):
                            seen.append((await anext(reader)).text)
        assert seen == [*"abc"]
        await eventually(lambda: not node.gateway.readers.streams)


async def test_the_posts_of_a_task_that_its_group_cancels_are_written():
    async def post_and_wait(address):
        async with votesync.open_async(address) as log:
            log.post("a")
            await asyncio.Event().wait()

    async def fail():
        raise ZeroDivisionError

    async def run_group(address):
        async with asyncio.TaskGroup() as group:
            group.create_task(post_and_wait(address))
            group.create_task(fail())

    async with FakeNode() as node:
        with pytest.raises(ExceptionGroup):
            await run_group(str(node.address))
        assert texts(node) == ["a"]


async def test_a_close_that_is_cancelled_still_counts_its_posts(capsys):
    log = votesync.open_async(f"127.0.0.1:{free_port()}")
    log.post("a")
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await log.close()
    assert "votesync: 1 posted message may be lost: the wait was interrupted.\n" in capsys.readouterr().err
