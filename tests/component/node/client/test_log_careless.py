"""`import votesync` in programs that do not tidy up, and while their cluster is taken away under them."""

import asyncio
import logging
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import votesync
from node_runtime.client import background, writer
from tests.support.cli import votesync as votesync_in
from tests.support.gateway_node import FakeNode
from tests.support.log_programs import run as run_program
from tests.support.ports import free_ports
from tests.support.waiting import LIMIT, run, until
from votesync_cli import Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, directory=tmp_path_factory.mktemp("log") / "careless") as cluster:
        yield cluster


def texts(directory, prefix=""):
    return [entry.text for entry in votesync.open(directory).read() if entry.text.startswith(prefix)]


def logger_with(handler, name="program"):
    logger = logging.Logger(name)
    logger.addHandler(handler)
    return logger


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_worker_of_multiprocessing_need_not_shut_logging_down(cluster, tmp_path, method):
    program = f"""
import logging, multiprocessing, votesync
logging.getLogger().addHandler(votesync.LogHandler())
if __name__ == "__main__":
    multiprocessing.get_context("{method}").Process(target=logging.warning, args=("{method} worker",)).start()
"""
    (tmp_path / "main.py").write_text(program)
    subprocess.run([sys.executable, tmp_path / "main.py"], cwd=cluster.directory, timeout=LIMIT, check=True)
    assert texts(cluster.directory, method) == [f"{method} worker"]


@pytest.mark.parametrize("host", ["", "localhost"])
def test_the_first_record_may_come_while_the_program_ends(cluster, host):
    where = f"{host}:{cluster.peers[0].port}" if host else "."
    program = f"""
import atexit, logging, votesync
logging.getLogger().addHandler(votesync.LogHandler({where!r}))
atexit.register(logging.warning, "last words to {where}")
"""
    run_program(program, cluster.directory)
    assert f"last words to {where}" in texts(cluster.directory)


def test_a_logger_whose_name_only_begins_with_votesync_is_written(cluster):
    handler = votesync.LogHandler(cluster.directory)
    logger_with(handler, "votesync_demo").warning("from the demo")
    handler.close()
    assert "from the demo" in texts(cluster.directory)


def test_a_handler_without_a_cluster_says_so_once(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", 0.05)
    handler = votesync.LogHandler(tmp_path / "nowhere", timeout=0)
    logger_with(handler).warning("lost")
    handler.flush()
    handler.close()
    (complaint,) = capsys.readouterr().err.splitlines()
    assert "1 log record" in complaint
    assert "nowhere" in complaint


def test_a_reader_gets_the_true_text_of_a_message_that_was_altered_in_the_file(tmp_path):
    with Cluster(1, directory=tmp_path / "one") as cluster:
        address = f"127.0.0.1:{cluster.peers[0].port}"
        votesync.open(address).append("paid 12.50")
        with cluster.output.open("r+b") as file:
            file.seek(file.read().index(b"12.50"))
            file.write(b"99")
        assert texts(address) == ["paid 12.50"]


def test_a_batch_may_come_from_a_generator_that_uses_the_log(cluster):
    program = "import votesync; log = votesync.open(); log.append_all(log.append('inner').text + '!' for _ in range(1))"
    run_program(f"import signal; signal.alarm(60); {program}", cluster.directory)
    assert texts(cluster.directory, "inner") == ["inner", "inner!"]


def test_each_error_names_its_own_message_when_several_are_in_flight():
    async def program():
        async with FakeNode() as node, votesync.open_async(str(node.address)) as log:
            await log.append("first")
            node.is_deciding = False
            errors = await asyncio.gather(*(log.append(text, timeout=0.2) for text in "abc"), return_exceptions=True)
            assert [error.seq for error in errors] == [2, 3, 4]

    run(program())


def test_a_log_goes_on_after_another_program_has_used_its_session(cluster):
    with votesync.open(cluster.directory, session="twin", history=False) as log:
        log.append("twin 1")
        with votesync.open(cluster.directory, session="twin", history=False) as other:
            other.append("twin 2")
        log.append("twin 3")
        log.append("twin 4")
    assert texts(cluster.directory, "twin") == ["twin 1", "twin 2", "twin 3", "twin 4"]


@pytest.mark.parametrize("session", [None, "named"])
def test_histories_stay_within_their_bound(tmp_path, monkeypatch, session):
    monkeypatch.setattr(writer, "MAX_HISTORY_BYTES", 200_000)
    with Cluster(1, directory=tmp_path / "one") as cluster:
        with votesync.open(cluster.directory, session=session) as log, ThreadPoolExecutor(3) as pool:
            list(pool.map(log.append, [f"{number:010000}" for number in range(60)]))
        assert len(texts(cluster.directory)) == 60
        assert 0 < sum(path.stat().st_size for path in cluster.output.parent.glob("history/*")) < 300_000
        assert not cluster.verify().failed


@pytest.mark.parametrize("change", ["other ports", "a fresh log"])
def test_a_handler_and_a_log_follow_their_cluster_through_down_and_up(tmp_path, change):
    up = ["up", "--engine", "local", "--nodes", "1", "--clients", "0", "--publish"]
    port, other_port = map(str, free_ports(2))
    votesync_in(tmp_path, *up, port)
    handler, log = votesync.LogHandler(tmp_path), votesync.open(tmp_path, timeout=LIMIT)
    try:
        logger_with(handler).warning("before")
        handler.flush()
        log.append("before")
        votesync_in(tmp_path, "down")
        logger_with(handler).warning("meanwhile")
        votesync_in(tmp_path, *up, *([other_port] if change == "other ports" else [port, "--fresh"]))
        log.append("afterwards")
        until(lambda: "meanwhile" in texts(tmp_path), "the record that waited")
        assert votesync_in(tmp_path, "verify").returncode == 0
    finally:
        handler.close()
        log.close()
        votesync_in(tmp_path, "down")


def test_a_history_that_cannot_be_written_does_not_stop_the_log(cluster):
    program = """
import resource, votesync
log = votesync.open(session="cramped")
resource.setrlimit(resource.RLIMIT_FSIZE, (1000, 1000))
for number in range(10):
    log.append(f"cramped {number}")
"""
    run_program(program, cluster.directory)
    assert len(texts(cluster.directory, "cramped")) == 10
    assert not (cluster.history / "cramped.jsonl").exists()
