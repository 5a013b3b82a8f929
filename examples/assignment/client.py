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
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")  # clients with the same one have the same monotonic clock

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


def record(event: str, fields: dict[str, object]) -> None:
    """Add an event to the history, with its time and its line number."""
    with HISTORY.open("a", encoding="utf-8") as file:
        line = HISTORY.read_bytes().count(b"\n") + 1
        print(
            json.dumps({"event": event, "session": ME, **fields, "mono": time.monotonic_ns() // 1000, "line": line}), file=file
        )


def main() -> None:
    node = connect()
    first = ask(node, op="hello")["last_seq"] + 1  # continue after my messages that are already in the file
    HISTORY.parent.mkdir(exist_ok=True)
    if first == 1:
        HISTORY.unlink(missing_ok=True)  # it is about a file that was deleted
    boot = BOOT_ID.read_text("utf-8").strip() if BOOT_ID.exists() else ""
    record("begin", {"from": first, "to": first + MESSAGES - 1, "exclusive": True, "boot": boot, "ts": time.time()})

    for seq in range(first, first + MESSAGES):
        time.sleep(choose_pause())
        timestamp = choose_timestamp()
        text = choose_text(seq)
        record("invoke", {"seq": seq, "time": timestamp, "text": text, "node": int(ME)})
        ask(node, op="append", seq=seq, time=timestamp, message=text)
        record("ok", {"seq": seq})
        print(f"client {ME}: message {seq} is in the file.", flush=True)

    record("done", {"acked": MESSAGES, "unknown": 0, "failed": 0, "complete": True, "ts": time.time()})
    print(f"client {ME}: I have sent all my {MESSAGES} messages.", flush=True)


if __name__ == "__main__":
    main()
