"""`python -m benchmarks.memory`: checks that short connections with TLS keep a node within its promised memory.

It exits with 1 if a node exceeds a limit. Its files need 5 GB in the temporary directory.
"""

import json
import re
import socket
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from benchmarks import machine, tables
from benchmarks.loops import start_cluster
from benchmarks.procs import BenchmarkError, rss_of
from benchmarks.stats import table
from node_runtime.tls import client_context
from votesync_cli.cluster.project.certificates import CertificateAuthority, open_authority

CONNECTIONS = 20_000
MAX_PEAK_MIB = 180
MAX_GROWTH_MIB = 10  # in the second half
_LARGE_BATCH = ["x" * 16_000] * 32  # 512 KB
_TIMEOUT_S = 180.0
_MIB = 2**20


class Usage(NamedTuple):
    """The resident memory of the node that gets the connections, in MiB. `peak` is the highest of all nodes."""

    start: float
    middle: float
    end: float
    peak: float

    def is_within_limits(self) -> bool:
        """Return whether the node has stayed small, and has stopped growing."""
        return self.peak < MAX_PEAK_MIB and self.end - self.middle < MAX_GROWTH_MIB


class ShortConnections:
    """A client that opens a new connection for each job."""

    def __init__(self, port: int, authority: CertificateAuthority) -> None:
        self._port = port
        self._context = client_context(str(authority.ca_file))
        self._token = authority.token_file.read_text("ascii").strip()
        self._seq = 0

    def run_jobs(self, count: int) -> None:
        """Of every ten connections, one appends 512 KB, four append a short message, and five check the health."""
        for number in range(count):
            if number % 2:
                self._check_health()
            else:
                self._append_texts(["short"] if number % 10 else _LARGE_BATCH)

    def _connect(self) -> socket.socket:
        plain = socket.create_connection(("127.0.0.1", self._port), _TIMEOUT_S)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self._context.wrap_socket(plain)

    def _check_health(self) -> None:
        with self._connect() as link:
            link.sendall(f"GET /health HTTP/1.1\r\nAuthorization: Bearer {self._token}\r\n\r\n".encode())
            reply = link.recv(4096)
        if not reply.startswith((b"HTTP/1.1 200", b"HTTP/1.1 503")):  # a busy machine may cause an election
            raise BenchmarkError(f"a health check got the reply {reply!r}")

    def _append_texts(self, texts: list[str]) -> None:
        lines = []
        for text in texts:
            self._seq += 1
            request = {"op": "append", "session": "s", "seq": self._seq, "time": self._seq, "message": text}
            lines.append(json.dumps(request | {"token": self._token}) + "\n")
        with self._connect() as link, link.makefile("rb") as replies:
            link.sendall("".join(lines).encode())
            for _ in texts:
                reply = replies.readline()
                if not reply or not json.loads(reply)["ok"]:
                    raise BenchmarkError(f"a message got the reply {reply!r}")


def measure_usage(directory: Path, loop: str, connections: int) -> Usage:
    """Open so many connections to the leader of a new cluster, one after the other.

    Raises: BenchmarkError.
    """
    authority = open_authority(directory, "bench")
    settings = {"CLIENT_TOKEN_FILE": str(authority.token_file), "ACK_TIMEOUT_MS": str(1000 * _TIMEOUT_S)}
    with start_cluster(directory, loop, authority, settings) as cluster:
        leader = cluster.leader()
        pid = cluster.group.running[f"node{leader}"].pid
        client = ShortConnections(cluster.ports[leader], authority)
        start = rss_of(pid)
        client.run_jobs(connections // 2)
        middle = rss_of(pid)
        client.run_jobs(connections // 2)
        end = rss_of(pid)
        cluster.group.check()
        peak = max(map(_read_peak, cluster.group.pids()))
    return Usage(start / _MIB, middle / _MIB, end / _MIB, peak / _MIB)


def _read_peak(pid: int) -> int:
    """Return the most resident bytes that a process has had."""
    (kib,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text("utf-8"))
    return int(kib) * 1024


def main() -> int:
    """Measure both event loops, and print the table."""
    with tempfile.TemporaryDirectory(prefix="votesync-bench-") as place:
        setup = tables.describe_setup({"machine": machine.describe(Path(place))})
        usages = {loop: measure_usage(Path(place), loop, CONNECTIONS) for loop in ("asyncio", "uvloop")}
    columns = "resident MiB", "at the start", f"after {CONNECTIONS // 2:,}", f"after {CONNECTIONS:,}", "peak of any node"
    rows = [[loop, *(f"{size:.1f}" for size in usage)] for loop, usage in usages.items()]
    sys.stdout.write(f"{table(columns, rows)}\n\nOne run of {setup}.\n")
    if all(usage.is_within_limits() for usage in usages.values()):
        return 0
    sys.stderr.write(f"A node has reached {MAX_PEAK_MIB} MiB, or has grown by {MAX_GROWTH_MIB} MiB in the second half.\n")
    return 1


if __name__ == "__main__":
    sys.exit(main())
