"""Event loops in one process whose time is virtual and whose connections are in memory, so that every run is the same.

Each loop stands for a process, and works as uvloop's does: one wait for whatever is due, then all of it in order, and what
that calls for without another wait. Nothing takes time but connections (`LATENCY`, and a little more for each loop, so that
no two messages arrive at once) and what a callback says that it took (`Loop.spend`).
"""

import asyncio
import heapq
import math
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, cast

LATENCY = 50  # microseconds
APART = 7


class Server:
    """What `create_server` returns: it has no sockets."""

    sockets = ()

    def __init__(self, close: Callable[[], object]) -> None:
        self.close = close

    async def wait_closed(self) -> None:
        """At once."""


class Loop:
    """One process: as much of a loop as the nodes ask for. `counts` holds the system calls that the process would make."""

    def __init__(self, world: World, number: int) -> None:
        self.now = 0
        self._me: Any = self  # for asyncio, to which it is a loop in all but its class
        self.latency = LATENCY + APART * number
        self.counts: Counter[str] = Counter()
        self._world = world
        self._numbers = 0
        self._ready: deque[asyncio.Handle] = deque()
        self._later: list[tuple[int, int, asyncio.Handle]] = []

    def due(self) -> float:
        """When it has something to do next."""
        if self._ready:
            return self.now
        return max(self.now, self._later[0][0]) if self._later else math.inf

    def turn(self) -> None:
        """Wait for what is due next, and do it."""
        self.now = int(self.due())
        self.counts["epoll"] += not self._ready
        while self._later and self._later[0][0] <= self.now:
            self._ready.append(heapq.heappop(self._later)[2])
        asyncio._set_running_loop(self._me)
        try:
            for _ in range(len(self._ready)):
                handle = self._ready.popleft()
                if not handle.cancelled():
                    handle._run()
        finally:
            asyncio._set_running_loop(None)

    def spend(self, ticks: int) -> None:
        """The callback that runs took so long."""
        self.now += ticks

    def at(self, tick: int, callback: Callable[..., object], *args: Any) -> None:
        """Call something at a tick."""
        self._push(tick, asyncio.Handle(callback, args, self._me))

    # --- what asyncio asks of a loop ---

    def time(self) -> float:
        return self.now / 1_000_000

    def get_debug(self) -> bool:
        return False

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Any = None) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self._me, context)
        self._ready.append(handle)
        return handle

    def call_later(self, delay: float, callback: Callable[..., object], *args: Any, context: Any = None) -> asyncio.TimerHandle:
        return self.call_at(self.time() + delay, callback, *args, context=context)

    def call_at(self, when: float, callback: Callable[..., object], *args: Any, context: Any = None) -> asyncio.TimerHandle:
        handle = asyncio.TimerHandle(when, callback, args, self._me, context)
        self._push(round(when * 1_000_000), handle)
        return handle

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        pass

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self._me)

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        return asyncio.Task(coro, loop=self._me, **options)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        """Not in a thread: it has no time of its own."""
        future = self.create_future()
        self.call_soon(lambda: future.set_result(func(*args)))
        return future

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        raise context.get("exception") or RuntimeError(context["message"])

    async def create_server(self, factory: Any, host: Any = None, port: Any = None, **_: Any) -> Any:
        self._world.servers[port] = (self, factory)
        return Server(lambda: self._world.servers.pop(port, None))

    def add_reader(self, *_: Any) -> None:
        """Nobody asks the nodes through their admin sockets."""

    remove_reader = add_reader

    async def create_connection(self, factory: Any, host: Any = None, port: Any = None, **_: Any) -> Any:
        if port not in self._world.servers:
            raise ConnectionRefusedError(f"nobody listens on port {port}")
        loop, accept = self._world.servers[port]
        here, there = Wire(self, factory()), Wire(loop, accept())
        here.other, there.other = there, here
        loop.at(self.now + self.latency, there.protocol.connection_made, there)
        here.protocol.connection_made(here)
        return here, here.protocol

    def _push(self, tick: int, handle: asyncio.Handle) -> None:
        self._numbers += 1
        heapq.heappush(self._later, (tick, self._numbers, handle))


class Wire(asyncio.Transport):
    """One end of a connection. The kernel takes everything at once."""

    other: Wire

    def __init__(self, loop: Loop, protocol: asyncio.BaseProtocol) -> None:
        super().__init__()
        self.protocol: Any = protocol
        self._loop = loop
        self._arriving: deque[tuple[int, bytes]] = deque()
        self._is_closed = False

    def write(self, data: Any) -> None:
        self._loop.counts["send"] += 1
        due = self._loop.now + self._loop.latency
        self.other._arriving.append((due, bytes(data)))
        self.other._loop.at(due, self.other._read)

    def _read(self) -> None:
        """One call reads all that has arrived."""
        data = b""
        while self._arriving and self._arriving[0][0] <= self._loop.now:
            data += self._arriving.popleft()[1]
        if not data or self._is_closed:
            return
        self._loop.counts["receive"] += 1
        if isinstance(self.protocol, asyncio.BufferedProtocol):
            cast("memoryview", self.protocol.get_buffer(-1))[: len(data)] = data
            self.protocol.buffer_updated(len(data))
        else:
            self.protocol.data_received(data)

    def close(self) -> None:
        for end in (self, self.other):
            if not end._is_closed:
                end._is_closed = True
                end._loop.at(self._loop.now + self._loop.latency, end.protocol.connection_lost, None)

    abort = close

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self if name == "socket" else default

    def setsockopt(self, *_: Any) -> None:
        """A socket's options make no difference here."""

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def get_write_buffer_size(self) -> int:
        return 0


class World:
    """The loops that can reach each other, and who listens on which port."""

    def __init__(self, count: int) -> None:
        self.servers: dict[int, tuple[Loop, Callable[[], asyncio.BaseProtocol]]] = {}
        self.loops = [Loop(self, number) for number in range(count)]
        self.running = self.loops[0]

    def run(self, started: Sequence[tuple[Loop, Coroutine[Any, Any, object]]]) -> None:
        """Start these, each on its loop, and let time pass until all have ended."""
        now = max(loop.now for loop in self.loops)
        for loop in self.loops:
            loop.now = now
        tasks = [loop.create_task(coroutine) for loop, coroutine in started]
        self.run_until(lambda: all(task.done() for task in tasks))
        for task in tasks:
            task.result()

    def run_until(self, done: Callable[[], bool]) -> None:
        """Let time pass."""
        while not done():
            self.running = min(self.loops, key=Loop.due)
            self.running.turn()
