"""Parses durations in options, faults and compose files."""

import re

_MILLISECONDS = {"us": 1e-3, "µs": 1e-3, "ms": 1, "s": 1e3, "min": 60e3, "m": 60e3, "h": 3600e3, "d": 86_400e3, "w": 604_800e3}
_PART = re.compile(rf"(?<!\d)(\d+(?:\.\d+)?)({'|'.join(_MILLISECONDS)})")


def parse_duration(text: str, *, unit: str = "s", bare: str = "", signed: bool = False) -> float | None:
    """Convert a duration such as `80ms`, `1m30s` or `7d` to `unit`. Return None if the text is not a duration.

    `bare` is the unit of a number that has none; without it, a unit is required. `signed` allows `+2s` and `-2s`.
    """
    sign = text[0] if signed and text.startswith(("+", "-")) else ""
    text = text.removeprefix(sign)
    if text.replace(".", "").isdecimal():
        text += bare
    if not text or _PART.sub("", text):
        return None
    milliseconds = sum(float(sign + number) * _MILLISECONDS[name] for number, name in _PART.findall(text))
    return milliseconds / _MILLISECONDS[unit]
