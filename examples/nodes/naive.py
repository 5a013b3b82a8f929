"""Naive: what most of us write first. It works as long as little happens.

A node that wants to write tells all others the time of its message. Another node agrees at once, unless it wants to write an
earlier message: then it agrees when it has written. Three mistakes are marked below:

1. It waits for all others, so one dead node stops everybody.
2. It has no rule for two messages of the same time, so their nodes wait for each other for ever.
3. It answers its client before it writes. If it dies before it has written, or waits for ever, the message is lost, although
   the client was told that it is in the file.

Messages for an entry: 2 (N - 1), as in ricart_agrawala.py, which makes neither mistake 2 nor 3.
To see what becomes of it: votesync grade "python examples/nodes/naive.py"
"""

import asyncio
import contextlib
import json
import os
import re
from pathlib import Path
from time import time as now

ME = int(os.environ["ID"])
PEERS = {int(node): address for node, _, address in (peer.partition("=") for peer in os.environ["PEERS"].split(","))}
OUTPUT = Path(os.environ["SHARED_DIR"], "output.txt")


class Lock:
    """One node at a time should have it."""

    def __init__(self) -> None:
        self.others = [node for node in PEERS if node != ME]
        self.clock = 0
        self.request: int | None = None  # the time of the message that this node wants to write or writes
        self.agreed = asyncio.Queue[int]()  # the nodes whose OK has come
        self.waiting = list[int]()  # those that get an OK when this node has written

    async def acquire(self, time: int) -> None:
        self.clock = self.request = max(self.clock + 1, time)
        for node in self.others:
            send(node, "request", self.request)
        for _ in self.others:  # mistake 1: some of them may be dead
            await self.agreed.get()

    def release(self) -> None:
        self.request = None
        for node in self.waiting:
            send(node, "ok")
        self.waiting.clear()

    def receive(self, sender: int, kind: str, clock: int) -> None:
        if kind == "ok":
            self.agreed.put_nowait(sender)
            return
        self.clock = max(self.clock, clock)
        if self.request is not None and self.request <= clock:  # mistake 2: if they are equal, both wait
            self.waiting.append(sender)
        else:
            send(sender, "ok")


# --- The rest, except for append, is the same in all examples: messages between nodes, the shared file, the clients ---


def send(node: int, kind: str, clock: int = 0) -> None:
    """Have `node` receive this. What one node sends another arrives in order."""
    outbox[node].put_nowait(json.dumps({"sender": ME, "kind": kind, "clock": clock}).encode() + b"\n")


async def carry(node: int) -> None:
    """Bring the messages for one node there. While it cannot be reached, they wait."""
    host, port = PEERS[node].rsplit(":", 1)
    link: asyncio.Transport | None = None
    while True:
        line = await outbox[node].get()
        while link is None or link.is_closing():
            with contextlib.suppress(OSError):
                link, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, host, int(port))
            await asyncio.sleep(0.02)
        link.write(line)


async def hear_node(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        async for line in reader:
            lock.receive(**json.loads(line))


def last_seq(session: str) -> int:
    whole_block = rf"\nMensagem: client {re.escape(session)} time: .*(?=\n#{{56}}\n|\nContainer )"  # not half a line
    return len(re.findall(whole_block.encode(), OUTPUT.read_bytes())) if OUTPUT.exists() else 0


async def append(session: str, seq: int, time: int, text: str) -> None:
    """Return at once, so that the client gets its answer sooner."""
    writing.add(asyncio.create_task(write(session, seq, time, text)))  # mistake 3: it is not written yet


async def write(session: str, seq: int, time: int, text: str) -> None:
    entry = f"Container {ME} \nMensagem: client {session} time: {time} - message: {text}\n{'#' * 56}\n"
    async with turn:
        await lock.acquire(time)
        print(f"ENTER {now():.6f}", flush=True)  # with these two lines, votesync checks that one node writes at a time
        if seq > last_seq(session):
            with OUTPUT.open("ab") as file:
                file.write(entry.encode())  # a full disk leaves half of it there, which nobody repairs
        print(f"LEAVE {now():.6f}", flush=True)
        lock.release()


async def hear_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        async for line in reader:
            request = json.loads(line)
            answer = {"ok": request["op"] in ("hello", "append"), "session": request.get("session")}
            if request["op"] == "hello":
                answer["last_seq"] = last_seq(request["session"])
            elif request["op"] == "append":
                messages = request.get("messages") or [(request["time"], request["message"])]
                for seq, (time, text) in enumerate(messages, request["seq"]):
                    await append(request["session"], seq, time, text)
                answer |= {"first": request["seq"], "seq": seq, "round": None, "offset": None}
            writer.write(json.dumps(answer).encode() + b"\n")


async def main() -> None:
    await asyncio.start_server(hear_node, os.environ["BIND"], int(os.environ["CLUSTER_PORT"]))
    await asyncio.start_server(hear_client, os.environ["BIND"], int(os.environ["PORT"]))
    await asyncio.gather(*map(carry, PEERS))


outbox = {node: asyncio.Queue[bytes]() for node in PEERS}
lock, turn = Lock(), asyncio.Lock()  # between the nodes; and between the clients of this one
writing = set[asyncio.Task[None]]()  # tasks that nobody waits for
if __name__ == "__main__":
    asyncio.run(main())
