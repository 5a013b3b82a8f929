"""A node writes when a majority votes for it. A node votes no if it has an older message itself."""

import os
import time

import net

ID = int(os.environ["VOTER"])
HOSTS = dict(enumerate(os.environ["VOTERS"].split(","), 1))
CLIENT_PORT = int(os.environ["LISTEN_PORT"])
PEER_PORT = int(os.environ["ELECTION_PORT"])
OUTPUT = "/out/output.txt"

my_request = None


def handle_peer(request):
    mine = my_request
    return mine is None or request < mine


def count_votes():
    return 1 + sum(net.call(host, PEER_PORT, my_request) for i, host in HOSTS.items() if i != ID)


def write_entry(text):
    with open(OUTPUT, "a", buffering=1) as file:
        print(f"Container {ID}", file=file)
        print(f"Mensagem: {text}", file=file)
        print("#" * 56, file=file)


def handle_client(message):
    global my_request
    my_request = [message["time"], ID]
    while count_votes() <= len(HOSTS) // 2:
        time.sleep(0.1)
    write_entry(message["text"])
    my_request = None
    return "COMMITTED"


net.start_thread(net.serve, PEER_PORT, handle_peer)
net.serve(CLIENT_PORT, handle_client)
