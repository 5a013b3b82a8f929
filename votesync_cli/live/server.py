"""The page's server: the page, a stream of news, and orders from whoever has the secret."""

from __future__ import annotations

import asyncio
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
AT_ONCE = 4  # messages that are being sent

HEADERS = {
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}


@dataclass(frozen=True, slots=True)
class Doings:
    """What the page can make happen. Each may block, raise VotesyncError, and returns what the page is told.

    `order` takes a verb and its words, `write` a session ("" for the presenter's) and a text, `teach` an operation and the name
    of a lesson.
    """

    order: Callable[[str, list[str]], str]
    write: Callable[[str, str], dict[str, Any]]
    teach: Callable[[str, str], dict[str, Any]]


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

    def __init__(self, guard: Guard, hub: Hub, doings: Doings, invitation: Mapping[str, Any]) -> None:
        self._guard, self._hub, self._doings, self._invitation = guard, hub, doings, invitation
        self._places = asyncio.Semaphore(AT_ONCE)

    def routes(self) -> list[Route]:
        """The stream of news, and what the page can post."""
        posts = {"/hello": self._hello, "/act": self._act, "/messages": self._messages, "/lesson": self._lesson}
        return [Route("/events", self._get_events), *(Route(path, post, methods=["POST"]) for path, post in posts.items())]

    async def _get_events(self, request: Request) -> Response:
        if self._hub.is_full:
            return PlainTextResponse("Too many are watching already.\n", 503)
        seen = request.headers.get("last-event-id") or request.query_params.get("after", "0")
        after = int(seen) if seen.isascii() and seen.isdigit() and len(seen) < 16 else 0
        return StreamingResponse(self._hub.stream(after), media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})

    async def _hello(self, request: Request) -> Response:
        can = self._guard.may_act(request.headers)
        return JSONResponse({"can": can, "writes": can or self._guard.is_shared} | (dict(self._invitation) if can else {}))

    async def _act(self, request: Request) -> Response:
        body = await self._order_in(request)
        words = [str(word) for word in body["words"]] if isinstance(body.get("words"), list) else []
        return JSONResponse({"text": await run_in_threadpool(self._doings.order, str(body.get("verb")), words)})

    async def _lesson(self, request: Request) -> Response:
        body = await self._order_in(request)
        return JSONResponse(await run_in_threadpool(self._doings.teach, str(body.get("op")), str(body.get("name", ""))))

    async def _messages(self, request: Request) -> Response:
        text = (await _body(request)).get("text")
        if not isinstance(text, str) or not text.strip():
            raise HTTPException(400, "There is no text.")
        if re.search(r"[\x00-\x1f\ud800-\udfff]", text):
            raise HTTPException(400, "A message is one line of text.")
        session = ""
        if not self._guard.may_act(request.headers):
            guest = request.client.host if request.client is not None else ""
            if why := self._guard.refuses(guest, text):
                raise HTTPException(429, why)
            session = f"guest-{hashlib.sha256(f'{guest}{self._guard.key}'.encode()).hexdigest()[:5]}"
        async with self._places:
            return JSONResponse(await run_in_threadpool(self._doings.write, session, text))

    async def _order_in(self, request: Request) -> dict[str, Any]:
        if not self._guard.may_act(request.headers):
            raise HTTPException(403, "Only the presenter can do this. Open the address that `votesync live` printed.")
        if body := await _body(request):
            return body
        raise HTTPException(400, "That is no order.")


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
