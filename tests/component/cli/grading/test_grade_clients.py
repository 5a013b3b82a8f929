"""The clients of `votesync grade` in their threads."""

import threading

from node_runtime.client.history import History
from node_runtime.protocol.config import Address
from tests.support.waiting import LIMIT, until
from votesync_cli.grading.grade.client_group import ClientGroup
from votesync_cli.grading.grade.clients import Attempt, JsonClient
from votesync_cli.grading.grade.reader import FileWatcher
from votesync_cli.grading.grade.scenarios import Phase


class AnsweredLate(JsonClient):
    """Gets its answers at the moment when nobody waits for them any more."""

    asked = threading.Semaphore(0)

    def deliver_through(self, node, draft, halt):
        self.asked.release()
        return not halt.is_set() and halt.wait(LIMIT)


def test_twins_can_be_stopped_between_two_messages(tmp_path):
    nodes = {node: Address("127.0.0.1", 1) for node in range(3)}
    reader = FileWatcher(tmp_path / "output.txt")
    clients = [AnsweredLate(nodes, History(tmp_path / f"{node}.jsonl", f"c{node}"), reader, 1.5) for node in nodes]
    group = ClientGroup(clients, Phase(behavior="twins"))
    assert all(AnsweredLate.asked.acquire(timeout=LIMIT) for _ in range(2 * len(clients)))
    assert [draft.seq for draft in group.stop()] == [2, 2, 2]
    assert group.answers == 3
    for client in clients:
        client.close()


class AnsweredOnRequest(JsonClient):
    """Gets an answer each time that the test releases `answers`."""

    answers = threading.Semaphore(0)

    def deliver(self, message, halt, only=None):
        message.sent.append((0, only))
        until(lambda: halt.is_set() or self.answers.acquire(blocking=False), "the message is answered")
        return not halt.is_set()


def test_a_paused_group_is_idle_after_its_last_answer_and_continues_later(tmp_path):
    history = History(tmp_path / "0.jsonl", "c0")
    client = AnsweredOnRequest({0: Address("127.0.0.1", 1)}, history, FileWatcher(tmp_path / "output.txt"), None)
    group = ClientGroup([client], Phase(behavior="stay"))
    try:
        until(lambda: client.messages, "the first message is sent")
        group.is_paused = True
        assert not group.is_idle
        client.answers.release()
        until(lambda: group.is_idle, "the client has paused")
        assert len(client.messages) == group.answers == 1
        group.is_paused = False
        until(lambda: len(client.messages) == 2, "the next message is sent")
        assert not group.is_idle
    finally:
        group.stop()
        client.close()


def test_a_reader_names_the_first_line_that_has_changed(tmp_path):
    reader = FileWatcher(file := tmp_path / "output.txt")
    for text in b"a\n", b"a\nb\n", b"a\nX\nc\n", b"a":
        file.write_bytes(text)
        reader.check_prefix()
    assert [sight.what.partition(" of ")[0] for sight in reader.violations] == ["line 2", "line 1"]


class AnsweredAtOnce(JsonClient):
    def deliver(self, message, halt, only=None):
        return True


def test_under_an_uneven_load_the_others_begin_later_and_send_as_many_messages(tmp_path):
    nodes = {node: Address("127.0.0.1", 1) for node in range(3)}
    reader = FileWatcher(tmp_path / "output.txt")
    clients = [AnsweredAtOnce(nodes, History(tmp_path / f"{node}.jsonl", f"c{node}"), reader, None) for node in nodes]
    group = ClientGroup(clients, Phase(behavior="uneven", messages=5))
    try:
        until(lambda: group.is_idle, "the first client is done, and the others wait")
        assert [len(client.messages) for client in clients] == [5, 0, 0]
        group.is_paused = False
        until(lambda: group.is_done, "all clients are done")
        assert [len(client.messages) for client in clients] == [5, 5, 5]
    finally:
        group.stop()
        for client in clients:
            client.close()


class LedByNodeTwo(JsonClient):
    """The other nodes refuse its `hello`. `paused_at` has the nodes that got half a line."""

    paused_at = ()

    def try_node(self, node, message, halt, silence=None, pause=None, *, connection=None):
        if node != 2:
            return Attempt.REFUSED
        if pause is not None:
            self.paused_at += (node,)
        return Attempt.ACKNOWLEDGED


def test_a_slow_client_sends_its_half_line_to_a_node_that_has_accepted_it(tmp_path):
    nodes = {node: Address("127.0.0.1", 1) for node in range(3)}
    client = LedByNodeTwo(nodes, History(tmp_path / "0.jsonl", "c0"), FileWatcher(tmp_path / "output.txt"), None)
    group = ClientGroup([client], Phase(behavior="slow"))
    until(lambda: group.is_done, "the client has its answer")
    assert (group.stop(), client.paused_at) == ([], (2,))
    client.close()
