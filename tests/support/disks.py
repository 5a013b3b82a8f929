"""Helpers for the tests of the journal and the shared file: sample rounds, and a directory on a real or simulated disk."""

import os
import random
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from node_runtime.disk.journal import Journal
from node_runtime.disk.storage import OsStorage, Storage
from node_runtime.protocol.blocks import native_body, render_block
from node_runtime.protocol.messages import GENESIS, HardState, Policy, Round, RoundMessage
from node_runtime.protocol.round_codec import encode_round
from tests.simulation.disk import SimDisk

CLUSTER_TAG = b"cluster1"
SEGMENT_BYTES = 64 * 1024


def make_rounds(count: int, *, after: Round | None = None, term: int = 1, messages: int = 2, text: str = "") -> list[Round]:
    """Return `count` consecutive rounds that follow the round `after`."""
    rounds: list[Round] = []
    last = after
    for _ in range(count):
        index = last.index + 1 if last else 1
        parent = last.digest if last else GENESIS
        offset = last.end if last else 0
        body = f"{index}/{term}{text}"
        batch = []
        for client in range(messages):
            node = client % 4
            session = f"c{client}"
            block = render_block(node, native_body(session, index, body))
            batch.append(RoundMessage(index * 10 + client, node, session, index, block))
        last = encode_round(index, term, parent, Policy.TURNS, offset, batch)
        rounds.append(last)
    return rounds


class DiskFixture(Protocol):
    """A directory on a real or simulated disk, whose files a test can read and damage directly."""

    root: str

    def mount(self) -> Storage:
        """Return the storage as a newly started process would see it."""

    def get(self, path: str) -> bytes:
        """Return the content of a file."""

    def put(self, path: str, data: bytes) -> None:
        """Write a whole file."""

    def remove(self, path: str) -> None:
        """Remove a file."""

    def names(self, path: str) -> list[str]:
        """Return the sorted names in a directory."""


class RealDiskFixture:
    """A real directory."""

    def __init__(self, root: str) -> None:
        self.root = root

    def mount(self) -> Storage:
        """See `DiskFixture`."""
        return OsStorage()

    def get(self, path: str) -> bytes:
        """See `DiskFixture`."""
        with open(path, "rb") as file:
            return file.read()

    def put(self, path: str, data: bytes) -> None:
        """See `DiskFixture`."""
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as file:
            file.write(data)

    def remove(self, path: str) -> None:
        """See `DiskFixture`."""
        os.unlink(path)

    def names(self, path: str) -> list[str]:
        """See `DiskFixture`."""
        return sorted(os.listdir(path))


class SimulatedDiskFixture:
    """A directory of a simulated disk."""

    def __init__(self, seed: int) -> None:
        self.root = "/n"
        self.disk = SimDisk(random.Random(seed))

    def mount(self) -> Storage:
        """See `DiskFixture`."""
        return self.disk.mount()

    def get(self, path: str) -> bytes:
        """See `DiskFixture`."""
        return self.disk.content(path)

    def put(self, path: str, data: bytes) -> None:
        """See `DiskFixture`."""
        self.disk.put(path, data)

    def remove(self, path: str) -> None:
        """See `DiskFixture`."""
        self.disk.mount().unlink(path)

    def names(self, path: str) -> list[str]:
        """See `DiskFixture`."""
        return self.disk.mount().listdir(path)


@dataclass
class ReplayResult:
    """Collects what a journal's replay reports. `cuts` has the last round kept by each overwrite."""

    rounds: list[Round] = field(default_factory=list)
    cuts: list[int] = field(default_factory=list)
    decided: int = 0

    def on_frame(self, after: int, rounds: Sequence[Round], decided: int) -> None:
        """Record a frame. This is the callback for `Journal.open`."""
        assert after <= len(self.rounds)
        if after < len(self.rounds):
            self.cuts.append(after)
        self.rounds[after:] = rounds
        assert [round_.index for round_ in rounds] == list(range(after + 1, len(self.rounds) + 1))
        self.decided = max(self.decided, decided)


def open_journal(
    storage: Storage, root: str, *, tag: bytes = CLUSTER_TAG, node: int = 0, segment: int = SEGMENT_BYTES
) -> tuple[Journal, ReplayResult]:
    """Open a journal. Return it and the result of its replay."""
    replayed = ReplayResult()
    journal = Journal.open(storage, root, tag, node, segment, replayed.on_frame)
    return journal, replayed


def write_journal(storage: Storage, root: str, rounds: Sequence[Round], *, segment: int = SEGMENT_BYTES) -> list[int]:
    """Write a journal in term 9 with one round per frame. Return the end offset of each frame in its segment."""
    journal, _ = open_journal(storage, root, segment=segment)
    journal.save_state(HardState(9, 1))
    ends = []
    for round_ in rounds:
        journal.append(round_.index - 1, (round_,), round_.index, round_.offset)
        ends.append(journal._segments.end)
    journal.close()
    return ends
