"""Reads unquoted scalars as docker compose does: as YAML 1.2, where `12:30` and `yes` are strings, with Go's number format."""

import re
from datetime import datetime
from decimal import Decimal

from votesync_cli.support.debug_log import log_suppressed_error

Scalar = str | int | float | bool | None

_KEYWORDS: dict[str, Scalar] = {
    **dict.fromkeys(("null", "Null", "NULL", "", "~"), None),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_INTEGER = re.compile(r"([-+]?)(?:0[xX]([0-9a-fA-F]+)|0[bB]([01]+)|0[oO]?([0-7]+)|(0|[1-9][0-9]*))")
_LONGEST_NUMBER = 309  # digits; compose reads a number that does not fit into a float as a string
_BASES = (16, 2, 8, 10)  # of the groups of digits in _INTEGER
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_DATE = re.compile(r"(\d{4}-\d\d?-\d\d?)(?:([Tt ])(\d\d?:\d\d?:\d\d?)(\.\d+)?(Z|[-+]\d\d:\d\d)?)?", re.ASCII)


def parse_scalar(text: str) -> Scalar:
    """Return the value of an unquoted scalar."""
    if text in _KEYWORDS:
        return _KEYWORDS[text]
    if len(text) > _LONGEST_NUMBER:
        return text
    if text in {"-0", "-0.0"}:
        return -0.0
    if date := _DATE.fullmatch(text):
        formatted = _format_date(date)
        if formatted is not None:
            return formatted
    digits = text.replace("_", "") if text[:1] in "+-0123456789" else text
    if (match := _INTEGER.fullmatch(digits)) is not None:
        sign, *groups = match.groups()
        number = next(int(sign + group, base) for group, base in zip(groups, _BASES, strict=True) if group)
        if -(1 << 63) <= number < 1 << 64:
            return number
    return float(digits) if _FLOAT.fullmatch(digits) else text


def format_scalar(value: Scalar) -> str:
    """Format a scalar as the string that a container receives."""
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
    mantissa = f"{first}.{''.join(rest)}" if rest else first
    minus = "-" if sign else ""
    return f"{minus}{mantissa}e{exponent:+03}"


def _format_date(date: re.Match[str]) -> str | None:
    """Format a date as compose passes it on: `2026-01-31 00:00:00 +0000 UTC`. Return None if it is not a valid date."""
    day, separator, time, fraction, zone = date.groups()
    needs_zone = separator in {"T", "t"}
    if (zone is not None) != needs_zone:
        return None
    try:
        # The time zone is not converted.
        formatted = datetime.strptime(f"{day} {time or '0:0:0'}", "%Y-%m-%d %H:%M:%S").isoformat(" ")
    except ValueError:
        log_suppressed_error()
        return None
    decimals = (fraction or "")[:10].rstrip("0").rstrip(".")
    offset = "+0000" if zone in {None, "Z", "-00:00"} else str(zone).replace(":", "")
    return f"{formatted}{decimals} {offset} {'UTC' if offset == '+0000' else offset}"
