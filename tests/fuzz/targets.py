"""Fuzz targets: functions that must return a value or raise an error of their own class for any bytes.

`make test` feeds them from Hypothesis (tests/unit/node/test_any_bytes.py), `make fuzz` from Atheris, which is led by coverage.
"""

import contextlib
import io
import json
import struct
from collections.abc import Callable
from typing import Any

from node_runtime.client.history import read_progress
from node_runtime.errors import JournalError, PeerProtocolError
from node_runtime.net import admin_client
from node_runtime.net.admin import AdminServer
from node_runtime.net.clients.http import HttpHandler
from node_runtime.net.clients.json_protocol import JsonHandler
from node_runtime.net.clients.text_protocol import PREFIX, TextHandler
from node_runtime.net.faults.rules import FaultController, LinkFaults
from node_runtime.protocol import blocks as records
from node_runtime.protocol import codec, round_codec, votelog
from node_runtime.protocol.checkpoint import Checkpoint, decode_head, encode_head
from node_runtime.protocol.client_lines import parse_read
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.messages import GENESIS, Policy, RoundMessage
from tests.support.disks import SimulatedDiskFixture, make_rounds, open_journal, write_journal
from tests.support.formats import decode_frame, messages_of
from tests.support.growth import limit_processor_time
from votesync_cli.chaos.fault_parser import parse_fault
from votesync_cli.errors import UsageError
from votesync_cli.verify.readers.reader import BlockBatch, FileEnd, read_blocks
from votesync_cli.verify.readers.vote_evidence import load_votes

TAG = b"cluster1"
_ENVIRONMENT = {"ID": "0", "PEERS": "0=127.0.0.1:6000,1=127.0.0.1:6001,2=127.0.0.1:6002", "FAULTS": "1"}


class FakeNode:
    """A fake node and client connection for the protocol handlers."""

    def __init__(self) -> None:
        self.submitted: list[RoundMessage] = []
        self.replies: list[str] = []
        self.is_closed = False

    def submit(self, messages: list[RoundMessage], client: Any) -> None:
        """Every accepted message can be encoded (invariant 38)."""
        for message in messages:
            round_codec.encode_round(1, 1, GENESIS, Policy.TURNS, 0, [message])
            assert message.block.count(b"\n") == 2, "a message never forges a block"
        self.submitted += messages

    def outage_reason(self) -> str:
        return ""

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        """Answer that the session is new."""
        answer(0)

    cluster = "fuzz"
    cluster_id = "1234"

    def leader_id(self) -> int:
        """Report node 0 as the leader."""
        return 0

    def can_take(self, *, has_pending: bool = False) -> bool:
        """Accept everything."""
        return True

    def queue_length(self) -> int:
        """Report no waiting messages."""
        return 0

    def has_leader(self) -> bool:
        """Report a leader."""
        return True

    def status_line(self) -> str:
        """Return a fixed status."""
        return '{"ok":true,"role":"leader"}\n'

    def on_refused(self, port: str, reason: str) -> None:
        """Check that a refusal has a reason."""
        assert port == "client"
        assert reason

    def reply(self, text: str) -> None:
        """Record a reply."""
        self.replies.append(text)

    def refuse(self, text: str) -> None:
        """Record a reply and close the connection."""
        self.reply(text)
        self.is_closed = True

    def start_read(self, request: dict[str, Any]) -> None:
        """Parse a request to read, as a connection does."""
        offset, _ = parse_read(request)
        assert offset >= 0

    def schedule_processing(self) -> None:
        """Do nothing: no input is ever held back."""


def frame(data: bytes) -> None:
    """Decode the bytes as a frame, and as a payload with a valid header and checksum, as a buggy peer would send it."""
    kind, payload = (data[0] % (max(codec._DECODERS) + 1), data[1:]) if data else (0, b"")
    for whole in (codec._frame(TAG, 1, kind, payload), data):
        try:
            found = decode_frame(whole, TAG)
        except PeerProtocolError:
            continue
        again = decode_frame(codec.encode_frame(TAG, found.sender, found.message), TAG)
        assert again == found


