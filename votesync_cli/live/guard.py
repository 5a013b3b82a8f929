"""Access control for the page: its path, the allowed origins, the presenter's key, and rate limits for guests. Does no I/O."""

import hmac
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

MAX_TEXT = 200  # characters of a guest's message
GUEST_PAUSE = 5.0  # seconds between two messages of a guest
MAX_GUEST_RATE = 5  # messages of all guests together
MAX_GUESTS = 500  # addresses whose last message is remembered

_IP_ADDRESS = re.compile(r"\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]+\]")


@dataclass(slots=True)
class Guard:
    """Checks requests. `host_names` are the names under which the page answers, besides IP addresses."""

    host_names: frozenset[str]
    key: str  # the presenter's secret
    is_shared: bool
    clock: Callable[[], float]
    guests_may_write: bool = True
    _is_ticket_used: bool = False
    _last_sent: dict[str, float] = field(default_factory=dict)
    _recent_times: list[float] = field(default_factory=list)

    @property
    def path(self) -> str:
        """The path of the page. Unless the page is shared, it is secret, since every user of this machine reaches the port.

        The address bar shows it, so it must not reveal the key.
        """
        return "/" if self.is_shared else f"/{self._derive_secret('path')}/"

    @property
    def ticket_path(self) -> str:
        """A path that leads to the presenter's page only once. Other users can read the arguments that a browser is given."""
        return f"/open-{self._derive_secret('ticket')}"

    def _derive_secret(self, purpose: str) -> str:
        return hmac.digest(self.key.encode(), purpose.encode(), "sha256").hex()[:24]

    def use_ticket(self) -> bool:
        """Return whether this is the first request for `ticket_path`."""
        was_used, self._is_ticket_used = self._is_ticket_used, True
        return not was_used

    def is_same_origin(self, headers: Mapping[str, str]) -> bool:
        """Return whether a request comes from this page, and not from another site or through DNS rebinding.

        An IP address cannot be rebound, so all are allowed. So is every port, since a tunnel may use another one.
        """
        host = headers.get("host", "").lower()
        name = re.sub(r":\d+$", "", host)
        if name not in self.host_names and not _IP_ADDRESS.fullmatch(name):
            return False
        if headers.get("sec-fetch-site") == "cross-site":
            return False
        return headers.get("origin", f"http://{host}").lower() == f"http://{host}"

    def is_presenter(self, headers: Mapping[str, str]) -> bool:
        """Return whether a request has the presenter's key."""
        return hmac.compare_digest(headers.get("x-votesync-key", "").encode(), self.key.encode())

    def check_guest_message(self, guest: str, text: str) -> str:
        """Return why a guest may not send this message now. If it may, count the message and return an empty string."""
        now = self.clock()
        self._recent_times = [t for t in self._recent_times if now - t < 1.0]
        if not self.is_shared:
            return "Only the presenter can send messages."
        if not self.guests_may_write:
            return "The presenter has switched messages off."
        if len(text) > MAX_TEXT:
            return f"A message has at most {MAX_TEXT} characters."
        if now - self._last_sent.get(guest, -GUEST_PAUSE) < GUEST_PAUSE:
            return f"One message every {GUEST_PAUSE:.0f} seconds, please."
        if len(self._recent_times) >= MAX_GUEST_RATE:
            return "Too many guests are sending messages. Try again in a moment."
        self._recent_times.append(now)
        self._last_sent.pop(guest, None)
        self._last_sent[guest] = now
        if len(self._last_sent) > MAX_GUESTS:
            self._last_sent.pop(next(iter(self._last_sent)))
        return ""
