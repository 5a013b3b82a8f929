"""Tutors add homework points to one gradebook, using Lamport's mutual exclusion."""

import csv
import os
import random
import selectors
import socket
import time

NAME = os.environ["NAME"]
OTHERS = [tutor for tutor in os.environ["TUTORS"].split() if tutor != NAME]
PORT = 5050
GRADES = "/course/grades.csv"
STUDENTS = ["Ada", "Ben", "Cleo", "Dev", "Eva", "Finn"]


def dial(host):
    while True:
        try:
            connection = socket.create_connection((host, PORT))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return connection
        except OSError:
            time.sleep(0.2)


class Tutor:
    def __init__(self):
        self.clock = 0
        self.queue = []
        self.acks = set()
        self.finished = set()
        self.selector = selectors.DefaultSelector()
        server = socket.create_server(("0.0.0.0", PORT))
        self.links = {tutor: dial(tutor) for tutor in OTHERS}
        for _ in OTHERS:
            self.selector.register(server.accept()[0], selectors.EVENT_READ, bytearray())

    def send(self, tutors, kind):
        self.clock += 1
        for tutor in tutors:
            try:
                self.links[tutor].sendall(f"{kind}|{NAME}|{self.clock}\n".encode())
            except OSError:
                print(tutor, "has left")

    def poll(self, timeout=None):
        for key, _ in self.selector.select(timeout):
            data = key.fileobj.recv(4096)
            if not data:
                self.selector.unregister(key.fileobj)
            *lines, rest = (key.data + data).split(b"\n")
            key.data[:] = rest
            for line in lines:
                kind, sender, stamp = line.decode().split("|")
                self.on_message(kind, sender, int(stamp))

    def on_message(self, kind, sender, stamp):
        self.clock = max(self.clock, stamp) + 1
        if kind == "REQ":
            self.queue.append((stamp, sender))
            self.send([sender], "ACK")
        elif kind == "ACK":
            self.acks.add(sender)
        elif kind == "REL":
            self.dequeue(sender)
        elif kind == "END":
            self.finished.add(sender)

    def dequeue(self, tutor):
        self.queue = [entry for entry in self.queue if entry[1] != tutor]

    def idle(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.poll(end - time.monotonic())

    def acquire(self):
        self.send(OTHERS, "REQ")
        self.queue.append((self.clock, NAME))
        while len(self.acks) < len(OTHERS) or min(self.queue)[1] != NAME:
            self.poll()

    def release(self):
        self.dequeue(NAME)
        self.send(OTHERS, "REL")


def add_points(student, points):
    with open(GRADES, newline="") as file:
        rows = list(csv.reader(file))
    for row in rows:
        if row[0] == student:
            row[1:] = int(row[1]) + 1, int(row[2]) + points
    temporary = f"{GRADES}.{NAME}"
    with open(temporary, "w", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows(rows)
    os.replace(temporary, GRADES)


def main():
    tutor = Tutor()
    for student in STUDENTS:
        tutor.idle(random.uniform(0.5, 1.6))
        points = random.randint(4, 10)
        tutor.acquire()
        add_points(student, points)
        tutor.release()
        print(f"{student}: {points} points")
    tutor.send(OTHERS, "END")
    while len(tutor.finished) < len(OTHERS):
        tutor.poll()


if __name__ == "__main__":
    main()
