"""The client against three real nodes: acknowledged messages are in the file exactly once, even when nodes are killed."""

import asyncio
import signal

from node_runtime.load.batch import run_batch
from node_runtime.net import admin_client
from node_runtime.protocol.blocks import SEPARATOR, native_body
from node_runtime.protocol.config import LoadConfig
from tests.support.nodes import Nodes
from tests.support.session_client import SessionClient


def read_blocks(cluster: Nodes) -> list[bytes]:
    """Return the complete blocks of the file."""
    data = (cluster.shared / "output.txt").read_bytes().replace(SEPARATOR, b"")
    lines = data.split(b"\n")
    return [b"\n".join(pair) + b"\n" for pair in zip(lines[:-1:2], lines[1::2], strict=True)]


async def test_promises_1_and_2_acknowledged_messages_are_written_once_while_nodes_are_killed(tmp_path):
    with Nodes(tmp_path, 3) as cluster:
        cluster.start_all()
        async with SessionClient(cluster.addresses, "c1", in_flight=8) as client:
            acks = client.acks
            for number in range(1, 901):
                await client.post(f"m{number}", number)
                if number in (300, 600):
                    victim = acks[-1].node
                    cluster.end(victim, signal.SIGKILL)
                    cluster.start(victim)
            await client.drain()
        blocks = read_blocks(cluster)
        data = (cluster.shared / "output.txt").read_bytes()
    assert [ack.seq for ack in acks] == list(range(1, 901))
    assert len({ack.node for ack in acks}) > 1, "it went on through another node"
    bodies = [block.decode().splitlines()[1] for block in blocks]
    assert bodies == [f"Mensagem: {native_body('c1', number, f'm{number}')}" for number in range(1, 901)]
    placed = [ack for ack in acks if ack.offset is not None]
    assert len(placed) > 50, "a batch is acknowledged with the offset of its last message"
    for ack in placed:
        assert ack.offset is not None
        line = data[ack.offset :].split(b"\n", 2)[1].decode()
        assert line.endswith(f"m{ack.seq}"), "the ack has the offset of the message"


async def test_five_clients_and_the_assignments_client_at_the_same_time(tmp_path):
    with Nodes(tmp_path, 3) as cluster:
        cluster.start_all()
        nodes = [*enumerate(cluster.addresses)]
        configs = [
            LoadConfig(
                id=number,
                nodes=(*nodes[number % 3 :], *nodes[: number % 3]),
                session=str(number),
                shared_dir=str(cluster.shared),
                messages=100,
                in_flight=1 + 9 * (number % 2),
            )
            for number in range(5)
        ]
        batches = asyncio.gather(*(run_batch(config, asyncio.Event(), lambda _: None) for config in configs))
        reader, writer = await cluster.connect(0)
        answers: list[bytes] = []
        while answers.count(b"committed") < 10:
            number = answers.count(b"committed")
            writer.write(
                f"client/id{{9}}/timestamp{{{number}.5}}/message{{client 9 time: {number} - message: {number}}}".encode()
            )
            answers.append(await reader.read(1024))
            assert answers[-1] in (b"committed", b"sleep")
        writer.close()
        assert all(await batches)
        blocks = read_blocks(cluster)
    assert len(blocks) == 510
    for number in range(5):
        mine = [block for block in blocks if f"Mensagem: client {number} ".encode() in block]
        texts = [int(block.decode().rpartition("message: ")[2]) for block in mine]
        assert texts == list(range(1, 101)), "a session keeps its order"
        assert {block.split(b"\n")[0] for block in mine} == {f"Container {number % 3} ".encode()}, "through its own node"
    assert sum(b"client 9 time" in block for block in blocks) == 10


async def test_invariant_52_clients_leave_descriptors_for_healthchecks_and_peers(tmp_path):
    with Nodes(tmp_path, 1) as cluster:
        cluster.start(0, wrapper=["sh", "-c", 'ulimit -n 200; exec "$@"', "sh"])
        connections = [await cluster.connect(0) for _ in range(250)]
        while not admin_client.send_request(str(cluster.data(0)), {"op": "status"})["refused"]:
            await asyncio.sleep(0.01)
        assert cluster.code(0) is None
        for _, writer in connections:
            writer.close()
