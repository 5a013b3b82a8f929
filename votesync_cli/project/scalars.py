"""Plain scalars as docker compose reads them: YAML 1.2, where `12:30` and `yes` are texts, and numbers as Go prints them."""

from __future__ import annotations

import re
from datetime import datetime
from decimal import Decimal

Scalar = str | int | float | bool | None

_NAMED: dict[str, Scalar] = {"null": None, "true": True, "false": False}
_WORDS = {form: value for word, value in _NAMED.items() for form in (word, word.capitalize(), word.upper())}
_WORDS |= {"": None, "~": None}
_INTEGER = re.compile(r"([-+]?)(?:0[xX]([0-9a-fA-F]+)|0[bB]([01]+)|0[oO]?([0-7]+)|(0|[1-9][0-9]*))")
_LONGEST_NUMBER = 309  # digits; what does not fit into a float is a text for compose
_BASES = (16, 2, 8, 10)
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_DATE = re.compile(r"(\d{4}-\d\d?-\d\d?)(?:([Tt ])(\d\d?:\d\d?:\d\d?)(\.\d+)?(Z|[-+]\d\d:\d\d)?)?", re.ASCII)


def plain(text: str) -> Scalar:
    """What a scalar without quotes stands for."""
    if text in _WORDS:
        return _WORDS[text]
    if len(text) > _LONGEST_NUMBER:
        return text
    if text in {"-0", "-0.0"}:
        return -0.0
    if (date := _DATE.fullmatch(text)) is not None and (shown := _shown_date(date)) is not None:
        return shown
    digits = text.replace("_", "") if text[:1] in "+-0123456789" else text
    if (match := _INTEGER.fullmatch(digits)) is not None:
        number = next(int(match[1] + group, base) for group, base in zip(match.groups()[1:], _BASES, strict=True) if group)
        if -(1 << 63) <= number < 1 << 64:
            return number
    return float(digits) if _FLOAT.fullmatch(digits) else text


def spelled(value: Scalar) -> str:
    """A scalar as the text that a container gets to see."""
    if isinstance(value, bool):
        return str(value).lower()
    if not isinstance(value, float):
        return "" if value is None else str(value)
    number = Decimal(repr(value))
    if not number.is_finite():
        return str(value)
    sign, digits, _ = number.normalize().as_tuple()
    exponent = number.adjusted() if value else 0
    if -4 <= exponent < 6:
        return f"{number.normalize():f}"
    first, *rest = map(str, digits)
    return f"{'-' * sign}{first}{'.' * bool(rest)}{''.join(rest)}e{'-' if exponent < 0 else '+'}{abs(exponent):02}"


def _shown_date(date: re.Match[str]) -> str | None:
    """A date as compose hands it on: `2026-01-31 00:00:00 +0000 UTC`. None if there is no such day."""
    day, between, time, fraction, zone = date.groups()
    if (zone is not None) != (between is not None and between != " "):
        return None
    try:
        shown = datetime.strptime(f"{day} {time or '0:0:0'}", "%Y-%m-%d %H:%M:%S").isoformat(" ")  # its zone stays
    except ValueError:
        return None
    behind = (fraction or "")[:10].rstrip("0").rstrip(".")
    offset = "+0000" if zone in {None, "Z", "-00:00"} else str(zone).replace(":", "")
    return f"{shown}{behind} {offset} {'UTC' if offset == '+0000' else offset}"
