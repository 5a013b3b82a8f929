"""Serves the page: finds a free port and this machine's address for guests, and makes a QR code for it."""

import asyncio
import errno
import ipaddress
import re
import signal
import socket
from collections.abc import Callable, Iterable
from typing import Any

import psutil
import segno
import uvicorn
from starlette.types import ASGIApp

from node_runtime.platform import STOP_SIGNALS
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.support.debug_log import log_suppressed_error

# Names of network adapters on Linux, macOS and Windows.
_VIRTUAL = re.compile(
    r"docker|br\d|br-|bridge|veth|virbr|vbox|vmnet|vmenet|vnic|utun|tun|tap|wg|podman|cni|lxc|lxd|incus|mpqemu|zt|awdl|llw|lo\b"
    r"|.*(wsl|hyper-v|virtual|vmware|vpn|tailscale|zerotier|wireguard|bluetooth|\*)",
    re.IGNORECASE,
)
_WIRELESS = re.compile(r"wl|wi-?fi|en0$", re.IGNORECASE)
_WIRED = re.compile(r"en|eth", re.IGNORECASE)
_VIRTUALBOX_NETWORK = ipaddress.ip_network("192.168.56.0/24")  # Windows names its adapter "Ethernet 2"
_ADDRESS = re.compile(r"([a-z\d][a-z\d.-]*)(:\d{1,5})?", re.IGNORECASE)


def listen(host: str, wanted: int | None, first: int, count: int) -> socket.socket:
    """Return a listening socket on the `wanted` port, or else on the first free one of `count` ports from `first` on.

    Raises: EnvironmentFault.
    """
    ports = range(first, first + count) if wanted is None else [wanted]
    for port in ports:
        try:
            return socket.create_server((host, port))  # it listens at once: the browser may be faster than the server
        except OSError as error:
            if error.errno not in (errno.EADDRINUSE, errno.EACCES):
                raise EnvironmentFault(f"Cannot listen on {host}:{port}: {error.strerror}.", "Choose another --port.") from None
            log_suppressed_error()
    raise EnvironmentFault(f"Port {wanted or first} is in use.", "Choose another one: --port 9000")


def list_adapters() -> list[tuple[str, str]]:
    """Return the name and the IPv4 address of each network adapter that is up."""
    up = {name for name, state in psutil.net_if_stats().items() if state.isup}
    adapters = []
    for name, entries in psutil.net_if_addrs().items():
        if name in up:
            adapters += [(name, entry.address) for entry in entries if entry.family == socket.AF_INET]
    return adapters


def choose_address(adapters: Iterable[tuple[str, str]]) -> str:
    """Return the address under which phones in this network most likely reach this machine.

    Raises: EnvironmentFault if it has none.
    """

    def rank(adapter: tuple[str, str]) -> tuple[bool, ...]:
        name, text = adapter
        address = ipaddress.ip_address(text)
        is_virtual = _VIRTUAL.match(name) is not None or address in _VIRTUALBOX_NETWORK
        return (address.is_link_local, is_virtual, not _WIRELESS.match(name), not _WIRED.match(name), not address.is_private)

    candidates = [adapter for adapter in adapters if not ipaddress.ip_address(adapter[1]).is_loopback]
    if not candidates:
        raise EnvironmentFault("Cannot share the page: this machine is in no network.", "Connect it, or omit --share.")
    return min(candidates, key=rank)[1]


def build_guest_url(address: str, port: int) -> str:
    """Return the page's URL for HOST or HOST:PORT; `port` is the default.

    Raises: UsageError.
    """
    match = _ADDRESS.fullmatch(address.removeprefix("http://").rstrip("/"))
    if match is None or int((match[2] or ":1")[1:]) > 65535:
        hint = "Name a host or an IPv4 address, with or without a port: 192.168.1.20 or laptop.local:8080."
        raise UsageError(f"--address cannot be {address!r}.", hint)
    return f"http://{match[1].lower()}{match[2] or f':{port}'}/"


def build_invitation(url: str | None) -> dict[str, Any]:
    """Return the guests' URL and its QR code, as the size and the path of an SVG. Return nothing if the page is not shared."""
    if url is None:
        return {}
    rows = [list(row) for row in segno.make(url, micro=False).matrix_iter(border=2)]
    path = ""
    for y, row in enumerate(rows):
        path += "".join(f"M{x} {y}.5h1" for x, is_dark in enumerate(row) if is_dark)
    return {"guests": url, "code": [len(rows), path]}


def serve_page(app: ASGIApp, server_socket: socket.socket, on_exit: Callable[[], None] | None) -> None:
    """Serve until a signal asks to stop. `on_exit` has to end the event streams, or the server would wait for them."""

    class Server(uvicorn.Server):
        async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
            if on_exit:
                await asyncio.to_thread(on_exit)  # not later: SIGTERM ends the process as soon as the server has stopped
            await super().shutdown(sockets)

    # The application has no lifespan handler, and a second Ctrl-C would end uvicorn's task for it with a traceback.
    config = uvicorn.Config(
        app, lifespan="off", log_level="warning", access_log=False, timeout_graceful_shutdown=1, server_header=False
    )
    server = Server(config)
    for number in STOP_SIGNALS:  # uvicorn itself does not handle SIGHUP, which a closed terminal sends
        if number != signal.SIGTERM and signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, server.handle_exit)
    server.run(sockets=[server_socket])
