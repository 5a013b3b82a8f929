"""A node in the style of the original assignment: the text protocol, one client connection, and no SO_REUSEADDR.

It says `committed` when it has accepted a message, `sleep` while it has one, and writes when node 0 lets it.
With the argument `strict`, it ignores what it does not understand; with `forgets`, it loses every third message.
"""

import os
import queue
import re
import socket
import sys
import threading
import time

ME = int(os.environ["ID"])
HOST, PORT = os.environ["PEERS"].split(",")[0].split("=")[1].split(":")
waiting = queue.Queue()


def listen(variable):
    server = socket.socket()
    server.bind((os.environ["BIND"], int(os.environ[variable])))
    server.listen()
    return server


def coordinate(server):
    while True:
        with server.accept()[0] as peer:
            peer.sendall(b"go")
            peer.recv(16)


def write_messages():
    while True:
        message = waiting.get()
        with socket.create_connection((HOST, int(PORT))) as turn:
            turn.recv(16)
            print(f"ENTER {time.time()}")
            if not ("forgets" in sys.argv and message.endswith("3")):
                with open(os.environ["SHARED_DIR"] + "/output.txt", "a", encoding="utf-8") as file:
                    file.write(f"Container {ME} \nMensagem: {message}\n{'#' * 56}\n")
            print(f"LEAVE {time.time()}")
        waiting.task_done()


threading.Thread(target=coordinate, args=(listen("CLUSTER_PORT"),)).start()
threading.Thread(target=write_messages).start()
clients = listen("PORT")
client, _ = clients.accept()
while request := client.recv(1024).decode():
    match = re.search(r"message\{(.+)\}", request)
    if waiting.unfinished_tasks:
        client.sendall(b"sleep")
    elif match or "strict" not in sys.argv:
        waiting.put(match[1] if match else "-1")
        client.sendall(b"committed")
