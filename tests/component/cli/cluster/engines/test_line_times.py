"""The local engine records when nodes of the user's print, so that their lines are read in the order of printing."""

import os
import random
import sys
from dataclasses import replace

import psutil
import pytest

from tests.support.local_projects import is_alive, log_of, node, project, remove_all, start_all
from tests.support.waiting import until
from votesync_cli.cluster.engines.local.time_recording import stop_time_recorder
from votesync_cli.cluster.engines.log_files import read_logs
from votesync_cli.cluster.project.node_kinds import HAND_WRITTEN

NAMES = ["cluster_sync_1", "cluster_sync_2", "cluster_sync_3"]


@pytest.fixture
def cluster(local, tmp_path):
    made = replace(project(tmp_path, *(node(tmp_path, id) for id in range(3))), node_kind=HAND_WRITTEN)
    start_all(local, made)
    until(lambda: all(is_recorded(made, name) for name in NAMES), "the first lines are recorded")
    yield made
    remove_all(local, made)


def path_of(cluster, name):
    return cluster.state_dir / "local" / cluster.name / name


def is_recorded(cluster, name):
    times = path_of(cluster, f"{name}.times")
    log = log_of(cluster, name)
    return log.endswith("\n") and times.exists() and times.read_text().split()[-2:-1] == [str(len(log))]


def find_recorder(cluster):
    return psutil.Process(int(path_of(cluster, "node_times.pid").read_text()))


def read_lines(engine, cluster):
    until(lambda: all(is_recorded(cluster, name) for name in NAMES), "all lines are recorded")
    return [line.line for line in engine.logs(cluster, NAMES, follow=False, since=None)]


@pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")
def test_the_order_is_kept_however_late_the_recorder_gets_the_processor(local, cluster):
    recorder = find_recorder(cluster)
    recorder.suspend()
    until(lambda: recorder.status() == psutil.STATUS_STOPPED, "the recorder is paused")
    for number, name in enumerate(random.Random(1).choices(NAMES, k=300)):
        with path_of(cluster, f"{name}.log").open("ab", buffering=0) as log:
            log.writelines([b"%d\n" % number] if name == NAMES[0] else [b"%d" % number, b"\n"])
    recorder.resume()
    assert read_lines(local, cluster)[3:] == list(map(str, range(300)))


def test_one_recorder_runs_across_restarts_and_ends_with_the_nodes(local, cluster):
    first = find_recorder(cluster)
    local.stop(cluster, NAMES[2])
    local.kill(cluster, NAMES[0])
    assert read_lines(local, cluster)[3:] == ["bye"]
    local.start(cluster, NAMES[0])
    until(lambda: log_of(cluster, NAMES[0]).count("up") == 2, "the node has started")
    assert [line.split()[0] for line in read_lines(local, cluster)[3:]] == ["bye", "up"]
    assert not is_alive(first.pid)
    second = find_recorder(cluster)
    for name in NAMES[:2]:
        local.kill(cluster, name)
    until(lambda: not is_alive(second.pid), "the recorder ends")


def test_a_log_that_was_emptied_gets_new_times_and_down_ends_the_recorder(local, cluster):
    path_of(cluster, f"{NAMES[0]}.log").write_text("x\n")
    assert read_lines(local, cluster)[2:] == ["x"]
    recorder = find_recorder(cluster)
    local.teardown(cluster)
    assert not is_alive(recorder.pid)


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_recorder_that_is_exiting_by_itself_is_awaited(local, cluster):
    """Linux takes a process's working directory away first, and then needs some milliseconds to close its inotify."""
    for _ in range(5):
        local.kill(cluster, NAMES[0])
        local.start(cluster, NAMES[0])
        with path_of(cluster, f"{NAMES[1]}.log").open("a") as log:
            log.write("x\n")
        until(lambda: is_recorded(cluster, NAMES[1]), "the new recorder runs")
        recorder = find_recorder(cluster)
        recorder.kill()
        while os.path.exists(f"/proc/{recorder.pid}/cwd"):
            os.sched_yield()
        stop_time_recorder(path_of(cluster, ""), "node")
        assert not is_alive(recorder.pid)


@pytest.mark.parametrize(
    ("records", "times"),
    [
        pytest.param(None, [0, 0, 0], id="started by 0.10.0"),
        pytest.param("5 10.0\n8 20.0\n13 30.0\n", [10, 20, 30], id="all"),
        pytest.param("4 10.0\n8 2", [10, 99, 99], id="the recorder was killed"),
        pytest.param("\0\0\n8 20.0\n900 30.0\n", [20, 20, 30], id="damaged"),
    ],
)
def test_no_line_depends_on_its_record(tmp_path, records, times):
    log = tmp_path / "node.log"
    log.write_bytes(b"one\ntwo\nthree")
    os.utime(log, (99, 99))
    if records is not None:
        log.with_suffix(".times").write_bytes(records.encode())
    lines = [(line.line, line.ts) for line in read_logs({"node": log}, None, None)]
    assert lines == list(zip(["one", "two", "three"], times, strict=True))
