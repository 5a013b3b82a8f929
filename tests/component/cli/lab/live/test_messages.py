"""Messages from the guests of a shared page leave as much evidence as any others."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

from tests.support.rules import PASSES_ALL
from votesync_cli import Cluster
from votesync_cli.global_options import GlobalOptions
from votesync_cli.lab.live.hub import EventHub
from votesync_cli.lab.live.messages import MessageSender


def test_verify_checks_all_rules_after_a_guest_has_sent_messages_in_turn_and_at_once(tmp_path):
    with Cluster(1, directory=tmp_path / "lab") as cluster:
        watcher = SimpleNamespace(find_rows_of_message=lambda *_: [], describe_axis=dict)
        sender = MessageSender(GlobalOptions("lab", cluster.directory / "compose.yml", "local"), watcher, EventHub())

        def send(text):
            return sender.send("guest-1", text, None, cuts_off=False, waits=True)

        send("first")
        send("second")
        assert cluster.output.read_text("utf-8").count("client guest-1 ") == 2
        with ThreadPoolExecutor() as pool:
            list(pool.map(send, ["same"] * 3))
        report = cluster.verify()
    assert PASSES_ALL in report.sentence
    assert report.blocks == 5
