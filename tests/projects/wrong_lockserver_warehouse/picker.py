"""Takes widgets out of the warehouse, two for each order."""

import json
import random
import socket
import time
from contextlib import contextmanager
from pathlib import Path
from xmlrpc.client import ServerProxy

ME = socket.gethostname()
INVENTORY = Path("store/inventory.json")
server = ServerProxy("http://lockserver:8000")


@contextmanager
def warehouse_lock():
    while True:
        try:
            if server.acquire(ME):
                break
        except OSError:
            print("lock server not ready")
        time.sleep(0.15)
    try:
        yield
    finally:
        server.release(ME)


def main():
    for _ in range(8):
        with warehouse_lock():
            inventory = json.loads(INVENTORY.read_text())
            time.sleep(0.1)  # walk to the shelf
            inventory["widgets"] -= 2
            inventory["orders"] += 1
            INVENTORY.write_text(json.dumps(inventory, indent=2) + "\n")
        print(ME, inventory)
        time.sleep(random.uniform(0.2, 0.6))


if __name__ == "__main__":
    main()
