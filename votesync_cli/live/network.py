"""Where the page is served: a port, the address of this machine for others, and the code that leads a phone there."""

from __future__ import annotations

import errno
import ipaddress
import re
import socket
from collections.abc import Callable
from typing import Any

import psutil
import segno
import uvicorn
from starlette.types import ASGIApp

from votesync_cli.errors import EnvironmentFault

_VIRTUAL = re.compile(r"(docker|br-|veth|virbr|vbox|vmnet|utun|tun|tap|wg|podman|cni|lo)")


def listen(host: str, wanted: int | None, first: int, tried: int) -> socket.socket:
    """A socket on the wanted port, or on the first free one from `first` on.

    Raises: EnvironmentFault.
    """
    for port in [wanted] if wanted is not None else range(first, first + tried):
        try:
            return socket.create_server((host, port))  # it listens at once: the browser may be faster than the server
        except OSError as error:
            if error.errno not in (errno.EADDRINUSE, errno.EACCES):
                raise EnvironmentFault(f"Cannot listen on {host}:{port}: {error.strerror}.", "Choose another --port.") from None
    raise EnvironmentFault(f"Port {wanted or first} is in use.", "Choose another one: --port 9000")


def address() -> str:
    """The address under which others in this network reach this machine.

    Raises: EnvironmentFault where it has none.
    """
    up = {name for name, state in psutil.net_if_stats().items() if state.isup}
    candidates = [
        (bool(_VIRTUAL.match(name)), not ipaddress.ip_address(one.address).is_private, one.address)
        for name, addresses in psutil.net_if_addrs().items()
        for one in addresses
        if name in up and one.family == socket.AF_INET and not ipaddress.ip_address(one.address).is_loopback
    ]
    if not candidates:
        raise EnvironmentFault("This machine is in no network, so nobody could follow.", "Connect it, or omit --share.")
    return min(candidates)[2]


def invitation(guests: str | None, port: int) -> dict[str, Any]:
    """What the presenter shows: the guests' address, and a code for it as the size and the path of a drawing."""
    if guests is None:
        return {}
    url = f"http://{guests}:{port}/"
    rows = [list(row) for row in segno.make(url, micro=False).matrix_iter(border=2)]
    path = "".join(f"M{x} {y}.5h1" for y, row in enumerate(rows) for x, dark in enumerate(row) if dark)
    return {"guests": url, "code": [len(rows), path]}


def serve_page(app: ASGIApp, bound: socket.socket, on_exit: Callable[[], None] | None) -> None:
    """Serve until Ctrl-C. `on_exit` ends the streams, which would keep the server waiting."""

    class Server(uvicorn.Server):
        async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
            if on_exit:
                on_exit()
            await super().shutdown(sockets)

    config = uvicorn.Config(app, log_level="warning", access_log=False, timeout_graceful_shutdown=1, server_header=False)
    Server(config).run(sockets=[bound])
