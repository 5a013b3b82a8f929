"""The links between nodes that are not votesync's own: real connections, bent by real faults."""

import asyncio
import socket
from typing import Any

import pytest

from node_runtime.clock import steady_ticks
from node_runtime.protocol.config import Address
from node_runtime.relay import sockets
from tests.support.relay_link import HTTP_REQUEST, Link
from tests.support.waiting import eventually


async def test_a_link_refuses_connections_while_its_node_is_down():
    async with Link() as link:
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(link.begin.host, link.begin.port)
        async with link.node():
            _, writer = await link.call()
            writer.close()
        await eventually(lambda: refuses(link.begin))
        async with link.node():
            (await link.call())[1].close()


def refuses(address: Address) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((address.host, address.port)) != 0


async def test_bytes_of_any_kind_arrive_in_order_and_so_does_the_end():
    async with Link() as link:
        async with link.node():
            reader, writer = await link.call()
            data = bytes(range(256)) * 20_000
            writer.write(data)
            writer.write_eof()
            assert await reader.read() == data
            assert link.ends == 1
            writer.close()
            await eventually(lambda: not link.relay.streams)
        assert link.relay.traffic[0, 1].bytes == link.relay.traffic[1, 0].bytes == len(data)


async def test_a_cut_holds_everything_back_until_it_is_healed():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        writer.write(b"before\n")
        assert await reader.readline() == b"before\n"
        link.fault("cut", 0, 1)
        writer.write(b"during\n")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.readline(), 0.2)
        assert link.heard == b"before\n"
        link.heal()
        assert await reader.readline() == b"during\n"
        writer.close()


async def test_a_cut_that_holds_only_the_rest_of_a_message_is_counted():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        for data in b"first\n", b"sec":
            writer.write(data)
            assert await reader.readexactly(len(data)) == data
        link.fault("cut", 0, 1)
        writer.write(b"ond\n")
        await eventually(lambda: link.relay.traffic[0, 1].held == 1)
        link.heal()
        assert await reader.readline() == b"ond\n"
        writer.close()


async def test_a_cut_of_one_way_leaves_the_other():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        writer.write(b"1\n")
        assert await reader.readline() == b"1\n"
        link.fault("cut", 1, 0)
        writer.write(b"2\n")
        await eventually(lambda: link.heard == b"1\n2\n")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.readline(), 0.2)
        link.heal()
        assert await reader.readline() == b"2\n"
        writer.close()


@pytest.mark.parametrize(("kind", "amount"), [("drop", 50), ("dup", 50), ("reorder", 50)])
async def test_whole_lines_are_lost_repeated_or_overtaken(kind, amount):
    sent = [b"message %d\n" % number for number in range(200)]

    async with Link() as link:
        async with link.node():
            _, writer = await link.call()
            link.fault(kind, 0, 1, amount=amount)
            for line in sent:
                writer.write(line)
                await asyncio.sleep(0)
            writer.write_eof()
            await eventually(lambda: link.ends == 1)
            writer.close()
        lines = bytes(link.heard).splitlines(keepends=True)
        assert set(lines) <= set(sent)
        assert lines != sent
        if kind == "drop":
            assert 0 < len(lines) < len(sent)
            assert lines == [line for line in sent if line in lines]
        elif kind == "dup":
            assert len(lines) > len(sent)
            assert set(lines) == set(sent)
        else:
            assert sorted(lines) == sorted(sent)
        assert link.relay.traffic[0, 1].messages == len(sent)
        assert link.relay.traffic[0, 1].line_faults


async def test_no_request_gets_two_replies():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        link.fault("dup", 0, 1, amount=100)
        link.fault("dup", 1, 0, amount=100)
        for number in range(20):
            writer.write(b"request %d\n" % number)
            assert await reader.readline() == b"request %d\n" % number
        writer.write_eof()
        assert await reader.read() == b""
        writer.close()
        assert (link.relay.traffic[0, 1].duplicated, link.relay.traffic[0, 1].spared) == (0, 20)


async def test_the_only_message_of_a_connection_is_repeated_on_another_one():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        link.fault("dup", 0, 1, amount=100)
        writer.write(b"vote 1\n")
        writer.write_eof()
        assert await reader.read() == b"vote 1\n"
        writer.close()
        await eventually(lambda: link.ends == 2)
        assert (link.heard, link.relay.traffic[0, 1].duplicated) == (b"vote 1\n" * 2, 1)
        assert link.relay.traffic[0, 1].line_faults == 1


@pytest.mark.parametrize("kind", ["dup", "reorder"])
async def test_http_messages_stay_whole_and_in_order(kind):
    async with Link() as link, link.node():
        _, writer = await link.call()
        link.fault(kind, 0, 1, amount=50)
        for line in (HTTP_REQUEST * 30).replace(b"POST", b"\0POST").replace(b"\n", b"\n\0").split(b"\0"):
            writer.write(line)
            await asyncio.sleep(0)
        writer.write_eof()
        await eventually(lambda: link.ends == 1)
        writer.close()
        assert link.heard == HTTP_REQUEST * 30
        assert (link.relay.traffic[0, 1].messages, link.relay.traffic[0, 1].duplicated) == (30, 0)


async def test_a_lost_http_message_resets_its_connection():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        link.fault("drop", 1, 0, amount=100)
        writer.write(HTTP_REQUEST)
        with pytest.raises(ConnectionResetError):
            await reader.read()
        writer.close()
        assert link.relay.traffic[1, 0].dropped == 1
        await eventually(lambda: not link.relay.streams)


