"""The local engine when things go wrong: crashes halfway, reused pids, damaged files, copied projects, concurrent commands."""

import json
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import psutil
import pytest

from tests.component.local_projects import (
    WAITER,
    file_of,
    is_alive,
    log_of,
    node,
    project,
    remove_all,
    seen,
    service,
    start_all,
    sweep,
)
from tests.component.memory_engine import MemoryEngine
from tests.ports import RESERVED
from tests.waiting import until
from votesync_cli.engines import choice
from votesync_cli.engines.local import state
from votesync_cli.engines.local.engine import LocalEngine
from votesync_cli.engines.local.ports import Reservations
from votesync_cli.engines.local.processes import MarkedProcess, look, make_mark, marked, send_signal, service_of
from votesync_cli.engines.local.state import Damaged
from votesync_cli.engines.plan import plan
from votesync_cli.errors import CommandFailed

# Starts one service and dies by SIGKILL at a chosen step of it.
CRASHER = """
import os, signal, sys
from pathlib import Path
from tests.component.local_projects import *
from votesync_cli.engines.local.engine import LocalEngine
from votesync_cli.engines.local.lifecycle import Lifecycle
step, directory = sys.argv[1], Path(sys.argv[2])
true_spawn = Lifecycle._spawn
def spawn(*arguments):
    if step == "before":
        os.kill(os.getpid(), signal.SIGKILL)
    true_spawn(*arguments)
    os.kill(os.getpid(), signal.SIGKILL)
Lifecycle._spawn = spawn
start_all(LocalEngine(), project(directory, node(directory, 0)))
"""


@pytest.fixture(autouse=True)
def _nothing_is_left(tmp_path):
    yield
    sweep(tmp_path)


@pytest.fixture(params=["Linux", "macOS"])
def system(request, monkeypatch):
    """This system, and one that shows no process the environment of another."""

    def hidden(process):
        raise psutil.AccessDenied(process.pid)

    if request.param == "macOS":
        monkeypatch.setattr(psutil.Process, "environ", hidden)
    return str(request.param)


def _crash(step, directory):
    done = subprocess.run([sys.executable, "-c", CRASHER, step, str(directory)], check=False)
    assert done.returncode == -signal.SIGKILL
    return project(directory, node(directory, 0))


def _pid(engine, made, name):
    pid = seen(engine, made, name).pid
    assert pid is not None
    return pid


@pytest.mark.usefixtures("system")
def test_a_service_without_a_recorded_pid_is_found_and_stopped(tmp_path):
    made, engine = _crash("after", tmp_path), LocalEngine()
    assert json.loads(file_of(made).read_text())["records"]["cluster_sync_1"]["own"] is None
    found = seen(engine, made, "cluster_sync_1")
    assert found.state == "running"
    assert found.pid is not None
    remove_all(engine, made)
    assert not is_alive(found.pid)
    assert engine.observe(made) == []


def test_a_record_without_a_process_can_be_started_or_removed(tmp_path):
    made, engine = _crash("before", tmp_path), LocalEngine()
    assert seen(engine, made, "cluster_sync_1").state == "created"
    engine.start(made, "cluster_sync_1")
    assert seen(engine, made, "cluster_sync_1").state == "running"
    remove_all(engine, made)


