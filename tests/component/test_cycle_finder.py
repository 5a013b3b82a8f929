"""The helper behind the laws on memory finds each kind of cycle that it should, and no harmless one."""

import socket
import ssl

import pytest

from node_runtime.net.clients.json_protocol import SessionReplies
from tests.support.cycles import BUFFER_BYTES, forbid_cycles


def leave_cycle(content):
    cycle = [content]
    cycle.append(cycle)


def create_closed_socket():
    with socket.socket() as sock:
        return sock


@pytest.mark.parametrize(
    ("create", "name"),
    [
        (lambda: bytes(BUFFER_BYTES), "bytes"),
        (lambda: {"nested": ("x" * BUFFER_BYTES,)}, "str"),
        (lambda: {"untracked": bytearray(BUFFER_BYTES)}, "bytearray"),
        (ssl.MemoryBIO, "MemoryBIO"),
        (create_closed_socket, "socket"),
        (lambda: SessionReplies("s"), "SessionReplies"),
    ],
)
def test_a_cycle_is_named_with_what_it_holds(create, name):
    with pytest.raises(AssertionError, match=f"the cycle list holds {name}"), forbid_cycles():
        leave_cycle(create())


def test_a_generator_that_holds_itself_is_found():
    def download(cycle):
        yield cycle

    def abandon():
        cycle = []
        cycle.append(download(cycle))
        next(cycle[0])

    with pytest.raises(AssertionError, match=r"unfinished .*download"), forbid_cycles():
        abandon()


def test_a_small_cycle_is_allowed():
    with forbid_cycles():
        leave_cycle("a name")


def test_a_cycle_from_before_the_block_does_not_count_if_it_is_dropped_there():
    holder = [[bytes(10_000)]]
    holder[0].append(holder[0])
    with forbid_cycles():
        holder.clear()