def round_(data: bytes) -> None:
    """Decode the bytes as a round, and use them to corrupt a valid round."""
    bad = bytearray(make_rounds(1, messages=4)[0].encoded)
    for offset, value in zip(data[::2], data[1::2], strict=False):
        bad[offset % len(bad)] = value
    for encoded in (data, bytes(bad)):
        try:
            found = round_codec.decode_round(encoded)
        except PeerProtocolError:
            continue
        messages = list(messages_of(found))
        assert b"".join(message.block for message in messages) == found.blocks


def native(data: bytes) -> None:
    """Feed the bytes in chunks to the JSON Lines protocol, and whole to its fast path."""
    node = FakeNode()
    JsonHandler(0, node, node).try_fast_path(data)
    handler = JsonHandler(0, node, node)
    rest = b""
    for chunk in _chunks(data):
        if not node.is_closed:
            rest = handler.feed(rest + chunk)
    if not node.is_closed:
        handler.feed_eof(rest)
    for reply in node.replies:
        assert isinstance(json.loads(reply), dict)


def text(data: bytes) -> None:
    """Feed the bytes in chunks to the legacy text protocol. Every submitted message is decided at once."""
    node = FakeNode()
    handler = TextHandler("t0-1", 0, node, node)
    rest = b""
    decided = 0
    for chunk in _chunks(PREFIX + data):
        if node.is_closed:
            return
        rest = handler.feed(rest + chunk)
        for message in node.submitted[decided:]:
            handler.committed(message.session, [(message.seq, 1, 0)])
        decided = len(node.submitted)


def http(data: bytes) -> None:
    """Feed the bytes in chunks to the HTTP protocol, without the token that it requires."""
    node = FakeNode()
    handler = HttpHandler(node, node, "token")
    rest = b""
    for chunk in _chunks(data):
        if not node.replies:
            rest = handler.feed(rest + chunk)
    if not node.replies:
        handler.feed_eof(rest)
    assert all(reply.startswith("HTTP/1.1 4") for reply in node.replies)


def record(data: bytes) -> None:
    """Parse the bytes as a body, and round-trip them as a message's text."""
    body = data.decode(errors="surrogateescape")
    records.parse_body(body)
    if records.find_text_problem(body) is None:
        assert records.parse_body(records.native_body("c", 1, body)) == records.Body("c", "1", body)


def journal(data: bytes) -> None:
    """Corrupt a journal with the bytes. It must open with a prefix of its rounds, or refuse to open."""
    bench = SimulatedDiskFixture(1)
    rounds = make_rounds(6)
    write_journal(bench.mount(), bench.root, rounds)
    path = f"{bench.root}/journal/00000001.log"
    bad = bytearray(bench.get(path))
    if data[:1] == b"\xff":
        bad[64 : 64 + len(data) - 1] = data[1:]
    else:
        for start in range(0, len(data) - 2, 3):
            offset, value = struct.unpack_from("<HB", data, start)
            bad[offset % 2048] = value
    bench.put(path, bytes(bad))
    try:
        opened, replayed = open_journal(bench.mount(), bench.root)
    except JournalError:
        return
    assert replayed.rounds == rounds[: len(replayed.rounds)]
    assert len(replayed.rounds) == len(rounds) or opened.recovering, "a round that was promised is missed"
    opened.close()


def checkpoint(data: bytes) -> None:
    """Decode the bytes as the head of a checkpoint, and use them to corrupt a valid head."""
    last = make_rounds(1, messages=4)[0]
    bad = bytearray(encode_head(Checkpoint(last, (), b"").followed_by(last, [], bytes(32)), TAG))
    for offset, value in zip(data[::2], data[1::2], strict=False):
        bad[offset % len(bad)] = value
    for head in (data, bytes(bad)):
        with contextlib.suppress(PeerProtocolError):
            assert encode_head(decode_head(head, TAG), TAG) == head


