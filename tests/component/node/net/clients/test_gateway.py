"""The client port with real sockets: limits, deadlines, back-pressure, half-closed clients, the assignment's own client."""

import asyncio
import contextlib
import itertools
import json
import socket
import struct
import threading
from collections.abc import Callable
from typing import Any

import pytest

from node_runtime.net.clients import buffers, gateway, pacing
from node_runtime.net.clients.connection import MAX_UNREAD, ClientConnection, ConnectionState
from node_runtime.net.clients.pacing import FIRST_SLICE, FREE_BURST, SLICE
from node_runtime.protocol.client_lines import MAX_LINE
from tests.support.gateway_node import FakeNode
from tests.support.peers import each_loop
from tests.support.waiting import LIMIT, eventually


async def connect(node: FakeNode) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    return await asyncio.open_connection(node.address.host, node.address.port)


def line(seq: int, text: str = "x", session: str = "c2") -> bytes:
    request = {"op": "append", "session": session, "seq": seq, "time": seq, "message": text}
    return json.dumps(request).encode() + b"\n"


async def replies(reader: asyncio.StreamReader, count: int) -> list[dict[str, Any]]:
    return [json.loads(await reader.readline()) for _ in range(count)]


async def test_a_conversation_as_in_the_documentation():
    async with FakeNode(node=1) as node:
        reader, writer = await connect(node)
        writer.write(b'{"op":"append","session":"c2","seq":1,"time":368186,"message":"3"}\n')
        assert await reader.readline() == b'{"ok":true,"session":"c2","seq":1,"round":1,"offset":0}\n'
        writer.write(b'{"op":"hello","session":"c2"}\n')
        assert await reader.readline() == b'{"ok":true,"session":"c2","last_seq":1,"node":1,"leader":null,"cluster":"test"}\n'
        writer.write(b'{"op":"status"}\n')
        assert json.loads(await reader.readline())["role"] == "leader"
        assert [m.block for m in node.file] == [b"Container 1 \nMensagem: client c2 time: 368186 - message: 3\n"]
        writer.close()


async def test_pipelined_requests_are_answered_after_a_half_close():
    async with FakeNode() as node:
        node.is_deciding = False
        reader, writer = await connect(node)
        writer.write(b"".join(line(seq) for seq in range(1, 101))[:-1])
        writer.write_eof()
        await eventually(lambda: len(node.queue) == 100)
        node.decide()
        assert [r["seq"] for r in await replies(reader, 100)] == list(range(1, 101))
        assert await reader.read() == b"", "the node closes the connection once everything is answered"
        await eventually(lambda: node.gateway.connections == 0)
        writer.close()


async def test_the_text_protocol_supports_a_half_close_too():
    async with FakeNode() as node:
        node.is_deciding = False
        reader, writer = await connect(node)
        writer.write(b"client/id{2}/timestamp{1}/message{a}client/id{2}/timestamp{2}/message{b}")
        writer.write_eof()
        await eventually(lambda: len(node.queue) == 1)
        node.decide()
        await eventually(lambda: len(node.queue) == 1)
        node.decide()
        assert await reader.read() == b"committedcommitted"
        writer.close()


async def test_the_first_bytes_may_arrive_one_by_one():
    async with FakeNode() as node:
        for data, answer in ((b"client/id{2}/timestamp{1}/message{a}", b"comm"), (line(1), b'{"ok')):
            reader, writer = await connect(node)
            for byte in data:
                writer.write(bytes([byte]))
                await writer.drain()
                await asyncio.sleep(0)
            assert await reader.readexactly(4) == answer
            writer.close()


@pytest.mark.parametrize("data", [b"hello\n", b"x" * (4 * MAX_LINE), b"[" * 60_000 + b"\n", b"\x16\x03\x01\n"])
async def test_invariant_52_garbage_gets_one_error_line_then_the_connection_closes(data):
    async with FakeNode() as node:
        reader, writer = await connect(node)
        writer.write(data)
        answer = await reader.read()
        assert answer.count(b"\n") == 1
        assert json.loads(answer)["ok"] is False
        assert len(node.refused) == 1
        writer.close()
        await eventually(lambda: node.gateway.connections == 0)


