"""A correct node with a central lock, into which each argument puts one classic mistake: `python faulty_node.py MISTAKE…`.

Without arguments it survives everything but the loss of node 0. `mistake("…")` marks each place.
"""

import contextlib
import fcntl
import itertools
import json
import os
import socket
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path


def mistake(name):
    return name in sys.argv[1:]


ME = int(os.environ["ID"])
PEERS = [peer.split("=")[1].split(":") for peer in os.environ["PEERS"].split(",")]
OUTPUT = Path("/shared/nowhere" if mistake("fixed-directory") else os.environ["SHARED_DIR"], "output.txt")
PATIENCE = 7 if mistake("patient") else 1  # seconds until a coordinator counts as dead
KEPT_OPEN = OUTPUT.open("ab", buffering=0) if mistake("opens-once") else None
given_up = []  # coordinators that are not asked any more

if mistake("needs-five-nodes"):
    LAST_PEER = PEERS[4]


# --- the lock: a node has it while its connection to the coordinator is open ---


def coordinate(server):
    for grants in itertools.count(1):
        with server.accept()[0] as peer, contextlib.suppress(OSError):
            peer.sendall(b"go;" if mistake("no-lines") else b"go\n")
            if mistake("patient"):
                # A partition may cut off the release. If this side stopped too, no client would get an answer in time,
                # and the run would end with `minority` broken before the lock could split.
                peer.settimeout(2)
            peer.recv(1)
            if mistake("misses-a-release") and grants == 2:
                threading.Event().wait()


def ask(host, port, timeout=None):
    if mistake("bypasses-links"):
        host, port = OUTPUT.with_name(f"address_{PEERS.index([host, port])}").read_text("ascii").split()
    turn = socket.create_connection((host, int(port)), timeout)
    try:
        if not turn.recv(3):
            raise ConnectionError("the coordinator is gone")
    except OSError:
        turn.close()
        raise
    return turn


def acquire():
    if mistake("no-lock"):
        return contextlib.nullcontext()
    if mistake("only-flock"):
        lock = OUTPUT.with_suffix(".lock").open("w")
        fcntl.flock(lock, fcntl.LOCK_EX)
        return lock
    while True:
        # A coordinator that is only cut off looks dead, but goes on granting the lock.
        for coordinator in [peer for peer in PEERS if peer not in given_up] if mistake("splits") else PEERS[:1]:
            with contextlib.suppress(OSError):
                return ask(*coordinator, timeout=PATIENCE if mistake("splits") else None)
            if mistake("for-good") and ME > 0 and coordinator == PEERS[0] and OUTPUT.exists():
                given_up.append(coordinator)
        time.sleep(0.05)


# --- the file ---


def last_seq(session):
    return OUTPUT.read_bytes().count(f"\nMensagem: client {session} time: ".encode()) if OUTPUT.exists() else 0


def write(session, seq, stamp, text):
    if mistake("mangles-text"):
        text = text.encode("ascii", "replace").decode()
    body = text if mistake("wrong-body") else f"client {session} time: {stamp} - message: {text}"
    separator = "#" * (50 if mistake("short-separator") else 56)
    with acquire():
        if not mistake("quiet"):
            print("ENTER\n" if mistake("no-time") else f"ENTER {time.time()}\n", end="")
        is_new = mistake("no-duplicate-check") or seq > last_seq(session)
        if mistake("no-lock"):
            time.sleep(0.02)  # the assignment asks for some work in the critical section
        if mistake("slow"):
            time.sleep(0.25)
        block = f"Container {(ME + 1) % len(PEERS) if mistake('other-id') else ME} \nMensagem: {body}\n{separator}\n"
        if is_new and KEPT_OPEN:
            KEPT_OPEN.write(block.encode())
        elif is_new:
            overwrites = mistake("overwrites") and seq == 3
            with OUTPUT.open("w" if overwrites else "a", encoding="utf-8") as file:
                file.write(block)
        if not mistake("quiet"):
            print("LEAVE\n" if mistake("no-time") else f"LEAVE {time.time()}\n", end="")


# --- the clients ---


LATER = ThreadPoolExecutor(1)  # one thread, so that the messages keep their order


def answer(request):
    session = request.get("session")
    if request["op"] == "hello":
        if mistake("last-seq-zero"):
            return {"ok": True, "session": session, "last_seq": 0}
        return {"ok": True, "session": session, "last_seq": max(0, last_seq(session) - forgotten.get(session, 0))}
    if request["op"] != "append":
        return {"ok": False}
    if mistake("raises") or (mistake("raises-later") and request["seq"] == 4):
        print(request["mesage"])
    if mistake("hangs"):
        threading.Event().wait()
    if mistake("exits-later") and request["seq"] == 4:
        print("giving up")
        os._exit(3)
    arguments = (session, request["seq"], request["time"], request["message"])
    if mistake("answers-first"):
        LATER.submit(time.sleep, 0.3)
        LATER.submit(write, *arguments)
    elif not mistake("writes-nothing"):
        write(*arguments)
    return {"ok": True} if mistake("bare-ok") else {"ok": True, "session": session, "seq": request["seq"]}


def serve(client):
    with contextlib.suppress(ConnectionError), client, client.makefile("rwb") as lines:
        while line := lines.read1(1024) if mistake("reads-once") else lines.readline():
            reply = answer(json.loads(line))
            text = str(reply) if mistake("python-dict") else json.dumps(reply)
            lines.write(text.encode() + (b"" if mistake("no-newline") else b"\n"))
            if not mistake("never-flushes"):
                lines.flush()


def listen(port):
    server = socket.socket()
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, not mistake("no-reuseaddr"))
    server.bind((os.environ["BIND"], port))
    server.listen()
    return server


forgotten = {f"c{node}": last_seq(f"c{node}") for node in range(len(PEERS))} if mistake("last-seq-in-memory") else {}
if mistake("logs-traceback"):
    try:
        raise TimeoutError("a peer is not up yet")
    except OSError:
        traceback.print_exc()
if mistake("sleeps-before-listening"):
    time.sleep(3)
if mistake("bypasses-links"):  # as with Java RMI, the calls go to an address that is not in PEERS
    direct = listen(0)
    own_ip = socket.gethostbyname(socket.gethostname()) if os.environ["BIND"] == "0.0.0.0" else os.environ["BIND"]
    OUTPUT.with_name(f"new_{ME}").write_text(f"{own_ip} {direct.getsockname()[1]}", "ascii")
    OUTPUT.with_name(f"new_{ME}").rename(OUTPUT.with_name(f"address_{ME}"))
    threading.Thread(target=coordinate, args=(direct,), daemon=True).start()
threading.Thread(target=coordinate, args=(listen(int(os.environ["CLUSTER_PORT"])),), daemon=True).start()
clients = listen(0 if mistake("other-port") else int(os.environ["PORT"]))
if mistake("sleeps-after-listening"):
    time.sleep(12)
while not mistake("returns"):
    threading.Thread(target=serve, args=(clients.accept()[0],), daemon=True).start()
