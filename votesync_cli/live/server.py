"""The page's server: it serves the page and a stream of updates, and accepts actions from the presenter."""

import hashlib
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.datastructures import MutableHeaders
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import HTMLResponse, JSONResponse, PlainTextResponse, RedirectResponse, Response, StreamingResponse
from starlette.routing import Mount, Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from votesync_cli.errors import VotesyncError
from votesync_cli.live.guard import Guard
from votesync_cli.live.hub import EventHub
from votesync_cli.support.jsonlines import parse_json_object

MAX_BODY_BYTES = 4096  # bytes

HEADERS = {
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}


@dataclass(frozen=True, slots=True)
class PageActions:
    """The functions behind the page's requests. Each may raise VotesyncError.

    `run_action` takes a command and its arguments, and `control_lesson` an operation and the name of a lesson; both may block.
    `send_message` takes a session ("" for the presenter), a text, a node, and whether to cut that node off first.
    It returns the answer to the request. `read_round` returns the messages between two offsets.
    """

    run_action: Callable[[str, list[str]], str]
    send_message: Callable[[str, str, int | None, bool], Mapping[str, Any]]
    control_lesson: Callable[[str, str], None]
    read_round: Callable[[Any, Any], Sequence[Any]]


class OriginFilter:
    """Middleware that rejects requests from other sites or for other host names, and adds the security headers."""

    def __init__(self, app: ASGIApp, guard: Guard) -> None:
        self._app = app
        self._guard = guard

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request."""

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(HEADERS)
            await send(message)

        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope.get("headers", ())}
        if self._guard.is_same_origin(headers):
            await self._app(scope, receive, send_with_headers)
        else:
            response = PlainTextResponse("Requests from other sites or for other host names are not allowed.\n", 403)
            await response(scope, receive, send_with_headers)


def build_page_app(guard: Guard, render_page: Callable[[], str], live: LiveHandlers | None = None) -> ASGIApp:
    """Return the ASGI application. The page of a recorded run has no `live` handlers."""

    async def open_once(_: Request) -> Response:
        if not guard.use_ticket():
            return PlainTextResponse("This address has been used already. Open the one that the server printed.\n", 410)
        return RedirectResponse(f"{guard.path}#key={guard.key}" if live else guard.path)

    routes = [Route("/", lambda _: HTMLResponse(render_page()))]
    if live:
        routes += live.routes()
    app = Starlette(
        routes=[Route(guard.ticket_path, open_once), Mount(guard.path, routes=routes)],
        exception_handlers={HTTPException: _error_response, VotesyncError: _error_response},
    )
    return OriginFilter(app, guard)


class LiveHandlers:
    """The handlers for a running cluster. `invitation` is what guests need to find the page."""

    def __init__(self, guard: Guard, hub: EventHub, actions: PageActions, invitation: Mapping[str, Any]) -> None:
        self._guard = guard
        self._hub = hub
        self._actions = actions
        self._invitation = invitation
        hub.publish("guestsMayWrite", guard.is_shared and guard.guests_may_write)

    def routes(self) -> list[Route]:
        """Return the routes for the stream of updates and for the page's POST requests."""
        handlers = {
            "/hello": self._post_hello,
            "/act": self._post_action,
            "/messages": self._post_message,
            "/lesson": self._post_lesson,
            "/view": self._post_view,
            "/round": self._post_round,
            "/guests": self._post_guests,
        }
        return [
            Route("/events", self._get_events),
            *(Route(path, handler, methods=["POST"]) for path, handler in handlers.items()),
        ]

    async def _get_events(self, request: Request) -> Response:
        if self._hub.is_full:
            return PlainTextResponse("Too many viewers are connected.\n", 503)
        resumed = request.headers.get("last-event-id")
        seen = resumed or request.query_params.get("cursor", "")
        cursor = int(seen) if re.fullmatch(r"[0-9]{1,20}", seen) else self._hub.cursor
        events = self._hub.stream(_client_address(request), cursor, is_first=resumed is None)
        return StreamingResponse(events, media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})

    async def _post_hello(self, request: Request) -> Response:
        if self._guard.is_presenter(request.headers):
            return JSONResponse({"can": True, "writes": True, **self._invitation})
        return JSONResponse({"can": False, "writes": self._guard.is_shared and self._guard.guests_may_write})

    async def _post_action(self, request: Request) -> Response:
        body = await self._read_presenter_request(request)
        arguments = []
        if isinstance(body.get("words"), list):
            arguments = [str(argument) for argument in body["words"]]
        text = await run_in_threadpool(self._actions.run_action, str(body.get("verb")), arguments)
        return JSONResponse({"text": text})

    async def _post_lesson(self, request: Request) -> Response:
        body = await self._read_presenter_request(request)
        await run_in_threadpool(self._actions.control_lesson, str(body.get("op")), str(body.get("name", "")))
        return JSONResponse({})

    async def _post_view(self, request: Request) -> Response:
        """Tell the guests what the presenter is looking at."""
        self._hub.publish("view", await self._read_presenter_request(request))
        return JSONResponse({})

    async def _post_round(self, request: Request) -> Response:
        body = await _read_body(request)
        start, end = (body.get(name) if type(body.get(name)) is int else -1 for name in ("start", "end"))
        return JSONResponse(await run_in_threadpool(self._actions.read_round, start, end))

    async def _post_guests(self, request: Request) -> Response:
        """Switch the guests' messages on or off."""
        body = await self._read_presenter_request(request)
        self._guard.guests_may_write = body.get("mayWrite") is True
        self._hub.publish("guestsMayWrite", self._guard.is_shared and self._guard.guests_may_write)
        return JSONResponse({})

    async def _post_message(self, request: Request) -> Response:
        body = await _read_body(request)
        text = body.get("text")
        node = body.get("node")
        if not isinstance(text, str) or not text.strip():
            raise HTTPException(400, "There is no text.")
        if re.search(r"[\x00-\x1f\ud800-\udfff]", text):
            raise HTTPException(400, "A message is one line of text.")
        if node is not None and type(node) is not int:
            raise HTTPException(400, "A node is named by its number.")
        session = ""
        if not self._guard.is_presenter(request.headers):
            guest = _client_address(request)
            if reason := self._guard.check_guest_message(guest, text):
                raise HTTPException(429, reason)
            digest = hashlib.sha256(f"{guest}{self._guard.key}".encode()).hexdigest()
            session = f"guest-{digest[:5]}"
            node = None  # otherwise guests could fill the list of waiting messages from the smaller side of a partition
        cuts_off = node is not None and body.get("cutsOff") is True
        return JSONResponse(await run_in_threadpool(self._actions.send_message, session, text, node, cuts_off))

    async def _read_presenter_request(self, request: Request) -> dict[str, Any]:
        """Return the body of a request that only the presenter may send."""
        if not self._guard.is_presenter(request.headers):
            raise HTTPException(403, "Only the presenter can do this. Open the address that the server printed.")
        if body := await _read_body(request):
            return body
        raise HTTPException(400, "The request body is empty, too long, or not a JSON object.")


def _client_address(request: Request) -> str:
    return request.client.host if request.client is not None else ""


async def _read_body(request: Request) -> dict[str, Any]:
    """Return the JSON object in a request; an empty one if the body is something else, or too long."""
    data = b""
    async for chunk in request.stream():
        data += chunk
        if len(data) > MAX_BODY_BYTES:
            return {}
    return parse_json_object(data)


async def _error_response(_: Request, error: Any) -> Response:
    if isinstance(error, VotesyncError):
        return JSONResponse({"text": f"{error.message} {error.hint}".strip()}, 409)
    return JSONResponse({"text": error.detail}, error.status_code, error.headers)
