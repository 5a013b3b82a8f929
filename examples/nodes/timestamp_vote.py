"""A vote by timestamps: the nodes tell each other when their messages were sent, and write them in that order.

A round has four steps:
1. Each node sends all others the timestamp of its waiting message, or says that it has none.
2. Each node sorts the timestamps. Of two equal ones, that of the lower node comes first, so all nodes get the same order.
3. The first node in that order writes its message, and passes the permission to the next one.
4. The last node writes a line of #, and tells all others that the round has ended.

Messages for an entry: N to N * N, the fewer the more nodes have a message in the round.
Does not survive: a dead node, even if it comes back, or a lost message. The others wait for ever, even within a round.
If all nodes are stopped and started again, they continue the file with a new round.
"""

import asyncio
import contextlib
import itertools
import json
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from time import time as now

ME = int(os.environ["ID"])
PEERS = {int(node): address for node, _, address in (peer.partition("=") for peer in os.environ["PEERS"].split(","))}
OUTPUT = Path(os.environ["SHARED_DIR"], "output.txt")
LINE_START = "Mensagem: client {session} time: "  # also used to count the messages that are in the file
SEPARATOR = "#" * 56 + "\n"
WORK = 0  # seconds that a node stays in the critical section before it writes
WINDOW = 0.2  # seconds that a node without a message waits for one, once another node has begun a round
PATIENCE = 3  # seconds after which a node says what it is waiting for


@dataclass
class Message:
    """Message number `seq` of the client `session`, which sent it at `time`."""

    session: str
    seq: int
    time: int
    text: str
    written: asyncio.Event = field(default_factory=asyncio.Event)


# --- The algorithm ---


async def run_round(number: int) -> None:
    """Take part in a round, which begins when any node has a message."""
    await wait_until(lambda: waiting or any((number, "timestamp", node) in inbox for node in PEERS))
    await wait_until(lambda: waiting, WINDOW)
    message = waiting.pop(0) if waiting else None

    say(number, f"my timestamp is {message.time}" if message else "I have no message")
    for node in PEERS:
        send(number, "timestamp", node, message.time if message else None)
    timestamps = {node: await receive(number, "timestamp", node) for node in PEERS}

    votes = [(time, node) for node, time in timestamps.items() if time is not None]
    order = [node for time, node in sorted(votes)]
    say(number, f"we write in the order {order}")
    if message:
        await take_turn(number, message, order)

    await receive(number, "end of the round", order[-1])
    if message:
        message.written.set()  # its client gets the answer


async def take_turn(number: int, message: Message, order: list[int]) -> None:
    """Wait for the permission, write, and pass the permission on or end the round."""
    place = order.index(ME)
    is_last = order[-1] == ME
    if place > 0:
        await receive(number, "permission", order[place - 1])

    print(f"ENTER {now():.6f}", flush=True)  # the critical section; `votesync verify` checks that no two of them overlap
    await asyncio.sleep(WORK)
    if message.seq > count_written(message.session):  # a client without an answer may have sent it to another node too
        say(number, f"I write message {message.seq} of client {message.session}")
        write(f"Container {ME} \n{LINE_START.format(session=message.session)}{message.time} - message: {message.text}\n")
    if is_last:
        write_separator()
    print(f"LEAVE {now():.6f}", flush=True)

    if is_last:
        say(number, "I am the last, and end the round")
        for node in PEERS:
            send(number, "end of the round", node)
    else:
        say(number, f"I pass the permission to node {order[place + 1]}")
        send(number, "permission", order[place + 1])


# --- Printing, and the shared file ---


def say(number: int, sentence: str) -> None:
    print(f"round {number}, node {ME}: {sentence}.", flush=True)


def read() -> str:
    return OUTPUT.read_bytes().decode(errors="replace") if OUTPUT.exists() else ""


def write(text: str) -> None:
    with OUTPUT.open("ab") as file:
        file.write(text.encode())  # a full disk leaves half of it there, which nobody repairs


