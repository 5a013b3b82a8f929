"""TLS for one connection: a protocol toward the event loop, and a transport toward the protocol that it wraps.

asyncio's own TLS is not used, for two reasons. It hides a connection until the handshake is complete, so connections that never
finish one cannot be limited. And it hides how many bytes the kernel has not accepted yet, which is how a node detects that a
link is too busy for more rounds.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Callable
from typing import Any, cast

from node_runtime.protocol.client_lines import error_line

# A MemoryBIO never shrinks, so data passes through in slices. Otherwise a connection would keep the size of its largest batch.
_SLICE = 16 * 1024  # the content of a full record
_REASONS = {  # OpenSSL's reason codes, explained
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "no certificate was shown",
    "CERTIFICATE_VERIFY_FAILED": "the certificate is not of this cluster's authority",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "the other side wants a certificate",
    "TLSV1_ALERT_UNKNOWN_CA": "the other side does not accept this certificate",
    "TLSV1_ALERT_DECRYPT_ERROR": "the other side does not accept this certificate",
}
_NOT_TLS = {"WRONG_VERSION_NUMBER", "HTTP_REQUEST", "PACKET_LENGTH_TOO_LONG", "BAD_RECORD_TYPE", "RECORD_LAYER_FAILURE"}
_HTTP_REFUSAL = b"HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n"


class TlsTransport(asyncio.BaseProtocol):
    """Wraps the protocol `inner` in TLS.

    `inner` is connected immediately, but receives data only after the handshake, and its writes are buffered until then.
    `on_failure` is called with the reason if TLS fails, and must close the connection.

    `inner` has to drop its transport in `connection_lost`, which frees the buffers of TLS (invariant 121).
    """

    def __init__(
        self, inner: asyncio.BaseProtocol, context: ssl.SSLContext, on_failure: Callable[[str], None], *, is_server: bool
    ) -> None:
        self._inner: Any = inner
        self._on_failure = on_failure
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server)
        self._pending_writes: list[bytes] = []  # written before the handshake was complete
        self._is_ready = False  # the handshake is complete
        self._has_ended = False
        self._transport: asyncio.Transport

    # --- called by the event loop ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transport has the same methods but another base class
        self._inner.connection_made(self)
        if not self._has_ended:  # the inner protocol may have refused the connection already
            self._handshake()

    def data_received(self, data: bytes | memoryview) -> None:
        """Decrypt everything that has arrived, and pass it to the inner protocol at once."""
        chunks: list[bytes] = []
        is_eof = False
        start = 0
        while start < len(data) and not is_eof and not self._has_ended:
            start += self._incoming.write(data[start : start + _SLICE])
            if not self._is_ready:
                self._handshake()
            if self._is_ready:
                is_eof = self._decrypt(chunks)
        if self._has_ended:
            return
        if self._outgoing.pending:
            self._transport.write(self._outgoing.read())
        if chunks:
            self._deliver(chunks[0] if len(chunks) == 1 else b"".join(chunks))  # saves a call for most messages
        if is_eof and not self._inner.eof_received():
            self.close()

    def eof_received(self) -> None:
        """Close without passing the EOF on. An EOF outside TLS could be forged, so it must not complete a message."""

    def connection_lost(self, exc: Exception | None) -> None:
        self._inner.connection_lost(exc)
        self._has_ended = True
        self._transport = asyncio.Transport()  # after a cancelled connect, the real one of uvloop still refers to this object

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()

    # --- called by the inner protocol: the part of asyncio.Transport that it uses ---

    def write(self, data: bytes) -> None:
        """Send data, or buffer it until the handshake is complete."""
        if not self._is_ready:
            self._pending_writes.append(data)
            return
        if self._has_ended:
            return
        records = []
        start = 0
        while start < len(data):
            start += self._tls.write(data[start : start + _SLICE])
            records.append(self._outgoing.read())
        self._transport.write(b"".join(records))

    def write_eof(self) -> None:
        """Close the sending side. Any further input is dropped."""
        self._send_close_notify()
        self._transport.write_eof()

    def can_write_eof(self) -> bool:
        """Return True, since `write_eof` is supported."""
        return True

    def close(self) -> None:
        """Close the connection once the written data has been sent."""
        self._send_close_notify()
        self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately."""
        self._has_ended = True
        self._transport.abort()

    def is_closing(self) -> bool:
        """Return whether the connection is closed or closing."""
        return self._transport.is_closing()

    def pause_reading(self) -> None:
        """Stop reading from the socket."""
        self._transport.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading from the socket."""
        self._transport.resume_reading()

    def get_write_buffer_size(self) -> int:
        """Return the number of bytes that the kernel has not accepted yet, including TLS overhead."""
        return self._transport.get_write_buffer_size() + sum(map(len, self._pending_writes))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """See asyncio."""
        self._transport.set_write_buffer_limits(high, low)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """See asyncio."""
        if name == "ssl_object":
            return self._tls
        return self._transport.get_extra_info(name, default)

    # --- TLS ---

    def _handshake(self) -> None:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._transport.write(self._outgoing.read())
            return
        except ssl.SSLError as error:
            self._fail(error)
            return
        self._is_ready = True
        pending = self._pending_writes
        self._pending_writes = []
        self._transport.write(self._outgoing.read())
        if pending:
            self.write(b"".join(pending))

    def _decrypt(self, chunks: list[bytes]) -> bool:
        """Append the content of the complete records to `chunks`. Return whether the other side has ended its data."""
        try:
            while self._incoming.pending:  # each read takes a whole record
                chunk = self._tls.read(_SLICE)
                if not chunk:
                    return True
                chunks.append(chunk)
        except ssl.SSLWantReadError:
            pass  # the rest of a record has not arrived yet
        except ssl.SSLError as error:
            self._fail(error)
        return False

    def _deliver(self, data: bytes) -> None:
        self._inner.data_received(data)

    def _send_close_notify(self) -> None:
        if self._is_ready and not self._has_ended:
            with contextlib.suppress(ssl.SSLError):  # unwrap wants the other side's close_notify, which is not needed
                self._tls.unwrap()
            self._transport.write(self._outgoing.read())
        self._has_ended = True

    def _fail(self, error: ssl.SSLError) -> None:
        """Send the TLS alert to the other side, and call `on_failure` with a readable reason."""
        self._transport.write(self._choose_last_bytes(error))
        self._has_ended = True
        self._on_failure(_explain(error))

    def _choose_last_bytes(self, _error: ssl.SSLError) -> bytes:
        return self._outgoing.read()


class BufferedTlsTransport(TlsTransport, asyncio.BufferedProtocol):
    """Wraps the `BufferedProtocol` of a client. It reads the socket into that protocol's buffer, which limits each read."""

    def get_buffer(self, sizehint: int) -> memoryview:
        buffer: memoryview = self._inner.get_buffer(sizehint)
        self._buffer = buffer
        return buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.data_received(self._buffer[:nbytes])

    def _choose_last_bytes(self, error: ssl.SSLError) -> bytes:
        """Answer a client without TLS in its own protocol, since it could not read an alert."""
        if self._is_ready or error.reason not in _NOT_TLS:
            return self._outgoing.read()
        line = error_line("tls_required", "this node speaks only TLS; connect with a file from `votesync access`", retry=False)
        return (_HTTP_REFUSAL if error.reason == "HTTP_REQUEST" else b"") + line.encode()

    def _deliver(self, data: bytes) -> None:
        view = memoryview(data)
        while view:
            buffer = self._inner.get_buffer(len(view))
            size = min(len(buffer), len(view))
            buffer[:size] = view[:size]
            self._inner.buffer_updated(size)
            view = view[size:]


def _explain(error: ssl.SSLError) -> str:
    """Return a readable description of a TLS error."""
    reason = error.reason or str(error)
    if reason in _NOT_TLS:
        return "does not speak TLS"
    if reason in _REASONS:
        return _REASONS[reason]
    return f"TLS failed: {reason.lower().replace('_', ' ')}"
