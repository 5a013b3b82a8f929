"""The nodes collect one timestamp from everyone, write in that order, and start over."""

import os
import threading

import net

ID = int(os.environ["NODE_ID"])
HOSTS = dict(enumerate(os.environ["NODES"].split(","), 1))
CLIENT_PORT = int(os.environ["REQUEST_PORT"])
PEER_PORT = int(os.environ["NODE_PORT"])
OUTPUT = "/app/data/output.txt"

state = threading.Condition()
timestamps = {}
finished = set()


def handle_peer(request):
    with state:
        if request["type"] == "VOTE":
            timestamps[request["id"]] = request["time"]
        else:
            finished.add(request["id"])
        state.notify_all()


def broadcast(request):
    for host in HOSTS.values():
        net.start_thread(net.call, host, PEER_PORT, request)


def append_line(line):
    with open(OUTPUT, "a") as file:
        file.write(line + "\n")


def handle_client(message):
    broadcast({"type": "VOTE", "id": ID, "time": message["time"]})
    with state:
        state.wait_for(lambda: len(timestamps) == len(HOSTS))
        order = sorted(HOSTS, key=timestamps.get)
        state.wait_for(lambda: finished.issuperset(order[: order.index(ID)]))
    append_line(f"Container {ID} ")
    append_line(f"Mensagem: {message['text']}")
    if order[-1] == ID:
        append_line("#" * 56)
    broadcast({"type": "DONE", "id": ID})
    with state:
        state.wait_for(lambda: len(finished) == len(HOSTS))
        timestamps.clear()
        finished.clear()
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
net.serve(CLIENT_PORT, handle_client)
