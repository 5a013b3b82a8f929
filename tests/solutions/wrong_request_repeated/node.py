"""The node with the highest ID queues the requests by timestamp and tells each node when to write."""

import os
import queue
import threading

import net

ID = int(os.environ["SERVER_ID"])
HOSTS = dict(enumerate(os.environ["SERVER_LIST"].split(","), 1))
CLIENT_PORT = int(os.environ["PUBLIC_PORT"])
PEER_PORT = int(os.environ["INTERNAL_PORT"])
OUTPUT = "/var/shared/output.txt"
LEADER = max(HOSTS)

requests = queue.PriorityQueue()
written = threading.Event()


def handle_peer(request):
    if request["type"] == "REQUEST":
        requests.put((request["time"], request["id"], request["text"]))
    else:
        with open(OUTPUT, "a") as file:
            file.write(f"Container {ID}\nMensagem: {request['text']}\n")
            file.write("#" * 56 + "\n")
        written.set()


def grant_requests():
    while True:
        _, node, text = requests.get()
        net.call(HOSTS[node], PEER_PORT, {"type": "GRANT", "text": text})


def handle_client(message):
    written.clear()
    while True:
        net.call(HOSTS[LEADER], PEER_PORT, {"type": "REQUEST", "id": ID, **message})
        if written.wait(2):
            return "COMMITTED"
        print("No answer from the leader, asking again")


if ID == LEADER:
    net.start_thread(grant_requests)
net.start_thread(net.serve, PEER_PORT, handle_peer)
net.serve(CLIENT_PORT, handle_client)
