"""What students hand in instead of a consensus. `DESIGN` selects one, and tests/support/marks.py replaces that line."""

import contextlib
import fcntl
import json
import os
import socket
import socketserver
import threading
import time
from pathlib import Path

DESIGN = "backup"
ME = int(os.environ["ID"])
PEERS = [peer.split("=")[1].split(":") for peer in os.environ["PEERS"].split(",")]
NODES = range(len(PEERS))
OUTPUT = Path(os.environ["SHARED_DIR"], "output.txt")
WORDS = DESIGN.split()
lock = threading.Lock()


def call(node, kind, request=None):
    """Return the answer of a node, or None if it gives none."""
    with contextlib.suppress(OSError, ValueError), socket.create_connection(PEERS[node], 1) as peer:
        peer.sendall(json.dumps([kind, request]).encode() + b"\n")
        return json.loads(peer.makefile("rb").readline())
    return None


def is_up(node):
    return node == ME or call(node, "ping")


def last_seq(session):
    return OUTPUT.read_bytes().count(f"\nMensagem: client {session} time: ".encode()) if OUTPUT.exists() else 0


def write(request):
    body = f"client {request['session']} time: {request['time']} - message: {request['message']}"
    with lock, OUTPUT.open("ab") as file:
        if "flock" in WORDS:
            fcntl.flock(file, fcntl.LOCK_EX)
        if request["seq"] > last_seq(request["session"]):
            file.write(f"Container {ME} \nMensagem: {body}\n{'#' * 56}\n".encode())
    return True


def pass_down(request):
    """Give a request to the next node of the chain, whose last node writes it."""
    rest = [node for node in NODES[ME + 1 :] if "skips" not in WORDS or is_up(node)]
    return call(rest[0], "pass_down", request) if rest else write(request)


def commit(request):
    """Write a request if every node has agreed to."""
    votes = [is_up(node) for node in NODES]
    return ("skips" in WORDS or all(votes)) and write(request)


# Each design: the nodes that may coordinate, of which the first that answers does, and what it does with a request.
DESIGNS = {
    "backup": (NODES[:2], write),
    "election": ([*NODES[:0:-1]], write),  # the highest ID wins, and node 0 only forwards
    "chain": (NODES if "skips" in WORDS else NODES[:1], pass_down),
    "two-phase": (NODES[:1], commit),
    "everyone": ([ME], write),
}
CANDIDATES, coordinate = DESIGNS[WORDS[0]]


def submit(request):
    coordinator = next(filter(is_up, CANDIDATES), None)
    return coordinator is not None and (coordinate(request) if coordinator == ME else call(coordinator, "coordinate", request))


class Peer(socketserver.StreamRequestHandler):
    def handle(self):
        for kind, request in map(json.loads, self.rfile):
            answer = kind == "ping" or {"coordinate": coordinate, "pass_down": pass_down}[kind](request)
            self.wfile.write(json.dumps(answer).encode() + b"\n")


class Client(socketserver.StreamRequestHandler):
    def handle(self):
        for request in map(json.loads, self.rfile):
            answer = {"ok": False, "retry": request["op"] == "append"}
            if request["op"] == "hello":
                answer = {"ok": True, "session": request["session"], "last_seq": last_seq(request["session"])}
            elif request["op"] == "append" and submit(request):
                answer = {"ok": True, "session": request["session"], "seq": request["seq"]}
            self.wfile.write(json.dumps(answer).encode() + b"\n")


def listen(port, handler):
    server = socketserver.ThreadingTCPServer((os.environ["BIND"], int(os.environ[port])), handler)
    threading.Thread(target=server.serve_forever).start()


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer.request_queue_size = 64
listen("CLUSTER_PORT", Peer)
while "waits" in WORDS and not all(map(is_up, NODES)):
    time.sleep(0.1)
listen("PORT", Client)
threading.Event().wait()
