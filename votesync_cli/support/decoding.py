"""Converts text to UTF-8. webencodings reads its byte order mark, which may be that of UTF-8 or UTF-16. Does no I/O."""

import codecs
from collections.abc import Iterable, Iterator

import webencodings

# The error handler that turns undecodable bytes into lone surrogates, so that their line is no valid UTF-8 either.
KEEP_INVALID = "votesync.keep_invalid"
# For bytes without a mark. Latin-1 has a character for each byte, so they come back as they were.
_UNMARKED = webencodings.Encoding("", codecs.lookup("latin-1"))


def _keep_invalid(error: UnicodeError) -> tuple[str, int]:
    assert isinstance(error, UnicodeDecodeError)
    if error.encoding == "utf-8":
        return error.object[error.start : error.end].decode(errors="surrogateescape"), error.end
    return "\udcff", error.end


codecs.register_error(KEEP_INVALID, _keep_invalid)


def convert_to_utf8(chunks: Iterable[bytes]) -> tuple[Iterator[bytes], str]:
    """Return the chunks in UTF-8 without a mark, and the encoding that their mark names, or "" if they have none."""
    texts, encoding = webencodings.iter_decode(chunks, _UNMARKED, KEEP_INVALID)
    codec = "latin-1" if encoding is _UNMARKED else "utf-8"
    return (text.encode(codec, "surrogateescape") for text in texts), encoding.name


def name_encoding(start: bytes) -> str:
    """Return the encoding that the mark in these first bytes names, or "" if they have none."""
    return convert_to_utf8([start])[1]
