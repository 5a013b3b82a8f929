"""Lab 4: a shared chat history with Lamport's request queue."""

import random
import socket
import sys
import threading
import time

ME = sys.argv[1]
OTHERS = [name for name in sys.argv[2:] if name != ME]
PORT = 6001
PROPAGATION_TIME = 0.4
PHRASES = ["hi all", "anyone done lab 4?", "lunch?", "brb", "see you"]

mutex = threading.Lock()
links = {}
queue = {}
clock = 0


def receive(conn):
    global clock
    for line in conn.makefile():
        kind, stamp, sender = line.split()
        with mutex:
            clock = max(clock, int(stamp)) + 1
            if kind == "REQUEST":
                queue[sender] = int(stamp)
            else:
                queue.pop(sender, None)


def accept_all(server):
    while True:
        conn, _ = server.accept()
        threading.Thread(target=receive, args=(conn,), daemon=True).start()


def connect(name):
    while True:
        try:
            return socket.create_connection((name, PORT))
        except OSError:
            time.sleep(0.2)


def announce(kind):
    global clock
    with mutex:
        clock += 1
        if kind == "REQUEST":
            queue[ME] = clock
        else:
            del queue[ME]
        for link in links.values():
            link.sendall(f"{kind} {clock} {ME}\n".encode())


def my_turn():
    with mutex:
        return min(queue, key=lambda name: (queue[name], name)) == ME


def post(text):
    with open("chat.log", "a+") as history:
        history.seek(0)
        number = len(history.readlines()) + 1
        time.sleep(0.05)
        history.write(f"#{number} <{ME}> {text}\n")
    print(f"{ME} posted message {number}")


def main():
    server = socket.create_server(("", PORT))
    listener = threading.Thread(target=accept_all, args=(server,), daemon=True)
    listener.start()
    for name in OTHERS:
        links[name] = connect(name)
    time.sleep(1)
    for text in PHRASES:
        time.sleep(random.random())
        announce("REQUEST")
        time.sleep(PROPAGATION_TIME)
        while not my_turn():
            time.sleep(0.02)
        post(text)
        announce("RELEASE")
    listener.join()


if __name__ == "__main__":
    main()
