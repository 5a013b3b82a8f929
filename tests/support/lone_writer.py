"""A node without clients, which writes messages of its own. STYLE says how it keeps other nodes out of the file.

Before each write, it prints PRINTS, if that is set.
"""

import contextlib
import fcntl
import itertools
import os
import socket
import time
from pathlib import Path

NODE = os.environ["ID"]
STYLE = os.environ.get("STYLE", "no lock")
OUTPUT = Path(os.environ["SHARED_DIR"], "output.txt")


def write_message(number):
    if greeting := os.environ.get("PRINTS"):
        print(f"{greeting} {number}\n", flush=True)
    with OUTPUT.with_name("lock").open("a") as lock:
        if STYLE in ("lock", "open file"):
            fcntl.flock(lock, fcntl.LOCK_EX)
        with OUTPUT.open("a") as file:
            if STYLE == "flock":
                fcntl.flock(file, fcntl.LOCK_EX)
            file.write(f"Container {NODE} \nMensagem: client {NODE} time: {number} - message: {number}\n{'#' * 56}\n")


if __name__ == "__main__":
    servers = [socket.create_server((os.environ["BIND"], int(os.environ[name]))) for name in ("PORT", "CLUSTER_PORT")]
    with OUTPUT.open("a") if STYLE == "open file" else contextlib.nullcontext():
        for count in itertools.count(1):
            write_message(count)
            time.sleep(0.05)
