"""Maekawa's algorithm on a 2 x 2 grid. A quorum is a row plus a column."""

import heapq
import queue
import socket
import threading
import time

SIDE = 2
PORT = 6200


class Maekawa:
    def __init__(self, me):
        self.me = me
        self.quorum = {n for n in range(SIDE * SIDE) if n // SIDE == me // SIDE or n % SIDE == me % SIDE}
        self.state = threading.Condition()
        self.clock = 0
        self.stamp = None
        self.votes = set()
        self.voted_for = None
        self.inquired = False
        self.waiting = []
        self.outbox = {n: queue.Queue() for n in self.quorum}
        self.server = socket.create_server(("", PORT))
        threading.Thread(target=self.accept_loop, daemon=True).start()
        for n in self.quorum:
            threading.Thread(target=self.send_loop, args=(n,), daemon=True).start()

    def accept_loop(self):
        while True:
            connection, _ = self.server.accept()
            threading.Thread(target=self.read_loop, args=(connection,), daemon=True).start()

    def read_loop(self, connection):
        for line in connection.makefile():
            kind, sender, stamp = line.split()
            with self.state:
                self.handle(kind, int(sender), int(stamp))

    def send_loop(self, n):
        while True:
            try:
                connection = socket.create_connection((f"dome{n}", PORT))
                break
            except OSError:
                time.sleep(0.25)
        while True:
            connection.sendall(self.outbox[n].get())

    def send(self, n, kind, stamp):
        self.outbox[n].put(f"{kind} {self.me} {stamp}\n".encode())

    def handle(self, kind, sender, stamp):
        self.clock = max(self.clock, stamp)
        if kind == "REQUEST":
            heapq.heappush(self.waiting, (stamp, sender))
        elif kind == "RELINQUISH":
            heapq.heappush(self.waiting, self.voted_for)
            self.voted_for = None
        elif kind == "RELEASE":
            self.voted_for = None
        elif kind == "LOCKED":
            self.votes.add(sender)
            self.state.notify()
        elif kind == "INQUIRE" and stamp == self.stamp and sender in self.votes and self.votes != self.quorum:
            self.votes.remove(sender)
            self.send(sender, "RELINQUISH", stamp)
        self.vote()

    def vote(self):
        if not self.waiting:
            return
        if self.voted_for is None:
            self.voted_for = heapq.heappop(self.waiting)
            self.inquired = False
            self.send(self.voted_for[1], "LOCKED", self.voted_for[0])
        elif self.waiting[0] < self.voted_for and not self.inquired:
            self.inquired = True
            self.send(self.voted_for[1], "INQUIRE", self.voted_for[0])

    def __enter__(self):
        with self.state:
            self.clock += 1
            self.stamp = self.clock
            for n in self.quorum:
                self.send(n, "REQUEST", self.stamp)
            self.state.wait_for(lambda: self.votes == self.quorum)

    def __exit__(self, *_):
        with self.state:
            for n in self.quorum:
                self.send(n, "RELEASE", self.stamp)
            self.stamp = None
            self.votes.clear()
