"""The first node gives a lock to the waiting request with the oldest timestamp."""

import os
import threading

import net

ID = int(os.environ["MEU_ID"])
HOSTS = dict(enumerate(os.environ["SERVIDORES"].split(",")))
CLIENT_PORT = int(os.environ["PORTA_CLIENTE"])
PEER_PORT = int(os.environ["PORTA_CLUSTER"])
OUTPUT = "/app/shared_data/output.txt"

state = threading.Condition()
waiting = []
holder = None


def handle_peer(request):
    global holder
    with state:
        if request["type"] == "ACQUIRE":
            ticket = (request["time"], request["id"])
            waiting.append(ticket)
            state.wait_for(lambda: holder is None and ticket == min(waiting))
            waiting.remove(ticket)
            holder = request["id"]
        else:
            holder = None
            state.notify_all()
    return "OK"


def append_line(line):
    with open(OUTPUT, "a") as file:
        file.write(line + "\n")


def handle_client(message):
    net.call(HOSTS[0], PEER_PORT, {"type": "ACQUIRE", "id": ID, "time": message["time"]})
    append_line(f"Container {ID} ")
    append_line(f"Mensagem: {message['text']}")
    append_line("#" * 56)
    net.call(HOSTS[0], PEER_PORT, {"type": "RELEASE"})
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
net.serve(CLIENT_PORT, handle_client)
