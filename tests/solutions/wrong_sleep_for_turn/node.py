"""The nodes sort the timestamps of a round, and each writes in the time slot of its place."""

import os
import threading
import time
from collections import defaultdict

import net

ID = int(os.environ["CONTAINER_ID"])
HOSTS = {i: f"container{i}" for i in range(int(os.environ["TOTAL_CONTAINERS"]))}
CLIENT_PORT = int(os.environ["CLIENT_PORT"])
PEER_PORT = int(os.environ["CONTAINER_PORT"])
OUTPUT = "/shared/output.txt"

state = threading.Condition()
votes = defaultdict(list)
round_number = 0


def handle_peer(request):
    with state:
        votes[request["round"]].append(request["vote"])
        state.notify_all()


def handle_client(message):
    global round_number
    round_number += 1
    vote = [message["time"], ID]
    for host in HOSTS.values():
        net.call(host, PEER_PORT, {"round": round_number, "vote": vote})
    with state:
        state.wait_for(lambda: len(votes[round_number]) == len(HOSTS))
        place = sorted(votes.pop(round_number)).index(vote)
    time.sleep(0.1 * place)
    with open(OUTPUT, "a") as file:
        file.write(f"Container {ID} \nMensagem: {message['text']}\n")
        if place == len(HOSTS) - 1:
            file.write("#" * 56 + "\n")
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
for peer in HOSTS.values():
    net.connect(peer, PEER_PORT).close()  # waits until the whole cluster is up
net.serve(CLIENT_PORT, handle_client)
