"""The page's server: the page, a stream of updates, and orders from whoever has the secret."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.datastructures import MutableHeaders
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import HTMLResponse, JSONResponse, PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from votesync_cli.errors import VotesyncError
from votesync_cli.jsonlines import json_object
from votesync_cli.live.guard import Guard
from votesync_cli.live.hub import Hub

MOST_BODY = 4096  # bytes

HEADERS = {
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}


@dataclass(frozen=True, slots=True)
class PageActions:
    """What the page can make happen. Each may raise VotesyncError.

    `run_order` takes a command and its arguments, and `control_lesson` an operation and the name of a lesson; both may block.
    `send_message` takes a session ("" for the presenter), a text, a node and whether to cut that node off first.
    It returns the id of the message.
    """

    run_order: Callable[[str, list[str]], str]
    send_message: Callable[[str, str, int | None, bool], str]
    control_lesson: Callable[[str, str], None]


class OriginFilter:
    """Refuses requests that another site sent, or that came by another name, and adds the headers that each answer has."""

    def __init__(self, app: ASGIApp, guard: Guard) -> None:
        self._app, self._guard = app, guard

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """One request."""

        async def dressed(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(HEADERS)
            await send(message)

        headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope.get("headers", ())}
        if scope["type"] == "http" and not self._guard.admits(headers):
            await PlainTextResponse("This page is not for other sites or names.\n", 403)(scope, receive, dressed)
            return
        await self._app(scope, receive, dressed if scope["type"] == "http" else send)


def page_app(guard: Guard, page: Callable[[], str], live: LiveHandlers | None = None) -> ASGIApp:
    """The application. `page` gives the page as it is now; that of a recorded run has no `live` handlers."""
    routes = [Route("/", lambda _: HTMLResponse(page())), *(live.routes() if live else ())]
    return OriginFilter(Starlette(routes=routes, exception_handlers={HTTPException: _refusal, VotesyncError: _refusal}), guard)


class LiveHandlers:
    """The handlers for a running cluster. `invitation` is what guests need to find the page."""

    def __init__(self, guard: Guard, hub: Hub, actions: PageActions, invitation: Mapping[str, Any]) -> None:
        self._guard = guard
        self._hub = hub
        self._actions = actions
        self._invitation = invitation
        hub.publish("guestsMayWrite", guard.is_shared)

    def routes(self) -> list[Route]:
        """The stream of updates, and what the page can post."""
        posts = {
            "/hello": self._hello,
            "/act": self._act,
            "/messages": self._messages,
            "/lesson": self._lesson,
            "/view": self._view,
            "/guests": self._guests,
        }
        return [Route("/events", self._get_events), *(Route(path, post, methods=["POST"]) for path, post in posts.items())]

    async def _get_events(self, request: Request) -> Response:
        if self._hub.is_full:
            return PlainTextResponse("Too many are watching already.\n", 503)
        resumed = request.headers.get("last-event-id")
        seen = resumed or request.query_params.get("cursor", "")
        cursor = int(seen) if re.fullmatch(r"[0-9]{1,20}", seen) else self._hub.cursor
        events = self._hub.stream(_address_of(request), cursor, is_first=resumed is None)
        return StreamingResponse(events, media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})

    async def _hello(self, request: Request) -> Response:
        if self._guard.may_act(request.headers):
            return JSONResponse({"can": True, **self._invitation})
        return JSONResponse({"can": False})

    async def _act(self, request: Request) -> Response:
        body = await self._order_in(request)
        words = [str(word) for word in body["words"]] if isinstance(body.get("words"), list) else []
        return JSONResponse({"text": await run_in_threadpool(self._actions.run_order, str(body.get("verb")), words)})

    async def _lesson(self, request: Request) -> Response:
        body = await self._order_in(request)
        await run_in_threadpool(self._actions.control_lesson, str(body.get("op")), str(body.get("name", "")))
        return JSONResponse({})

    async def _view(self, request: Request) -> Response:
        """Tell the guests what the presenter is looking at."""
        self._hub.publish("view", await self._order_in(request))
        return JSONResponse({})

    async def _guests(self, request: Request) -> Response:
        """Switch the guests' messages on or off."""
        self._guard.guests_may_write = (await self._order_in(request)).get("mayWrite") is True
        self._hub.publish("guestsMayWrite", self._guard.is_shared and self._guard.guests_may_write)
        return JSONResponse({})

    async def _messages(self, request: Request) -> Response:
        body = await _body(request)
        text = body.get("text")
        node = body.get("node")
        if not isinstance(text, str) or not text.strip():
            raise HTTPException(400, "There is no text.")
        if re.search(r"[\x00-\x1f\ud800-\udfff]", text):
            raise HTTPException(400, "A message is one line of text.")
        if node is not None and type(node) is not int:
            raise HTTPException(400, "A node is named by its number.")
        session = ""
        if not self._guard.may_act(request.headers):
            guest = _address_of(request)
            if why := self._guard.refuses(guest, text):
                raise HTTPException(429, why)
            session = f"guest-{hashlib.sha256(f'{guest}{self._guard.key}'.encode()).hexdigest()[:5]}"
            node = None  # or guests could fill the list of waiting messages from the smaller side of a partition
        cuts_off = node is not None and body.get("cutsOff") is True
        return JSONResponse({"id": self._actions.send_message(session, text, node, cuts_off)})

    async def _order_in(self, request: Request) -> dict[str, Any]:
        if not self._guard.may_act(request.headers):
            raise HTTPException(403, "Only the presenter can do this. Open the address that `votesync live` printed.")
        if body := await _body(request):
            return body
        raise HTTPException(400, "That is no order.")


def _address_of(request: Request) -> str:
    return request.client.host if request.client is not None else ""


async def _body(request: Request) -> dict[str, Any]:
    """The JSON object that was sent; empty if it is none, or too long."""
    data = b""
    async for piece in request.stream():
        data += piece
        if len(data) > MOST_BODY:
            return {}
    return json_object(data)


async def _refusal(_: Request, error: Any) -> Response:
    if isinstance(error, VotesyncError):
        return JSONResponse({"text": f"{error.message} {error.hint}".strip()}, 409)
    return JSONResponse({"text": error.detail}, error.status_code, error.headers)
