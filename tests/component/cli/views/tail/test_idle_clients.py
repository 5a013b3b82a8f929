"""What is said when all clients have finished, and nothing new can be seen."""

import threading

from tests.support.following import follower_of
from tests.support.memory_engine import MemoryEngine
from tests.support.projects import generated
from tests.support.tail_pipeline import Kept, made, show_to
from tests.support.waiting import LIMIT
from votesync_cli.advice import ProjectFlags, advise_for
from votesync_cli.cluster.engines.idle_clients import idle_clients_hint, idle_clients_line, idle_clients_reason
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.views.tail.follow import follow_logs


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
