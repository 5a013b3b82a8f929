"""One conversation with a monitoring tool: a request over HTTP for /health or /metrics, and the answer (docs/MONITORING.md).

A connection takes one request. Like half a line of the other protocols, half a request has a deadline.
"""

from __future__ import annotations

import hmac
import re

from node_runtime.net.client_port import NodePort, Rest, Sink
from node_runtime.net.pacing import SLICE
from node_runtime.protocol.messages import Row
from node_runtime.tls import monitoring_token

MAX_HEAD = 16 * 1024  # bytes of a request
METRICS = "application/openmetrics-text; version=1.0.0; charset=utf-8"
PROMETHEUS = "text/plain; version=0.0.4; charset=utf-8"
_TEXT = "text/plain; charset=utf-8"
_PHRASES = {
    200: "OK",
    400: "Bad Request",
    401: "Unauthorized",
    404: "Not Found",
    405: "Method Not Allowed",
    408: "Request Timeout",
    431: "Request Header Fields Too Large",
    503: "Service Unavailable",
}
_PATHS = b"/health", b"/metrics"
_START = re.compile(rb"[A-Z]{1,16}(?: |\Z)")
_REQUEST = re.compile(rb"([A-Z]{1,16}) (?:http://[^/ ]*)?([^ ?]+)\S* HTTP/1\.\d\r?\Z")
_END = re.compile(rb"\n\r?\n")
_TOKEN = re.compile(rb"\nauthorization:[ \t]*bearer +(\S+)", re.IGNORECASE)
_ACCEPT = re.compile(rb"\naccept:([^\n]*)", re.IGNORECASE)
_QUALITY = re.compile(rb";\s*q=([01](?:\.\d*)?)")
_SUFFIXED = re.compile(r"^# TYPE (\S+) (counter|info)\n# HELP \1 ", re.MULTILINE)
_OPENMETRICS_ONLY = re.compile(r"^# (?:UNIT .*|EOF)\n", re.MULTILINE)


def is_http(start: bytes) -> bool:
    """Whether these are the first bytes of HTTP. No request of the other protocols starts with a capital letter.

    A line that ends as those of JSON Lines do, and asks for neither page, gets that protocol's error as it always has.
    """
    line, is_whole, _ = start.partition(b"\n")
    if is_whole and not line.endswith(b"\r") and not any(path in line for path in _PATHS):
        return False
    return _START.match(start) is not None


def prefers_plain_text(head: bytes) -> bool:
    """Whether the `Accept` fields of a request rank text/plain above OpenMetrics, which is the default."""
    qualities: dict[bytes, float] = {}
    for choice in b",".join(_ACCEPT.findall(head)).lower().split(b","):
        kind = choice.partition(b";")[0].strip()
        stated = _QUALITY.search(choice)
        quality = float(stated[1]) if stated else 1.0
        qualities[kind] = max(quality, qualities.get(kind, 0.0))
    plain = qualities.get(b"text/plain", qualities.get(b"text/*", 0.0))
    return plain > qualities.get(b"application/openmetrics-text", 0.0)


def to_prometheus_text(openmetrics: str) -> str:
    """Convert metrics to Prometheus's older text format, which names a family like its samples and has no type `info`."""

    def rename(family: re.Match[str]) -> str:
        if family[2] == "counter":
            return f"# TYPE {family[1]}_total counter\n# HELP {family[1]}_total "
        return f"# TYPE {family[1]}_info gauge\n# HELP {family[1]}_info "

    return _SUFFIXED.sub(rename, _OPENMETRICS_ONLY.sub("", openmetrics))


def response(status: int, body: str, kind: str = _TEXT, *, fields: str = "", has_body: bool = True) -> str:
    """A whole answer; `fields` are further lines of its head."""
    size = len(body.encode())
    head = f"HTTP/1.1 {status} {_PHRASES[status]}\r\nContent-Type: {kind}\r\nContent-Length: {size}\r\n{fields}"
    return f"{head}Cache-Control: no-store\r\nConnection: close\r\n\r\n{body if has_body else ''}"


class MonitoringTalk:
    """See `Talk`."""

    def __init__(self, port: NodePort, sink: Sink, token: str | None = None) -> None:
        self._port = port
        self._sink = sink
        self._tokens = () if token is None else (token.encode(), monitoring_token(token).encode())
        self.is_let_in = token is None
        self.added = self.overhead = 0
        self.rest = Rest.HALF

    def feed(self, data: bytes, most: int = SLICE) -> bytes:
        """Answer the request once it is whole."""
        line, is_whole, _ = data.partition(b"\n")
        request = _REQUEST.match(line)
        end = _END.search(data)
        if is_whole and request is None:
            self._refuse(400, "garbage", "this is neither HTTP/1.0 nor HTTP/1.1")
        elif len(data if end is None else data[: end.start()]) > MAX_HEAD:
            self._refuse(431, "too_long", f"a request is longer than {MAX_HEAD} bytes")
        elif request is None or end is None:
            return data
        else:
            self._answer(request[1], request[2], data[: end.start()])
        return b""

    def end(self, data: bytes) -> bytes:
        """The last lines may lack their ends."""
        return self.feed(data + b"\r\n\r\n") if data else b""

    def is_waiting(self) -> bool:
        """See `Talk`."""
        return False

    def committed(self, session: str, rows: list[Row], *, again: bool = False) -> None:
        """It sends no messages."""

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        """It sends no messages."""

    def _answer(self, method: bytes, path: bytes, head: bytes) -> None:
        has_body = method != b"HEAD"
        shown = _TOKEN.search(head)
        if self._tokens and not (shown and any(hmac.compare_digest(shown[1], token) for token in self._tokens)):
            why = "this node answers only to a token of its cluster; `.votesync/tls/monitoring` has one, see docs/SECURITY.md"
            code = "wrong_token" if shown else "no_token"
            self._refuse(401, code, why, "WWW-Authenticate: Bearer\r\n", has_body=has_body)
        elif path not in _PATHS:
            self._refuse(404, "not_found", "there is only /health and /metrics", has_body=has_body)
        elif method not in {b"GET", b"HEAD"}:
            self._refuse(405, "bad_method", "only GET and HEAD", "Allow: GET, HEAD\r\n")
        elif path == b"/metrics" and prefers_plain_text(head):
            self._finish(response(200, to_prometheus_text(self._port.metrics()), PROMETHEUS, has_body=has_body))
        elif path == b"/metrics":
            self._finish(response(200, self._port.metrics(), METRICS, has_body=has_body))
        else:
            is_healthy, why = self._port.health()
            text = "healthy\n" if is_healthy else f"{why}\n"
            self._finish(response(200 if is_healthy else 503, text, has_body=has_body))

    def _refuse(self, status: int, code: str, why: str, fields: str = "", *, has_body: bool = True) -> None:
        self._port.on_refused("client", code)
        self._finish(response(status, f"{why}\n", fields=fields, has_body=has_body))

    def _finish(self, text: str) -> None:
        self.overhead += 1
        self._sink.refuse(text)