def write_separator() -> None:
    """End the last round of the file with a line of #, unless it has one."""
    text = read()
    if text.endswith("\n") and not text.endswith(f"\n{SEPARATOR}"):  # after half a line, it would make that look whole
        write(SEPARATOR)


def count_written(session: str) -> int:
    """Return how many messages of a client are in the file, which is the number of its last one."""
    start = LINE_START.format(session=session)
    any_start = LINE_START.partition("{")[0] or start
    pairs = itertools.pairwise(read().split("\n"))  # half a line is the last one, or runs into the next `Container` line
    return sum(line.startswith(start) and not following.startswith(any_start) for line, following in pairs)


# --- Messages between the nodes, and from the clients: one JSON object per line ---


def send(number: int, kind: str, node: int, time: int | None = None) -> None:
    """Send something about round `number` to a node, which may be this one."""
    outbox[node].put_nowait(json.dumps({"round": number, "kind": kind, "sender": ME, "time": time}).encode() + b"\n")


async def receive(number: int, kind: str, node: int) -> int | None:
    """Wait until a node has sent this about round `number`, and return the timestamp that came with it."""
    key = (number, kind, node)
    await wait_until(lambda: key in inbox, PATIENCE)
    if key not in inbox:
        say(number, f"still no {kind} from node {node}")
        await wait_until(lambda: key in inbox)
    return inbox.pop(key)


async def wait_until(condition: Callable[[], object], seconds: float | None = None) -> None:
    """Return when the condition is true, or after so many seconds."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while not condition():
                news.clear()
                await news.wait()


async def deliver(node: int) -> None:
    """Send a node its messages. While it cannot be reached, for example because it starts late, they wait."""
    host, port = PEERS[node].rsplit(":", 1)
    link: asyncio.Transport | None = None
    while True:
        line = await outbox[node].get()
        while link is None or link.is_closing():
            with contextlib.suppress(OSError):
                link, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, host, int(port))
            await asyncio.sleep(0.02)
        link.write(line)


async def serve_node(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        async for line in reader:
            sent = json.loads(line)
            inbox[sent["round"], sent["kind"], sent["sender"]] = sent["time"]
            news.set()


async def serve_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        async for line in reader:
            request = json.loads(line)
            answer = {"ok": request["op"] in ("hello", "append"), "session": request.get("session")}
            if request["op"] == "hello":
                answer["last_seq"] = count_written(request["session"])
            elif request["op"] == "append":
                # A request has one message, or a list of them, as `votesync send` and `votesync bench` may send it.
                messages = request.get("messages") or [(request["time"], request["message"])]
                for seq, (time, text) in enumerate(messages, request["seq"]):
                    await append(Message(request["session"], seq, time, text))
                answer |= {"first": request["seq"], "seq": seq}
            writer.write(json.dumps(answer).encode() + b"\n")


async def append(message: Message) -> None:
    """Return when the message is in the file."""
    if message.seq > count_written(message.session):
        waiting.append(message)
        news.set()
        await message.written.wait()


async def main() -> None:
    if min(PEERS) == ME:
        write_separator()  # the nodes may have been stopped within a round; no other one writes before it has our timestamp
    await asyncio.start_server(serve_node, os.environ["BIND"], int(os.environ["CLUSTER_PORT"]))
    await asyncio.start_server(serve_client, os.environ["BIND"], int(os.environ["PORT"]))
    async with asyncio.TaskGroup() as tasks:
        for node in PEERS:
            tasks.create_task(deliver(node))
        for number in itertools.count(1):
            await run_round(number)


waiting: list[Message] = []  # the messages of this node's clients; each round takes one
inbox: dict[tuple[int, str, int], int | None] = {}  # what has arrived, by round, kind and sender
outbox = {node: asyncio.Queue[bytes]() for node in PEERS}
news = asyncio.Event()  # set whenever a client or a node has sent something
if __name__ == "__main__":
    asyncio.run(main())
