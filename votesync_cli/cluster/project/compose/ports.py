"""Reads one item of a service's `ports`, in the short or the long syntax of docker compose."""

import ipaddress
import re
from typing import Any

from votesync_cli.cluster.project.compose.limits import MAX_PORTS
from votesync_cli.cluster.project.services import Port

_RANGE = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?")
_EXPECTED = "a port such as 127.0.0.1:5000:5000"
_LAST_PORT = 65535


def parse_ports(item: Any) -> list[Port]:
    """Return the ports that an item publishes: several if it has a range.

    Raises: ValueError that says what the item has to be.
    """
    if isinstance(item, dict):
        host = item.get("host_ip") or ""
        published = item.get("published") or ""
        target = item.get("target")
        protocol = item.get("protocol") or ""
    else:
        addresses, _, protocol = str(item).partition("/")
        on_host, _, target = addresses.rpartition(":")
        host, _, published = on_host.rpartition(":")
    if str(protocol).lower() not in {"", "tcp"}:
        raise ValueError("a TCP port: votesync publishes only TCP")
    return _pair_ranges(_parse_range(str(target)), _parse_range(str(published or 0)), _parse_host(str(host)))


def _pair_ranges(targets: range, published: range, host: str) -> list[Port]:
    if targets[0] == 0:
        raise ValueError(_EXPECTED)
    if len(targets) > MAX_PORTS:
        raise ValueError(f"a range of at most {MAX_PORTS} ports")
    if published == range(1):  # port 0: the engine chooses
        return [Port(target, 0, host) for target in targets]
    if len(targets) == len(published):
        return [Port(target, number, host) for target, number in zip(targets, published, strict=True)]
    if len(targets) == 1:
        return [Port(targets[0], published[0], host, published_up_to=published[-1])]
    raise ValueError("two ranges of the same length")


def _parse_range(text: str) -> range:
    match = _RANGE.fullmatch(text)
    if match is None:
        raise ValueError(_EXPECTED)
    first = int(match[1])
    last = int(match[2] or first)
    if not first <= last <= _LAST_PORT:
        raise ValueError(_EXPECTED)
    return range(first, last + 1)


def _parse_host(text: str) -> str:
    """Return an IP address as it is written before a port: IPv6 in brackets."""
    if not text:
        return ""
    try:
        address = ipaddress.ip_address(text.removeprefix("[").removesuffix("]"))
    except ValueError:
        raise ValueError(f"{_EXPECTED}, with an IP address") from None
    return f"[{address}]" if address.version == 6 else str(address)