@pytest.mark.parametrize("data", [b'{"op":', b"clie", b"client/id{2}/timest"])
async def test_invariant_52_an_incomplete_line_has_a_deadline_but_an_idle_connection_has_none(data):
    async with FakeNode(half_line_s=0.3) as node:
        idle_reader, idle = await connect(node)
        reader, writer = await connect(node)
        writer.write(data)
        assert b"the request was incomplete" in await reader.read()
        assert node.refused == ["half_line"]
        idle.write(line(1))
        assert (await replies(idle_reader, 1))[0]["ok"]
        for one in (idle, writer):
            one.close()


async def test_invariant_52_single_bytes_do_not_extend_the_deadline():
    async with FakeNode(half_line_s=0.3) as node:
        reader, writer = await connect(node)
        ended = asyncio.ensure_future(reader.read())
        while not ended.done():
            writer.write(b" ")
            await asyncio.sleep(0.02)
        assert b"the request was incomplete" in ended.result()
        writer.close()


async def test_invariant_52_the_connection_that_has_been_silent_the_longest_makes_room(monkeypatch):
    """A program that opens connections and never closes them locks nobody out."""
    monkeypatch.setattr(gateway, "MAX_CONNECTIONS", 3)
    async with FakeNode() as node:
        node.is_deciding = False
        waiting, leaked, new = [await connect(node) for _ in range(3)]
        waiting[1].write(line(1))
        await eventually(lambda: len(node.queue) == 1 and node.gateway.connections == 3)
        others = [await connect(node) for _ in range(2)]
        for reader, _ in (leaked, new):
            assert json.loads(await reader.read())["code"] == "idle"
        for number, (_, writer) in enumerate(others):
            writer.write(line(1, session=f"other{number}"))
        await eventually(lambda: len(node.queue) == 3)
        reader, last = await connect(node)
        assert json.loads(await reader.read())["code"] == "too_many", "all wait for an answer"
        node.decide()
        for reader, _ in (waiting, *others):
            assert (await replies(reader, 1))[0]["ok"]
        for writer in (last, *(one for _, one in (waiting, leaked, new, *others))):
            writer.close()


async def test_invariant_52_half_lines_together_have_a_budget(monkeypatch):
    monkeypatch.setattr(buffers, "REQUEST_BUFFERS", 200_000)
    async with FakeNode() as node:
        text = "x" * 16_000
        pairs = ",".join(f'[1,"{text}"]' for _ in range(4))
        clients = [await connect(node) for _ in range(30)]
        for number, (_, writer) in enumerate(clients):
            whole = f'{{"op":"append","session":"s{number}","seq":1,"messages":[{pairs}]}}\n'.encode()
            writer.write(whole[:-1])
        memory = node.gateway.inboxes
        await eventually(lambda: memory.is_over_budget and len(memory.waiting) > 10)
        assert memory.total_bytes < 200_000 + 64 * 1024 + 30 * 4096
        reader, writer = await connect(node)
        writer.write(line(1))
        assert (await replies(reader, 1))[0]["ok"], "small requests are none of it"
        for _, other in clients:
            other.write(b"\n")
        for each, _ in clients:
            assert (await replies(each, 1))[0]["seq"] == 4
        for other in (writer, *(one for _, one in clients)):
            other.close()


async def test_invariant_52_a_client_whose_request_the_node_did_not_read_is_not_blamed(monkeypatch):
    monkeypatch.setattr(buffers, "REQUEST_BUFFERS", 0)
    monkeypatch.setattr(gateway, "_OVER_BUDGET_LINE_TIMEOUT_S", LIMIT)
    async with FakeNode() as node:
        (_, stalled), (reader, writer) = await connect(node), await connect(node)
        stalled.write(b'{"op":')
        await eventually(lambda: node.gateway.inboxes.total_bytes)
        writer.write(line(1, "x" * 16_000))
        await eventually(lambda: node.gateway.inboxes.waiting)
        node.gateway.set_deadline(*node.gateway.inboxes.waiting, 0)
        assert json.loads(await reader.read())["code"] == "busy"
        for one in (stalled, writer):
            one.close()


async def test_invariant_52_requests_of_rate_limited_clients_count_towards_the_budget(monkeypatch):
    async with FakeNode() as node:
        held = []
        monkeypatch.setattr(ClientConnection, "_is_limited", lambda _: True)
        monkeypatch.setattr(node.gateway.pacer, "enqueue", lambda *_, **__: held.append(node.gateway.inboxes.total_bytes))
        _, writer = await connect(node)
        writer.write(line(1))
        await eventually(lambda: held)
        assert held == [len(line(1))]
        writer.close()


