"""A node writes when all the others agree that its client's timestamp is the oldest."""

import os
import threading
import time

import net

ID = int(os.environ["NO_ID"])
HOSTS = dict(enumerate(os.environ["NOS"].split(","), 1))
CLIENT_PORT = int(os.environ["PORTA"])
PEER_PORT = int(os.environ["PORTA_VOTO"])
OUTPUT = "/compartilhado/output.txt"

state = threading.Condition()
my_request = None


def handle_peer(request):
    with state:
        state.wait_for(lambda: my_request is None or request < my_request)
    return "OK"


def write_entry(text):
    with open(OUTPUT, "a") as file:
        file.write(f"Container {ID} \n")
        file.flush()
        time.sleep(0.02)  # simulates work in the critical section
        file.write(f"Mensagem: {text}\n")
        file.write("#" * 56 + "\n")


def handle_client(message):
    global my_request
    with state:
        my_request = [message["time"], ID]
    for i, host in HOSTS.items():
        if i != ID:
            net.call(host, PEER_PORT, my_request)
    write_entry(message["text"])
    with state:
        my_request = None
        state.notify_all()
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
net.serve(CLIENT_PORT, handle_client)
