"""Bank branch: Ricart-Agrawala protects the common account."""

import json
import logging
import os
import random
import socket
import threading
import time

NAME = os.environ["NAME"]
PEERS = [b for b in os.environ["BRANCHES"].split(",") if b != NAME]
AMOUNT = int(os.environ["AMOUNT"])
PORT = 5000
ACCOUNT = "/data/balance.txt"
TRANSACTIONS = 6

log = logging.getLogger(NAME)


def send(peer, kind, stamp=0):
    """Send one message, waiting for the peer to come up if necessary."""
    while True:
        try:
            conn = socket.create_connection((peer, PORT))
            break
        except OSError:
            time.sleep(0.3)
    with conn:
        conn.sendall(json.dumps({"kind": kind, "from": NAME, "ts": stamp}).encode())


class Branch:
    def __init__(self):
        self.cond = threading.Condition()
        self.clock = 0
        self.request = None  # our (timestamp, name) from asking until leaving
        self.replies = set()
        self.deferred = []
        self.finished = set()

    def listen(self, server):
        while True:
            conn, _ = server.accept()
            with conn, conn.makefile() as stream:
                text = stream.read()
            if text:
                self.handle(json.loads(text))

    def handle(self, msg):
        sender = msg["from"]
        reply = False
        with self.cond:
            self.clock = max(self.clock, msg["ts"]) + 1
            if msg["kind"] == "REPLY":
                self.replies.add(sender)
            elif msg["kind"] == "DONE":
                self.finished.add(sender)
            elif self.request and self.request < (msg["ts"], sender):
                self.deferred.append(sender)
            else:
                reply = True
            stamp = self.clock
            self.cond.notify_all()
        if reply:
            send(sender, "REPLY", stamp)

    def acquire(self):
        with self.cond:
            self.clock += 1
            stamp = self.clock
            self.request = (stamp, NAME)
            self.replies.clear()
        for peer in PEERS:
            send(peer, "REQUEST", stamp)
        with self.cond:
            self.cond.wait_for(lambda: len(self.replies) == len(PEERS))

    def release(self):
        with self.cond:
            self.request = None
            waiting, self.deferred = self.deferred, []
            stamp = self.clock
        for peer in waiting:
            send(peer, "REPLY", stamp)

    def shut_down(self):
        for peer in PEERS:
            send(peer, "DONE")
        with self.cond:
            self.cond.wait_for(lambda: len(self.finished) == len(PEERS))


def transact():
    with open(ACCOUNT) as f:
        balance = int(f.read())
    time.sleep(0.2)
    with open(ACCOUNT, "w") as f:
        f.write(f"{balance + AMOUNT}\n")
    log.info("balance %d -> %d", balance, balance + AMOUNT)


def main():
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
    branch = Branch()
    server = socket.create_server(("", PORT))
    threading.Thread(target=branch.listen, args=(server,), daemon=True).start()
    for _ in range(TRANSACTIONS):
        time.sleep(random.uniform(0.1, 0.7))
        branch.acquire()
        transact()
        branch.release()
    branch.shut_down()
    log.info("closed for the day")


if __name__ == "__main__":
    main()
