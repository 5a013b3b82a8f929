"""Translates the arguments of `votesync fault` into requests to the nodes' admin sockets. Does no I/O.

Every node gets all requests and applies those that concern it. A delay applies at the sender, a cut at both ends.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from node_runtime.protocol.faults import NODE_PLACES, format_amount, format_title
from votesync_cli.advice import format_command_line
from votesync_cli.cluster.project.spec import parse_node_id
from votesync_cli.durations import parse_duration
from votesync_cli.errors import UsageError, nearest

# The nodes' kinds, and `partition`, which they get as several cuts. Importing their list from `node_runtime` would slow down
# the start of every command, so a test keeps the two equal.
TIMER_KINDS = ("hold", "timeout")
FAULT_KINDS = ("partition", "cut", "delay", "rate", "drop", "dup", "reorder", "skew", "fsync", "eio", "move", *TIMER_KINDS)
EXAMPLES = {
    "partition": "fault partition 0,1/2",
    "cut": "fault cut 0:1",
    "delay": "fault delay 1 80ms±20ms",
    "rate": "fault rate 1 5Mbit",
    "drop": "fault drop 1 10%",
    "dup": "fault dup 10%",
    "reorder": "fault reorder 0,1 30%",
    "skew": "fault skew 1 +2s",
    "fsync": "fault fsync 1 200ms",
    "eio": "fault eio 1",
    "move": "fault move 1",
    "hold": "fault hold",
    "timeout": "fault timeout 1",
}  # all are valid in a cluster of three nodes
# The nodes accept no more than these.
_MAX_DELAY_MS = 60_000.0
_MAX_FSYNC_MS = 1000.0
_MIN_RATE_MBIT = 0.01
_MAX_RATE_MBIT = 10_000.0

ROLES = ("leader", "follower", "writer", "holder", "minority", "majority", "all")  # holder: the old name of writer
_DEFAULT_PERCENTAGE = "10%"

_RATE = re.compile(r"(\d+(?:\.\d+)?)([kmg])(?:bit|bps)?(?:/s)?\Z", re.IGNORECASE)
_MEGABITS = {"k": 0.001, "m": 1.0, "g": 1000.0}
_WITH_JITTER = re.compile(r"(.+?)(?:±|\+-|\+/-|~)(.+)\Z")
_LINK = re.compile(r"(.+?)(<->|->|→|↔|:)(.+)\Z")

T = TypeVar("T")
Request = dict[str, Any]
RoleResolver = Callable[[str], Sequence[int]]  # a role -> the nodes that have it now


@dataclass(frozen=True, slots=True)
class Injection:
    """A fault, as requests for every node. `template` describes it, with a `{}` for each of the `groups` of nodes."""

    kind: str
    requests: tuple[Request, ...]
    template: str
    groups: tuple[Sequence[int], ...]

    def describe(self, name: Callable[[int], str] = str, comma: str = ",") -> str:
        """Describe the fault, as in `cut 1 -> 3`. `name` turns a node id into text."""
        return self.template.format(*(comma.join(map(name, group)) for group in self.groups))


def parse_fault(words: Sequence[str], nodes: Sequence[int], resolve: RoleResolver) -> Injection:
    """Parse `delay 2 80ms±20ms`; `resolve` is called only if a role is used.

    Raises: UsageError.
    """
    kind = words[0] if words else ""
    if kind not in FAULT_KINDS:
        raise UsageError(
            f"Unknown fault {kind!r}.",
            f"Use {', '.join(FAULT_KINDS)}, list or heal. For example: {_format_example('partition')}",
        )
    parse = getattr(_FaultParser(kind, tuple(nodes), resolve), f"parse_{kind}")
    injection: Injection = parse(list(words[1:]))
    return injection


def parse_milliseconds(text: str) -> float | None:
    """Parse `80ms`, `+2s`, `1m` or a bare number into milliseconds. Return None if the text is not a duration."""
    return parse_duration(text, unit="ms", bare="ms", signed=True)


@dataclass(frozen=True, slots=True)
class _FaultParser:
    """Has a method `parse_<kind>` for each kind of fault, which takes the arguments after the kind."""

    kind: str
    nodes: tuple[int, ...]
    resolve: RoleResolver

    def parse_partition(self, words: list[str]) -> Injection:
        """Parse groups of nodes that are separated by `/`. The remaining nodes form one more group."""
        texts = [text for text in re.split(r"[/\s]+", " ".join(words)) if text]
        groups = [self._parse_nodes(text) for text in texts]
        named = [node for group in groups for node in group]
        if len(named) != len(set(named)):
            twice = next(node for node in named if named.count(node) > 1)
            raise self._usage_error(f"node {twice} is in two groups")
        if remaining := [node for node in self.nodes if node not in named]:
            groups.append(remaining)
        if len(groups) < 2 or not texts:
            raise self._usage_error("a partition needs at least two groups")
        requests = tuple(self._link_request(group, [node for node in self.nodes if node not in group]) for group in groups)
        return Injection(self.kind, requests, format_title(self.kind, "", " / ".join(["{}"] * len(groups))), tuple(groups))

    def parse_cut(self, words: list[str]) -> Injection:
        """Parse one link expression."""
        if len(words) != 1:
            raise self._usage_error("a cut takes one link")
        return self._make_link_fault(words[0])

    def parse_delay(self, words: list[str]) -> Injection:
        """Parse links and a duration, optionally with a jitter."""
        usage = "a delay takes nodes or a link, and a duration such as 80ms or 80ms±20ms"
        links_text, (amount, jitter) = self._split_arguments(words, _parse_delay, usage)
        if not 0 <= amount <= _MAX_DELAY_MS or jitter > _MAX_DELAY_MS:
            raise self._usage_error("a delay must be between 0 and 60 s")
        if jitter:
            return self._make_link_fault(links_text, amount=amount, jitter=jitter)
        return self._make_link_fault(links_text, amount=amount)

    def parse_rate(self, words: list[str]) -> Injection:
        """Parse links and a rate."""
        links_text, match = self._split_arguments(
            words, _RATE.match, "this fault takes nodes or a link, and a rate such as 5Mbit or 200kbit"
        )
        amount = float(match[1]) * _MEGABITS[match[2].lower()]
        if not _MIN_RATE_MBIT <= amount <= _MAX_RATE_MBIT:
            raise self._usage_error("a rate must be between 10kbit and 10Gbit per second")
        return self._make_link_fault(links_text, amount=amount)

    def parse_drop(self, words: list[str]) -> Injection:
        """Parse links and a percentage. Both are optional, as is the word `transport`."""
        scope = {"transport": True} if "transport" in words else {}
        words = [word for word in words if word != "transport"]
        usage = f"{self.kind} takes nodes or a link, and a percentage such as 10%"
        links_text, text = self._split_arguments(
            words, lambda word: word if word.endswith("%") else None, usage, _DEFAULT_PERCENTAGE
        )
        with contextlib.suppress(ValueError):
            if 0 < (percent := float(text[:-1])) <= 100:
                return self._make_link_fault(links_text, amount=percent, **scope)
        raise self._usage_error(f"{text!r} is not a percentage between 0 and 100")

    parse_dup = parse_reorder = parse_drop

    def parse_skew(self, words: list[str]) -> Injection:
        """Parse nodes and a signed duration."""
        amount = parse_milliseconds(words[1]) if len(words) == 2 else None
        if not amount:
            raise self._usage_error("a skew takes nodes and a clock offset such as +2s or -300ms")
        return self._make_node_fault(words[:1], amount=amount)

    def parse_fsync(self, words: list[str]) -> Injection:
        """Parse nodes and a duration."""
        amount = parse_milliseconds(words[1]) if len(words) == 2 else None
        if amount is None or not 0 < amount <= _MAX_FSYNC_MS:
            raise self._usage_error("this fault takes nodes, and a delay of up to 1 s for each fsync")
        return self._make_node_fault(words[:1], amount=amount)

    def parse_eio(self, words: list[str]) -> Injection:
        """Parse nodes."""
        return self._make_node_fault(words)

    parse_move = parse_timeout = parse_eio

    def parse_hold(self, words: list[str]) -> Injection:
        """Parse nodes. The default is all."""
        return self._make_node_fault(words or ["all"])

    def _split_arguments(
        self, words: list[str], read: Callable[[str], T | None], usage: str, default: T | None = None
    ) -> tuple[str, T]:
        """Return the link expression (default: `all`) and the one amount that `read` accepts. They may come in any order."""
        amounts = []
        links = []
        for word in words:
            amount = read(word)
            if amount:
                amounts.append(amount)
            else:
                links.append(word)
        if not amounts and default:
            amounts.append(default)
        if not links:
            links.append("all")
        if len(amounts) != 1 or len(links) != 1:
            raise self._usage_error(usage)
        return links[0], amounts[0]

    def _make_link_fault(self, text: str, **fields: float) -> Injection:
        """Return a fault on the links that `text` names."""
        links, place, groups = self._parse_links(text)
        return Injection(self.kind, tuple(link | fields for link in links), self._make_template(place, fields), groups)

    def _make_node_fault(self, words: list[str], **fields: float) -> Injection:
        """Return a fault inside the nodes that `words` name."""
        if len(words) != 1:
            raise self._usage_error("this fault takes nodes")
        group = self._parse_nodes(words[0])
        request = {"op": "fault", "kind": self.kind, "from": group, **fields}
        return Injection(self.kind, (request,), self._make_template(NODE_PLACES[self.kind], fields), (group,))

    def _make_template(self, place: str, fields: Mapping[str, float]) -> str:
        """Return the title of a fault whose requests have these fields, with a `{}` for each group of nodes."""
        amount_text = format_amount(self.kind, fields.get("amount", 0), fields.get("jitter", 0))
        return format_title(self.kind, amount_text, place, is_transport="transport" in fields)

    def _parse_links(self, text: str) -> tuple[list[Request], str, tuple[Sequence[int], ...]]:
        """Return the requests for a link expression, its words with a `{}` for each group of nodes, and those groups.

        `1:3` and `1->3` are one direction, `1<->3` is both, `1` is every link of node 1, and `all` is every link.
        """
        match = _LINK.match(text)
        if match is None:
            if text.endswith("-"):
                raise UsageError(
                    f"{text!r} is an incomplete link: the shell treated `>` as a redirection.",
                    f"Use {text[:-1]}:3, or quote it: '{text}>3'.",
                )
            group = self._parse_nodes(text)
            rest = [node for node in self.nodes if node not in group]
            if not rest:
                return [self._link_request(group, group)], "every link", ()
            return [self._link_request(group, list(self.nodes)), self._link_request(rest, group)], "every link of {}", (group,)
        sources = self._parse_nodes(match[1])
        targets = self._parse_nodes(match[3])
        if set(sources) == set(targets) and len(sources) == 1:
            raise self._usage_error(f"node {sources[0]} has no link to itself")
        if match[2] in ("<->", "↔"):
            both = [self._link_request(sources, targets), self._link_request(targets, sources)]
            return both, "{} <-> {}", (sources, targets)
        return [self._link_request(sources, targets)], "{} -> {}", (sources, targets)

    def _link_request(self, sources: list[int], targets: list[int]) -> Request:
        """Return the request for one direction."""
        kind = "cut" if self.kind == "partition" else self.kind
        return {"op": "fault", "kind": kind, "from": sources, "to": targets}

    def _parse_nodes(self, text: str) -> list[int]:
        """Parse `0,1`, `leader`, `cluster_sync_2` or `all` into sorted, distinct node ids."""
        if text in ("all", "*"):
            return list(self.nodes)
        return sorted({node for part in text.split(",") for node in self._parse_node_or_role(part)})

    def _parse_node_or_role(self, text: str) -> Sequence[int]:
        if text in ROLES:
            return self.resolve(text)
        node = parse_node_id(text)
        if node is None and (similar_role := nearest(text, ROLES)):
            raise self._usage_error(f"there is no node {text!r}: did you mean {similar_role}?")
        if node is None or node not in self.nodes:
            raise self._usage_error(f"there is no node {text!r}: use 0 to {max(self.nodes)}, or a role such as leader")
        return [node]

    def _usage_error(self, what: str) -> UsageError:
        """Return the error, with an example of this kind of fault as its hint."""
        return UsageError(f"{what[0].upper()}{what[1:]}.", f"For example: {_format_example(self.kind)}")


def _format_example(kind: str) -> str:
    return format_command_line(EXAMPLES[kind])


def _parse_delay(text: str) -> tuple[float, float] | None:
    """Parse `80ms±20ms` into (80, 20). Return None if it is not a duration, or a bare integer, which may be a node."""
    if text.isdigit():
        return None
    match = _WITH_JITTER.match(text)
    if match:
        amount = parse_milliseconds(match[1])
        jitter = parse_milliseconds(match[2])
    else:
        amount = parse_milliseconds(text)
        jitter = 0.0
    if amount is None or jitter is None:
        return None
    return amount, abs(jitter)
