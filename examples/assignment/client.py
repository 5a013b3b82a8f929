"""A client: it sends messages to its own node, and waits until each one is in the shared file before it sends the next.

It also writes a history of what it sent and what was answered, with which `votesync verify` compares the shared file.
"""

import json
import os
import random
import socket
import sys
import time
from pathlib import Path
from typing import Any, TextIO

ME = os.environ["ID"]  # also the ID of its node
HOST, PORT = os.environ["NODE"].split(":")
HISTORY = Path(os.environ["SHARED_DIR"], "history", f"client_{ME}.jsonl")

MESSAGES = 20


def choose_pause() -> float:
    """Return the seconds to wait before a message. All clients send just after a full second, so that they compete."""
    return 1 - time.time() % 1 + random.uniform(0, 0.05)


def choose_text(seq: int) -> str:
    """Return the text of message number `seq`, which has to be one line."""
    return str(seq)


def choose_timestamp() -> int:
    """Return the timestamp of a message, a whole number. In a round, the lowest one is written first."""
    return time.time_ns() // 1000


def connect() -> TextIO:
    """Connect to the node, which may still be starting."""
    while True:
        try:
            return socket.create_connection((HOST, int(PORT))).makefile("rw", encoding="utf-8")
        except OSError as error:
            print(f"client {ME}: I am waiting for {HOST}:{PORT} ({error}).", flush=True)
            time.sleep(1)


def ask(node: TextIO, **request: object) -> Any:
    """Send the node one line of JSON, and return its answer."""
    print(json.dumps({"session": ME, **request}), file=node, flush=True)
    line = node.readline()
    if not line:
        sys.exit(f"client {ME}: my node has closed the connection.")
    answer = json.loads(line)
    if not answer["ok"]:
        sys.exit(f"client {ME}: my node has refused {request}: {answer}")
    return answer


def main() -> None:
    node = connect()
    first = ask(node, op="hello")["last_seq"] + 1  # continue after my messages that are already in the file
    begin_history(first)
    for seq in range(first, first + MESSAGES):
        time.sleep(choose_pause())
        timestamp = choose_timestamp()
        text = choose_text(seq)
        record("invoke", {"seq": seq, "time": timestamp, "text": text, "node": int(ME)})  # I am about to send this
        ask(node, op="append", seq=seq, time=timestamp, message=text)
        record("ok", {"seq": seq})  # my node says that it is in the file
        print(f"client {ME}: message {seq} is in the file.", flush=True)
    record("done", {})  # I send no more
    print(f"client {ME}: I have sent all my {MESSAGES} messages.", flush=True)


# --- The history. Only votesync reads it, and the algorithm works without it. ---


def begin_history(first: int) -> None:
    """Record that this client starts, and that its next message has the number `first`."""
    HISTORY.parent.mkdir(exist_ok=True)
    if first == 1:
        HISTORY.unlink(missing_ok=True)  # it is about a file that was deleted
    boot_id = Path("/proc/sys/kernel/random/boot_id")  # a random name that Linux chooses whenever the machine starts
    fields = {
        "from": first,
        "exclusive": True,  # nobody else uses my ID, so a message with it that I did not record is invented
        "boot": boot_id.read_text("utf-8").strip() if boot_id.exists() else "",  # `mono` is comparable only within one boot
        "ts": time.time(),  # relates `mono` to the times that the nodes print
    }
    record("begin", fields)


def record(event: str, fields: dict[str, object]) -> None:
    """Add an event to the history, as one line of JSON."""
    mono = time.monotonic_ns() // 1000  # microseconds on a clock that never goes back; shows which event came first
    with HISTORY.open("a", encoding="utf-8") as file:
        line = HISTORY.read_bytes().count(b"\n") + 1  # shows that no line of the history is missing
        print(json.dumps({"event": event, "session": ME, **fields, "mono": mono, "line": line}), file=file)


if __name__ == "__main__":
    main()
