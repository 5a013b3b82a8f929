"""The holder of the token writes. The first node replaces a token that got lost."""

import os
import queue
import time

import net

ID = int(os.environ["INDICE"])
HOSTS = {i: f"anel_{i}" for i in range(int(os.environ["NUM_NOS"]))}
CLIENT_PORT = int(os.environ["PORTA_USUARIO"])
PEER_PORT = int(os.environ["PORTA_ANEL"])
OUTPUT = "/dados/output.txt"

tokens = queue.Queue()
pending = queue.Queue()


def handle_client(message):
    pending.put(message)
    pending.join()
    return "COMMITTED"


def write_entry(text):
    with open(OUTPUT, "a") as file:
        file.write(f"Container {ID} \n")
        file.flush()
        time.sleep(0.02)  # simulates work in the critical section
        file.write(f"Mensagem: {text}\n")
        file.write("#" * 56 + "\n")


net.start_thread(net.serve, PEER_PORT, tokens.put)
net.start_thread(net.serve, CLIENT_PORT, handle_client)
if ID == 0:
    for host in HOSTS.values():
        net.connect(host, PEER_PORT).close()  # waits until the whole ring is up
    tokens.put("TOKEN")
while True:
    try:
        tokens.get(timeout=3 if ID == 0 else None)
    except queue.Empty:
        print("The token is lost, making a new one")
    if not pending.empty():
        write_entry(pending.get()["text"])
        pending.task_done()
    time.sleep(0.05)
    net.call(HOSTS[(ID + 1) % len(HOSTS)], PEER_PORT, "TOKEN")
