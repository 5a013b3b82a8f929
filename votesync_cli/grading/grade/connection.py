"""A connection of `grade` to the client port of one node."""

import socket
import struct
import threading
import time
from collections.abc import Callable

from node_runtime import platform
from node_runtime.protocol.config import Address
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

TICK = 0.05  # seconds; how often a waiting client checks its deadline
SEND_TIMEOUT = 2.0  # seconds to connect or to send
MAX_REPLY = 1 << 20  # bytes; a longer incomplete reply is treated as complete

Splitter = Callable[[bytes], tuple[bytes, bytes] | None]  # the first reply and the rest, or None if it is not complete


def split_line(received: bytes) -> tuple[bytes, bytes] | None:
    """Return the first line and the rest, or None if no line is complete."""
    line, newline, rest = received.partition(b"\n")
    return (line, rest) if newline else None


class NodeConnection:
    """A connection that is opened on first use. `unread` holds received bytes that are not a complete reply yet."""

    def __init__(self, address: Address, split: Splitter = split_line) -> None:
        self.unread = b""
        self._address = address
        self._split = split
        self._socket: socket.socket | None = None

    @property
    def is_open(self) -> bool:
        """Whether it is connected, as far as this end knows."""
        return self._socket is not None

    def connect(self) -> socket.socket:
        """Connect, unless it is connected. Raises: OSError."""
        if self._socket is None:
            self._socket = socket.create_connection((self._address.host, self._address.port), timeout=SEND_TIMEOUT)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self._socket

    def send(self, data: bytes) -> None:
        """Send these bytes. Raises: OSError."""
        connected = self.connect()
        connected.settimeout(SEND_TIMEOUT)
        connected.sendall(data)

    def read_reply(self, until: float | None, halt: threading.Event) -> bytes | None:
        """Return the next reply, or None if `halt` is set or the `time.monotonic` deadline `until` passes.

        Raises: OSError, also if the node closes the connection.
        """
        assert self._socket is not None
        self._socket.settimeout(TICK)
        while (parts := self._split(self.unread)) is None:
            if len(self.unread) > MAX_REPLY:
                parts = self.unread, b""
                break
            if halt.is_set():
                return None
            try:
                data = self._socket.recv(65536)
            except TimeoutError:
                log_suppressed_error()
                if until is not None and time.monotonic() > until:
                    return None
                continue
            if not data:
                raise ConnectionResetError("the node closed the connection")
            self.unread += data
        reply, self.unread = parts
        return reply

    def finish_sending(self) -> None:
        """Tell the node that no more requests follow. Its replies can still be read."""
        if self._socket is not None:
            with suppress_and_log(OSError):  # the node has reset the connection
                self._socket.shutdown(socket.SHUT_WR)

    def close_if_ended(self, wait: float = 0.0) -> None:
        """Close the connection if the node has closed it, or does so within `wait` seconds."""
        if self._socket is not None and self._has_ended(self._socket, wait):
            self.close()

    def close(self) -> None:
        """Close the connection and discard unread data."""
        if self._socket is not None:
            if platform.IS_POSIX and self._has_ended(self._socket, 0.0):
                # A reset leaves no TIME_WAIT on the node's port, which would keep it from listening there after a restart.
                with suppress_and_log(OSError):  # the node has reset the connection itself
                    self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self._socket.close()
        self._socket = None
        self.unread = b""

    @staticmethod
    def _has_ended(connected: socket.socket, wait: float) -> bool:
        connected.settimeout(wait)
        try:
            return not connected.recv(1, socket.MSG_PEEK)
        except TimeoutError, BlockingIOError:
            log_suppressed_error()
            return False
        except OSError:
            log_suppressed_error()
            return True
