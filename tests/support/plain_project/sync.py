"""A node as a student writes it from the assignment's text: threads, a protocol of its own, and plain `print`."""

import os
import queue
import socket
import threading
import time
from pathlib import Path

ME = int(os.environ["NUMERO"])
COUNT = int(os.environ["TOTAL"])
CLUSTER_PORT = 7000
inbox: dict[tuple[str, int], queue.Queue[tuple[int, ...]]] = {
    (kind, number): queue.Queue() for kind in ("time", "turn") for number in range(100)
}


def tell(node, text):
    while True:
        try:
            with socket.create_connection((f"cluster_sync_{node + 1}", CLUSTER_PORT)) as connection:
                connection.sendall(text.encode())
            return
        except OSError:
            print("cannot reach node", node)
            time.sleep(0.1)


def listen_to_cluster(server):
    while True:
        with server.accept()[0] as connection:
            kind, number, *values = connection.makefile().read().split()
        inbox[kind, int(number)].put(tuple(map(int, values)))


def write(message, *, is_last):
    with Path("/app/shared_data/output.txt").open("a", encoding="utf-8") as file:
        file.write(f"Container {ME} \nMensagem: {message}\n")
        if is_last:
            file.write("#" * 56 + "\n")


def serve_client(connection):
    for number, line in enumerate(connection.makefile()):
        message = line.strip()
        for node in range(COUNT):
            tell(node, f"time {number} {message.split()[3]} {ME}")
        order = [node for _, node in sorted(inbox["time", number].get() for _ in range(COUNT))]
        place = order.index(ME)
        if place > 0:
            print("waiting for node", order[place - 1])
            inbox["turn", number].get()
        write(message, is_last=place == COUNT - 1)
        print("wrote", message)
        if place < COUNT - 1:
            tell(order[place + 1], f"turn {number}")
        connection.sendall(b"committed\n")


def main():
    threading.Thread(target=listen_to_cluster, args=[socket.create_server(("", CLUSTER_PORT))]).start()
    server = socket.create_server(("", int(os.environ["PORTA"])))
    while True:
        threading.Thread(target=serve_client, args=[server.accept()[0]]).start()


main()
