"""Socket operations that let the relay behave like a network: it can ignore a handshake, and find a listener unnoticed.

They use features of Linux that need no privileges. Elsewhere, each function says what it does instead.
"""

import asyncio
import contextlib
import errno
import os
import socket
import struct
import sys

from node_runtime.platform import RESOURCE_ERRORS

PROBE_S = 0.5  # how long a host may take to answer a handshake
_FIRST_RETRY_S = 0.01
_NO_LINGER = struct.pack("ii", 1, 0)  # on, with a timeout of 0 seconds: closing resets the connection

# Python has no names for these constants of Linux.
_IP_MINTTL = 21
_TCP_MD5SIG = 14
_MD5_KEY = struct.Struct("H2x4s122xH4x80s")  # family, IP address, length of the key, key
_SO_MEMINFO = 55
_MEMINFO = struct.Struct("32xI")  # its ninth number counts the packets that the socket has dropped
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_DUMP_REQUEST = 0x301
_NETLINK_HEADER = struct.Struct("IHH8x")  # length, type, flags
_NETLINK_DONE = 3
_DIAG_REQUEST = struct.Struct("BB2xI48x")  # family, protocol, states
_STATE_LISTEN = 1 << 10


def create_tcp_socket() -> socket.socket:
    """Return a non-blocking socket without Nagle's algorithm, which accepted sockets inherit. Raises: OSError."""
    sock = socket.socket()  # `Listener.bind` says why the protocol is not named
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setblocking(False)
    return sock


async def accept_connection(listener: socket.socket) -> tuple[socket.socket, str]:
    """Return the next connection, as a non-blocking socket, and its caller's IP address. Raises: OSError.

    This can be cancelled at any moment. If `loop.sock_accept` is cancelled just as a connection arrives, it raises
    InvalidStateError in the event loop, which ends the process.
    """
    while True:
        try:
            caller, (ip, _) = listener.accept()
        except BlockingIOError:
            await _wait_until_readable(listener)
        else:
            caller.setblocking(False)
            return caller, ip


async def _wait_until_readable(sock: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    descriptor = sock.fileno()
    loop.add_reader(descriptor, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(descriptor)


def reset_connection(sock: socket.socket) -> None:
    """Close a connection so that the other side gets an error."""
    with sock:
        reset_on_close(sock)


def reset_on_close(sock: socket.socket) -> None:
    """Make the other side get an error when this socket is closed."""
    with contextlib.suppress(OSError):  # some systems refuse this after the other side has reset the connection
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)


def ignore_all_packets(sock: socket.socket, *, is_ignoring: bool) -> None:
    """Make a socket drop what arrives, by demanding a time to live that no packet has. Does nothing outside Linux."""
    _set_linux_option(sock, socket.IPPROTO_IP, _IP_MINTTL, struct.pack("i", 255 if is_ignoring else 0))


def ignore_packets_from(sock: socket.socket, ip: str, *, is_ignoring: bool) -> None:
    """Make a socket drop what one host sends, by demanding a signature (RFC 2385). Does nothing outside Linux."""
    key = b"cut" if is_ignoring else b""
    _set_linux_option(sock, socket.IPPROTO_TCP, _TCP_MD5SIG, _MD5_KEY.pack(socket.AF_INET, socket.inet_aton(ip), len(key), key))


def _set_linux_option(sock: socket.socket, level: int, option: int, value: bytes) -> None:
    if sys.platform == "linux":
        with contextlib.suppress(OSError):  # the kernel was built without it, which callers handle like another system
            sock.setsockopt(level, option, value)


def count_dropped_packets(sock: socket.socket) -> int:
    """Return how many packets a socket has dropped, or 0 if the system does not tell."""
    if sys.platform != "linux":
        return 0
    try:
        return int(_MEMINFO.unpack(sock.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _MEMINFO.size))[0])
    except OSError, struct.error:
        return 0


def list_listening_ports() -> set[int] | None:
    """Return the TCP ports on which programs of this machine listen, or None if the system does not tell.

    Unlike /proc/net/tcp, this takes no longer when there are thousands of connections.

    Raises: OSError if the system is out of file descriptors or memory.
    """
    if sys.platform != "linux":
        return None
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
            return _query_listeners(kernel, socket.AF_INET) | _query_listeners(kernel, socket.AF_INET6)
    except OSError as error:
        if error.errno in RESOURCE_ERRORS:
            raise
        return None


def _query_listeners(kernel: socket.socket, family: int) -> set[int]:
    request = _DIAG_REQUEST.pack(family, socket.IPPROTO_TCP, _STATE_LISTEN)
    kernel.send(_NETLINK_HEADER.pack(_NETLINK_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _DUMP_REQUEST) + request)
    ports: set[int] = set()
    while True:
        replies = memoryview(kernel.recv(65536))
        while replies:
            length, kind, _ = _NETLINK_HEADER.unpack_from(replies)
            body = replies[_NETLINK_HEADER.size : length]
            if kind == _NETLINK_DONE and not any(body[:4]):  # it has an error number
                return ports
            if kind != _SOCK_DIAG_BY_FAMILY:
                raise OSError(errno.ENOTSUP, "the kernel does not list its sockets")
            ports.add(int.from_bytes(body[4:6]))
            replies = replies[length:]


async def probe_port(ip: str, port: int) -> bool | None:
    """Return whether a program listens at an address, or None if the host does not answer.

    Linux delays the last packet of the handshake, and the connection is reset before that, so the program never sees it.
    Elsewhere it sees a connection without data.

    Raises: OSError if the system is out of file descriptors or memory.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + PROBE_S
    with create_tcp_socket() as sock:
        if sys.platform == "linux":
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
        error = sock.connect_ex((ip, port))
        while error in (0, errno.EINPROGRESS):
            if _is_connected(sock):
                return True
            if loop.time() > deadline:
                return None
            await asyncio.sleep(0.002)
            error = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if error in RESOURCE_ERRORS:
        raise OSError(error, os.strerror(error))
    return False


async def try_connect(ip: str, port: int, attempt: int) -> socket.socket | None:
    """Connect to an address. Return None if there is no answer, because the program has too many connections to accept.

    The kernel would try again only after a second. Here, the first attempts are much shorter.

    Raises: OSError.
    """
    sock = create_tcp_socket()
    try:
        async with asyncio.timeout(min(PROBE_S, _FIRST_RETRY_S * (attempt + 1))):
            await asyncio.get_running_loop().sock_connect(sock, (ip, port))
    except BaseException as error:
        is_timeout = isinstance(error, TimeoutError)
        if is_timeout and _is_connected(sock):  # it was this process that was slow
            return sock
        sock.close()
        if not is_timeout:
            raise
        return None
    return sock


def _is_connected(sock: socket.socket) -> bool:
    try:
        sock.getpeername()
    except OSError:
        return False
    return True
