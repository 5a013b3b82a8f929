"""Copies of the file on real disks: lost, cut, changed, continued, on a full disk, while their node runs or is stopped."""

import os
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from node_runtime.client.history import read_events
from tests.e2e.faults.trio import MESSAGES, VICTIM, Trio
from tests.support.files import remove_directory_in_use
from tests.support.waiting import until


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    """Three nodes with a copy each, and twenty messages in it."""
    made = Trio(tmp_path_factory.mktemp("copies") / "trio", copies=True)
    try:
        for node in range(3):
            made.start(node)
        until(lambda: all(made.is_well(node) for node in range(3)), "three work")
        made.send()
        made.agree()
        yield made
        made.judge()
    finally:
        made.close()


def flip(output: Path) -> None:
    """Change one bit in the middle, without touching the size."""
    with output.open("r+b") as stream:
        place = output.stat().st_size // 2
        stream.seek(place)
        byte = stream.read(1)[0]
        stream.seek(place)
        stream.write(bytes([byte ^ 1]))


def append(output: Path) -> None:
    with output.open("ab") as stream:
        stream.write(b"my diary\n")


HARM: dict[str, Callable[[Path], None]] = {
    "removed": Path.unlink,
    "flipped": flip,
    "cut": lambda output: os.truncate(output, 100),
    "appended": append,
    "removed with its directory": lambda output: remove_directory_in_use(output.parent),
}


def equal(trio: Trio) -> bool:
    """Whether all copies are the same and not empty."""
    found = [output.read_bytes() if output.exists() else b"" for output in trio.outputs]
    return len(set(found)) == 1 and found[0] != b""


@pytest.mark.parametrize("stopped", [False, True], ids=["running", "stopped"])
@pytest.mark.parametrize("harm", list(HARM))
def test_invariant_73_a_damaged_copy_becomes_equal_to_the_others(trio, harm, stopped):
    before = trio.outputs[1].read_bytes()
    if stopped:
        trio.end(VICTIM, signal.SIGKILL)
    HARM[harm](trio.outputs[VICTIM])
    if stopped:
        assert not equal(trio)  # a running node may have repaired its copy by now
        trio.start(VICTIM)
    until(lambda: equal(trio), "the copy is repaired")
    assert trio.outputs[VICTIM].read_bytes().startswith(before)
    trio.send(VICTIM)
    trio.agree()
    assert equal(trio)


class Reader:
    """Looks up each answer of a client in the copy of the node that gave it, at once."""

    def __init__(self, trio: Trio, client: int) -> None:
        self._trio = trio
        self._history = trio.shared / "history" / f"client_{client + 1}.jsonl"
        self._place = self._history.stat().st_size
        self._sent: dict[int, tuple[int, int]] = {}
        self.found = 0

    def look(self) -> None:
        """Check what has been answered since the last look."""
        with self._history.open("rb") as stream:
            stream.seek(self._place)
            events = list(read_events(stream))
            self._place = stream.tell()
        for event in events:
            if event["event"] == "invoke":
                self._sent[event["seq"]] = event["node"], event["time"]
            elif event["event"] == "resend":
                for seq in range(event["from"], event["to"] + 1):
                    self._sent[seq] = event["node"], self._sent[seq][1]
            elif event["event"] == "ok" and event.get("offset") is not None:
                node, time = self._sent[event["seq"]]
                line = self._trio.outputs[node].read_bytes()[event["offset"] :].split(b"\n", 2)[1]
                assert f"client {event['session']} time: {time} ".encode() in line, (node, event, line)
                self.found += 1


def test_invariant_72_a_client_finds_what_was_acknowledged_in_the_copy_of_its_node(trio):
    for node in range(3):
        trio.send(node)  # so that there are histories
    readers = [Reader(trio, client) for client in range(3)]
    with ThreadPoolExecutor() as pool:
        sending = [pool.submit(trio.send, node) for node in range(3)]
        trio.end(VICTIM, signal.SIGKILL)
        trio.start(VICTIM)
        while not all(one.done() for one in sending):
            for reader in readers:
                reader.look()
        for one in sending:
            one.result()
    for reader in readers:
        reader.look()
        assert reader.found >= MESSAGES - 1, "an answer that says nothing of the place was to a repetition"
    trio.agree()
    assert equal(trio)


@pytest.mark.long
def test_invariant_73_a_copy_on_a_full_disk_is_completed_when_there_is_room(strace, tmp_path):
    trio = Trio(tmp_path / "full", copies=True)
    try:
        trio.start(1)
        trio.start(2)
        until(lambda: trio.is_well(1) and trio.is_well(2), "two of three work")
        fault = "inject=pwrite64:error=ENOSPC:when=3..40"
        trio.start(VICTIM, "-P", str(trio.outputs[VICTIM]), "-e", "trace=pwrite64", "-e", fault)
        until(lambda: trio.is_well(VICTIM), "all work")
        trio.send()
        trio.agree((1, 2))
        until(lambda: "ENOSPC" in trio.calls.read_text(), "its disk was full")
        until(lambda: equal(trio), "the copy is complete")
        trio.judge()
    finally:
        trio.close()
