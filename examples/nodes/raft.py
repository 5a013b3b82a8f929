"""Raft: a leader copies a log of the messages to the others, and what a majority has stored goes into the file.

There is no lock. Every node writes every committed message at the position that follows from the log, so all write the same
bytes, and a node that is late does no harm. There are no snapshots, and the members never change.

Messages for an entry: 4 (N - 1), the entry and its commit to every follower, each with a reply. Heartbeats come on top.
Does not survive: the loss of a majority. Nothing is written until it is back.

Ongaro and Ousterhout, 2014. To run it: votesync up --node "python examples/nodes/raft.py"
"""

import asyncio
import contextlib
import json
import os
import random
from collections import Counter
from pathlib import Path
from time import monotonic
from typing import Any, NamedTuple

ME = int(os.environ["ID"])
PEERS = {int(node): address for node, _, address in (peer.partition("=") for peer in os.environ["PEERS"].split(","))}
OTHERS = [node for node in PEERS if node != ME]
MAJORITY = len(PEERS) // 2 + 1
OUTPUT = Path(os.environ["SHARED_DIR"], "output.txt")
JOURNAL = Path(os.environ["DATA_DIR"], f"raft_{ME}.jsonl")

HEARTBEAT = 0.08  # seconds
ELECTION_TIMEOUT = 0.4  # seconds without a leader until a node becomes a candidate: at random, up to twice as long
MAX_LINE = 1 << 28  # bytes


class Entry(NamedTuple):
    """An entry of the log: the term of the leader that added it, and a client's message as a block of the file."""

    term: int
    session: str
    seq: int
    block: str