@pytest.mark.usefixtures("system")
def test_a_reused_pid_is_left_alone(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    engine.kill(made, "cluster_sync_1")
    with subprocess.Popen([sys.executable, "-c", WAITER], stdout=subprocess.DEVNULL) as stranger:
        try:
            data = json.loads(file_of(made).read_text())
            data["records"]["cluster_sync_1"] |= {"own": stranger.pid, "supervisor": stranger.pid}
            file_of(made).write_text(json.dumps(data))
            assert seen(engine, made, "cluster_sync_1").state == "exited"
            with pytest.raises(CommandFailed, match="is not running"):
                engine.kill(made, "cluster_sync_1")
            engine.stop(made, "cluster_sync_1")
            remove_all(engine, made)
            assert stranger.poll() is None, "the unrelated process keeps running"
        finally:
            stranger.kill()


def test_another_start_of_the_same_service_is_not_signalled(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    here = look(_pid(engine, made, "cluster_sync_1"))
    assert here is not None
    assert not send_signal(here._replace(mark=here.mark + "0"), signal.SIGKILL)
    assert seen(engine, made, "cluster_sync_1").state == "running"
    remove_all(engine, made)


def test_the_state_file_of_an_older_version_can_be_read(tmp_path):
    """The older format had more than the pid of each process."""
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    data = json.loads(file_of(made).read_text())
    record = data["records"]["cluster_sync_1"]
    record |= {part: {"pid": record[part], "started": "8123", "boot": "5d1c-11"} for part in ("own", "supervisor")}
    file_of(made).write_text(json.dumps(data))
    assert seen(engine, made, "cluster_sync_1").state == "running"
    remove_all(engine, made)


@pytest.mark.parametrize(
    "damage", ["", "{", '{"format": 1}', '{"format": 2, "directory": "", "ports": {}, "records": {}}', "[]", "\0"]
)
def test_a_damaged_state_file_is_reported_and_down_still_works(tmp_path, damage):
    made, engine = project(tmp_path, node(tmp_path, 0), service("client_1", WAITER, tmp_path)), LocalEngine()
    start_all(engine, made)
    pids = [_pid(engine, made, one.name) for one in made.services]
    file_of(made).write_text(damage)
    with pytest.raises(Damaged, match=r"state\.json is damaged") as caught:
        engine.prepare(made, lambda _: None)
    assert caught.value.exit_code == 4
    assert "votesync down" in caught.value.hint
    with pytest.raises(Damaged):
        engine.start(made, "cluster_sync_1")
    assert [
        (one.service, one.role, one.id, one.state) for one in sorted(engine.observe(made), key=lambda one: one.service)
    ] == [
        ("client_1", "client", 0, "running"),
        ("cluster_sync_1", "node", 0, "running"),
    ]
    remove_all(engine, made)
    assert not any(map(is_alive, pids))
    start_all(engine, made)
    remove_all(engine, made)


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a disk that is always full")
def test_down_works_on_a_full_disk(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0), service("client_1", WAITER, tmp_path)), LocalEngine()
    start_all(engine, made)
    file_of(made).with_name("state.json.new").symlink_to("/dev/full")
    engine.remove(made, "client_1")
    assert [one.service for one in engine.observe(made)] == ["cluster_sync_1"]
    remove_all(engine, made)


def test_down_finds_running_services_after_their_files_were_removed(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    pid = _pid(engine, made, "cluster_sync_1")
    shutil.rmtree(made.state_dir)
    remove_all(engine, made)
    assert not is_alive(pid)


def test_up_recreates_running_services_after_their_files_were_removed(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    pid = _pid(engine, made, "cluster_sync_1")
    until(lambda: "up" in log_of(made, "cluster_sync_1"), "the service starts, which takes the directory where it runs")
    shutil.rmtree(made.state_dir)
    (step,) = plan(made, engine.observe(made))
    assert step.kind == "recreate"
    engine.remove(made, "cluster_sync_1")
    start_all(engine, made)
    assert not is_alive(pid)
    assert [step.kind for step in plan(made, engine.observe(made))] == ["nothing"]
    remove_all(engine, made)


def test_down_accepts_that_a_service_ends_by_itself_while_its_record_is_damaged(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    file_of(made).write_text("{", encoding="utf-8")
    engine.kill(made, "cluster_sync_1")
    engine.stop(made, "cluster_sync_1")
    remove_all(engine, made)


def test_down_needs_no_compose_file(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    pid = _pid(engine, made, "cluster_sync_1")
    remove_all(engine, project(tmp_path))
    assert not is_alive(pid)
    assert engine.observe(made) == []


def test_teardown_alone_stops_leftover_processes(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    pid = _pid(engine, made, "cluster_sync_1")
    assert "cluster_sync_1" in engine.teardown(made)
    assert not is_alive(pid)


def test_two_projects_in_one_directory_do_not_interfere(tmp_path):
    engine = LocalEngine()
    both = [
        project(tmp_path, node(tmp_path, 0, PEERS="0=cluster_sync_1:6000", CLUSTER_PORT="6000"), name=name)
        for name in ("toy", "toy2")
    ]
    for made in both:
        start_all(engine, made)
    addresses = {seen(engine, made, "cluster_sync_1").client_address for made in both}
    assert len(addresses) == 2
    remove_all(engine, both[0])
    assert seen(engine, both[1], "cluster_sync_1").state == "running"
    remove_all(engine, both[1])


def test_concurrent_ups_never_choose_the_same_port(tmp_path):
    """Both choose before either has bound anything."""
    engines = LocalEngine(), LocalEngine()
    both = [project(tmp_path / name, node(tmp_path / name, 0)) for name in ("a", "b")]
    for engine, made in zip(engines, both, strict=True):
        engine.prepare(made, lambda _: None)
    chosen = [port for made in both for port in json.loads(file_of(made).read_text())["ports"]["cluster_sync_1"].values()]
    assert len(set(chosen)) == 4
    for engine, made in zip(engines, both, strict=True):
        remove_all(engine, made)


def test_a_port_is_reserved_for_one_project_of_all_users_of_the_machine(tmp_path, monkeypatch):
    one, other = Reservations(), Reservations()
    for user, reservations, is_first in (("one", one, True), ("other", other, False)):
        (tmp_path / user).mkdir()
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / user))
        assert reservations.take(f"/home/{user}", RESERVED[0]) is is_first
    one.release()
    assert other.take("/home/other", RESERVED[0])
    other.release()


def test_a_port_stays_reserved_while_its_node_is_down(tmp_path):
    made = project(tmp_path / "a", node(tmp_path / "a", 0), node(tmp_path / "a", 1))
    start_all(LocalEngine(), made)
    ports = json.loads(file_of(made).read_text())["ports"]["cluster_sync_1"]
    engine = LocalEngine()
    engine.kill(made, "cluster_sync_1")
    other = project(tmp_path / "b", node(tmp_path / "b", 0))
    second = LocalEngine()
    second.prepare(other, lambda _: None)
    theirs = json.loads(file_of(other).read_text())["ports"]["cluster_sync_1"]
    assert set(ports.values()).isdisjoint(theirs.values())
    engine.start(made, "cluster_sync_1")
    second.teardown(other)
    assert seen(engine, made, "cluster_sync_1").state == "running"
    remove_all(engine, made)


def test_a_service_that_exists_is_not_created_again(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    with pytest.raises(CommandFailed, match="already exists"):
        engine.create(made, made.services[0])
    remove_all(engine, made)


def test_a_copy_of_a_running_project_does_not_own_its_services(tmp_path):
    made, engine = project(tmp_path / "one", node(tmp_path / "one", 0)), LocalEngine()
    start_all(engine, made)
    shutil.copytree(tmp_path / "one", tmp_path / "two")
    copy = project(tmp_path / "two", node(tmp_path / "two", 0))
    assert engine.observe(copy) == []
    for place, expected in ("one", ["toy"]), ("two", []):
        other = project(tmp_path / place, name="other")
        (other.state_dir / "engine-toy").write_text("local\n")
        assert choice.others(other) == expected, "only where it runs"
    remove_all(engine, copy)
    assert seen(engine, made, "cluster_sync_1").state == "running"
    remove_all(engine, made)


def test_a_project_moved_while_running_keeps_its_services(tmp_path):
    made, engine = project(tmp_path / "one", node(tmp_path / "one", 0)), LocalEngine()
    start_all(engine, made)
    pid = _pid(engine, made, "cluster_sync_1")
    (tmp_path / "one").rename(tmp_path / "two")
    moved = project(tmp_path / "two", node(tmp_path / "two", 0))
    assert _pid(engine, moved, "cluster_sync_1") == pid
    remove_all(engine, moved)
    assert not is_alive(pid)


def test_the_state_file_is_written_atomically(tmp_path):
    """A reader that polls while services come and go sees only complete files."""
    made, engine = project(tmp_path, *(service(f"client_{one}", "", tmp_path) for one in range(1, 6))), LocalEngine()
    engine.prepare(made, lambda _: None)
    code = (
        "import sys; from pathlib import Path; from votesync_cli.engines.local.state import load\n"
        "d = Path(sys.argv[1]); most = 0\n"
        "while most < 5: most = max(most, len(load(d).records))"
    )
    with subprocess.Popen([sys.executable, "-c", code, str(file_of(made).parent)]) as reader:
        for one in made.services:
            engine.create(made, one)
        assert reader.wait(20) == 0
    assert state.load(file_of(made).parent).records.keys() == {one.name for one in made.services}
    remove_all(engine, made)


@pytest.mark.usefixtures("system")
def test_the_two_processes_of_a_service_are_distinguished(tmp_path):
    made, engine = project(tmp_path, node(tmp_path, 0)), LocalEngine()
    start_all(engine, made)
    until(lambda: "up" in log_of(made, "cluster_sync_1"), "the service starts")
    engine.pause(made, "cluster_sync_1")
    found = marked(make_mark(str(file_of(made).parent), "cluster_sync_1", ""))
    assert sorted((one.is_service, one.is_stopped) for one in found) == [(False, False), (True, True)]
    remove_all(engine, made)


def test_a_process_mark_works_with_unusual_directory_names():
    assert service_of(MarkedProcess(1, make_mark("/a b|c", "client_1", "ff"), is_service=True, is_stopped=False)) == "client_1"


def test_what_runs_is_found_on_its_engine_though_all_notes_are_gone(tmp_path, monkeypatch):
    made, engine, said = project(tmp_path, node(tmp_path, 0)), LocalEngine(), []
    monkeypatch.setattr(choice, "ENGINES", {"memory": MemoryEngine, "local": LocalEngine})
    monkeypatch.setattr(choice, "AUTOMATIC", ("memory", "local"))
    assert choice.select("auto", made, said.append).name == "memory"
    start_all(engine, made)
    shutil.rmtree(made.state_dir)  # `git clean -fdx`
    found = choice.select("auto", made, said.append)
    assert found.name == "local"
    assert said == ["Using the memory engine.", "Using the local engine, where toy exists."]
    remove_all(engine, made)
