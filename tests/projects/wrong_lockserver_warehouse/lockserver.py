"""Central lock server (XML-RPC)."""

import time
from xmlrpc.server import SimpleXMLRPCServer

LEASE_SECONDS = 3


class LockService:
    def __init__(self):
        self.owner = None
        self.expires = 0.0

    def acquire(self, client):
        now = time.monotonic()
        if self.owner not in (None, client) and now < self.expires:
            return False
        self.owner = client
        self.expires = now + LEASE_SECONDS
        print("granted to", client)
        return True

    def release(self, client):
        if self.owner == client:
            self.owner = None
        return True


if __name__ == "__main__":
    with SimpleXMLRPCServer(("", 8000), logRequests=False) as server:
        server.register_instance(LockService())
        server.serve_forever()
