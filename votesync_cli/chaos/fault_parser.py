"""Translates the arguments of `votesync fault` into requests to the nodes' admin sockets. Does no I/O.

Every node gets all requests and applies those that concern it. A delay applies at the sender, a cut at both ends.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from node_runtime.protocol.fault_kinds import FAULT_KINDS, LOCAL_KINDS, Amount, FaultKind
from node_runtime.protocol.faults import format_amount, format_title
from votesync_cli.cluster.project.spec import parse_node_id
from votesync_cli.errors import UsageError, nearest
from votesync_cli.output.advice import format_command_line
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.durations import parse_duration

ROLES = ("leader", "follower", "writer", "minority", "majority", "all")

_RATE = re.compile(r"(\d+(?:\.\d+)?)([kmg])(?:bit|bps)?(?:/s)?\Z", re.IGNORECASE)
_MEGABITS = {"k": 0.001, "m": 1.0, "g": 1000.0}
_WITH_JITTER = re.compile(r"(.+?)(?:±|\+-|\+/-|~)(.+)", re.DOTALL)
_LINK = re.compile(r"(.+?)(<->|->|→|↔|:)(.+)", re.DOTALL)

Request = dict[str, Any]
RoleResolver = Callable[[str], Sequence[int]]  # a role -> the nodes that have it now


@dataclass(frozen=True, slots=True)
class ParsedFault:
    """A fault, as requests for every node. `template` describes it, with a `{}` for each of the `groups` of nodes."""

    kind: str
    requests: tuple[Request, ...]
    template: str
    groups: tuple[Sequence[int], ...]

    def describe(self, name: Callable[[int], str] = str, comma: str = ",") -> str:
        """Describe the fault, as in `cut 1 -> 3`. `name` turns a node id into text."""
        return self.template.format(*(comma.join(map(name, group)) for group in self.groups))


def parse_fault(words: Sequence[str], nodes: Sequence[int], resolve: RoleResolver) -> ParsedFault:
    """Parse `delay 2 80ms±20ms`; `resolve` is called only if a role is used.

    Raises: UsageError.
    """
    kind = words[0] if words else ""
    if kind not in FAULT_KINDS:
        raise UsageError(
            f"Unknown fault {kind!r}.",
            f"Use {', '.join(FAULT_KINDS)}, list or heal. For example: {_format_example(FAULT_KINDS['partition'])}",
        )
    parser = _FaultParser(FAULT_KINDS[kind], tuple(nodes), resolve)
    if kind == "partition":
        return parser.parse_partition(words[1:])
    if kind in LOCAL_KINDS:
        return parser.parse_node_fault(words[1:])
    return parser.parse_link_fault(words[1:])


def parse_milliseconds(text: str) -> float | None:
    """Parse `80ms`, `+2s`, `1m` or a bare number into milliseconds. Return None if the text is not a duration."""
    return parse_duration(text, unit="ms", bare="ms", signed=True)


@dataclass(frozen=True, slots=True)
class _FaultParser:
    """Parses the arguments that follow the name of a kind of fault."""

    kind: FaultKind
    nodes: tuple[int, ...]
    resolve: RoleResolver

    def parse_partition(self, words: Sequence[str]) -> ParsedFault:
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
        return self._make_fault(requests, {}, " / ".join(["{}"] * len(groups)), tuple(groups))

    def parse_link_fault(self, words: Sequence[str]) -> ParsedFault:
        """Parse a link expression. With an amount, the default is every link, and the words may come in any order."""
        amount = self.kind.amount
        fields: Request = {}
        if self.kind.hits_messages and "transport" in words:
            words = [word for word in words if word != "transport"]
            fields["transport"] = True
        if amount is None:
            usage = f"the fault {self.kind.name} takes one link"
            links = list(words)
        else:
            usage = f"the fault {self.kind.name} takes nodes or a link, and {amount.description}"
            # A bare integer is a node here.
            quantities = [(word, None if word.isdigit() else _parse_quantity(word, amount)) for word in words]
            links = [word for word, quantity in quantities if quantity is None] or ["all"]
            fields |= self._check_amount([quantity for _, quantity in quantities if quantity], amount, usage)
        if len(links) != 1:
            raise self._usage_error(usage)
        requests, place, groups = self._parse_links(links[0])
        return self._make_fault(requests, fields, place, groups)

    def parse_node_fault(self, words: Sequence[str]) -> ParsedFault:
        """Parse nodes, followed by an amount if the kind takes one."""
        amount = self.kind.amount
        usage = f"the fault {self.kind.name} takes nodes" + (f", and {amount.description}" if amount else "")
        if not words and self.kind.defaults_to_all_nodes:
            words = ["all"]
        if not 1 <= len(words) <= (2 if amount else 1):
            raise self._usage_error(usage)
        fields = self._check_amount([_parse_quantity(word, amount) for word in words[1:]], amount, usage) if amount else {}
        group = self._parse_nodes(words[0])
        return self._make_fault([{"op": "fault", "kind": self.kind.name, "from": group}], fields, self.kind.place, (group,))

    def _check_amount(self, quantities: Sequence[_Quantity | None], amount: Amount, usage: str) -> Request:
        """Return the fields of a request for the one quantity that was given, or else for the default.

        Raises: UsageError with the text `usage` if there is not exactly one, or it is out of range.
        """
        if not quantities and amount.default is not None:
            return {"amount": amount.default}
        quantity = quantities[0] if len(quantities) == 1 else None
        if quantity is None or (quantity.value == 0 and not amount.may_be_zero):
            raise self._usage_error(usage)
        if not amount.minimum <= quantity.value <= amount.maximum or quantity.jitter > amount.maximum:
            raise self._usage_error(usage)
        return {"amount": quantity.value, "jitter": quantity.jitter} if quantity.jitter else {"amount": quantity.value}

    def _make_fault(
        self, requests: Sequence[Request], fields: Request, place: str, groups: tuple[Sequence[int], ...]
    ) -> ParsedFault:
        """Return a fault whose requests all have these `fields`. `place` has a `{}` for each of the groups of nodes."""
        name = self.kind.name
        amount_text = format_amount(name, fields.get("amount", 0), fields.get("jitter", 0))
        template = format_title(name, amount_text, place, is_transport="transport" in fields)
        return ParsedFault(name, tuple(request | fields for request in requests), template, groups)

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
        kind = "cut" if self.kind.name == "partition" else self.kind.name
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


def _format_example(kind: FaultKind) -> str:
    return format_command_line(f"fault {kind.name} {kind.examples[0]}".rstrip())


class _Quantity(NamedTuple):
    """An amount as the user has given it, in the unit of its kind."""

    value: float
    jitter: float = 0.0


def _parse_quantity(text: str, amount: Amount) -> _Quantity | None:
    """Parse `5Mbit`, `10%` or `80ms±20ms`. Return None if the text is not in the unit of this amount."""
    if amount.unit == "Mbit/s":
        rate = _RATE.match(text)
        return _Quantity(float(rate[1]) * _MEGABITS[rate[2].lower()]) if rate else None
    if amount.unit == "%":
        try:
            return _Quantity(float(text[:-1])) if text.endswith("%") else None
        except ValueError:
            log_suppressed_error()
            return None
    parts = _WITH_JITTER.match(text) if amount.has_jitter else None
    value = parse_milliseconds(parts[1] if parts else text)
    jitter = parse_milliseconds(parts[2]) if parts else 0.0
    return None if value is None or jitter is None else _Quantity(value, abs(jitter))
