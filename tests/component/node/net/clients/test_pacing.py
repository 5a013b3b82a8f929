"""In which order connections are served that have more to say than a node takes at once."""

import asyncio
import socket

from node_runtime.clock import cpu_ticks
from node_runtime.net.clients.pacing import SLICE, Pacer
from node_runtime.net.listener import AcceptPacing, Listener
from tests.support.waiting import eventually


async def test_invariant_61_limited_connections_share_a_slice():
    """Clients that all connect again at once may be limited; each has a single request, and must not wait for a slice alone."""
    served: list[int] = []

    class Waiting:
        def process_requests(self, limit=SLICE):
            served.append(limit)
            return 1

        def is_waiting(self):
            return False

    pacer = Pacer(lambda: 0, lambda: False)
    for _ in range(20):
        pacer.enqueue(Waiting(), is_limited=True)
    while not served:
        await asyncio.sleep(0)
    assert served == 16 * [1]
    await eventually(lambda: len(served) == 20)
    assert served[16:] == 4 * [4]
    pacer.close()


async def test_invariant_61_who_asks_one_thing_after_the_other_hardly_waits():
    """Polling `status`, for example: a slice of one request is not paid for like a full one."""
    pauses: list[float] = []
    loop = asyncio.get_running_loop()
    pacer = Pacer(lambda: 0, lambda: False)

    class Polling:
        def process_requests(self, limit=SLICE):
            loop.call_soon(lambda: pauses.append(pacer._limited_from - loop.time()))
            return 1

        def is_waiting(self):
            return False

    for count in range(1, 21):
        pacer.enqueue(Polling(), is_limited=True)
        await eventually(lambda count=count: len(pauses) == count)
    pacer.close()
    assert min(pauses) < 0.002


async def test_invariant_61_a_slow_machine_takes_less_of_a_backlog_while_others_append():
    class Costly:
        def process_requests(self, limit=SLICE):
            until = cpu_ticks() + 1000
            while cpu_ticks() < until:
                continue
            self.ended = asyncio.get_running_loop().time()
            return 0

    pacer, client = Pacer(lambda: SLICE, lambda: True), Costly()
    pacer.enqueue(client, is_limited=False)
    pacer.resume()
    assert pacer._backlog_timer.when() - client.ended >= 0.039
    pacer.close()


async def test_invariant_61_connections_that_are_gone_are_taken_at_4000_a_second_at_most():
    loop = asyncio.get_running_loop()
    reached = loop.create_future()

    class Last(asyncio.Protocol):
        def connection_made(self, transport):
            reached.set_result(loop.time())
            transport.close()

    listener = await Listener.bind("127.0.0.1", 0, Last, AcceptPacing(lambda: False))
    address = "127.0.0.1", listener.addresses[0].port
    for _ in range(112):
        socket.create_connection(address).close()
    with socket.create_connection(address):
        began = loop.time()
        assert await reached - began >= 112 / 4000 * 0.9
    listener.close()