async def test_a_narrow_link_delays_bytes_in_proportion_and_their_end():
    async with Link() as link, link.node():
        _, writer = await link.call()
        link.fault("rate", 0, 1, amount=8)
        data = bytes(range(256)) * 2000
        started = steady_ticks()
        writer.write(data)
        writer.write_eof()
        await eventually(lambda: link.ends == 1)
        assert link.heard == data
        assert steady_ticks() - started >= 500_000, "512 KB at 1 MB/s"
        writer.close()


@pytest.mark.parametrize("ending", ["write_eof", "close", "reset"])
@pytest.mark.parametrize("is_caller", [True, False], ids=["caller", "callee"])
async def test_a_delay_applies_to_the_end_of_a_connection(is_caller, ending):
    async with Link() as link, link.node():
        reader, writer = await link.call()
        await eventually(lambda: link.writers)
        link.fault("delay", *((0, 1) if is_caller else (1, 0)), amount=300)
        ender = writer if is_caller else link.writers[0]
        started = steady_ticks()
        if ending == "reset":
            sockets.reset_on_close(ender.get_extra_info("socket"))
            ender.transport.abort()
        else:
            getattr(ender, ending)()
        if is_caller:
            await eventually(lambda: link.ends == 1)
        else:
            assert await reader.read() == b""
        assert steady_ticks() - started >= 300_000
        writer.close()
        await eventually(lambda: not link.relay.streams)


async def forth(link):
    """A connection, and its stream from node 0 to node 1."""
    _, writer = await link.call()
    await eventually(lambda: link.relay.streams)
    return writer, next(stream for stream in link.relay.streams if stream._route == (0, 1))


@pytest.mark.parametrize(("waiting", "reads"), [(500_000, True), (700_000, False)])
async def test_a_narrow_link_with_a_delay_reads_on_before_it_runs_dry(waiting, reads):
    """It carries 500 KB before what it reads now is due."""

    async with Link() as link, link.node():
        writer, stream = await forth(link)
        link.fault("rate", 0, 1, amount=8)
        link.fault("delay", 0, 1, amount=500)
        stream._gate.write(bytes(waiting))
        stream.resume()
        assert stream.source.is_reading() == reads
        writer.close()


async def test_room_on_a_narrow_link_does_not_let_more_through_to_a_node_that_reads_nothing():
    async with Link() as link, link.node():
        writer, stream = await forth(link)
        await eventually(lambda: link.writers)
        link.writers[0].transport.pause_reading()
        stream.reverse.source.write(bytes(50_000_000))  # more than the kernel takes
        link.fault("rate", 0, 1, amount=8)
        stream.data_received(b"y")
        await eventually(lambda: not stream._gate.buffered_bytes())
        assert not stream.source.is_reading()
        link.hang_up()
        writer.close()


async def test_a_delay_keeps_the_order_of_bytes_that_are_no_messages():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        link.fault("delay", 0, 1, amount=30)
        link.fault("reorder", 0, 1, amount=100)
        data = [bytes([0, number]) for number in range(100)]
        started = steady_ticks()
        for chunk in data:
            writer.write(chunk)
            await asyncio.sleep(0)
        assert await reader.readexactly(200) == b"".join(data)
        assert steady_ticks() - started >= 30_000
        writer.close()


async def test_the_death_of_a_node_ends_its_connections():
    async with Link() as link, link.node():
        _, writer = await link.call()
        writer.write(b"last words\n")
        await writer.drain()
        await eventually(lambda: link.heard == b"last words\n")
        writer.transport.abort()
        await eventually(lambda: not link.relay.streams)
        assert link.ends == 1


async def test_a_caller_that_speaks_and_ends_at_once_is_heard():
    async with Link() as link, link.node():
        (await link.call())[1].close()
        for number in range(50):
            with socket.create_connection((link.begin.host, link.begin.port)) as caller:
                caller.sendall(b"%d\n" % number)
        await eventually(lambda: sorted(link.heard.split()) == sorted(b"%d" % number for number in range(50)))


async def test_a_node_that_hung_up_before_delayed_data_arrives_does_not_end_the_links():
    async with Link() as link:
        errors: list[dict[str, Any]] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        async with link.node():
            _, writer = await link.call()
            writer.write(b"1\n")
            await eventually(lambda: link.heard == b"1\n")
            link.fault("cut", 1, 0)  # so the caller does not see that the node hangs up
            link.fault("delay", 0, 1, amount=50)
            link.hang_up()
            writer.write(b"2\n")
            writer.write_eof()
            await eventually(lambda: bool(errors) or len(link.relay.streams) < 2)
            assert errors == [], "any of these ends the process"
            link.heal()
            await eventually(lambda: not link.relay.streams)
            writer.close()


@pytest.mark.parametrize("iterations", range(4))
async def test_a_call_at_the_moment_when_its_link_closes_does_not_end_the_relay(iterations):
    uncaught = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: uncaught.append(context))
    async with Link() as link:
        async with link.node():
            await link.relay.wait_for_open_links()
        closing = asyncio.create_task(link.relay.wait_for_open_links())
        for _ in range(iterations):  # of the event loop
            await asyncio.sleep(0)
        refuses(link.begin)
        assert await closing == []
    assert uncaught == []
