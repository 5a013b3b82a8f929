"""Library branches record loans in one catalog, using Ricart-Agrawala."""

import asyncio
import json
import os
import random

ME = os.environ["BRANCH"]
PEERS = [name for name in os.environ["BRANCHES"].split(",") if name != ME]
PORT = 7000
CATALOG = "/data/catalog.json"
LOANS = 5


class Branch:
    def __init__(self):
        self.clock = 0
        self.request = None
        self.in_section = False
        self.missing = set()
        self.deferred = []
        self.working = set(PEERS)
        self.writers = {}
        self.connected = asyncio.Event()
        self.granted = asyncio.Event()
        self.all_done = asyncio.Event()

    def send(self, peer, kind):
        message = {"type": kind, "from": ME, "clock": self.clock}
        self.writers[peer].write(json.dumps(message).encode() + b"\n")

    async def serve(self, reader, writer):
        await self.connected.wait()
        async for line in reader:
            message = json.loads(line)
            peer = message["from"]
            self.clock = max(self.clock, message["clock"]) + 1
            if message["type"] == "request":
                if self.in_section or (self.request and self.request < (message["clock"], peer)):
                    self.deferred.append(peer)
                else:
                    self.send(peer, "reply")
            elif message["type"] == "reply":
                self.missing.discard(peer)
                if not self.missing:
                    self.in_section = True
                    self.granted.set()
            elif message["type"] == "done":
                self.working.discard(peer)
                if not self.working:
                    self.all_done.set()
        writer.close()

    async def connect(self, peer):
        while peer not in self.writers:
            try:
                _, self.writers[peer] = await asyncio.open_connection(peer, PORT)
            except OSError:
                await asyncio.sleep(0.3)

    async def acquire(self):
        self.clock += 1
        self.request = (self.clock, ME)
        self.missing = set(PEERS)
        self.granted.clear()
        for peer in PEERS:
            self.send(peer, "request")
        await self.granted.wait()

    def release(self):
        self.in_section = False
        self.request = None
        while self.deferred:
            self.send(self.deferred.pop(), "reply")


def record_loan():
    with open(CATALOG) as file:
        catalog = json.load(file)
    title = random.choice(list(catalog["books"]))
    catalog["books"][title] += 1
    catalog["total_loans"] += 1
    catalog["loans"].append({"number": catalog["total_loans"], "branch": ME, "title": title})
    with open(CATALOG, "w") as file:
        json.dump(catalog, file, indent=2)
    print(f"loan {catalog['total_loans']}: {title}")


async def main():
    branch = Branch()
    server = await asyncio.start_server(branch.serve, "0.0.0.0", PORT)
    await asyncio.gather(*(branch.connect(peer) for peer in PEERS))
    branch.connected.set()
    for _ in range(LOANS):
        await asyncio.sleep(random.uniform(0.6, 1.5))
        await branch.acquire()
        await asyncio.to_thread(record_loan)
        branch.release()
    # The others need our replies until they have finished too.
    for peer in PEERS:
        branch.send(peer, "done")
    await branch.all_done.wait()
    for writer in branch.writers.values():
        writer.close()
    await asyncio.sleep(1)
    server.close()


asyncio.run(main())
