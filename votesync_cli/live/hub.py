"""What the page knows, and everybody who looks at it: news go to all of them, and nobody can make the others wait."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

from votesync_cli.insight.timeline.page import proof
from votesync_cli.live.chronicle import Chronicle, News

MOST_VIEWERS = 400
MOST_BEHIND = 200  # news that a viewer has not read; whoever has more is sent away, and comes back by itself
SILENCE = 15.0  # seconds after which an empty line keeps a connection alive


def event(name: str, content: Any, number: int | None = None) -> str:
    """An event of a stream, as browsers read it."""
    mark = f"id: {number}\n" if number is not None else ""
    return f"{mark}event: {name}\ndata: {json.dumps(content, ensure_ascii=False, separators=(',', ':'))}\n\n"


class Hub:
    """One event loop owns it; threads `call` it."""

    def __init__(self, chronicle: Chronicle) -> None:
        self.chronicle = chronicle
        self.latest: dict[str, Any] = {"violations": [], "proof": None, "lesson": None}  # what a new viewer gets, too
        self._loop: asyncio.AbstractEventLoop | None = None  # that of the viewers, once there is one
        self._viewers: set[asyncio.Queue[str | None]] = set()

    @property
    def is_full(self) -> bool:
        """Whether there is no place for one more viewer."""
        return len(self._viewers) >= MOST_VIEWERS

    # --- from threads ---

    def on_news(self, news: News) -> None:
        """The votes went on."""
        if news.rows:
            self._call(event("rounds", {"rows": news.rows, "end": news.end}, news.rows[-1][0]))
        if news.between is not None:
            self._call(event("between", {"between": news.between, "end": news.end}))

    def on_verdict(self, rows: Sequence[Mapping[str, Any]]) -> None:
        """The file was checked."""
        self.publish("proof", proof(rows))
        broken = [row for row in rows if row.get("status") == "FAIL"]
        if broken or self.latest["violations"]:
            self.publish("violations", [self._violation(row) for row in broken])

    def publish(self, name: str, content: Any) -> None:
        """Replace one of the `latest` things."""
        self.latest[name] = content
        self._call(event(name, content))

    def _violation(self, row: Mapping[str, Any]) -> list[Any]:
        """A broken rule, at the round that its counterexample names, or now."""
        shown = row.get("counterexample") or {}
        named = [vote["round"] for vote in shown.get("votes") or () if isinstance(vote.get("round"), int)]
        rounds = (candidate[:3] for candidate in list(self.chronicle.rows) if candidate[0] in named)
        number, start, took = next(rounds, [None, self.chronicle.end, 0])
        return [row["rule"], start, took, number, shown.get("what") or row["detail"]]

    def _call(self, text: str) -> None:
        if self._loop is not None and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._tell, text)

    # --- in the loop ---

    def _tell(self, text: str | None) -> None:
        for viewer in list(self._viewers):
            if viewer.qsize() >= MOST_BEHIND:
                self._viewers.discard(viewer)
                viewer.put_nowait(None)
            else:
                viewer.put_nowait(text)

    def close(self) -> None:
        """Send everybody away."""
        self._tell(event("gone", None))
        self._tell(None)

    async def stream(self, after: int) -> AsyncIterator[str]:
        """All that comes, from the round behind `after` on."""
        own: asyncio.Queue[str | None] = asyncio.Queue()
        self._loop = asyncio.get_running_loop()
        self._viewers.add(own)
        try:
            rows = [row for row in list(self.chronicle.rows) if row[0] > after]
            yield event("rounds", {"rows": rows, "end": self.chronicle.end}, rows[-1][0] if rows else after)
            yield event("between", {"between": self.chronicle.between, "end": self.chronicle.end})
            yield "".join(event(name, content) for name, content in self.latest.items())
            while True:
                try:
                    text = await asyncio.wait_for(own.get(), SILENCE)
                except TimeoutError:
                    text = ": still here\n\n"
                if text is None:
                    return
                yield text
        finally:
            self._viewers.discard(own)
