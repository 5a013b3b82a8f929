"""A peer of Ricart-Agrawala."""
import json
import os
import random
import socket
import threading
import time

ME = int(os.environ["PEER_ID"])
OTHERS = [p for p in range(1, int(os.environ["PEER_COUNT"]) + 1) if p != ME]
HISTORY = "/mnt/shared/history.jsonl"
PORT = 5000
ROUNDS = 4


def send(peer, **msg):
    while True:
        try:
            conn = socket.create_connection((f"peer{peer}", PORT))
            break
        except OSError:
            time.sleep(0.2)
    with conn:
        conn.sendall(json.dumps({"from": ME, **msg}).encode())


class Mutex:
    def __init__(self):
        self.cv = threading.Condition()
        self.clock = 0
        self.request = None
        self.replies = set()
        self.deferred = []

    def serve(self, server):
        while True:
            conn, _ = server.accept()
            with conn:
                msg = json.load(conn.makefile())
            sender, answer = msg["from"], False
            with self.cv:
                if msg["type"] == "REPLY":
                    self.replies.add(sender)
                    self.cv.notify()
                else:
                    self.clock = max(self.clock, msg["ts"]) + 1
                    if self.request and self.request < (msg["ts"], sender):
                        self.deferred.append(sender)
                    else:
                        answer = True
            if answer:
                send(sender, type="REPLY")

    def __enter__(self):
        with self.cv:
            self.clock += 1
            ts = self.clock
            self.request = (ts, ME)
            self.replies = set()
        for peer in OTHERS:
            send(peer, type="REQUEST", ts=ts)
        with self.cv:
            self.cv.wait_for(lambda: len(self.replies) == len(OTHERS))
        return ts

    def __exit__(self, *exc):
        with self.cv:
            self.request = None
            waiting, self.deferred = self.deferred, []
        for peer in waiting:
            send(peer, type="REPLY")


# start each run with a clean history
open(HISTORY, "w").close()

mutex = Mutex()
listener = threading.Thread(target=mutex.serve, args=(socket.create_server(("", PORT)),))
listener.start()

for n in range(ROUNDS):
    with mutex as ts:
        with open(HISTORY, "a") as f:
            f.write(json.dumps({"peer": ME, "round": n, "lamport": ts}) + "\n")
        time.sleep(0.1)
    time.sleep(random.random() * 0.2)

print("finished, still answering requests")
listener.join()
