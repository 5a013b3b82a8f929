"""What the links do to a stream whose messages they do not know, or with `transport`: only what can happen to TCP."""

import asyncio
import pickle
import socket

import pytest

from tests.support.relay_link import HTTP_REQUEST, Link
from tests.support.waiting import eventually

# A message, and whether the fault has to say `transport` to leave its lines alone.
each_style = pytest.mark.parametrize(
    ("message", "is_transport"),
    [
        pytest.param(b'{"kind": "ask"}\n', True, id="lines"),
        pytest.param(pickle.dumps({"kind": "ask"}), False, id="pickles"),
        pytest.param(b'MSG 15\n{"kind": "ask"}', False, id="length"),
        pytest.param(HTTP_REQUEST, False, id="http"),
    ],
)


@each_style
async def test_loss_is_a_reset_that_takes_the_bytes_in_flight(message, is_transport):
    async with Link() as link, link.node():
        reader, writer = await link.call()
        writer.write(message)
        assert await reader.readexactly(len(message)) == message
        link.fault("delay", 0, 1, amount=60_000)
        writer.write(message)
        await eventually(lambda: link.relay.traffic[0, 1].delayed)
        link.fault("drop", 0, 1, amount=100, transport=is_transport)
        writer.write(message)
        with pytest.raises(ConnectionResetError):
            await reader.read()
        writer.close()
        await eventually(lambda: link.writers[0].is_closing() and not link.relay.streams)
        assert link.heard == message
        traffic = link.relay.traffic[0, 1]
        assert (traffic.resets, traffic.dropped, traffic.line_faults) == (1, 1, 0)


@each_style
async def test_nothing_is_repeated_or_reordered_inside_a_connection(message, is_transport):
    sent = [message.replace(b"ask", b"%03d" % number) for number in range(50)]
    async with Link() as link, link.node():
        link.fault("dup", 0, 1, amount=100, transport=is_transport)
        link.fault("reorder", 0, 1, amount=100, transport=is_transport)
        _, writer = await link.call()
        for data in sent:
            writer.write(data)
            await asyncio.sleep(0.002)
        writer.write_eof()
        await eventually(lambda: link.ends)
        writer.close()
        assert link.heard == b"".join(sent)
        traffic = link.relay.traffic[0, 1]
        assert traffic.delayed
        assert traffic.spared
        assert (traffic.duplicated, traffic.overtaking, traffic.line_faults) == (0, 0, 0)


@each_style
async def test_connections_overtake_each_other_even_at_a_node_that_takes_one_at_a_time(message, is_transport):
    sent = [message + b"n%d\n" % number for number in range(30)]
    heard = []
    loop = asyncio.get_running_loop()
    async with Link() as link:
        with socket.create_server(("127.0.0.1", link.peers[1].port), backlog=64) as listener:
            listener.setblocking(False)
            await link.relay.wait_for_open_links()
            link.fault("reorder", 0, 1, amount=50, transport=is_transport)
            for data in sent:
                with socket.create_connection((link.begin.host, link.begin.port)) as caller:
                    caller.sendall(data)
            for _ in sent:
                connection, _ = await loop.sock_accept(listener)
                with connection:
                    heard.append(await loop.sock_recv(connection, 999))
        assert heard != sent
        assert sorted(heard) == sorted(sent)
        assert link.relay.traffic[0, 1].overtaking
        assert not link.relay.traffic[0, 1].line_faults


async def test_the_body_of_a_message_whose_first_line_was_removed_does_not_arrive():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        link.fault("drop", 0, 1, amount=100)
        writer.write(b"MSG 2\n")
        await eventually(lambda: link.relay.traffic[0, 1].line_faults)
        link.heal()
        writer.write(b"hi")
        with pytest.raises(ConnectionResetError):
            await reader.read()
        writer.close()
        assert not link.heard


async def test_replies_are_not_repeated_because_the_requests_come_byte_by_byte():
    async with Link() as link, link.node():
        reader, writer = await link.call()
        link.fault("dup", 1, 0, amount=100)
        await eventually(lambda: link.writers)
        link.writers[0].transport.pause_reading()  # so it echoes nothing
        for count, byte in enumerate(b"LOCK 1\n", 1):
            writer.write(bytes([byte]))
            await eventually(lambda count=count: link.relay.traffic[0, 1].bytes == count)
        link.writers[0].write(b"DONE LOCK 1\n")
        link.writers[0].write_eof()
        assert await reader.read() == b"DONE LOCK 1\n"
        link.hang_up()
        writer.close()
