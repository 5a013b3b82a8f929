"""A client that follows docs/reference/protocols.md: it appends each line of its input exactly once.

    printf 'one\\ntwo\\n' | python examples/client.py 127.0.0.1:5000 127.0.0.1:5001

The addresses are those that `votesync ps` shows, for a cluster without TLS: `votesync up --clients 0 --insecure`.
Kill the node that it speaks to: it goes on through the next one.
With `--history shared_data/history` it writes down what it sends and is told, and `votesync verify` judges that too.
"""

import argparse
import itertools
import json
import os
import secrets
import socket
import sys
import time
from pathlib import Path
from typing import Any, TextIO

WINDOW = 100  # requests that are sent before their answers are read


class History:
    """The evidence for `verify`: what is about to be sent is in the file before it is sent."""

    def __init__(self, session: str, directory: Path | None) -> None:
        self.session = session
        if directory is not None:
            directory.mkdir(parents=True, exist_ok=True)
        path = directory / f"{session}.jsonl" if directory is not None else Path(os.devnull)
        self.file = path.open("a", encoding="utf-8")

    def note(self, event: str, **fields: Any) -> None:
        """One line. `from` is a word of Python, so it is given as `first`."""
        fields = {"from" if name == "first" else name: value for name, value in fields.items()}
        line = {"event": event, "session": self.session, **fields, "mono": time.monotonic_ns() // 1000}
        print(json.dumps(line), file=self.file, flush=event != "ok")


def boot() -> str:
    """The name of this machine's monotonic clock, or of one that is compared with no other."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    except OSError:
        return secrets.token_hex(16)


def ask(lines: TextIO, requests: list[dict[str, Any]], history: History) -> dict[str, Any]:
    """Send requests at once, then read an answer to each; returns the last.

    Raises: OSError where another node is to be asked, SystemExit for what can never be taken.
    """
    lines.write("".join(f"{json.dumps(request)}\n" for request in requests))
    lines.flush()
    reply: dict[str, Any] = {}
    for request in requests:
        line = lines.readline()
        if not line.endswith("\n"):
            raise ConnectionError("it went away")
        reply = json.loads(line)
        if not reply["ok"] and reply["retry"]:
            raise ConnectionError(reply["error"])
        if not reply["ok"]:
            history.note("fail", seq=reply.get("seq"), code=reply["code"])
            raise SystemExit(f"line {reply.get('seq')}: {reply['error']}")
        if request["op"] == "append":
            history.note("ok", seq=reply["seq"], round=reply["round"], offset=reply["offset"])
    return reply


def send(nodes: list[str], texts: list[str], directory: Path | None = None) -> str:
    """Have all of them written, through one node or another; returns the session that they have in the file."""
    session = f"example-{secrets.token_hex(6)}"  # a new one each time: its numbers begin with 1
    history = History(session, directory)
    history.note("begin", first=1, to=len(texts), boot=boot(), ts=time.time())
    requests = [
        {"op": "append", "session": session, "seq": seq, "time": time.time_ns() // 1000, "message": text}
        for seq, text in enumerate(texts, 1)
    ]
    sent = done = 0
    for address in itertools.cycle(nodes):
        host, _, port = address.rpartition(":")
        try:
            with socket.create_connection((host, int(port)), 10) as link, link.makefile("rw", encoding="utf-8") as lines:
                node = ask(lines, [{"op": "status"}], history)["node"]
                last = ask(lines, [{"op": "hello", "session": session}], history)["last_seq"]
                for seq in range(done + 1, last + 1):  # in the file, though the answer never came
                    history.note("ok", seq=seq, round=None, offset=None)
                done = last
                while done < len(requests):
                    batch = requests[done : done + WINDOW]
                    if done < sent:
                        history.note("resend", first=done + 1, to=min(sent, done + len(batch)), node=node)
                    for request in batch[max(0, sent - done) :]:
                        history.note("invoke", seq=request["seq"], time=request["time"], text=request["message"], node=node)
                    sent = max(sent, done + len(batch))
                    done = ask(lines, batch, history)["seq"]
                history.note("done", acked=done, unknown=0, failed=0, complete=True, ts=time.time())
                return session
        except OSError as error:  # what became of the rest is unknown: the next node gets it under the same numbers
            print(f"{address}: {error}; trying the next node", file=sys.stderr)
            time.sleep(0.2)
    raise SystemExit("Name a node: HOST:PORT")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Send the lines of the input to a votesync cluster.")
    parser.add_argument("--history", type=Path, metavar="DIRECTORY", help="keep a history there, for `votesync verify`")
    parser.add_argument("nodes", nargs="+", metavar="HOST:PORT")
    asked = parser.parse_args()
    given = [line.rstrip("\n") for line in sys.stdin]
    print(f"{len(given)} lines are in the file, sent by {send(asked.nodes, given, asked.history)}")
