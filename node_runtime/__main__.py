"""`python -m node_runtime node|links|client|bench|ctl|supervise`.

A node, links between others, a client, a load, the admin client, and the parent of a service on another host.
"""

from __future__ import annotations

import os
import sys

USAGE = """usage: python -m node_runtime node | links | client [send … | full-speed] | bench …
       | ctl status|health|fault|faults|heal … | supervise COMMAND…"""


def main(argv: list[str]) -> int:
    """Run one of them, without importing the others."""
    _fill_standard_places()
    what, rest = (argv[0] if argv else ""), argv[1:]
    if what == "node" and not rest:
        from node_runtime import daemon

        return daemon.main(os.environ)
    if what == "links" and not rest:
        from node_runtime import links

        return links.main(os.environ)
    if what == "supervise":
        from node_runtime import supervisor

        return supervisor.main(rest, os.environ)
    if what == "ctl":
        from node_runtime.net import control

        return control.main(rest)
    if what == "client" and rest[:1] == ["send"]:
        from node_runtime.client import send

        return send.main(rest[1:])
    if what == "client":
        from node_runtime.client import load

        return load.main(rest)
    if what == "bench":
        from node_runtime.client import bench

        return bench.main(rest)
    print(USAGE, file=sys.stderr)
    return 2


def _fill_standard_places() -> None:
    """Where stdout or stderr is closed, the next file gets its number, and so what is printed: this was the shared file."""
    while (handle := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(handle)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
