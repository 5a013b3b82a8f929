"""A node asks every other node for its vote, and skips those that seem to be down."""

import os
import threading
import time

import net

ID = int(os.environ["SYNC_ID"])
HOSTS = {i: f"sync{i}" for i in range(1, int(os.environ["TOTAL_SYNCS"]) + 1)}
CLIENT_PORT = int(os.environ["CLI_PORT"])
PEER_PORT = int(os.environ["VOTE_PORT"])
OUTPUT = "/app/shared/output.txt"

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


def ask_for_vote(host):
    try:
        net.call(host, PEER_PORT, my_request, timeout=2)
    except TimeoutError:
        print(f"{host} is down, going on without it")


def wait_for_peers():
    for host in HOSTS.values():
        net.connect(host, PEER_PORT).close()


def handle_client(message):
    global clock, my_request
    with state:
        clock += 1
        my_request = [clock, message["time"], ID]
    for i, host in HOSTS.items():
        if i != ID:
            ask_for_vote(host)
    write_entry(message["text"])
    with state:
        my_request = None
        state.notify_all()
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
wait_for_peers()
net.serve(CLIENT_PORT, handle_client)
