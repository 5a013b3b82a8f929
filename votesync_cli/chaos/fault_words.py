"""Translates the arguments of `votesync fault` into requests to the nodes' admin sockets. Pure.

Every node gets all requests and applies what concerns it: a delay where messages are sent, a cut at both ends.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from votesync_cli.durations import parse_duration
from votesync_cli.errors import UsageError, nearest

FAULT_KINDS = ("partition", "cut", "delay", "rate", "drop", "dup", "reorder", "skew", "fsync", "eio", "move")
EXAMPLES = {
    "partition": "votesync fault partition 0,1/2",
    "cut": "votesync fault cut 0:1",
    "delay": "votesync fault delay 1 80ms±20ms",
    "rate": "votesync fault rate 1 5Mbit",
    "drop": "votesync fault drop 1 10%",
    "dup": "votesync fault dup 10%",
    "reorder": "votesync fault reorder 0,1 30%",
    "skew": "votesync fault skew 1 +2s",
    "fsync": "votesync fault fsync 1 200ms",
    "eio": "votesync fault eio 1",
    "move": "votesync fault move 1",
}  # valid for a cluster of three too
LONGEST_DELAY = 60_000.0  # milliseconds that a node holds a message back at most
LONGEST_FSYNC = 1000.0  # milliseconds that a node lets an fsync take longer at most
RATES = (0.01, 10_000.0)  # Mbit/s
ROLES = ("leader", "follower", "writer", "holder", "minority", "majority", "all")  # holder: the old name of writer
USUAL_SHARE = "10%"

_RATE = re.compile(r"(\d+(?:\.\d+)?)([kmg])(?:bit|bps)?(?:/s)?\Z", re.IGNORECASE)
_MEGABITS = {"k": 0.001, "m": 1.0, "g": 1000.0}
_SPREAD = re.compile(r"(.+?)(?:±|\+-|\+/-|~)(.+)\Z")
_LINK = re.compile(r"(.+?)(<->|->|→|↔|:)(.+)\Z")
_SERVICE = re.compile(r"cluster_sync_(\d+)\Z")

T = TypeVar("T")
Request = dict[str, Any]
Resolve = Callable[[str], Sequence[int]]  # a role -> the nodes that have it now


@dataclass(frozen=True, slots=True)
class Injection:
    """A fault as requests to every node; `wording` has a `{}` for each of the `groups` of nodes that it concerns."""

    kind: str
    requests: tuple[Request, ...]
    wording: str
    groups: tuple[Sequence[int], ...]

    def text(self, name: Callable[[int], str] = str, comma: str = ",") -> str:
        """The fault in words: `cut 1 -> 3`."""
        return self.wording.format(*(comma.join(map(name, group)) for group in self.groups))


def parse_fault(words: Sequence[str], nodes: Sequence[int], resolve: Resolve) -> Injection:
    """Parse `delay 2 80ms±20ms`; `resolve` is called only if a role is used.

    Raises: UsageError.
    """
    kind, rest = (words[0], list(words[1:])) if words else ("", [])
    if kind not in FAULT_KINDS:
        raise UsageError(
            f"Unknown fault {kind!r}.", f"Use {', '.join(FAULT_KINDS)}, list or heal. For example: {EXAMPLES['partition']}"
        )
    injection: Injection = getattr(_Reader(kind, tuple(nodes), resolve), kind)(rest)
    return injection


def milliseconds(text: str) -> float | None:
    """`80ms`, `+2s`, `1m`, or a bare number. None if the text is not a duration."""
    return parse_duration(text, unit="ms", bare="ms", signed=True)


@dataclass(frozen=True, slots=True)
class _Reader:
    """Has a method for each kind of fault, which takes the words after it."""

    kind: str
    nodes: tuple[int, ...]
    resolve: Resolve

    def partition(self, words: list[str]) -> Injection:
        """Groups separated by `/`; the remaining nodes form one more."""
        texts = [text for text in re.split(r"[/\s]+", " ".join(words)) if text]
        groups = [self.members(text) for text in texts]
        named = [node for group in groups for node in group]
        if len(named) != len(set(named)):
            twice = next(node for node in named if named.count(node) > 1)
            raise self.wrong(f"node {twice} is in two groups")
        if left := [node for node in self.nodes if node not in named]:
            groups.append(left)
        if len(groups) < 2 or not texts:
            raise self.wrong("a partition needs at least two groups")
        requests = tuple(self.link(group, [node for node in self.nodes if node not in group]) for group in groups)
        return Injection(self.kind, requests, "partition " + " / ".join(["{}"] * len(groups)), tuple(groups))

    def cut(self, words: list[str]) -> Injection:
        """One link expression."""
        if len(words) != 1:
            raise self.wrong("a cut takes one link")
        links, wording, groups = self.links(words[0])
        return Injection(self.kind, tuple(links), f"cut {wording}", groups)

    def delay(self, words: list[str]) -> Injection:
        """Links and a duration, optionally with a jitter."""
        usage = "a delay takes nodes or a link, and a duration such as 80ms or 80ms±20ms"
        place, (amount, jitter) = self.split(words, _delay_of, usage)
        if not 0 <= amount <= LONGEST_DELAY or jitter > LONGEST_DELAY:
            raise self.wrong("a delay takes 0 to 60 s")
        if jitter:
            return self.on_links(place, f"{amount:,.10g} ms ± {jitter:,.10g} ms", amount=amount, jitter=jitter)
        return self.on_links(place, f"{amount:,.10g} ms", amount=amount)

    def rate(self, words: list[str]) -> Injection:
        """Links and a rate."""
        place, match = self.split(words, _RATE.match, "this fault takes nodes or a link, and a rate such as 5Mbit or 200kbit")
        amount = float(match[1]) * _MEGABITS[match[2].lower()]
        if not RATES[0] <= amount <= RATES[1]:
            raise self.wrong("a rate is 10kbit to 10Gbit a second")
        return self.on_links(place, f"{amount:,.10g} Mbit/s", amount=amount)

    def drop(self, words: list[str]) -> Injection:
        """Links and a percentage, each with a default."""
        usage = f"{self.kind} takes nodes or a link, and a percentage such as 10%"
        place, text = self.split(words, lambda word: word if word.endswith("%") else None, usage, USUAL_SHARE)
        with contextlib.suppress(ValueError):
            if 0 < (percent := float(text[:-1])) <= 100:
                return self.on_links(place, f"{percent:g} %", amount=percent)
        raise self.wrong(f"{text!r} is not a percentage between 0 and 100")

    dup = reorder = drop

    def skew(self, words: list[str]) -> Injection:
        """Nodes and a signed duration."""
        if len(words) != 2 or not (amount := milliseconds(words[1])):
            raise self.wrong("a skew takes nodes and a clock offset such as +2s or -300ms")
        return self.on_nodes(words[:1], f"{amount:+,.10g} ms on the clock of {{}}", amount=amount)

    def fsync(self, words: list[str]) -> Injection:
        """Nodes and a duration."""
        if len(words) != 2 or not 0 < (amount := milliseconds(words[1]) or 0) <= LONGEST_FSYNC:
            raise self.wrong("this fault takes nodes, and how much longer an fsync takes, up to 1 s")
        return self.on_nodes(words[:1], f"+{amount:,.10g} ms on the journal of {{}}", amount=amount)

    def eio(self, words: list[str]) -> Injection:
        """Nodes."""
        return self.on_nodes(words, "when {} syncs the shared file")

    def move(self, words: list[str]) -> Injection:
        """Nodes."""
        return self.on_nodes(words, "the clients of {}")

    def split(self, words: list[str], read: Callable[[str], T | None], usage: str, default: T | None = None) -> tuple[str, T]:
        """The links, all by default, and the one amount that `read` finds, in any order."""
        amounts = [amount for word in words if (amount := read(word))] or ([default] if default else [])
        places = [word for word in words if not read(word)] or ["all"]
        if len(amounts) != 1 or len(places) != 1:
            raise self.wrong(usage)
        return places[0], amounts[0]

    def on_links(self, text: str, how_much: str, **amounts: float) -> Injection:
        """A fault of links."""
        links, wording, groups = self.links(text)
        return Injection(self.kind, tuple(link | amounts for link in links), f"{self.kind} {how_much} on {wording}", groups)

    def on_nodes(self, words: list[str], wording: str, **amounts: float) -> Injection:
        """A fault inside nodes."""
        if len(words) != 1:
            raise self.wrong("this fault takes nodes")
        group = self.members(words[0])
        request = {"op": "fault", "kind": self.kind, "from": group, **amounts}
        return Injection(self.kind, (request,), f"{self.kind} {wording}", (group,))

    def links(self, text: str) -> tuple[list[Request], str, tuple[Sequence[int], ...]]:
        """`1:3` and `1->3` one way, `1<->3` both ways, `1` every link of node 1, `all` every link."""
        match = _LINK.match(text)
        if match is None:
            if text.endswith("-"):
                raise UsageError(
                    f"{text!r} is half a link: the shell took `>` for a redirection.",
                    f"Use {text[:-1]}:3, or quote it: '{text}>3'.",
                )
            group = self.members(text)
            rest = [node for node in self.nodes if node not in group]
            if not rest:
                return [self.link(group, group)], "every link", ()
            return [self.link(group, list(self.nodes)), self.link(rest, group)], "every link of {}", (group,)
        sources, targets = self.members(match[1]), self.members(match[3])
        if set(sources) == set(targets) and len(sources) == 1:
            raise self.wrong(f"node {sources[0]} has no link to itself")
        if match[2] in ("<->", "↔"):
            both = [self.link(sources, targets), self.link(targets, sources)]
            return both, "{} <-> {}", (sources, targets)
        return [self.link(sources, targets)], "{} -> {}", (sources, targets)

    def link(self, sources: list[int], targets: list[int]) -> Request:
        """The request for one direction."""
        kind = "cut" if self.kind == "partition" else self.kind
        return {"op": "fault", "kind": kind, "from": sources, "to": targets}

    def members(self, text: str) -> list[int]:
        """`0,1`, `leader`, `cluster_sync_2`, `all`; in order, each once."""
        if text in ("all", "*"):
            return list(self.nodes)
        return sorted({node for part in text.split(",") for node in self._nodes(part)})

    def _nodes(self, text: str) -> Sequence[int]:
        if text in ROLES:
            return self.resolve(text)
        service = _SERVICE.match(text)
        node = int(service[1]) - 1 if service else int(text) if text.isascii() and text.isdigit() else -1
        if near := nearest(text, ROLES) if node < 0 else "":
            raise self.wrong(f"there is no node {text!r}: did you mean {near}?")
        if node not in self.nodes:
            raise self.wrong(f"there is no node {text!r}: use 0 to {max(self.nodes)}, or a role such as leader")
        return [node]

    def wrong(self, what: str) -> UsageError:
        """The error, with an example of how this fault is written."""
        return UsageError(f"{what[0].upper()}{what[1:]}.", f"For example: {EXAMPLES[self.kind]}")


def _delay_of(text: str) -> tuple[float, float] | None:
    """`80ms±20ms` -> (80, 20); None for anything but a duration with a unit, since a bare number may be a node."""
    match = _SPREAD.match(text)
    first, second = (match[1], match[2]) if match else (text, "0ms")
    spread = milliseconds(second)
    amount = milliseconds(first)
    if amount is None or spread is None or (match is None and text.isdigit()):
        return None
    return amount, abs(spread)
