"""A token carries each node's waiting timestamp around a ring. Its holder writes if its own is the oldest."""

import os
import queue
import time

import net

ID = int(os.environ["POSITION"])
HOSTS = dict(enumerate(os.environ["RING"].split(",")))
CLIENT_PORT = int(os.environ["APP_PORT"])
PEER_PORT = int(os.environ["TOKEN_PORT"])
OUTPUT = "/shared/output.txt"

tokens = queue.Queue()
pending = queue.Queue()


def handle_client(message):
    pending.put(message)
    pending.join()
    return "COMMITTED"


def write_entry(text):
    with open(OUTPUT, "a", buffering=1) as file:
        print(f"Container {ID} ", file=file)
        print(f"Mensagem: {text}", file=file)
        print("#" * 56, file=file)


net.start_thread(net.serve, PEER_PORT, tokens.put)
net.start_thread(net.serve, CLIENT_PORT, handle_client)
if ID == 0:
    tokens.put([None] * len(HOSTS))
current = None
while True:
    token = tokens.get()
    if current and token[ID] == min(stamp for stamp in token if stamp is not None):
        write_entry(current["text"])
        current = token[ID] = None
        pending.task_done()
    elif current is None and not pending.empty():
        current = pending.get()
        token[ID] = current["time"]
    time.sleep(0.03)
    net.call(HOSTS[(ID + 1) % len(HOSTS)], PEER_PORT, token)
