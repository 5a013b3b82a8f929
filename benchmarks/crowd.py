"""A thousand clients with one message each, beside five with many: `python -m benchmarks crowd`.

The same thousand also load servers that acknowledge every request at once, without a vote, a journal or a file. That is the
price of the sockets and the event loop alone.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path

from benchmarks.procs import answers, python
from benchmarks.ratios import WRITERS
from benchmarks.store import Result, fact
from benchmarks.systems.base import MEMBERS, PIPELINED, Mode, Span
from benchmarks.systems.votesync import BareCluster, formed, prepared
from node_runtime.daemon import loop_factory

CROWD = Mode("crowd", 1000, 1)


def crowd(directory: Path, span: Span, repetitions: int) -> Result:
    """Shares are those of measurements that follow each other at once, since the speed of a machine drifts."""
    facts = []
    for writer in WRITERS:
        few, many, floor = [], [], []
        for _ in range(repetitions):
            with formed(directory, MEMBERS, writer) as cluster, _acknowledgers(directory) as servers:
                few.append(cluster.measure(PIPELINED, span)["rate"])
                many.append(cluster.measure(CROWD, span)["rate"])
                floor.append(servers.measure(CROWD, span)["rate"])
        shares = [[rate / pipelined for rate, pipelined in zip(rates, few, strict=True)] for rates in (many, floor)]
        facts += [
            fact(f"`{writer}`, 5 × 256", "/s", few),
            fact(f"`{writer}`, 1,000 × 1", "/s", many),
            fact("the same as a share", "of 5 × 256", shares[0]),
            fact("1,000 × 1 at servers that only acknowledge", "of 5 × 256", shares[1]),
        ]
    return {"facts": facts}


@contextlib.contextmanager
def _acknowledgers(directory: Path) -> Iterator[BareCluster]:
    """Such a server at the client port of each node."""
    with prepared(directory, MEMBERS, WRITERS[0]) as cluster:
        for port in cluster.ports:
            cluster.group.start(f"port{port}", python("-m", "benchmarks.crowd", str(port)))
        cluster.group.wait_until(lambda: all(map(answers, cluster.ports)), 30.0, "servers that listen")
        yield cluster


class Acknowledger(asyncio.Protocol):
    """Counts the requests of a client that sends one at a time, and reads none of them."""

    def connection_made(self, transport):
        self._transport, self._seq = transport, 0

    def data_received(self, data):
        self._seq += 1
        self._transport.write(b'{"ok":true,"session":"any","seq":%d,"round":1,"offset":0}\n' % self._seq)


async def _serve(port: int) -> None:
    server = await asyncio.get_running_loop().create_server(Acknowledger, "127.0.0.1", port, backlog=CROWD.clients)
    await server.serve_forever()


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(_serve(int(sys.argv[1])))