async def test_invariant_17_a_full_queue_stops_reading_without_loss():
    async with FakeNode(room=100) as node:
        node.is_deciding = False
        reader, writer = await connect(node)
        total = 20_000
        writer.write(b"".join(line(seq, "y" * 100) for seq in range(1, total + 1)))
        await eventually(lambda: len(node.queue) >= 100)
        status_reader, status = await connect(node)
        status.write(b'{"op":"status"}\n')
        assert (await replies(status_reader, 1))[0]["ok"], "questions are answered in the meantime"
        got: list[int] = []
        while len(got) < total:
            waiting = len(node.queue)
            node.decide()
            got += [r["seq"] for r in await replies(reader, waiting)]
            await asyncio.sleep(0)
        assert got == list(range(1, total + 1))
        assert node.most_queued < 100 + 4 * SLICE, "bounded by its part of the room and a few slices"
        assert len(node.file) == total
        for one in (writer, status):
            one.close()


@contextlib.asynccontextmanager
async def never_reading(node):
    """The node's end of a client that has sent so much that it is not read any more, or was cut off."""
    with socket.socket() as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        sock.connect((node.address.host, node.address.port))
        sock.setblocking(False)
        await eventually(lambda: node.gateway.connections == 1)
        (connection,) = node.gateway._connections
        connection._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)

        async def flood():
            for start in itertools.count(1, 1000):
                await asyncio.get_running_loop().sock_sendall(sock, b"".join(map(line, range(start, start + 1000))))
                await asyncio.sleep(0.001)

        flooding = asyncio.ensure_future(flood())
        await eventually(lambda: connection.state is ConnectionState.WRITE_BLOCKED or flooding.done())
        flooding.cancel()
        await asyncio.gather(flooding, return_exceptions=True)
        yield connection
    await eventually(lambda: node.gateway.connections == 0)


async def test_invariant_52_a_client_that_never_reads_is_not_read_either():
    async with FakeNode() as node, never_reading(node) as connection:
        assert 0 < connection.unsent_bytes() < MAX_UNREAD


async def test_invariant_52_clients_together_may_leave_only_so_much_unread(monkeypatch):
    monkeypatch.setattr(gateway, "REPLIES", 100_000)
    async with FakeNode() as node, never_reading(node):
        period = node.gateway.period
        await eventually(lambda: node.gateway.period > period)
        assert node.refused == ["slow_reader"]


async def test_a_client_that_vanishes_leaves_nothing_behind():
    async with FakeNode() as node:
        node.is_deciding = False
        _, writer = await connect(node)
        writer.write(line(1) + line(2) + b'{"op"')
        await eventually(lambda: len(node.queue) == 2)
        writer.transport.abort()
        await eventually(lambda: node.gateway.connections == 0)
        node.decide()
        assert len(node.file) == 2, "accepted messages are decided anyway"


@each_loop
async def test_invariant_52_a_client_that_hangs_up_before_it_is_refused_does_not_end_the_node():
    errors: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    async with FakeNode() as node:
        with socket.create_connection((node.address.host, node.address.port)) as client:
            client.sendall(b"\n" * 20 + b"garbage\n")  # so many requests that it has hung up when the last one is read
        await eventually(lambda: errors or (node.refused and not node.gateway.connections))
        assert errors == [], "in a real node, any of these ends the process (invariant 54)"
        assert node.refused == ["garbage"]


async def test_close_flushes_pending_replies():
    node = FakeNode()
    await node.gateway.start()
    reader, writer = await connect(node)
    writer.write(line(1))
    await eventually(lambda: node.file)
    await node.gateway.close()
    assert json.loads(await reader.read())["seq"] == 1
    writer.close()


async def test_clients_that_are_turned_away_are_let_in_again_later():
    async with FakeNode() as node:
        reader, writer = await connect(node)
        writer.write(line(1))
        await replies(reader, 1)
        node.gateway.reject_clients(True)
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
        writer.close()
        other, writer = await connect(node)
        with contextlib.suppress(ConnectionResetError):
            assert await other.read() == b""
        writer.close()
        node.gateway.reject_clients(False)
        reader, writer = await connect(node)
        writer.write(line(2))
        assert (await replies(reader, 1))[0]["ok"]
        writer.close()