class Raft:
    """The state of one node. The methods named `on_…` handle the messages of the others."""

    def __init__(self) -> None:
        self.term = 0  # these three are on disk before any message depends on them
        self.voted_for: int | None = None
        self.log = [Entry(0, "", 0, "")]  # the first real entry has index 1
        self.load()
        self.leader: int | None = None
        self.votes = set[int]()  # empty unless this node is a candidate
        self.sent: dict[int, int] = {}  # of a leader: the last index that it has sent to each follower,
        self.stored: dict[int, int] = {}  # and the last one that the follower has confirmed
        self.committed = 0
        self.file = SharedFile()
        self.reset_timer()

    def load(self) -> None:
        """Replay the journal. A crash may have left half a line, on which no message depended."""
        with JOURNAL.open("a+b") as journal:
            journal.seek(0)
            whole_lines = [line for line in journal if line.endswith(b"\n")]
            journal.truncate(sum(map(len, whole_lines)))
        for line in whole_lines:
            self.term, self.voted_for, index, entries = json.loads(line)
            self.log[index:] = [Entry(*entry) for entry in entries]

    def save(self, index: int | None = None) -> None:
        """Store the term, the vote, and the log from `index` on."""
        index = index or len(self.log)
        append_durably(JOURNAL, json.dumps([self.term, self.voted_for, index, self.log[index:]]) + "\n")

    def send(self, node: int, kind: str, **fields: Any) -> None:
        send_line(node, json.dumps({"type": kind, "sender": ME, "term": self.term, **fields}))

    def receive(self, message: dict[str, Any]) -> None:
        kind = message.pop("type")
        term = message.pop("term")
        if term > self.term:
            self.begin_term(term, voted_for=None)
        if term == self.term:
            getattr(self, f"on_{kind}")(**message)
        elif kind in ("request_vote", "append_entries"):
            self.send(message["sender"], "outdated")

    def on_outdated(self, sender: int) -> None:
        """The newer term was all that this message had to say."""

    def begin_term(self, term: int, voted_for: int | None) -> None:
        self.term = term
        self.voted_for = voted_for
        self.leader = None
        self.votes = set()
        self.save()

    def tick(self) -> None:
        if self.leader == ME:
            self.reset_timer()
            self.replicate()
        elif monotonic() > self.election_at:
            self.start_election()

    # --- Elections ---

    def reset_timer(self) -> None:
        self.election_at = monotonic() + ELECTION_TIMEOUT * random.uniform(1, 2)

    def start_election(self) -> None:
        self.begin_term(self.term + 1, voted_for=ME)
        self.reset_timer()
        self.votes = {ME}
        for node in OTHERS:
            self.send(node, "request_vote", last_term=self.log[-1].term, last_index=len(self.log) - 1)
        self.count_votes()

    def on_request_vote(self, sender: int, last_term: int, last_index: int) -> None:
        is_granted = self.voted_for in (None, sender) and self.is_up_to_date(last_term, last_index)
        if is_granted:
            self.voted_for = sender
            self.save()  # otherwise a restart would let this node vote twice, and a term could have two leaders
            self.reset_timer()
        self.send(sender, "vote", is_granted=is_granted)

    def is_up_to_date(self, last_term: int, last_index: int) -> bool:
        """Whether a candidate's log is at least as new as this one. So a leader has every committed entry."""
        return (last_term, last_index) >= (self.log[-1].term, len(self.log) - 1)

    def on_vote(self, sender: int, is_granted: bool) -> None:
        if self.votes and is_granted:
            self.votes.add(sender)
            self.count_votes()

    def count_votes(self) -> None:
        if len(self.votes) >= MAJORITY:
            print(f"leader of term {self.term}", flush=True)
            self.leader = ME
            self.votes = set()
            self.sent = dict.fromkeys(OTHERS, len(self.log) - 1)
            self.stored = dict.fromkeys(OTHERS, 0)
            self.replicate()

    # --- The log ---

    def propose(self, session: str, seq: int, block: str) -> None:
        """Try to get a client's message into the log."""
        if self.leader == ME:
            self.log.append(Entry(self.term, session, seq, block))
            self.save(len(self.log) - 1)
            self.replicate()
            self.advance_commit()
        elif self.leader is not None:
            self.send(self.leader, "propose", session=session, seq=seq, block=block)

    def on_propose(self, sender: int, session: str, seq: int, block: str) -> None:
        if self.leader == ME:
            self.propose(session, seq, block)

    def replicate(self) -> None:
        """Send each follower the entries that it has not been sent yet. Without any, this is a heartbeat."""
        for node, index in self.sent.items():
            previous = {"previous_index": index, "previous_term": self.log[index].term}
            self.send(node, "append_entries", **previous, entries=self.log[index + 1 :], committed=self.committed)
            self.sent[node] = len(self.log) - 1

    def on_append_entries(self, sender: int, previous_index: int, previous_term: int, entries: Any, committed: int) -> None:
        self.leader = sender
        self.votes = set()
        self.reset_timer()
        if not self.has_entry(previous_index, previous_term):
            # Go back to an earlier entry; all the way to a committed one, which is the same in all logs.
            self.send(sender, "mismatch", index=min(previous_index - 1, self.committed))
            return
        received = [Entry(*entry) for entry in entries]
        for position, entry in enumerate(received):
            index = previous_index + 1 + position
            if not self.has_entry(index, entry.term):  # only a conflict removes entries: this message may be an old one
                self.log[index:] = received[position:]
                self.save(index)
                break
        last_index = previous_index + len(received)
        self.commit(min(committed, last_index))
        self.send(sender, "stored", index=last_index)

    def has_entry(self, index: int, term: int) -> bool:
        return index < len(self.log) and self.log[index].term == term

    def on_mismatch(self, sender: int, index: int) -> None:
        if self.leader == ME:
            self.sent[sender] = min(self.sent[sender], index)

    def on_stored(self, sender: int, index: int) -> None:
        if self.leader == ME:
            self.stored[sender] = max(self.stored[sender], index)
            self.advance_commit()

    def advance_commit(self) -> None:
        index = self.last_index_on_majority()
        if index > self.committed and self.is_of_this_term(index):
            self.commit(index)
            self.replicate()

    def last_index_on_majority(self) -> int:
        return sorted([len(self.log) - 1, *self.stored.values()])[-MAJORITY]

    def is_of_this_term(self, index: int) -> bool:
        """An older entry can be replaced although a majority has it (figure 8 of the paper), until one of this term follows."""
        return self.log[index].term == self.term

    def commit(self, index: int) -> None:
        while self.committed < index:
            self.committed += 1
            self.file.write(self.log[self.committed])


