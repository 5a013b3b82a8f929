"""The lines in which the relay records what custom nodes send and print (docs/reference/file-formats.md)."""

import re
from typing import Any

MAX_CONTENT = 1000  # bytes that are recorded of a message, and characters of a printed line

# The start of a record, with its Unix time and its kind.
RECORD_START = re.compile(r'\{"ts":(\d{1,12}\.\d{1,9}),"mono":-?\d+,"(message|printed|unrecorded)":')


def describe_printed_line(service: str, line: str) -> dict[str, Any]:
    """Return the fields of the record of a line that a node has printed."""
    return {"printed": line[:MAX_CONTENT].rstrip("\r"), "service": service}
