"""The page's server: the page, a stream of news, and orders from whoever has the secret."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import re
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.datastructures import MutableHeaders
from starlette.requests import Request
from starlette.responses import HTMLResponse, JSONResponse, PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from votesync_cli.errors import VotesyncError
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

    order: Callable[[str, list[str]], dict[str, Any]]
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


class Pages:
    """The handlers. `page` gives the page as it is now, `invitation` what guests need to find it."""

    def __init__(
        self, guard: Guard, hub: Hub | None, doings: Doings | None, page: Callable[[], str], invitation: Mapping[str, Any]
    ) -> None:
        self._guard, self._hub, self._doings = guard, hub, doings
        self._page, self._invitation = page, invitation
        self._places = asyncio.Semaphore(AT_ONCE)

    def app(self) -> ASGIApp:
        """The application."""
        routes = [Route("/", self._get_page)]
        if self._hub is not None:
            routes += [
                Route("/events", self._get_events),
                Route("/hello", self._hello, methods=["POST"]),
                Route("/act", self._act, methods=["POST"]),
                Route("/messages", self._messages, methods=["POST"]),
                Route("/lesson", self._lesson, methods=["POST"]),
            ]
        return OriginFilter(Starlette(routes=routes, lifespan=self._living), self._guard)

    def close(self) -> None:
        """Tell all viewers that the page has ended."""
        if self._hub is not None:
            self._hub.close()

    @contextlib.asynccontextmanager
    async def _living(self, _: Starlette) -> AsyncIterator[None]:
        if self._hub is not None:
            self._hub.loop = asyncio.get_running_loop()
        yield

    async def _get_page(self, _: Request) -> Response:
        return HTMLResponse(await run_in_threadpool(self._page))

    async def _get_events(self, request: Request) -> Response:
        assert self._hub is not None
        if self._hub.is_full:
            return PlainTextResponse("Too many are watching already.\n", 503)
        seen = request.headers.get("last-event-id") or request.query_params.get("after", "0")
        after = int(seen) if seen.isascii() and seen.isdigit() and len(seen) < 16 else 0
        return StreamingResponse(self._hub.stream(after), media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})

    async def _hello(self, request: Request) -> Response:
        can = self._guard.may_act(request.headers)
        return JSONResponse({"can": can, "writes": can or self._guard.is_shared} | (dict(self._invitation) if can else {}))

    async def _act(self, request: Request) -> Response:
        body, refused = await self._order_in(request)
        if refused is not None or self._doings is None:
            return refused or _refusal("This page only shows a run.", 404)
        words = [str(word) for word in body["words"]] if isinstance(body.get("words"), list) else []
        return await _answered(self._doings.order, str(body.get("verb")), words)

    async def _lesson(self, request: Request) -> Response:
        body, refused = await self._order_in(request)
        if refused is not None or self._doings is None:
            return refused or _refusal("This page only shows a run.", 404)
        return await _answered(self._doings.teach, str(body.get("op")), str(body.get("name", "")))

    async def _messages(self, request: Request) -> Response:
        body = await _body(request)
        text = body.get("text") if body is not None else None
        if not isinstance(text, str) or not text.strip() or self._doings is None:
            return _refusal("There is no text.", 400)
        if re.search(r"[\x00-\x1f\ud800-\udfff]", text):
            return _refusal("A message is one line of text.", 400)
        session = ""
        if not self._guard.may_act(request.headers):
            guest = request.client.host if request.client is not None else ""
            if why := self._guard.refuses(guest, text):
                return _refusal(why, 429)
            session = f"guest-{hashlib.sha256(f'{guest}{self._guard.key}'.encode()).hexdigest()[:5]}"
        async with self._places:
            return await _answered(self._doings.write, session, text)

    async def _order_in(self, request: Request) -> tuple[dict[str, Any], Response | None]:
        """The content of an order, or why it is refused."""
        if not self._guard.may_act(request.headers):
            return {}, _refusal("Only the presenter can do this. Open the address that `votesync live` printed.", 403)
        body = await _body(request)
        return (body, None) if body is not None else ({}, _refusal("That is no order.", 400))


async def _body(request: Request) -> dict[str, Any] | None:
    """The JSON object that was sent; None if it is none, or too long."""
    data = b""
    async for piece in request.stream():
        data += piece
        if len(data) > MOST_BODY:
            return None
    try:
        body = json.loads(data)
    except (ValueError, RecursionError):
        return None
    return body if isinstance(body, dict) else None


async def _answered(doing: Callable[..., dict[str, Any]], *words: Any) -> Response:
    try:
        return JSONResponse(await run_in_threadpool(doing, *words))
    except VotesyncError as error:
        return _refusal(f"{error.message} {error.hint}".strip(), 409)


def _refusal(text: str, code: int) -> Response:
    return JSONResponse({"text": text}, code)
