"""The messages between custom nodes and the lines that they printed, as the links recorded them. Does no I/O."""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from node_runtime.protocol.link_records import RECORD_START
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.support.jsonlines import parse_json_object

MAX_LABEL = 20  # characters
MAX_HTTP_LABEL = 28
MAX_LABEL_WORDS = 3  # of a text that is too long for its label
_MAX_CLOCK_DRIFT_US = 50_000

# Patterns, and not a parser: the end of a long message is not recorded, and `str` of a Python dict is common too.
_TYPE_FIELD = re.compile(
    r"""["'](?:\w*(?:type|tipo)|kind|op|action|cmd|command|method|rpc)["']\s*:\s*["']?([^"',{}\[\]]+)""", re.IGNORECASE
)
_ONLY_KEY = re.compile(r"""\{\s*["'](\w+)["']\s*:\s*\{""")  # {"RequestVote": {…}}
_HTTP_START = re.compile(r"([A-Z]+ [^\s?]++)\S* HTTP/1\.[01]\b|HTTP/1\.[01] (\d{3}[^\r\n]*)")
_XML_RPC_METHOD = re.compile(r"<methodName>([^<]+)<")
_FIRST_STRING = re.compile(r"""(?:^\[|:)\s*["']([^"']+)""")


class PeerMessage(NamedTuple):
    """A message from one node to another, with times in microseconds. `arrives` is `t` for one that does not arrive.

    `fate` is "", `delayed`, `duplicated`, `dropped` or `held`. A held message appears again as `released` when its link is
    healed, and `held_for` says after how long.
    """

    t: int
    arrives: int
    source: int
    target: int
    label: str
    content: str
    size: int
    fate: str = ""
    held_for: int = 0

    @property
    def fate_text(self) -> str:
        """What a fault did to the message, or ""."""
        return {
            "dropped": "dropped",
            "held": "held by a cut",
            "released": f"delivered after being held for {format_duration(self.held_for)}",
            "delayed": f"delayed by {format_duration(self.arrives - self.t)}",
            "duplicated": "delivered twice",
        }.get(self.fate, "")

    @property
    def is_stopped(self) -> bool:
        """Whether it does not arrive, at least for now."""
        return self.fate in ("dropped", "held")

    def shifted(self, by: int) -> PeerMessage:
        """Return it on another time axis."""
        return self._replace(t=self.t + by, arrives=self.arrives + by)


class PrintedLine(NamedTuple):
    """A line that a node printed at about the time `t`."""

    t: int
    node: int
    text: str


class ActivityReader:
    """Reads the records of the links. Times are Unix microseconds. `unrecorded` counts what was over the links' limit."""

    def __init__(self) -> None:
        self.unrecorded = 0
        self._clock_start = 0

    def read(self, line: str) -> PeerMessage | PrintedLine | None:
        """Return what a line records, or None if it is something else or damaged."""
        if not RECORD_START.match(line):
            return None
        record = parse_json_object(line)
        match record:
            case {"unrecorded": int(count)}:
                self.unrecorded += count
            case {"ts": float(ts), "printed": str(text), "service": str(service)}:
                if (node := parse_node_service_name(service)) is not None:
                    return PrintedLine(round(ts * 1e6), node, text)
            case {"from": int(), "to": int(), "sent": int(), "size": int(), "arrives": [] | [int(), *_]}:
                return self._read_message(record)
        return None

    def _read_message(self, record: Mapping[str, Any]) -> PeerMessage:
        clock_start = round(record["ts"] * 1e6) - record["mono"]
        if abs(clock_start - self._clock_start) > _MAX_CLOCK_DRIFT_US:  # smaller differences would reorder messages
            self._clock_start = clock_start
        sent = record["sent"]
        arrives = next(iter(record["arrives"]), sent)
        content = str(record.get("text", "")).strip()
        label = label_message(content) or f"{record['size']:,} bytes"
        fate = str(record.get("fate", ""))
        message = PeerMessage(sent, arrives, record["from"], record["to"], label, content, record["size"], fate)
        if "hex" in record:
            message = message._replace(content=" ".join(re.findall("..", str(record["hex"]))))
        if fate == "held" and record["arrives"]:
            message = message._replace(t=min(record["mono"], arrives), fate="released", held_for=arrives - sent)
        return message.shifted(self._clock_start)


def label_message(text: str) -> str:
    """Return the type of a message in JSON, the method and path or the status of one in HTTP, or else its text.

    A label that had to be shortened ends with `…`.
    """
    if http := _HTTP_START.match(text):
        text = " ".join([http[1] or http[2], *_XML_RPC_METHOD.findall(text)[:1]])
    elif text.startswith(("{", "[")):
        match = _TYPE_FIELD.search(text) or _ONLY_KEY.match(text) or _FIRST_STRING.search(text)
        text = match[1] if match else text
    label = escape_for_terminal(" ".join(text.split()))
    limit = MAX_HTTP_LABEL if http else MAX_LABEL
    if len(label) <= limit:
        return label
    first_words = " ".join(label.split(" ", MAX_LABEL_WORDS)[:MAX_LABEL_WORDS])
    return f"{first_words[: limit - 1]}…"
