"""The HTTP handler for monitoring tools, which serves /health and /metrics (docs/guides/operating.md#monitoring).

Each connection serves one request. As in the other protocols, an incomplete request has a deadline.
"""

import hmac
import re

from node_runtime.net.clients.interfaces import GatewayBackend, ReplySink, WaitReason
from node_runtime.net.clients.pacing import SLICE
from node_runtime.protocol.messages import MessagePosition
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
_METHOD = re.compile(rb"[A-Z]{1,16}(?: |\Z)")
# The parts of the target match the same characters. Unless each is possessive, a line that does not match takes cubic time.
_REQUEST_LINE = re.compile(rb"([A-Z]{1,16}) (?:http://[^/ ?]*+)?+([^ ?]++)\S*+ HTTP/1\.\d\r?\Z")
_END_OF_HEAD = re.compile(rb"\n\r?\n")
_TOKEN = re.compile(rb"\nauthorization:[ \t]*bearer +(\S+)", re.IGNORECASE)
_ACCEPT = re.compile(rb"\naccept:([^\n]*)", re.IGNORECASE)
_QUALITY = re.compile(rb";\s*q=([01](?:\.\d*)?)")
_SUFFIXED = re.compile(r"^# TYPE (\S+) (counter|info)\n# HELP \1 ", re.MULTILINE)
_OPENMETRICS_ONLY = re.compile(r"^# (?:UNIT .*|EOF)\n", re.MULTILINE)


def is_http(start: bytes) -> bool:
    """Return whether a connection's first bytes are HTTP. No request of the other protocols starts with a capital letter."""
    return _METHOD.match(start) is not None


def prefers_plain_text(head: bytes) -> bool:
    """Return whether the `Accept` headers of a request rank text/plain above OpenMetrics, which is the default."""
    qualities: dict[bytes, float] = {}
    for choice in b",".join(_ACCEPT.findall(head)).lower().split(b","):
        media_type = choice.partition(b";")[0].strip()
        stated = _QUALITY.search(choice)
        quality = float(stated[1]) if stated else 1.0
        qualities[media_type] = max(quality, qualities.get(media_type, 0.0))
    plain = qualities.get(b"text/plain", qualities.get(b"text/*", 0.0))
    return plain > qualities.get(b"application/openmetrics-text", 0.0)


def to_prometheus_text(openmetrics: str) -> str:
    """Convert metrics to Prometheus's older text format, which names a family like its samples and has no type `info`."""

    def rename_family(family: re.Match[str]) -> str:
        if family[2] == "counter":
            return f"# TYPE {family[1]}_total counter\n# HELP {family[1]}_total "
        return f"# TYPE {family[1]}_info gauge\n# HELP {family[1]}_info "

    return _SUFFIXED.sub(rename_family, _OPENMETRICS_ONLY.sub("", openmetrics))


def format_response(
    status: int, body: str, content_type: str = _TEXT, *, extra_headers: str = "", has_body: bool = True
) -> str:
    """Return a complete HTTP response. `extra_headers` are additional header lines."""
    size = len(body.encode())
    head = f"HTTP/1.1 {status} {_PHRASES[status]}\r\nContent-Type: {content_type}\r\nContent-Length: {size}\r\n{extra_headers}"
    head += "Cache-Control: no-store\r\nConnection: close\r\n\r\n"
    return head + body if has_body else head


class HttpHandler:
    """The `ProtocolHandler` for HTTP."""

    def __init__(self, backend: GatewayBackend, sink: ReplySink, token: str | None = None) -> None:
        self._backend = backend
        self._sink = sink
        self._tokens = () if token is None else (token.encode(), monitoring_token(token).encode())
        self._searched = 0  # bytes that earlier calls of `feed` have seen
        self.is_authenticated = token is None
        self.messages_added = 0
        self.overhead = 0
        self.wait_reason = WaitReason.MORE_INPUT

    def feed(self, data: bytes, limit: int = SLICE) -> bytes:
        """Answer the request once it is complete."""
        searched = self._searched
        self._searched = len(data)
        line_end = data.find(b"\n")
        end = _END_OF_HEAD.search(data, max(0, searched - len(b"\n\r")))
        head = data if end is None else data[: end.start()]
        needs_line = line_end >= searched or end is not None  # not again for each piece of a request that arrives slowly
        request = _REQUEST_LINE.match(data, 0, line_end) if needs_line else None
        if needs_line and request is None:
            self._refuse(400, "garbage", "this is neither HTTP/1.0 nor HTTP/1.1")
        elif len(head) > MAX_HEAD:
            self._refuse(431, "too_long", f"a request is longer than {MAX_HEAD} bytes")
        elif request is None or end is None:
            return data
        else:
            self._answer(request[1], request[2], head)
        return b""

    def feed_eof(self, data: bytes) -> bytes:
        """Answer a request whose final line endings are missing."""
        return self.feed(data + b"\r\n\r\n") if data else b""

    def is_waiting(self) -> bool:
        """See `ProtocolHandler`."""
        return False

    def committed(self, session: str, rows: list[MessagePosition], *, is_duplicate: bool = False) -> None:
        """Do nothing: an HTTP client sends no messages."""

    def failed(self, session: str, seq: int, code: str, text: str, retry: bool, expected: int | None = None) -> None:
        """Do nothing: an HTTP client sends no messages."""

    def _answer(self, method: bytes, path: bytes, head: bytes) -> None:
        has_body = method != b"HEAD"
        bearer = _TOKEN.search(head)
        if self._tokens and not (bearer and any(hmac.compare_digest(bearer[1], token) for token in self._tokens)):
            why = "this node requires a token; use the one in `.votesync/tls/monitoring`, see docs/guides/security.md"
            code = "wrong_token" if bearer else "no_token"
            self._refuse(401, code, why, "WWW-Authenticate: Bearer\r\n", has_body=has_body)
        elif path not in _PATHS:
            self._refuse(404, "not_found", "there is only /health and /metrics", has_body=has_body)
        elif method not in {b"GET", b"HEAD"}:
            self._refuse(405, "bad_method", "only GET and HEAD", "Allow: GET, HEAD\r\n")
        elif path == b"/metrics" and prefers_plain_text(head):
            self._finish(format_response(200, to_prometheus_text(self._backend.metrics()), PROMETHEUS, has_body=has_body))
        elif path == b"/metrics":
            self._finish(format_response(200, self._backend.metrics(), METRICS, has_body=has_body))
        else:
            status, text = self._check_health()
            self._finish(format_response(status, text, has_body=has_body))

    def _check_health(self) -> tuple[int, str]:
        """Return the status code and the body for /health."""
        is_healthy, why = self._backend.health()
        if is_healthy:
            return 200, "healthy\n"
        return 503, f"{why}\n"

    def _refuse(self, status: int, code: str, why: str, extra_headers: str = "", *, has_body: bool = True) -> None:
        self._backend.on_refused("client", code)
        self._finish(format_response(status, f"{why}\n", extra_headers=extra_headers, has_body=has_body))

    def _finish(self, text: str) -> None:
        self.overhead += 1
        self._sink.refuse(text)
