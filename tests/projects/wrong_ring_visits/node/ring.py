"""A node of a token ring."""
import argparse
import queue
import random
import socket
import threading
import time
from datetime import datetime

PORT = 7000
VISITS = 5
TOKEN_TIMEOUT = 1.0

parser = argparse.ArgumentParser()
parser.add_argument("name")
parser.add_argument("successor")
parser.add_argument("--leader", action="store_true")
args = parser.parse_args()
inbox = queue.Queue()


def listen():
    server = socket.create_server(("", PORT))
    while True:
        conn, _ = server.accept()
        with conn:
            if conn.makefile().readline().strip() == "TOKEN":
                inbox.put(True)


def forward():
    while True:
        try:
            with socket.create_connection((args.successor, PORT), 2) as s:
                s.sendall(b"TOKEN\n")
            return
        except OSError:
            time.sleep(0.3)


def visit(n):
    with open("/data/visits.log", "a") as log:
        time.sleep(random.uniform(0.3, 0.7))
        log.write(f"{datetime.now().isoformat()} {args.name} visit #{n}\n")


threading.Thread(target=listen, daemon=True).start()
if args.leader:
    inbox.put(True)

done = 0
while True:
    try:
        inbox.get(timeout=TOKEN_TIMEOUT if args.leader else None)
    except queue.Empty:
        pass
    if done < VISITS:
        done += 1
        visit(done)
        print(f"visit {done}/{VISITS}")
    else:
        time.sleep(0.1)
    forward()
