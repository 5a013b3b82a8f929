"""Numbers tickets under the lock."""
import os
import random
import socket
import time
from urllib.request import urlopen

URL = os.environ["COORDINATOR_URL"]
ME = socket.gethostname()
TICKETS = "/storage/tickets.csv"


def call(action):
    urlopen(f"{URL}/{action}/{ME}", data=b"").close()


for _ in range(int(os.environ["SALES"])):
    while True:
        try:
            call("acquire")
            break
        except OSError:
            time.sleep(0.3)
    try:
        with open(TICKETS) as f:
            number = len(f.readlines())
        time.sleep(0.15)
        with open(TICKETS, "a") as f:
            f.write(f"{number},{ME}\n")
        print("sold ticket", number)
    finally:
        call("release")
    time.sleep(random.uniform(0.05, 0.3))