async def test_a_port_in_use_raises_an_oserror():
    async with FakeNode() as node:
        other = FakeNode(port=node.address.port)
        with pytest.raises(OSError, match="address already in use"):
            await other.gateway.start()


async def most_in_a_turn(count: Callable[[], int], done: Callable[[], bool]) -> int:
    """By how much `count` has grown at most between two turns of the event loop."""
    most, before = 0, count()
    while not done():
        await asyncio.sleep(0)
        most, before = max(most, count() - before), count()
    return most


async def test_invariant_61_appends_are_answered_before_a_flood_of_questions_is_worked_off(monkeypatch):
    # On a busy machine, the first client must still count as appending, and must still be faster than the pauses.
    monkeypatch.setattr(gateway, "_PERIOD_S", LIMIT)
    monkeypatch.setattr(pacing, "_MIN_SHARED_PAUSE_S", 0.5)
    monkeypatch.setattr(pacing, "_MAX_SHARED_PAUSE_S", 0.5)
    async with FakeNode() as node:
        reader, writer = await connect(node)
        flood = [await connect(node) for _ in range(16)]
        await eventually(lambda: node.gateway.connections == 17)
        for _, flooder in flood:
            flooder.write(b'{"op":"status"}\n' * 2000)  # the kernel takes it at once

        async def append():
            for seq in range(1, 101):
                writer.write(line(seq))
                assert (await replies(reader, 1))[0]["ok"]

        appending = asyncio.ensure_future(append())
        assert await most_in_a_turn(lambda: node.questions, appending.done) <= 16 * SLICE
        appending.result()
        assert node.questions < 16 * 2000 / 2
        for one in (writer, *(flooder for _, flooder in flood)):
            one.close()


async def test_invariant_61_whoever_asks_too_much_is_answered_later_but_answered():
    async with FakeNode() as node:
        reader, writer = await connect(node)
        writer.write(b'{"op":"status"}\n' * 300 + line(1))
        answering = asyncio.ensure_future(replies(reader, 301))
        assert await most_in_a_turn(lambda: node.questions, answering.done) <= FREE_BURST + FIRST_SLICE
        answers = answering.result()
        assert [answer.get("seq") for answer in answers] == [None] * 300 + [1]
        writer.close()


async def test_invariant_61_appends_are_answered_before_a_flood_of_appends_is_worked_off(monkeypatch):
    # On a busy machine, the first client must still count as appending, and must still be faster than the pauses.
    monkeypatch.setattr(gateway, "_PERIOD_S", LIMIT)
    monkeypatch.setattr(pacing, "_MIN_SHARED_PAUSE_S", 0.5)
    monkeypatch.setattr(pacing, "_MAX_SHARED_PAUSE_S", 0.5)
    async with FakeNode() as node:
        reader, writer = await connect(node)
        writer.write(line(1))
        assert (await replies(reader, 1))[0]["ok"]
        flood = [await connect(node) for _ in range(4)]
        for number, (_, flooder) in enumerate(flood):
            flooder.write(b"".join(line(seq, session=f"flood{number}") for seq in range(1, 2001)))
        for seq in range(2, 52):
            writer.write(line(seq))
            assert (await replies(reader, 1))[0]["ok"]
        assert len(node.file) < 4000
        monkeypatch.undo()
        await eventually(lambda: len(node.file) == 8051)
        for one in (writer, *(flooder for _, flooder in flood)):
            one.close()


@each_loop
async def test_invariant_61_connections_are_accepted_a_few_at_a_time():
    async with FakeNode() as node:
        clients = [socket.create_connection((node.address.host, node.address.port)) for _ in range(100)]
        assert node.gateway.connections == 0
        gateway_ = node.gateway
        assert await most_in_a_turn(lambda: gateway_.connections, lambda: gateway_.connections == 100) <= 10
        for client in clients:
            client.close()


async def test_invariant_61_one_connection_a_message_is_no_flood():
    async with FakeNode() as node:
        for number in range(100):
            reader, writer = await connect(node)
            writer.write(line(1, session=f"s{number}"))
            assert (await replies(reader, 1))[0]["ok"]
            writer.close()
            await eventually(lambda: node.gateway.connections == 0)
        assert node.gateway._useless == 0
        assert not node.gateway.has_churn()


