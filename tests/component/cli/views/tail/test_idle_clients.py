"""What is said when all clients have finished, and nothing new can be seen."""

import threading

import pytest

from tests.support.following import follower_of
from tests.support.memory_engine import MemoryEngine
from tests.support.printing_nodes import COMPOSE, open_nodes
from tests.support.projects import generated
from tests.support.tail_pipeline import Kept, made, show_to
from tests.support.waiting import LIMIT
from votesync_cli.cluster.engines.context import running_nodes
from votesync_cli.cluster.engines.idle_clients import idle_clients_hint, idle_clients_line, idle_clients_reason
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.commands.status import status_table
from votesync_cli.commands.wait import await_clients
from votesync_cli.errors import CommandFailed, TimedOut
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.output.advice import ProjectFlags, advise_for
from votesync_cli.views.tail.follow import follow_logs
from votesync_cli.views.tail.show import explain_silence
from votesync_cli.views.top.snapshot import RoundMeter, build_snapshot


def test_a_cluster_is_quiet_once_all_clients_have_finished(tmp_path):
    engine, project = MemoryEngine(), generated(tmp_path, 2, clients=2)
    assert idle_clients_reason(engine, project) == "", "they are not created yet"
    for service in project.services:
        engine.create(project, service)
    engine.stop(project, "client_1")
    assert idle_clients_hint(engine, project) == "", "one client still sends"
    engine.stop(project, "client_2")
    assert idle_clients_reason(engine, project) == "All 2 clients have finished."
    with advise_for(ProjectFlags("demo")):
        assert "  votesync start clients -p demo " in idle_clients_hint(engine, project), "the command finds this cluster"
    assert idle_clients_line(engine, project) == "All 2 clients have finished. To see more: votesync start clients"
    engine.kill(project, "client_2")
    assert idle_clients_reason(engine, project) == "No client is running (1 of 2 have finished)."


def test_without_clients_only_sending_is_suggested(tmp_path):
    advice = idle_clients_hint(MemoryEngine(), generated(tmp_path, 2, clients=0))
    assert advice.startswith("This cluster has no clients.")
    assert "votesync send" in advice
    assert "start clients" not in advice
    line = idle_clients_line(MemoryEngine(), generated(tmp_path, 2, clients=0))
    assert line == 'This cluster has no clients. To see more: votesync send "some text"'


def test_the_reason_for_a_silence_is_said_after_each_last_round(capsys):
    asked = threading.Semaphore(0)
    every = made(4)
    last = next(place for place, line in enumerate(every) if '"event":"ballot"' in line.line and '"round":5' in line.line)

    def lines():
        for part in every[:last], every[last:]:
            yield from part
            assert asked.acquire(timeout=LIMIT)

    def why():
        asked.release()
        return "All have finished."

    kept = Kept()
    assert follow_logs(follower_of(lines()), show_to(kept), Sampler(), sample=True, why_quiet=why) == 0
    assert kept.rounds() == [2, 3, 4, 5]
    assert capsys.readouterr().err == "All have finished.\n" * 2


@pytest.mark.parametrize(
    ("action", "advice"),
    [
        pytest.param(MemoryEngine.kill, "Start what has stopped with `votesync start 0 1`.", id="two of four are killed"),
        pytest.param(MemoryEngine.pause, "Resume what is paused with `votesync unpause 0 1`.", id="two of four are paused"),
    ],
)
@pytest.mark.parametrize("clients", [0, 1])
def test_without_a_majority_tail_advises_what_status_does_and_top_does_not_advise_sending(tmp_path, action, advice, clients):
    project = generated(tmp_path, 4, clients=clients)
    engine = MemoryEngine(project, project.services, healthy=False)
    for node in project.nodes[:2]:
        action(engine, project, node.name)
    nodes = query_node_statuses(engine, project, 1.0)
    assert status_table("p", nodes).page[-1] == advice
    assert explain_silence(engine, project) == f"No majority of the nodes is healthy. {advice}"
    assert build_snapshot("p", nodes, RoundMeter(), 0.0, "Send more.").idle_hint == ""


def test_wait_and_send_advise_what_status_does_if_all_nodes_are_paused(tmp_path):
    project = generated(tmp_path, 3, clients=1)
    engine = MemoryEngine(project, project.services)
    for node in project.nodes:
        engine.pause(project, node.name)
    advice = "Resume what is paused with `votesync unpause 0 1 2`."
    with pytest.raises(TimedOut) as waited:
        await_clients(engine, project, deadline=0)
    assert waited.value.hint == f"No majority of the nodes is healthy. {advice}"
    with pytest.raises(CommandFailed) as sent:
        running_nodes(engine, project)
    assert sent.value.hint == advice


def test_with_three_of_four_nodes_tail_and_top_advise_sending(tmp_path):
    project = generated(tmp_path, 4, clients=0)
    engine = MemoryEngine(project, project.services)
    engine.kill(project, "cluster_sync_1")
    nodes = query_node_statuses(engine, project, 1.0)
    assert explain_silence(engine, project) == idle_clients_hint(engine, project)
    assert build_snapshot("p", nodes, RoundMeter(), 0.0, "Send more.").idle_hint == "Send more."


def test_nodes_of_the_user_that_were_not_asked_count_while_they_run(tmp_path, monkeypatch):
    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    nodes = open_nodes(tmp_path, monkeypatch)
    assert explain_silence(nodes, nodes.project) == "This cluster has no clients."
    nodes.end(0, 1)
    assert explain_silence(nodes, nodes.project).endswith("Start what has stopped with `votesync start 0`.")
    assert nodes.asked == []
