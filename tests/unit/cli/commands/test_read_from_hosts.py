"""`votesync file` on several hosts, whose copies an engine delivers in chunks."""

from types import SimpleNamespace

import pytest

from votesync.entries import LogReplaced
from votesync.read_cursor import Cursor
from votesync_cli.commands.file import _read_from_hosts

PROJECT = SimpleNamespace(nodes=range(3))


class Hosts:
    """Answers from the first copy that has something, as the swarm engine does. Each request appends `growth` to all copies."""

    def __init__(self, *copies, growth=b""):
        self.copies = copies
        self.growth = growth
        self.requests = 0

    def read_remote_output(self, project, offset, wait):
        self.requests += 1
        assert self.requests < 20, "it chases the writers"
        self.copies = [copy + self.growth for copy in self.copies]
        return next((copy[offset:] for copy in self.copies if copy[offset:]), b"")


def read(hosts, cursor):
    return b"".join(_read_from_hosts(hosts, PROJECT, cursor, 0.0))


def test_the_furthest_copy_is_read_to_its_end():
    assert read(Hosts(b"a\n", b"a\nb\n", b"a\nb\nc\n"), Cursor()) == b"a\nb\nc\n"


def test_reading_ends_while_clients_write():
    hosts = Hosts(*[b"a\nb\n"] * 3, growth=b"x\n")
    data = read(hosts, Cursor())
    assert data.startswith(b"a\nb\n")
    assert hosts.copies[0].startswith(data)


def test_a_log_that_was_replaced_is_noticed():
    cursor = Cursor()
    read(Hosts(b"a\nb\n"), cursor)
    with pytest.raises(LogReplaced):
        read(Hosts(b"a\nx\ny\n"), cursor)
