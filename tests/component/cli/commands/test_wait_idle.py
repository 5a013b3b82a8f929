"""`wait --idle` also ends once the file has stopped growing, and needs no client that exits."""

import json
import time
from dataclasses import replace

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import NODE, open_nodes
from votesync_cli.evidence.reading.file_growth import FileGrowth

NODES = "services:\n" + NODE.format(0) + NODE.format(1)
CLIENT = "  client{0}: {{image: a, x-votesync: {{role: client}}}}\n"
MESSAGE = b"Container 0\nMensagem: a\n"


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """Two nodes and two clients that have run for a long time."""
    (tmp_path / "compose.yml").write_text(NODES + CLIENT.format(0) + CLIENT.format(1), "utf-8")
    engine = open_nodes(tmp_path, monkeypatch)
    for client in engine.project.clients:
        engine.create(engine.project, client)
    engine.services = {name: replace(each, started_at=time.time() - 1000) for name, each in engine.services.items()}
    return engine


def end_client(lab, name, exit_code):
    lab.services[name] = replace(lab.services[name], state="exited", exit_code=exit_code)


@pytest.mark.usefixtures("lab")
def test_clients_that_stay_get_one_line_and_the_table_is_left_to_verify(tmp_path):
    done = votesync(tmp_path, "wait", "--idle", "0.01", code=0)
    assert done.stdout == "output.txt has not grown for 0.01s, with 2 clients still running.\n"
    assert done.stderr == "Waiting for 2 of 2 clients\n"


def test_clients_that_finish_end_the_wait_before_the_idle_time(lab):
    end_client(lab, "client0", 0)
    end_client(lab, "client1", 0)
    assert lab.run("wait", "--idle", "1h").startswith("2 of 2 clients finished.")


def test_an_idle_file_does_not_hide_a_client_that_has_failed(lab, tmp_path):
    end_client(lab, "client1", 1)
    done = votesync(tmp_path, "--json", "wait", "--idle", "0.01", code=1)
    assert [json.loads(line) for line in done.stdout.splitlines()] == [
        {"service": "client0", "exit_code": None, "ok": True},
        {"service": "client1", "exit_code": 1, "ok": False},
    ]


def test_no_client_has_to_be_known(lab):
    lab.project.file.write_text(NODES, "utf-8")
    assert lab.run("wait", "--idle", "0.01").startswith("output.txt has not grown for 0.01s.")


def test_a_project_that_was_not_started_is_not_idle(lab):
    lab.project.file.write_text(NODES, "utf-8")
    lab.services = {}
    assert "node0 does not exist" in lab.run("wait", "--idle", "0.01", code=1)


def test_the_timeout_still_holds(lab):
    assert "Timed out waiting for client0" in lab.run("wait", "--idle", "1h", "--timeout", "0.01", code=124)


@pytest.mark.parametrize(
    ("size_at_each_second", "idle_seconds"),
    [
        pytest.param([0, 0, 0], 2, id="the nodes never write"),
        pytest.param([10, 20, 30], 0, id="the clients send for ever"),
        pytest.param([10, 10, 20, 20], 1, id="a client sends again after a pause"),
        pytest.param([10, 10, 0], 0, id="a node empties the file"),
        pytest.param([None, None, None], 0, id="the hosts of a swarm do not answer"),
    ],
)
def test_the_idle_time_counts_from_the_last_change_that_was_seen(tmp_path, size_at_each_second, idle_seconds):
    growth = FileGrowth(tmp_path / "output.txt", 100)
    for now, size in enumerate(size_at_each_second, 100):
        growth.note_size(size, now)
    assert now - growth.times[-1] == idle_seconds


def test_a_message_is_counted_once_wherever_a_write_ends(tmp_path):
    file = tmp_path / "output.txt"
    growth = FileGrowth(file, 0)
    for size in range(2 * len(MESSAGE)):
        file.write_bytes((2 * MESSAGE)[:size])
        growth.count_messages()
    assert growth.count_messages() == 2


def test_the_count_begins_again_if_a_node_overwrites_the_file_with_a_longer_one(tmp_path):
    file = tmp_path / "output.txt"
    file.write_bytes(3 * MESSAGE)
    growth = FileGrowth(file, 0)
    file.write_bytes(b"a long title" * 100 + b"\n" + MESSAGE)
    assert growth.count_messages() == 1


def test_a_value_that_is_rewritten_with_the_same_size_is_a_change(tmp_path):
    file = tmp_path / "counter"
    file.write_bytes(b"41")
    growth = FileGrowth(file, 0)
    file.write_bytes(b"42")
    for now in 1, 2:
        growth.measure_size(now)
    assert (growth.times, growth.sizes) == ([0, 1], [0, 2])


def test_the_count_begins_again_if_a_node_empties_the_file(tmp_path):
    file = tmp_path / "output.txt"
    growth = FileGrowth(file, 0)
    file.write_bytes(3 * MESSAGE)
    growth.count_messages()
    file.write_bytes(MESSAGE)
    assert growth.count_messages() == 1
