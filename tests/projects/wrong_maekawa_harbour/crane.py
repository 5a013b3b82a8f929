"""Cranes load one ship and list each crate in its manifest (Maekawa voting over HTTP)."""

import argparse
import json
import math
import random
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

MANIFEST = Path("manifest/cargo.jsonl")
CRATES = 4
vote = threading.Lock()
opener = build_opener(ProxyHandler({}))


class Voter(BaseHTTPRequestHandler):
    def do_POST(self):
        if self.path == "/request":
            vote.acquire()
        elif self.path == "/release":
            vote.release()
        self.send_response(204)
        self.end_headers()

    def log_message(self, *args):
        pass


def call(crane, action):
    opener.open(f"http://crane-{crane}:8000/{action}", data=b"").close()


def wait_for(crane):
    while True:
        try:
            return call(crane, "ping")
        except OSError:
            time.sleep(0.3)


def voting_set(me, cranes):
    size = math.ceil(math.sqrt(cranes))
    # Votes are collected in ascending order, which avoids deadlock.
    return sorted((me + step) % cranes for step in range(size))


def load_crate(me):
    lines = MANIFEST.read_text().splitlines() if MANIFEST.exists() else []
    last = json.loads(lines[-1]) if lines else {"slot": 0, "total_kg": 0}
    weight = random.randrange(200, 2000, 10)
    time.sleep(0.01)
    entry = {"slot": last["slot"] + 1, "crane": me, "kg": weight, "total_kg": last["total_kg"] + weight}
    with MANIFEST.open("a") as file:
        file.write(json.dumps(entry) + "\n")
    print("loaded", entry)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--id", type=int, required=True)
    parser.add_argument("--cranes", type=int, required=True)
    args = parser.parse_args()

    server = threading.Thread(target=ThreadingHTTPServer(("", 8000), Voter).serve_forever)
    server.start()
    for crane in range(args.cranes):
        wait_for(crane)

    voters = voting_set(args.id, args.cranes)
    for _ in range(CRATES):
        time.sleep(random.uniform(0.7, 2.5))
        for voter in voters:
            call(voter, "request")
        try:
            load_crate(args.id)
        finally:
            for voter in voters:
                call(voter, "release")
    print("all crates loaded")
    server.join()


if __name__ == "__main__":
    main()
