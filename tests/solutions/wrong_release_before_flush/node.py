"""The nodes sort the timestamps of a round, and each tells the others when its turn is over."""

import os
import threading
import time
from collections import defaultdict

import net

ID = int(os.environ["WRITER_ID"])
HOSTS = dict(enumerate(os.environ["WRITERS"].split(","), 1))
CLIENT_PORT = int(os.environ["INPUT_PORT"])
PEER_PORT = int(os.environ["SYNC_PORT"])
OUTPUT = "/mnt/shared/output.txt"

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
    time.sleep(0.05)  # simulates work in the critical section
    with open(OUTPUT, "a") as file:
        file.write(f"Container {ID} \nMensagem: {message['text']}\n")
        if place == len(HOSTS) - 1:
            file.write("#" * 56 + "\n")
        broadcast({"type": "DONE"})
    round_number += 1
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
net.serve(CLIENT_PORT, handle_client)
