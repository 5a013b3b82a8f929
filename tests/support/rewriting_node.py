"""A node that counts its turns in the ledger FILE. It empties the file first, and then writes it in two parts.

STYLE is `lock`; or `same`, which leaves the count as it is; or `no lock`, which writes the time as its count.
"""

import fcntl
import os
import signal
import socket
import time
from pathlib import Path

FILE = Path(os.environ.get("SHARED_DIR", "/data"), os.environ["FILE"])
STYLE = os.environ["STYLE"]

if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # as for process 1 of a container
    servers = [socket.create_server((os.environ["BIND"], int(os.environ[name]))) for name in os.environ["PORTS"].split()]
    while True:
        with FILE.with_name("lock").open("a") as lock:
            if STYLE != "no lock":
                fcntl.flock(lock, fcntl.LOCK_EX)
            count = time.time_ns() if STYLE == "no lock" else int(FILE.read_text("utf-8").split()[-1]) + (STYLE == "lock")
            with FILE.open("w", encoding="utf-8") as file:
                time.sleep(0.1)
                file.write("opening 1000\n")
                file.flush()
                time.sleep(0.1)
                file.write(f"count {count}\n")
        FILE.with_name("has-written").touch()
        time.sleep(0.5 if STYLE == "no lock" else 0.01)  # a lease needs a moment in which nobody has the file open