# --- The disk. After an error, memory and disk disagree, so the node ends ---


def append_durably(path: Path, line: str) -> None:
    try:
        with path.open("ab") as file:
            file.write(line.encode())
            file.flush()
            os.fsync(file.fileno())
    except OSError as error:
        raise SystemExit(f"cannot write {path.name}: {error}") from None


class SharedFile:
    """The state machine. After a restart it writes the file again from the start, which completes a block that was cut off."""

    def __init__(self) -> None:
        self.last_seq = Counter[str]()
        self.has_grown = asyncio.Event()
        OUTPUT.touch()
        self.stream = OUTPUT.open("r+b")

    def write(self, entry: Entry) -> None:
        if entry.seq != self.last_seq[entry.session] + 1:
            return  # a message that was sent again is in the log twice
        try:
            self.stream.write(entry.block.encode())
            self.stream.flush()
        except OSError as error:
            raise SystemExit(f"cannot write {OUTPUT.name}: {error}") from None
        self.last_seq[entry.session] = entry.seq
        self.has_grown.set()
        self.has_grown.clear()


# --- The network. Raft repeats what matters, so a message that cannot be sent now is dropped ---

links: dict[int, asyncio.Transport] = {}


def send_line(node: int, line: str) -> None:
    link = links.get(node)
    if link is not None and not link.is_closing() and link.get_write_buffer_size() < 1 << 20:
        link.write(line.encode() + b"\n")


async def stay_connected(node: int) -> None:
    host, port = PEERS[node].rsplit(":", 1)
    while True:
        if node not in links or links[node].is_closing():
            with contextlib.suppress(OSError):
                async with asyncio.timeout(ELECTION_TIMEOUT):
                    links[node], _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, host, int(port))
        await asyncio.sleep(HEARTBEAT / 2)


async def append(raft: Raft, session: str, seq: int, time: int, text: str, client: asyncio.StreamReader) -> None:
    """Propose a message until it is in the file, or its client has left."""
    block = f"Container {ME} \nMensagem: client {session} time: {time} - message: {text}\n{'#' * 56}\n"
    while raft.file.last_seq[session] < seq:
        if client.at_eof() or client.exception():
            raise ConnectionResetError("the client has left")
        raft.propose(session, seq, block)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(ELECTION_TIMEOUT):
                while raft.file.last_seq[session] < seq:
                    await raft.file.has_grown.wait()


async def answer(raft: Raft, request: dict[str, Any], client: asyncio.StreamReader) -> dict[str, Any]:
    session = request.get("session", "")
    if request["op"] == "hello":  # this node may be behind, but the file is not
        whole_lines = OUTPUT.read_bytes().rpartition(b"\n")[0]  # a full disk may have cut the last one
        last_seq = whole_lines.count(f"\nMensagem: client {session} time: ".encode())
        return {"ok": True, "session": session, "last_seq": last_seq}
    if request["op"] != "append":
        return {"ok": False}
    messages = request.get("messages") or [(request["time"], request["message"])]
    for seq, (time, text) in enumerate(messages, request["seq"]):
        await append(raft, session, seq, time, text, client)
    return {"ok": True, "session": session, "first": request["seq"], "seq": seq, "round": None, "offset": None}


async def serve(raft: Raft) -> None:
    async def hear_node(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            async for line in reader:
                if line.endswith(b"\n"):  # otherwise its sender died in the middle of it
                    raft.receive(json.loads(line))

    async def hear_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            async for line in reader:
                writer.write(json.dumps(await answer(raft, json.loads(line), reader)).encode() + b"\n")

    async def keep_time() -> None:
        while True:
            raft.tick()
            await asyncio.sleep(HEARTBEAT)

    await asyncio.start_server(hear_node, os.environ["BIND"], int(os.environ["CLUSTER_PORT"]), limit=MAX_LINE)
    await asyncio.start_server(hear_client, os.environ["BIND"], int(os.environ["PORT"]), limit=MAX_LINE)
    await asyncio.gather(keep_time(), *map(stay_connected, OTHERS))


if __name__ == "__main__":
    asyncio.run(serve(Raft()))
