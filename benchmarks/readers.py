"""`python -m benchmarks readers`: what reading costs, and how much readers slow a writer down.

The readers next to the writer are sockets that throw their replies away, as if they were on other machines: parsing them here
would measure how the processors are shared, and not the nodes.
"""

import contextlib
import json
import multiprocessing
import selectors
import socket
import time

import votesync
from benchmarks.procs import cpu_of
from benchmarks.store import fact
from votesync_cli import Cluster

TEXT = "x" * 64
STORED = 200_000
LOADS = {  # name: how many connections, and whether they follow the end or read everything again and again
    "no reader": (0, False),
    "1 reader that follows": (1, True),
    "100 readers that follow": (100, True),
    "3 readers of the whole log": (3, False),
}


def discard_replies(addresses, count, request, is_ready):
    """Keep `count` reads going, spread over the nodes, until the process is ended."""
    line = json.dumps(request).encode() + b"\n"
    selector = selectors.DefaultSelector()
    for number in range(count):
        host, _, port = addresses[number % len(addresses)].rpartition(":")
        connection = socket.create_connection((host, int(port)))
        connection.sendall(line)
        selector.register(connection, selectors.EVENT_READ)
    is_ready.set()
    while True:
        for key, _ in selector.select():
            data = key.fileobj.recv(1 << 20)
            if not data or b'{"ok":false' in data[-300:]:
                raise SystemExit(f"a read has failed: {data[-300:]!r}")
            if not request["follow"] and b'"end":' in data[-30:]:
                key.fileobj.sendall(line)


@contextlib.contextmanager
def readers(addresses, count, request):
    """Run readers in another process for the time of a `with` block."""
    is_ready = multiprocessing.Event()
    process = multiprocessing.Process(target=discard_replies, args=(addresses, count, request, is_ready))
    process.start()
    try:
        if not is_ready.wait(60):
            raise RuntimeError("the readers have not started")
        yield
        if not process.is_alive():
            raise RuntimeError("the readers have ended early")
    finally:
        process.terminate()
        process.join()


def measure_appends(log, seconds):
    """Return how many messages a second one writer appends, one at a time."""
    count = 0
    began = time.perf_counter()
    while time.perf_counter() - began < seconds:
        log.append(TEXT)
        count += 1
    return count / (time.perf_counter() - began)


def measure_reading(log, pids):
    """Return the rate of one `read()`, and the processor time for each entry."""
    began = time.perf_counter()
    own = time.process_time()
    theirs = sum(map(cpu_of, pids))
    count = sum(1 for _ in log.read())
    rate = count / (time.perf_counter() - began)
    own_us = (time.process_time() - own) / count * 1e6
    their_us = (sum(map(cpu_of, pids)) - theirs) / count * 1e6
    return [
        fact("one `read()` of the whole log", "entries/s", [rate]),
        fact("processor time of an entry in the reader", "µs", [own_us]),
        fact("processor time of an entry in the nodes", "µs", [their_us]),
    ]


def measure_readers(seconds, repetitions):
    """Measure on three local nodes."""
    with Cluster(3) as cluster:
        addresses = list(cluster.addresses.values())
        with votesync.open(",".join(addresses)) as log:
            for _ in range(STORED // 1000):
                log.append_all([TEXT] * 1000)
            facts = measure_reading(log, [status["pid"] for status in cluster.status() if "pid" in status])
            rates = {name: [] for name in LOADS}
            for _ in range(repetitions):
                for name, (count, follow) in LOADS.items():
                    request = {"op": "read", "follow": follow, "offset": log.append(TEXT).offset if follow else 0}
                    with readers(addresses, count, request):
                        rates[name].append(measure_appends(log, seconds))
    facts += [fact(f"one writer, {name}", "appends/s", measured) for name, measured in rates.items()]
    return {"facts": facts}
