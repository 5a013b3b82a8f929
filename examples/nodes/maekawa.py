"""Maekawa: ask a group of nodes instead of all. Any two groups share a member, which has one vote and cannot give it to both.

A node writes when its whole group votes for it. Each votes for the earliest request, by a logical clock, then by id. If an
earlier one comes too late, it gets its vote back from a node that has to wait anyway, or else two nodes could wait for ever.

Messages for an entry: 3 (K - 1), a request, a vote and a release; up to twice as many under load. A group has K ≈ √N nodes.
Does not survive: a dead member of the group, or a message that is lost, repeated or overtaken. Then that group stops.
Maekawa, 1985, corrected by Sanders, 1987. To run it: votesync up --node "python examples/nodes/maekawa.py"
"""

import asyncio
import contextlib
import json
import os
import re
from itertools import combinations
from pathlib import Path
from time import time as now

ME = int(os.environ["ID"])
PEERS = {int(node): address for node, _, address in (peer.partition("=") for peer in os.environ["PEERS"].split(","))}
OUTPUT = Path(os.environ["SHARED_DIR"], "output.txt")


def group_of(me: int, count: int) -> set[int]:
    """The nodes at a few distances from `me`. The differences of these are all numbers, so any two groups overlap."""
    choices = (subset for size in range(1, count + 1) for subset in combinations(range(count), size))
    distances = next(subset for subset in choices if len({(a - b) % count for a in subset for b in subset}) == count)
    return {(me + distance) % count for distance in distances}


class Lock:
    """One node at a time has it."""

    def __init__(self) -> None:
        self.group = group_of(ME, len(PEERS))
        self.clock = 0
        self.answers = dict[int, str]()  # of its members: vote, refusal, or doubt, which is a vote that is asked back
        self.elected = asyncio.Event()
        self.requests = list[tuple[int, int]]()  # (clock, id) of all that want the vote of this node
        self.choice: tuple[int, int] | None = None  # the one that has it

    async def acquire(self) -> None:
        self.clock += 1
        self.elected.clear()
        for node in self.group:
            send(node, "request", self.clock)
        await self.elected.wait()

    def release(self) -> None:
        self.answers.clear()
        for node in self.group:
            send(node, "release")

    def vote(self) -> None:
        self.choice = min(self.requests, default=None)
        if self.choice is not None:
            send(self.choice[1], "vote")

    def receive(self, sender: int, kind: str, clock: int) -> None:
        self.clock = max(self.clock, clock)
        if kind == "request":
            first = min(self.requests, default=None)
            self.requests.append((clock, sender))
            if first is None:
                self.vote()
            elif first < (clock, sender):
                send(sender, "refusal")
            else:
                send(first[1], "doubt" if first == self.choice else "refusal")
        elif kind in ("release", "return"):  # a node that returns a vote goes on waiting for it
            self.requests = [request for request in self.requests if request[1] != sender or kind == "return"]
            self.vote()
        elif kind != "doubt" or sender in self.answers:  # it may cross the release
            self.answers[sender] = kind
            if "refusal" in self.answers.values():
                for node in [node for node, answer in self.answers.items() if answer == "doubt"]:
                    self.answers[node] = "refusal"
                    send(node, "return")
            elif len(self.answers) == len(self.group):
                self.elected.set()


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
