"""Who may do what on the page: which sites may ask, the secret of whoever acts, and how much guests may write. Pure."""

from __future__ import annotations

import hmac
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

MAX_TEXT = 200  # characters of a guest's message
PAUSE = 5.0  # seconds between two messages of a guest
PER_SECOND = 5  # messages of all guests together
MAX_GUESTS = 500  # addresses whose last message is remembered

_IP_ADDRESS = re.compile(r"\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]+\]")


@dataclass(slots=True)
class Guard:
    """`names` are the host names under which the page answers, beside IP addresses; `key` is the presenter's secret."""

    names: frozenset[str]
    key: str
    is_shared: bool
    clock: Callable[[], float]
    guests_may_write: bool = True
    _last: dict[str, float] = field(default_factory=dict)
    _recent: list[float] = field(default_factory=list)

    def admits(self, headers: Mapping[str, str]) -> bool:
        """Whether a request is for this page, neither sent by another site nor under a name that was rebound to us.

        Nobody can rebind an IP address, so every one is admitted. So is every port, since a tunnel may have another one.
        """
        host = headers.get("host", "").lower()
        name = re.sub(r":\d+$", "", host)
        if name not in self.names and not _IP_ADDRESS.fullmatch(name):
            return False
        if headers.get("sec-fetch-site") == "cross-site":
            return False
        return headers.get("origin", f"http://{host}").lower() == f"http://{host}"

    def may_act(self, headers: Mapping[str, str]) -> bool:
        """Whether a request has the secret."""
        return hmac.compare_digest(headers.get("x-votesync-key", "").encode(), self.key.encode())

    def refuses(self, guest: str, text: str) -> str:
        """Why a guest may not write this now; empty if it may, which counts as one message."""
        now = self.clock()
        self._recent = [t for t in self._recent if now - t < 1.0]
        if not self.is_shared:
            return "Only the presenter writes here."
        if not self.guests_may_write:
            return "The presenter has switched messages off."
        if len(text) > MAX_TEXT:
            return f"A message has at most {MAX_TEXT} characters."
        if now - self._last.get(guest, -PAUSE) < PAUSE:
            return f"One message every {PAUSE:.0f} seconds, please."
        if len(self._recent) >= PER_SECOND:
            return "Everybody is writing at once. Try again in a moment."
        self._recent.append(now)
        self._last.pop(guest, None)
        self._last[guest] = now
        if len(self._last) > MAX_GUESTS:
            self._last.pop(next(iter(self._last)))
        return ""
