"""What honest clients notice of a flood of cheap requests: `python -m benchmarks floods`.

One client for each node appends in a closed loop, without a flood and with it in turn, several times over, so that whatever
else the machine does meets both. The flood comes from one process with 64 connections that send as fast as the nodes take it.
It has the lowest priority: what is measured is the work of the nodes, not the attacker's share of the same processors.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import selectors
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from benchmarks.procs import BenchmarkError, child_environment, python
from benchmarks.store import Result, say
from benchmarks.systems.base import Mode, Span
from benchmarks.systems.votesync import formed
from node_runtime.load.histogram import Histogram

NODES = 3
CONNECTIONS = 64
_PIECE = 500  # requests that are made at once
_SETTLE_S = 0.2
_TEXT = "x" * 16

Pieces = Iterator[bytes]


def _append(session: str, seq: int, text: str = _TEXT) -> str:
    return f'{{"op":"append","session":"{session}","seq":{seq},"time":1,"message":"{text}"}}\n'


def _over_and_over(lines: Sequence[str]) -> Pieces:
    return itertools.repeat("".join(lines).encode())


def _counted(line: Callable[[int], str], first: int = 1) -> Pieces:
    """Line `first`, `first` + 1, …"""
    for start in itertools.count(first, _PIECE):
        yield "".join(map(line, range(start, start + _PIECE))).encode()


def _repeated(session: str, other: str) -> Pieces:
    """Messages that are taken, and then the same numbers for ever, with this text."""
    yield "".join(_append(session, seq) for seq in range(1, _PIECE + 1)).encode()
    yield from _over_and_over([_append(session, seq, other) for seq in range(1, _PIECE + 1)])


def _batch(session: str, seq: int) -> str:
    return f'{{"op":"append","session":"{session}","seq":{seq},"messages":[[1,"{_TEXT}"]]}}\n'


def _drip() -> Pieces:
    yield b'{"op":"status","x":"'
    yield from itertools.repeat(b"x")


FLOODS: Mapping[str, Callable[[str], Pieces]] = {  # by name: what a connection with this session sends
    "status": lambda _: _over_and_over(['{"op":"status"}\n'] * _PIECE),
    "hello": lambda name: _counted(lambda number: f'{{"op":"hello","session":"{name}.{number}"}}\n'),
    "gaps": lambda name: _counted(lambda number: _append(name, 2 * number)),
    "repeated": lambda name: _repeated(name, _TEXT),
    "conflicts": lambda name: _repeated(name, "other"),
    "tiny batches": lambda name: _counted(lambda number: _batch(name, number)),
    "wrong requests": lambda _: _over_and_over(['{"op":"dance"}\n'] * _PIECE),
    "empty lines": lambda _: _over_and_over(["\n"] * 16_384),
    "garbage": lambda _: _over_and_over(["garbage\n"]),
    "connects": lambda _: iter(()),
    "half lines": lambda _: _drip(),
}
MIXTURE = "all of these"


class Flooder:
    """One connection of the attacker; it comes back as often as it is turned away."""

    def __init__(self, port: int, pieces: Callable[[str], Pieces], selector: selectors.BaseSelector) -> None:
        self._port = port
        self._make = pieces
        self._selector = selector
        self.connect()

    def connect(self) -> None:
        """Begin anew, in a new session."""
        self._pieces = self._make(f"flood-{random.getrandbits(48):x}")
        self._out = b""
        self._socket = socket.socket()
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # what is unread ends with it
        self._socket.connect_ex(("127.0.0.1", self._port))
        self._selector.register(self._socket, selectors.EVENT_READ | selectors.EVENT_WRITE, self)

    def close(self) -> None:
        """End it at once."""
        self._selector.unregister(self._socket)
        self._socket.close()

    def attend(self, events: int) -> None:
        """Send what the socket takes, and throw away what has come."""
        try:
            if events & selectors.EVENT_READ and not self._socket.recv(1 << 20):
                raise ConnectionResetError
            if events & selectors.EVENT_WRITE:
                self._out = self._out or next(self._pieces)
                self._out = self._out[self._socket.send(self._out) :]
        except BlockingIOError:
            pass
        except (OSError, StopIteration):
            self.close()
            self.connect()


def attack(name: str, ports: Sequence[int]) -> None:
    """Flood these ports from one line on stdin to the next, until stdin ends."""
    os.nice(19)
    makers = list(FLOODS.values()) if name == MIXTURE else [FLOODS[name]]
    with selectors.DefaultSelector() as selector:
        selector.register(sys.stdin, selectors.EVENT_READ)
        while os.read(sys.stdin.fileno(), 1):
            flooders = [
                Flooder(ports[number % len(ports)], makers[number // len(ports) % len(makers)], selector)
                for number in range(CONNECTIONS)
            ]
            while sys.stdin.fileno() not in (ready := {key.fd: (key, events) for key, events in selector.select()}):
                for key, events in ready.values():
                    key.data.attend(events)
            os.read(sys.stdin.fileno(), 1)
            for flooder in flooders:
                flooder.close()


class Attacker:
    """A process that floods these ports while it is told to."""

    def __init__(self, name: str, ports: Sequence[int]) -> None:
        command = python("-m", "benchmarks.floods", name, *map(str, ports))
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, env=child_environment(), bufsize=0)

    @contextlib.contextmanager
    def at_work(self) -> Iterator[None]:
        """The flood, with a moment for it to begin and to end."""
        self._turn()
        yield
        self._turn()

    def close(self) -> None:
        """End the process."""
        self._process.kill()
        self._process.communicate()

    def _turn(self) -> None:
        assert self._process.stdin is not None
        try:
            self._process.stdin.write(b"\n")
        except OSError:
            raise BenchmarkError("the attacker has ended") from None
        time.sleep(_SETTLE_S)


def floods(directory: Path, seconds: float, repetitions: int, only: Sequence[str] = ()) -> Result:
    """Each flood, or those of `only`, at one node and at all."""
    facts = []
    for name in only or [*FLOODS, MIXTURE]:
        facts.append({"flood": name, "at": [_measure(directory, name, count, seconds, repetitions) for count in (1, NODES)]})
        say(str(facts[-1]))
    return {"facts": facts}


def _measure(directory: Path, name: str, flooded_nodes: int, seconds: float, repetitions: int) -> dict[str, Any]:
    """One honest client for each node, without the flood and with it in turn.

    Raises: BenchmarkError.
    """
    calm, flooded = Histogram(), Histogram()
    honest = Mode("closed", NODES, 1), Span(seconds, _SETTLE_S, len(_TEXT))
    with (
        formed(directory, NODES, "turns") as cluster,
        contextlib.closing(Attacker(name, cluster.ports[:flooded_nodes])) as attacker,
    ):
        for _ in range(repetitions):
            calm.merge(cluster.load(*honest)["histogram"])
            with attacker.at_work():
                flooded.merge(cluster.load(*honest)["histogram"])
        cluster.group.check()
    return {"kept": round(flooded.total / calm.total, 3), "p99_us": [calm.quantile(0.99), flooded.quantile(0.99)]}


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit("This is the flooding process of `python -m benchmarks floods`; run that.")
    attack(sys.argv[1], [int(port) for port in sys.argv[2:]])
