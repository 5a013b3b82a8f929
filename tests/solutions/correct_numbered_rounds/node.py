"""In each round the nodes exchange timestamps, then write one after another, the oldest first."""

import os
import threading
from collections import defaultdict

import net

ID = int(os.environ["ID"])
HOSTS = {i: f"cluster_sync_{i}" for i in range(int(os.environ["NUM_CONTAINERS"]))}
CLIENT_PORT = int(os.environ["PORT"])
PEER_PORT = int(os.environ["CLUSTER_PORT"])
OUTPUT = "/shared_data/output.txt"

state = threading.Condition()
votes = defaultdict(list)
round_number = 0
written = 0


def handle_peer(request):
    global written
    with state:
        if request["type"] == "VOTE":
            votes[request["round"]].append(request["vote"])
        else:
            written += 1
        state.notify_all()


def broadcast(request):
    for host in HOSTS.values():
        net.call(host, PEER_PORT, request)


def handle_client(message):
    global round_number
    vote = [message["time"], ID]
    broadcast({"type": "VOTE", "round": round_number, "vote": vote})
    with state:
        state.wait_for(lambda: len(votes[round_number]) == len(HOSTS))
        place = sorted(votes.pop(round_number)).index(vote)
        state.wait_for(lambda: written == round_number * len(HOSTS) + place)
    with open(OUTPUT, "a") as file:
        file.write(f"Container {ID} \nMensagem: {message['text']}\n")
        if place == len(HOSTS) - 1:
            file.write("#" * 56 + "\n")
    broadcast({"type": "DONE"})
    round_number += 1
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
net.serve(CLIENT_PORT, handle_client)
