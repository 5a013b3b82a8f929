"""The Raft of `buggy_raft.py` in students' styles: `python styled_raft.py BUG TRANSPORT [redirect] [files] [no-op]`.

`redirect`: a follower tells the client to retry. `files`: the journal and a log are in the working directory, under the same
name on every node.
"""

import asyncio
import contextlib
import http.client
import http.server
import json
import os
import pickle
import queue
import socket
import socketserver
import struct
import sys
import threading
import xmlrpc.client
import xmlrpc.server
import zlib
from pathlib import Path

from buggy_raft import build_raft, raft

ADDRESS = (os.environ["BIND"], int(os.environ["CLUSTER_PORT"]))
TIMEOUT = 0.5  # seconds to connect and to get a reply
MAX_WAITING = 8  # messages for one node; on a slow link, a longer queue would outlast the election timeout
LOOP = asyncio.new_event_loop()
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer.request_queue_size = 64


def receive(message):
    LOOP.call_soon_threadsafe(NODE.receive, message)
    return True


def serve_stream(read_message):
    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            with contextlib.suppress(ConnectionError, EOFError, struct.error):
                while (message := read_message(self.rfile)) is not None:
                    receive(message)

    return socketserver.ThreadingTCPServer(ADDRESS, Handler)


def connect(address):
    peer = socket.create_connection(address, TIMEOUT)
    peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return peer


class Lines:
    """One connection to each peer, and a JSON object on each line."""

    @staticmethod
    def read(stream):
        line = stream.readline()
        return json.loads(line) if line.endswith(b"\n") else None

    def listen(self):
        return serve_stream(self.read)

    def encode(self, message):
        return [json.dumps(message).encode() + b"\n"]

    def send_all(self, address, messages):
        with connect(address) as peer:
            for message in messages:
                for part in self.encode(message):
                    peer.sendall(part)


class Indented(Lines):
    """JSON on many lines, and an empty line after it."""

    @staticmethod
    def read(stream):
        lines = []
        while (line := stream.readline()) not in (b"\n", b""):
            lines.append(line)
        return json.loads(b"".join(lines)) if line else None

    def encode(self, message):
        return [json.dumps(message, indent=1).encode() + b"\n\n"]


class Pickles(Lines):
    """A length of four bytes, then a pickle."""

    @staticmethod
    def read(stream):
        (length,) = struct.unpack("!I", stream.read(4))
        data = stream.read(length)
        return pickle.loads(data) if len(data) == length else None  # noqa: S301 - only its own peers send to it

    def encode(self, message):
        data = pickle.dumps(message)
        return [struct.pack("!I", len(data)), data]


class Connections(Lines):
    """A connection for each message."""

    def send_all(self, address, messages):
        for message in messages:
            super().send_all(address, [message])


class Http:
    """POST requests on a connection that stays open."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            receive(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    def listen(self):
        return socketserver.ThreadingTCPServer(ADDRESS, self.Handler)

    def send_all(self, address, messages):
        with contextlib.closing(http.client.HTTPConnection(*address, timeout=TIMEOUT)) as peer:
            for message in messages:
                peer.request("POST", f"/{message['type']}", json.dumps(message))
                peer.getresponse().read()


class XmlRpc:
    class Server(socketserver.ThreadingMixIn, xmlrpc.server.SimpleXMLRPCServer):
        pass

    class Transport(xmlrpc.client.Transport):
        def make_connection(self, host):
            connection = super().make_connection(host)
            connection.timeout = TIMEOUT
            return connection

    def listen(self):
        server = self.Server(ADDRESS)
        server.register_function(receive)
        return server

    def send_all(self, address, messages):
        with xmlrpc.client.ServerProxy("http://{}:{}".format(*address), self.Transport()) as peer:
            for message in messages:
                peer.receive(message)


class Udp:
    class Server(socketserver.UDPServer):
        max_packet_size = 65536

        def finish_request(self, request, sender):
            receive(json.loads(zlib.decompress(request[0])))

    def listen(self):
        return self.Server(ADDRESS, None)

    def send_all(self, address, messages):
        with socket.socket(type=socket.SOCK_DGRAM) as peer:
            for message in messages:
                peer.sendto(zlib.compress(json.dumps(message).encode()), address)


TRANSPORTS = {
    "lines": Lines,
    "indented": Indented,
    "pickle": Pickles,
    "connections": Connections,
    "http": Http,
    "xml-rpc": XmlRpc,
    "udp": Udp,
}
TRANSPORT = TRANSPORTS[sys.argv[2]]()
OUTBOXES = {node: queue.SimpleQueue() for node in raft.OTHERS}


def send_line(node, line):
    if OUTBOXES[node].qsize() < MAX_WAITING:
        OUTBOXES[node].put(json.loads(line))


def carry(node):
    """Send the messages for one node. After an error, those that wait are dropped, since Raft repeats what matters."""
    host, port = raft.PEERS[node].rsplit(":", 1)
    outbox = OUTBOXES[node]
    while True:
        with contextlib.suppress(OSError, http.client.HTTPException, xmlrpc.client.Error):
            TRANSPORT.send_all((host, int(port)), iter(outbox.get, None))
        while outbox.qsize() > 1:
            outbox.get()
        threading.Event().wait(raft.HEARTBEAT / 2)


async def hear_client(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        async for line in reader:
            request = json.loads(line)
            if "redirect" in sys.argv and request["op"] == "append" and NODE.leader != raft.ME:
                answer = {"ok": False, "retry": True, "error": "not the leader", "leader": NODE.leader}
            else:
                answer = await raft.answer(NODE, request, reader)
            writer.write(json.dumps(answer).encode() + b"\n")


async def main():
    threading.Thread(target=TRANSPORT.listen().serve_forever, daemon=True).start()
    for node in raft.OTHERS:
        threading.Thread(target=carry, args=(node,), daemon=True).start()
    await asyncio.start_server(hear_client, os.environ["BIND"], int(os.environ["PORT"]), limit=raft.MAX_LINE)
    while True:
        NODE.tick()
        await asyncio.sleep(raft.HEARTBEAT)


raft.ELECTION_TIMEOUT *= 2  # a call of XML-RPC takes long on a busy machine
raft.HEARTBEAT *= 2
if "files" in sys.argv:
    raft.JOURNAL = Path("journal.jsonl")
    Path("node.log").write_text("started\n", "utf-8")
raft.send_line = send_line
NODE = build_raft(sys.argv[1:])
LOOP.run_until_complete(main())
