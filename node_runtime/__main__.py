"""Entry point of `python -m node_runtime COMMAND`.

`node` runs a node, `links` the relay between custom nodes, `client` a client, `bench` the benchmark, `ctl` the admin client,
and `supervise` the parent process of a service on another host.
"""

import os
import sys
lazy import logging

lazy from node_runtime import daemon, standalone
lazy from node_runtime.load import batch, bench
lazy from node_runtime.net import admin_client
lazy from node_runtime.permissions import adopt_umask
lazy from node_runtime.platform import raise_open_file_limit
lazy from node_runtime.relay import service as relay
lazy from node_runtime.supervisor import service as supervisor

USAGE = """usage: python -m node_runtime node | links | client [full-speed] | bench …
       | ctl status|health|fault|faults|heal … | supervise COMMAND…"""


def main(argv: list[str]) -> int:
    """Run a command. Only that command's modules are imported."""
    _reserve_standard_descriptors()
    if "VOTESYNC_STANDALONE" in os.environ:  # `docker exec` starts a command as root, without the image's entry point
        standalone.become_owner()
    command = argv[0] if argv else ""
    arguments = argv[1:]
    if command != "ctl":  # a health check has to start quickly
        raise_open_file_limit()  # Docker Engine 29 starts containers with a limit of 1,024
        adopt_umask([os.environ.get("SHARED_DIR") or "/shared", os.environ.get("DATA_DIR") or "/data"])
        _configure_logging()
    if command == "node" and not arguments:
        return daemon.main(os.environ)
    if command == "links" and not arguments:
        return relay.main(os.environ)
    if command == "supervise":
        return supervisor.main(arguments, os.environ)
    if command == "ctl":
        return admin_client.main(arguments)
    if command == "client":
        return batch.main(arguments)
    if command == "bench":
        return bench.main(arguments)
    print(USAGE, file=sys.stderr)
    return 2


def _configure_logging() -> None:
    """Print what edited code passes to `logging.info` on stderr. The libraries that it uses print only their warnings."""
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    for library in "votesync", "asyncio":
        logging.getLogger(library).setLevel(logging.WARNING)


def _reserve_standard_descriptors() -> None:
    """Open /dev/null as stdin, stdout or stderr if one of them is closed.

    Otherwise the next file to be opened, such as the shared file, would get that descriptor and receive all that is printed.
    """
    while (handle := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(handle)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
