"""Bank branch; deposits are serialised with Ricart-Agrawala."""
import asyncio
import os
import random
import socket

NAME = socket.gethostname()
PEERS = [b for b in os.environ["BRANCHES"].split(",") if b != NAME]
ACCOUNT = "ledger/account.dat"


class Branch:
    def __init__(self):
        self.state = "RELEASED"
        self.clock = self.stamp = 0
        self.inbox = {"OK": asyncio.Queue(), "BYE": asyncio.Queue()}
        self.out = {}
        self.postponed = []
        self.connected = asyncio.Event()

    def send(self, peer, kind):
        self.out[peer].write(f"{kind} {self.clock} {NAME}\n".encode())

    async def receive(self, reader, writer):
        await self.connected.wait()
        async for line in reader:
            kind, ts, peer = line.decode().split()
            self.clock = max(self.clock, int(ts)) + 1
            if kind != "REQ":
                self.inbox[kind].put_nowait(peer)
            elif self.state == "WANTED" and (self.stamp, NAME) < (int(ts), peer):
                self.postponed.append(peer)
            else:
                self.send(peer, "OK")
        writer.close()

    async def ask_all(self, kind, answer):
        for peer in PEERS:
            self.send(peer, kind)
        for _ in PEERS:
            await self.inbox[answer].get()

    async def deposit(self, amount):
        self.clock += 1
        self.state, self.stamp = "WANTED", self.clock
        await self.ask_all("REQ", "OK")
        self.state = "HELD"
        with open(ACCOUNT) as f:
            balance = int(f.readlines()[-1].split("=")[1])
        await asyncio.sleep(0.25)
        with open(ACCOUNT, "a") as f:
            f.write(f"{NAME} +{amount} balance={balance + amount}\n")
        self.state = "RELEASED"
        while self.postponed:
            self.send(self.postponed.pop(), "OK")

    async def run(self):
        server = await asyncio.start_server(self.receive, "0.0.0.0", 9100)
        for peer in PEERS:
            while peer not in self.out:
                try:
                    _, self.out[peer] = await asyncio.open_connection(peer, 9100)
                except OSError:
                    await asyncio.sleep(0.2)
        self.connected.set()
        for _ in range(6):
            await self.deposit(10)
            await asyncio.sleep(random.uniform(0.1, 0.6))
        await self.ask_all("BYE", "BYE")
        server.close()
        print(NAME, "closed")


asyncio.run(Branch().run())