@each_loop
async def test_invariant_61_connections_that_hung_up_in_the_queue_count_for_nothing():
    """Clients that come and go quickly make a node careful with new ones; these it has never had."""
    async with FakeNode() as node:
        address = node.address.host, node.address.port
        for number in range(100):
            with socket.create_connection(address) as client:
                if number % 2:  # end with a reset, as what crashes does
                    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        reader, writer = await asyncio.open_connection(*address)
        writer.write(b'{"op":"status"}\n')
        assert json.loads(await reader.readline())["ok"]
        assert not node.gateway.has_churn()
        writer.close()


async def test_invariant_61_who_comes_back_with_many_others_is_limited_until_its_first_message_only(
    monkeypatch,
):
    """After a node's restart, all of its clients connect at once."""
    async with FakeNode() as node:
        limited: list[bool] = []
        enqueue = node.gateway.pacer.enqueue

        def noted(client, *, is_limited):
            limited.append(is_limited)
            enqueue(client, is_limited=is_limited)

        monkeypatch.setattr(node.gateway.pacer, "enqueue", noted)
        writers = [(await connect(node))[1] for _ in range(20)]
        await eventually(lambda: node.gateway.connections == 20)
        for writer in writers:
            writer.close()
        await eventually(lambda: node.gateway.connections == 0)
        reader, writer = await connect(node)
        for seq in range(1, 10):
            writer.write(line(seq))
            assert json.loads(await reader.readline())["ok"]
        assert limited in ([True], []), "none where the machine took a second until here"
        writer.close()


def run_assignment_client(number: int, messages: int, address: tuple[str, int], asleep: threading.Event) -> list[str]:
    """Act as the assignment's client: send, recv(1024), next on `committed`, the same again on `sleep`, then nothing more."""
    answers: list[str] = []
    with socket.create_connection(address, timeout=LIMIT) as connection:
        done = 0
        while done < messages:
            time = 1000 * number + done
            text = f"client {number} time: {time} - message: {done}"
            connection.send(f"client/id{{{number}}}/timestamp{{{time}.5}}/message{{{text}}}".encode())
            answer = connection.recv(1024).decode()
            answers.append(answer)
            if answer == "committed":
                done += 1
            elif answer == "sleep":
                asleep.set()
                threading.Event().wait(0.01)
            else:
                return answers
        connection.send(b"")
    return answers


async def test_five_of_the_assignments_clients_at_once():
    async with FakeNode() as node:
        node.leader = False
        asleep = threading.Event()
        address = (node.address.host, node.address.port)
        clients = [asyncio.to_thread(run_assignment_client, number, 20, address, asleep) for number in range(5)]
        results = asyncio.gather(*clients)
        await eventually(asleep.is_set)
        node.leader = True
        for answers in await results:
            assert answers.count("committed") == 20
            assert set(answers) <= {"committed", "sleep"}
        bodies = [m.block.decode().splitlines()[1] for m in node.file]
        wanted = [f"Mensagem: client {c} time: {1000 * c + n} - message: {n}" for c in range(5) for n in range(20)]
        assert sorted(bodies) == sorted(wanted)
        assert len({m.session for m in node.file}) == 5
        await eventually(lambda: node.gateway.connections == 0)


async def test_late_calls_do_nothing_once_a_connection_has_dropped_its_transport():
    """Only `process_requests` leads to `start_read` and `limit_buffers`."""
    async with FakeNode() as node:
        node.is_deciding = False
        _, writer = await connect(node)
        writer.write(line(1) + b'{"op":"read"}')
        await eventually(lambda: node.queue)
        (connection,) = node.gateway._connections
        connection.abort()
        await eventually(lambda: connection.state is ConnectionState.CLOSED)
        node.decide()
        left_out = {"connection_made", "connection_lost", "get_buffer", "buffer_updated", "start_read", "limit_buffers"}
        for name in sorted(name for name in vars(ClientConnection).keys() - left_out if not name.startswith("_")):
            arguments = ["text"] if name in {"reply", "send", "refuse", "on_tls_failure"} else []
            getattr(connection, name)(*arguments)
            assert connection.state is ConnectionState.CLOSED
        assert not node.gateway.readers.streams
        writer.close()
