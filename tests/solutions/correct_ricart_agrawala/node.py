"""Ricart-Agrawala: a node writes when every other node has answered its request."""

import os
import threading
import time

import net

ID = int(os.environ["PEER_ID"])
HOSTS = dict(enumerate(os.environ["PEERS"].split(","), 1))
CLIENT_PORT = int(os.environ["USER_PORT"])
PEER_PORT = int(os.environ["PEER_PORT"])
OUTPUT = "/data/output.txt"

state = threading.Condition()
clock = 0
my_request = None


def handle_peer(request):
    global clock
    with state:
        clock = max(clock, request[0])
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
    global clock, my_request
    with state:
        clock += 1
        my_request = [clock, message["time"], ID]
    calls = [net.start_thread(net.call, host, PEER_PORT, my_request) for i, host in HOSTS.items() if i != ID]
    for call in calls:
        call.join()
    write_entry(message["text"])
    with state:
        my_request = None
        state.notify_all()
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
net.serve(CLIENT_PORT, handle_client)
