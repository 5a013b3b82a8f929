"""Ricart-Agrawala in several wire styles: `python styled_lock.py VARIANT STYLE`.

`plain` loses what is in flight when a connection breaks. `resends` repeats each message until it is acknowledged. `impatient`
does that too, but enters without the missing OKs after a while, so a partition splits it.
"""

import contextlib
import itertools
import json
import os
import pickle
import queue
import socket
import socketserver
import sys
import threading
import time
from pathlib import Path

VARIANT, STYLE = sys.argv[1:]
ME = int(os.environ["ID"])
PEERS = {int(node): address for node, _, address in (peer.partition("=") for peer in os.environ["PEERS"].split(","))}
OUTPUT = Path(os.environ["SHARED_DIR"], "output.txt")
OUTBOXES = {node: queue.SimpleQueue() for node in PEERS if node != ME}
PATIENCE = 0.5 if VARIANT == "impatient" else None  # seconds to wait for the OKs
ACK_TIMEOUT = 0.5


def write_message(peer, message):
    text = json.dumps(message).encode()
    sends = {
        "lines": [text + b"\n"],
        "pickles": [pickle.dumps(message)],
        "length": [b"MSG %d\n" % len(text), text],
        "bytes": [bytes([byte]) for byte in text + b"\n"],
    }
    for data in sends[STYLE]:
        peer.sendall(data)


def read_message(stream):
    """Raise EOFError if the stream ends before the message does."""
    if STYLE == "pickles":
        try:
            return pickle.load(stream)  # noqa: S301 - only its own peers send to it
        except pickle.UnpicklingError as error:
            raise EOFError from error
    text = stream.readline()
    if not text.endswith(b"\n"):
        raise EOFError
    if STYLE == "length":
        length = int(text.removeprefix(b"MSG "))
        text = stream.read(length)
        if len(text) < length:
            raise EOFError
    return json.loads(text)


class Lock:
    def __init__(self):
        self.changed = threading.Condition()
        self.numbers = itertools.count(time.time_ns())  # they keep growing after a restart
        self.last_numbers = dict.fromkeys(PEERS, 0)
        self.clock = 0
        self.request = None
        self.agreed = set()
        self.waiting = []

    def send(self, node, kind, clock):
        OUTBOXES[node].put({"sender": ME, "number": next(self.numbers), "kind": kind, "clock": clock})

    def receive(self, sender, number, kind, clock):
        with self.changed:
            if VARIANT != "plain" and number <= self.last_numbers[sender]:
                return
            self.last_numbers[sender] = number
            self.clock = max(self.clock, clock)
            if kind == "ok":
                if self.request == (clock, ME):
                    self.agreed.add(sender)
                    self.changed.notify()
            elif self.request is not None and self.request < (clock, sender):
                self.waiting.append((sender, clock))
            else:
                self.send(sender, "ok", clock)

    def __enter__(self):
        with self.changed:
            self.clock += 1
            self.request = (self.clock, ME)
            self.agreed.clear()
            for node in OUTBOXES:
                self.send(node, "request", self.clock)
            self.changed.wait_for(lambda: len(self.agreed) == len(OUTBOXES), PATIENCE)
        print(f"ENTER {time.time()}", flush=True)

    def __exit__(self, *_):
        print(f"LEAVE {time.time()}", flush=True)
        with self.changed:
            self.request = None
            while self.waiting:
                node, clock = self.waiting.pop()
                self.send(node, "ok", clock)


def carry(node):
    host, port = PEERS[node].rsplit(":", 1)
    message = None
    while True:
        message = message or OUTBOXES[node].get()
        with (
            contextlib.suppress(OSError, EOFError),
            socket.create_connection((host, int(port)), None if VARIANT == "plain" else ACK_TIMEOUT) as peer,
            peer.makefile("rb") as replies,
        ):
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                if VARIANT == "plain":
                    sent, message = message, None
                    write_message(peer, sent)
                else:
                    write_message(peer, message)
                    read_message(replies)
                message = OUTBOXES[node].get()
        time.sleep(0.02)


class Peer(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(OSError, EOFError):
            while True:
                LOCK.receive(**read_message(self.rfile))
                if VARIANT != "plain":
                    write_message(self.request, {"kind": "ack"})


def last_seq(session):
    return OUTPUT.read_bytes().count(f"\nMensagem: client {session} time: ".encode()) if OUTPUT.exists() else 0


def append(session, seq, stamp, text):
    with TURN, LOCK:
        if seq > last_seq(session):
            with OUTPUT.open("ab") as file:
                file.write(
                    f"Container {ME} \nMensagem: client {session} time: {stamp} - message: {text}\n{'#' * 56}\n".encode()
                )


class Client(socketserver.StreamRequestHandler):
    def handle(self):
        with contextlib.suppress(ConnectionError):
            for request in map(json.loads, self.rfile):
                answer = {"ok": request["op"] in ("hello", "append"), "session": request.get("session")}
                if request["op"] == "hello":
                    answer["last_seq"] = last_seq(request["session"])
                elif request["op"] == "append":
                    append(request["session"], request["seq"], request["time"], request["message"])
                    answer["seq"] = request["seq"]
                self.wfile.write(json.dumps(answer).encode() + b"\n")


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 64


LOCK = Lock()
TURN = threading.Lock()  # between the clients of this node
for other in OUTBOXES:
    threading.Thread(target=carry, args=(other,), daemon=True).start()
threading.Thread(target=Server((os.environ["BIND"], int(os.environ["CLUSTER_PORT"])), Peer).serve_forever, daemon=True).start()
Server((os.environ["BIND"], int(os.environ["PORT"])), Client).serve_forever()