def shared_file(data: bytes) -> None:
    """Read the bytes as the output file. The reader of `verify` must account for every byte."""
    end = None
    blocks = 0
    for chunk in read_blocks(io.BytesIO(data)):
        if isinstance(chunk, BlockBatch):
            blocks += len(chunk)
        elif isinstance(chunk, FileEnd):
            end = chunk
    assert end is not None
    assert end.size == len(data)
    assert blocks * 20 <= len(data), "a block has a head and a body"


def evidence(data: bytes) -> None:
    """Parse the bytes as lines of vote logs and of histories."""
    lines = data.split(b"\n")
    for line in lines:
        votelog.decode(line)
    load_votes(lines)
    read_progress(lines, "c")


def admin(data: bytes) -> None:
    """Send the bytes as a line to the admin socket."""
    config = NodeConfig.from_env(_ENVIRONMENT)
    panel = FaultController(LinkFaults(0, config.peers), config.peers, allowed=True, on_change=lambda faults: None)

    class Port:
        """A fake node behind the admin socket."""

        def status(self) -> dict[str, Any]:
            """Return an empty status."""
            return {}

        def members(self, request: dict[str, Any]) -> dict[str, Any]:
            return {"ok": True, "asked": request}

        def health(self) -> tuple[bool, str]:
            """Report good health."""
            return True, ""

        def fault(self, request: dict[str, Any]) -> dict[str, Any]:
            """Pass the request to the real fault panel."""
            return panel.handle(request, 0)

    reply = AdminServer(config, Port()).answer(data)
    assert json.loads(json.dumps(reply))["ok"] in (True, False)


def words(data: bytes) -> None:
    """Parse the bytes as the arguments of `votesync fault` and of `ctl`."""
    arguments = data.decode(errors="replace").split()
    with contextlib.suppress(UsageError):
        parse_fault(arguments, range(5), lambda role: [0])
    with contextlib.suppress(admin_client._UsageError):
        admin_client._parse_request(arguments)


def run_target(name: str, data: bytes) -> None:
    """Give one input to a target, which may use one second of processor time for it."""
    with limit_processor_time(1):
        TARGETS[name](data)


def _chunks(data: bytes) -> list[bytes]:
    """Split the bytes into chunks whose size the first byte chooses."""
    size = (data[0] % 64) + 1 if data else 1
    return [data[start : start + size] for start in range(0, len(data), size)]


TARGETS: dict[str, Callable[[bytes], None]] = {
    target.__name__.strip("_"): target
    for target in (frame, round_, native, text, http, record, journal, checkpoint, shared_file, evidence, admin, words)
}
SEEDS: dict[str, list[bytes]] = {
    "native": [
        b'{"op":"append","session":"c2","seq":1,"time":1,"message":"x"}\n',
        b'{"op":"hello","session":"c2"}\n',
        b'{"op":"append","session":"c2","seq":1,"messages":[[1,"x"],[2,"y"]]}\n',
        b'{"op":"read","offset":0,"follow":true}\n',
        b'{"op":"status"}\n',
    ],
    "text": [b"id{2}/timestamp{1.5}/message{x}"],
    "http": [b"GET http://a/metrics?b HTTP/1.1\r\nAuthorization: Bearer c\r\nAccept: text/plain;q=1\r\n\r\n"],
    "shared_file": [b"Container 2 \nMensagem: client 2 time: 1 - message: 3\n" + b"#" * 56 + b"\n"],
    "evidence": [b'{"ts":1.0,"mono":1,"node":0,"event":"start","term":1,"nodes":3}\n'],
    "admin": [b'{"op":"fault","kind":"cut","from":[0],"to":[1],"for_ms":5}', b'{"op":"heal"}'],
    "words": [b"delay 2 80ms", b"fault cut --from 0 --to 1"],
}
