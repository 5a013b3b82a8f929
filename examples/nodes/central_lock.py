"""A central lock: ask the coordinator, write, give the lock back.

Node 0 is the coordinator. It grants the lock to one node at a time, in the order in which they ask.

Messages for an entry: 3, a request, a grant and a release. The coordinator's own entries need none.
Does not survive: the death of the coordinator, or of a node that has the lock or waits for it, or a message that is lost or
comes twice. From then on, nobody writes.

To run it: votesync up --node "python examples/nodes/central_lock.py"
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

COORDINATOR = 0


class Lock:
    """One node at a time has it."""

    def __init__(self) -> None:
        self.granted = asyncio.Event()
        self.queue = list[int]()  # the coordinator's: the node that has the lock, then those that wait for it

    async def acquire(self) -> None:
        self.granted.clear()
        send(COORDINATOR, "request")
        await self.granted.wait()

    def release(self) -> None:
        send(COORDINATOR, "release")

    def receive(self, sender: int, kind: str, clock: int) -> None:
        if kind == "grant":
            self.granted.set()
            return
        if kind == "request":
            self.queue.append(sender)
            is_free = len(self.queue) == 1
        else:
            self.queue.pop(0)
            is_free = len(self.queue) > 0
        if is_free:
            send(self.queue[0], "grant")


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
