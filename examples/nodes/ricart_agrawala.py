"""Ricart–Agrawala: ask everybody, and write once all have agreed.

A node that wants to write asks all others. Requests are ordered by a logical clock, and those of the same clock by the id of
their node. A node agrees at once, unless its own request comes first: then it agrees when it has written.

Messages for an entry: 2 (N - 1), a request to every other node, and its OK.
Does not survive: a dead node, whose OK never comes, or a lost message. From then on, nobody writes. An OK that comes twice
counts for two, so two nodes may write at the same time.

Ricart and Agrawala, 1981. To run it: votesync up --node "python examples/nodes/ricart_agrawala.py"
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
    """One node at a time has it."""

    def __init__(self) -> None:
        self.others = [node for node in PEERS if node != ME]
        self.clock = 0
        self.request: tuple[int, int] | None = None  # (clock, id), while this node wants to write or writes
        self.agreed = asyncio.Queue[int]()  # the nodes whose OK has come
        self.waiting = list[int]()  # those that get an OK when this node has written

    async def acquire(self) -> None:
        self.clock += 1
        self.request = (self.clock, ME)
        for node in self.others:
            send(node, "request", self.clock)
        for _ in self.others:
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
        if self.request is not None and self.request < (clock, sender):
            self.waiting.append(sender)
            print(f"node {sender} has to wait", flush=True)
        else:
            send(sender, "ok")


# --- The rest is the same in all examples: messages between nodes, the shared file, the clients ---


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
    """Write a message, unless it is there: without an answer, a client sends it again, maybe to another node."""
    entry = f"Container {ME} \nMensagem: client {session} time: {time} - message: {text}\n{'#' * 56}\n"
    async with turn:
        if seq <= last_seq(session):
            return  # at once: if a repeated batch took as long as the first, the client would give up on it too, for ever
        await lock.acquire()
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
if __name__ == "__main__":
    asyncio.run(main())
