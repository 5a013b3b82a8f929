"""Messages from the page leave as much evidence as any others, and their outcome is kept up to date."""

import threading
from types import SimpleNamespace

from tests.support.rules import PASSES_ALL
from tests.support.verify_builders import file_of
from tests.support.waiting import until
from votesync_cli import Cluster
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.messages import MessageSender


def test_verify_checks_all_rules_after_a_guest_has_sent_messages_in_turn_and_at_once(tmp_path):
    with Cluster(1, directory=tmp_path / "lab") as cluster:
        project = SimpleNamespace(output=cluster.output, node_kind=BUILT_IN)
        watcher = SimpleNamespace(find_rows_of_message=lambda *_: [], describe_axis=dict, project=project)
        published = {}
        hub = SimpleNamespace(publish=published.__setitem__, append=lambda *_: None)
        sender = MessageSender(GlobalOptions("lab", cluster.directory / "compose.yml", "local"), watcher, hub)

        def send(*texts):
            for text in texts:
                sender.send("guest-1", text, None, cuts_off=False)
            until(lambda: all(each["state"] == "written" for each in published["messages"]), "the messages are written")

        send("first")
        send("second")
        assert cluster.output.read_text("utf-8").count("client guest-1 ") == 2
        send("same", "same", "same")
        report = cluster.verify()
    assert PASSES_ALL in report.conclusion.sentence
    assert report.blocks == 5


def test_a_message_that_was_given_up_stays_listed_and_may_be_written_later(tmp_path, monkeypatch):
    stamps = []
    published = {}

    def give_up(message, session, stamp):
        stamps.append(stamp)
        return [{"ok": False, "code": "no_quorum", "retry": True}]

    watcher = SimpleNamespace(project=SimpleNamespace(output=tmp_path / "output.txt"), stopped=threading.Event())
    sender = MessageSender(GlobalOptions(), watcher, SimpleNamespace(publish=published.__setitem__))
    monkeypatch.setattr(sender, "_send_to_project", give_up)
    sender.send("", "hello", None, cuts_off=False)
    until(lambda: published["messages"][0]["state"] == "failed", "the message is given up")
    assert "its node had no majority" in published["messages"][0]["reason"]
    watcher.project.output.write_bytes(file_of([[(0, "a", stamps[0], "hello")]]))
    until(lambda: "is in the file now" in published["messages"][0]["reason"], "the message is found")
