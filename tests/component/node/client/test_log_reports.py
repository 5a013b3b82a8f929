"""A handler tells of dropped records while the program runs, and `close` hides no loss under uvicorn or before `os._exit`."""

import logging
import math
import os
import signal
import socket
import subprocess
import sys
import urllib.request

import pytest

import votesync
from node_runtime.client import background
from tests.support.ports import free_port, listens
from tests.support.waiting import LIMIT, until
from votesync import log_handler
from votesync_cli import Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, engine="local", directory=tmp_path_factory.mktemp("log") / "reports") as cluster:
        yield cluster


@pytest.fixture
def drop_reports(capsys):
    """Returns the lines about dropped records that stderr has got so far."""
    lines = []

    def read():
        lines.extend(line for line in capsys.readouterr().err.splitlines() if line.startswith("votesync: dropped"))
        return lines

    return read


def emit(handler, count):
    for _ in range(count):
        handler.handle(logging.makeLogRecord({"msg": "record"}))


@pytest.mark.parametrize("place", [".", "compose.yml"], ids=["found at once", "found by the command line"])
def test_a_burst_beyond_the_capacity_is_written_whole(cluster, monkeypatch, place):
    monkeypatch.setattr(log_handler, "PATIENCE_S", LIMIT)
    log = votesync.open(cluster.directory)
    start = log.append("start")
    handler = votesync.LogHandler(cluster.directory / place, timeout=0, capacity=10)
    emit(handler, 200)
    handler.close()
    assert handler.dropped == 0
    assert [entry.text for entry in log.read(after=start)] == ["record"] * 200


def test_a_full_queue_does_not_wait_for_nodes_that_refuse_connections(monkeypatch):
    monkeypatch.setattr(log_handler, "PATIENCE_S", math.inf)
    handler = votesync.LogHandler(f"127.0.0.1:{free_port()}", timeout=0, capacity=10)
    emit(handler, 200)
    assert handler.dropped == 190
    handler.close()


def test_a_full_queue_stops_waiting_for_a_node_that_never_answers(monkeypatch):
    monkeypatch.setattr(log_handler, "PATIENCE_S", 0.05)
    monkeypatch.setattr(background, "EXIT_TIMEOUT_S", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        handler = votesync.LogHandler(f"127.0.0.1:{silent.getsockname()[1]}", timeout=0, capacity=10)
        emit(handler, 200)
        assert handler.dropped == 190
        handler.close()


def test_invariant_118_the_first_drop_is_reported_with_its_cause_and_the_next_ones_are_not(drop_reports, monkeypatch, cluster):
    monkeypatch.setattr(log_handler, "DROP_REPORT_INTERVAL_S", LIMIT)
    link = cluster.directory.with_name("mistyped")
    handler = votesync.LogHandler(link, timeout=0, capacity=2)
    emit(handler, 3)
    (line,) = until(drop_reports, "the report")
    assert line.startswith(f"votesync: dropped 1 log record so far: the queue is full: There is no {link}.")
    emit(handler, 1000)
    link.symlink_to(cluster.directory)
    until(lambda: cluster.output.exists() and b"1001 log records were dropped" in cluster.output.read_bytes(), "the file")
    handler.close()
    assert drop_reports() == [line]


def test_invariant_118_the_last_drops_are_reported_although_no_record_follows(drop_reports, monkeypatch, cluster):
    monkeypatch.setattr(log_handler, "DROP_REPORT_INTERVAL_S", 0.2)
    link = cluster.directory.with_name("late")
    handler = votesync.LogHandler(link, timeout=0, capacity=2)
    emit(handler, 3)
    until(drop_reports, "the first report")
    emit(handler, 9)
    until(lambda: "dropped 10 log records so far" in drop_reports()[-1], "the second report")
    link.symlink_to(cluster.directory)
    handler.close()


def test_waiting_and_dropped_records_are_reported_after_dict_config():
    program = f"""
import logging.config, time, votesync
from node_runtime.client import writer
writer.FIRST_SEARCH_S, writer.MAX_SEARCH_S = 0.125, 1.0
handlers = {{
    "log": {{"class": "votesync.LogHandler", "where": "127.0.0.1:{free_port()}", "capacity": 1}},
    "console": {{"class": "logging.StreamHandler", "stream": "ext://sys.stdout"}},
}}
logging.config.dictConfig({{"version": 1, "handlers": handlers, "root": {{"handlers": [*handlers]}}}})
logging.error("waits")
logging.error("is dropped")
time.sleep({LIMIT})
"""
    pipes = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", program], text=True, **pipes) as process:
        lines = {process.stderr.readline() for _ in range(2)}
        process.kill()
    assert lines == {
        "votesync: dropped 1 log record so far: the queue is full: no node answers.\n",
        "votesync: log records wait for the cluster: no node answers.\n",
    }


def assert_written_or_reported(cluster, stderr, name, is_up):
    reports = sorted(line for line in stderr.splitlines() if "may be lost" in line)
    if is_up:
        texts = [entry.text for entry in votesync.open(cluster.directory).read()]
        assert (texts.count(f"{name} record"), texts.count(f"{name} post"), reports) == (25, 1, [])
    else:
        losses = ("1 posted message", "25 log records")
        assert reports == [f"votesync: {loss} may be lost: no node answers." for loss in losses]


def environment_for(cluster, is_up):
    return {**os.environ, "VOTESYNC": str(cluster.directory) if is_up else f"127.0.0.1:{free_port()}"}


@pytest.mark.parametrize("is_up", [True, False])
def test_invariant_118_a_program_under_uvicorn_writes_or_reports_everything(cluster, tmp_path, is_up):
    program = """
import contextlib, logging, votesync
from starlette.applications import Starlette
from starlette.responses import Response
logging.getLogger().addHandler(votesync.LogHandler())
log = votesync.open_async()
@contextlib.asynccontextmanager
async def lifespan(app):
    yield
    await log.close()
    logging.shutdown()
app = Starlette(lifespan=lifespan)
async def order(request):
    for _ in range(25):
        logging.warning("uvicorn record")
    log.post("uvicorn post")
    return Response()
app.add_route("/", order)
"""
    (tmp_path / "shop.py").write_text(program)
    port = free_port()
    command = [sys.executable, "-m", "uvicorn", "--port", str(port), "shop:app"]
    with subprocess.Popen(command, cwd=tmp_path, env=environment_for(cluster, is_up), stderr=subprocess.PIPE) as server:
        try:
            until(lambda: listens(port) or server.poll() is not None, "the server to listen")
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            opener.open(f"http://127.0.0.1:{port}/", timeout=LIMIT).close()
        finally:
            server.terminate()
        _, stderr = server.communicate(timeout=LIMIT)
    assert server.returncode == -signal.SIGTERM
    assert_written_or_reported(cluster, stderr.decode(), "uvicorn", is_up)


@pytest.mark.parametrize("is_up", [True, False])
def test_invariant_118_closing_before_os_exit_writes_or_reports_everything(cluster, is_up):
    program = """
import logging, os, votesync
logging.getLogger().addHandler(votesync.LogHandler())
log = votesync.open()
for _ in range(25):
    logging.warning("exit record")
log.post("exit post")
try:
    log.close()
    logging.shutdown()
finally:
    os._exit(0)
"""
    environment = environment_for(cluster, is_up)
    done = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, timeout=LIMIT, check=True)
    assert_written_or_reported(cluster, done.stderr.decode(), "exit", is_up)
