"""Keeps the text of other programs from controlling a terminal."""

import re

_UNSAFE_CHARACTERS = re.compile(
    r"(?P<flag>\U0001f3f4[\U000e0061-\U000e007a]{4,6}\U000e007f)"  # a flag such as Scotland's, which may contain tags
    r"|[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]"  # control characters, line breaks and bytes that are not UTF-8
    r"|[\u202a-\u202e\u2066-\u2069]"  # these change the order in which the following text is shown
    r"|[\xad\u2061-\u2065\u206a-\u206f\ufeff\ufff9-\ufffb\U000e0000-\U000e007f]"  # invisible
    r"|(?<![^\x00-\x7f])[\u061c\u200b-\u200f\u2060]+"  # invisible too, but other scripts and emoji need them
)
_RESET_STYLE = "\x1b[0m"
# A colour, or a style such as bold. Blinking and hidden text are not among them.
_STYLE = r"(?:[34]8;5;\d+|[34]8;2;\d+;\d+;\d+|0?[0-47]?|2[2-47]|[349][0-79]|10[0-7])"
_STYLE_CODE = re.compile(rf"(\x1b\[{_STYLE}(?:;{_STYLE}){{0,9}}m)")


def escape_text(text: str) -> str:
    """Replace the characters that could control a terminal or mislead a reader by escapes such as `\\x1b`."""
    return _UNSAFE_CHARACTERS.sub(lambda match: match["flag"] or ascii(match[0])[1:-1], text)


def escape_codes(text: str, *, has_colors: bool = False) -> str:
    """Escape a text but for its tabs and line ends. Its colours end with it, or are left out."""
    parts = _STYLE_CODE.split(text.removesuffix("\r").replace("\r\n", "\n"))
    parts[::2] = [re.sub(r"[^\t\n]+", lambda match: escape_text(match[0]), part) for part in parts[::2]]
    if not has_colors:
        return "".join(parts[::2])
    has_open_style = len(parts) > 1 and parts[-2] != _RESET_STYLE
    return "".join(parts) + (_RESET_STYLE if has_open_style else "")
