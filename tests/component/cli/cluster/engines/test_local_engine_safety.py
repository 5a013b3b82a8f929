"""The local engine when things go wrong: crashes halfway, reused pids, damaged files, copied projects, concurrent commands."""

import json
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from tests.support.files import remove_directory_in_use
from tests.support.local_projects import (
    WAITER,
    file_of,
    is_alive,
    node,
    pid_of,
    project,
    remove_all,
    seen,
    service,
    start_all,
)
from tests.support.memory_engine import MemoryEngine
from tests.support.ports import RESERVED, clear_reservations, free_port
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.deploy.plan import plan
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.local import state
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.cluster.engines.local.lifecycle import Lifecycle
from votesync_cli.cluster.engines.local.ports import PortReservations
from votesync_cli.cluster.engines.local.processes import (
    MarkedProcess,
    find_marked_processes,
    inspect_process,
    make_marker,
    send_signal,
    service_of,
)
from votesync_cli.cluster.engines.local.state import DamagedStateFile
from votesync_cli.errors import CommandFailed, Interrupted

# Starts one service and dies by SIGKILL at a chosen step of it.
CRASHER = """
import os, signal, sys
from pathlib import Path
from tests.support.local_projects import *
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.cluster.engines.local.lifecycle import Lifecycle
step, directory = sys.argv[1], Path(sys.argv[2])
# The ports of this process are free for other tests once it is killed, so it takes those of its parent.
ports = {"PORT": sys.argv[3], "CLUSTER_PORT": sys.argv[4]}
true_spawn = Lifecycle._spawn
def spawn(*arguments):
    if step == "before":
        os.kill(os.getpid(), signal.SIGKILL)
    true_spawn(*arguments)
    os.kill(os.getpid(), signal.SIGKILL)
Lifecycle._spawn = spawn
start_all(LocalEngine(), project(directory, node(directory, 0, **ports)))
"""


@pytest.fixture(params=["Linux", "macOS"])
def system(request, monkeypatch):
    """This system, and one that shows no process the environment of another."""

    def hidden(process):
        raise psutil.AccessDenied(process.pid)

    if request.param == "macOS":
        monkeypatch.setattr(psutil.Process, "environ", hidden)
    return str(request.param)


def _crash(step, directory):
    ports = str(RESERVED[0]), str(RESERVED[25])
    done = subprocess.run([sys.executable, "-c", CRASHER, step, str(directory), *ports], check=False)
    assert done.returncode == -signal.SIGKILL
    return project(directory, node(directory, 0))


@pytest.mark.usefixtures("system")
def test_a_service_without_a_recorded_pid_is_found_and_stopped(local, tmp_path):
    made = _crash("after", tmp_path)
    assert json.loads(file_of(made).read_text())["records"]["cluster_sync_1"]["own"] is None
    observed = seen(local, made)
    assert observed.state == "running"
    assert observed.pid is not None
    remove_all(local, made)
    assert not is_alive(observed.pid)
    assert local.observe(made) == []


def test_a_record_without_a_process_can_be_started_or_removed(local, tmp_path):
    made = _crash("before", tmp_path)
    assert seen(local, made).state == "created"
    local.start(made, "cluster_sync_1")
    assert seen(local, made).state == "running"
    remove_all(local, made)


@pytest.mark.usefixtures("system")
def test_a_reused_pid_is_left_alone(local, waiter):
    local.kill(waiter, "cluster_sync_1")
    with subprocess.Popen([sys.executable, "-c", WAITER], stdout=subprocess.DEVNULL) as unrelated:
        try:
            data = json.loads(file_of(waiter).read_text())
            data["records"]["cluster_sync_1"] |= {"own": unrelated.pid, "supervisor": unrelated.pid}
            file_of(waiter).write_text(json.dumps(data))
            assert seen(local, waiter).state == "exited"
            with pytest.raises(CommandFailed, match="is not running"):
                local.kill(waiter, "cluster_sync_1")
            local.stop(waiter, "cluster_sync_1")
            remove_all(local, waiter)
            assert unrelated.poll() is None, "the unrelated process keeps running"
        finally:
            unrelated.kill()


def test_another_start_of_the_same_service_is_not_signalled(local, waiter):
    here = inspect_process(pid_of(local, waiter))
    assert not send_signal(here._replace(marker=here.marker + "0"), signal.SIGKILL)
    assert seen(local, waiter).state == "running"


def test_the_state_file_of_an_older_version_can_be_read(local, waiter):
    """The older format had more than the pid of each process."""
    data = json.loads(file_of(waiter).read_text())
    record = data["records"]["cluster_sync_1"]
    record |= {part: {"pid": record[part], "started": "8123", "boot": "5d1c-11"} for part in ("own", "supervisor")}
    file_of(waiter).write_text(json.dumps(data))
    assert seen(local, waiter).state == "running"


@pytest.mark.parametrize(
    "damage", ["", "{", '{"format": 1}', '{"format": 2, "directory": "", "ports": {}, "records": {}}', "[]", "\0"]
)
def test_a_damaged_state_file_is_reported_and_down_still_works(local, launch, tmp_path, damage):
    made = launch(node(tmp_path, 0), service("client_1", WAITER, tmp_path))
    pids = [pid_of(local, made, one.name) for one in made.services]
    file_of(made).write_text(damage)
    with pytest.raises(DamagedStateFile, match=r"state\.json is damaged") as caught:
        local.prepare(made)
    assert caught.value.exit_code == 4
    assert "votesync down" in caught.value.hint
    with pytest.raises(DamagedStateFile):
        local.start(made, "cluster_sync_1")
    assert [(one.service, one.role, one.id, one.state) for one in sorted(local.observe(made), key=lambda one: one.service)] == [
        ("client_1", "client", 0, "running"),
        ("cluster_sync_1", "node", 0, "running"),
    ]
    remove_all(local, made)
    assert not any(map(is_alive, pids))
    start_all(local, made)


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a disk that is always full")
def test_down_works_on_a_full_disk(local, launch, tmp_path):
    made = launch(node(tmp_path, 0), service("client_1", WAITER, tmp_path))
    file_of(made).with_name("state.json.new").symlink_to("/dev/full")
    local.remove(made, "client_1")
    assert [one.service for one in local.observe(made)] == ["cluster_sync_1"]


@pytest.mark.parametrize("is_recorded", [True, False])
def test_down_needs_neither_the_compose_file_nor_its_own_files(local, waiter, is_recorded):
    pid = pid_of(local, waiter)
    if not is_recorded:
        remove_directory_in_use(waiter.state_dir)
    remove_all(local, project(waiter.directory))
    assert not is_alive(pid)
    assert local.observe(waiter) == []


def test_up_recreates_running_services_after_their_files_were_removed(local, waiter):
    pid = pid_of(local, waiter)
    remove_directory_in_use(waiter.state_dir)
    (step,) = plan(waiter, local.observe(waiter))
    assert step.kind == "recreate"
    local.remove(waiter, "cluster_sync_1")
    start_all(local, waiter)
    assert not is_alive(pid)
    assert [step.kind for step in plan(waiter, local.observe(waiter))] == ["nothing"]


def test_down_accepts_that_a_service_ends_by_itself_while_its_record_is_damaged(local, waiter):
    file_of(waiter).write_text("{", encoding="utf-8")
    local.kill(waiter, "cluster_sync_1")
    local.stop(waiter, "cluster_sync_1")
    assert local.observe(waiter) == []


def test_teardown_alone_stops_leftover_processes(local, waiter):
    pid = pid_of(local, waiter)
    assert "cluster_sync_1" in local.teardown(waiter)
    assert not is_alive(pid)


def test_two_projects_in_one_directory_do_not_interfere(local, launch, tmp_path):
    both = [
        launch(node(tmp_path, 0, PEERS="0=cluster_sync_1:6000", CLUSTER_PORT="6000"), name=name) for name in ("toy", "toy2")
    ]
    addresses = {seen(local, made).client_address for made in both}
    assert len(addresses) == 2
    remove_all(local, both[0])
    assert seen(local, both[1], "cluster_sync_1").state == "running"


@pytest.mark.usefixtures("launch")
def test_concurrent_ups_never_choose_the_same_port(tmp_path):
    """Both choose before either has bound anything."""
    engines = LocalEngine(), LocalEngine()
    both = [project(tmp_path / name, node(tmp_path / name, 0)) for name in ("a", "b")]
    for engine, made in zip(engines, both, strict=True):
        engine.prepare(made)
    ports = [port for made in both for port in json.loads(file_of(made).read_text())["ports"]["cluster_sync_1"].values()]
    assert len(set(ports)) == 4
    for engine, made in zip(engines, both, strict=True):
        remove_all(engine, made)


def test_a_port_is_reserved_for_one_project_of_all_users_of_the_machine(tmp_path, monkeypatch):
    one, other = PortReservations(), PortReservations()
    for user, reservations, is_first in (("one", one, True), ("other", other, False)):
        (tmp_path / user).mkdir()
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / user))
        assert reservations.reserve(f"/home/{user}", RESERVED[0]) is is_first
    one.release()
    assert other.reserve("/home/other", RESERVED[0])
    other.release()


def test_the_projects_of_a_killed_test_run_do_not_keep_the_ports_of_the_next_one(local, waiter):
    assert not clear_reservations(RESERVED[:1]), "a node still runs"
    local.kill(waiter, "cluster_sync_1")
    reservations = PortReservations()
    assert not reservations.reserve("/home/next", RESERVED[0])
    until(lambda: clear_reservations(RESERVED[:1]), "no process holds the reservation")
    assert reservations.reserve("/home/next", RESERVED[0])
    reservations.release()


def test_a_port_stays_reserved_while_its_node_is_down(local, launch, tmp_path):
    made = launch(node(tmp_path / "a", 0), node(tmp_path / "a", 1), directory=tmp_path / "a")
    ports = json.loads(file_of(made).read_text())["ports"]["cluster_sync_1"]
    local.kill(made, "cluster_sync_1")
    other = project(tmp_path / "b", node(tmp_path / "b", 0))
    second = LocalEngine()
    second.prepare(other)
    theirs = json.loads(file_of(other).read_text())["ports"]["cluster_sync_1"]
    assert set(ports.values()).isdisjoint(theirs.values())
    local.start(made, "cluster_sync_1")
    second.teardown(other)
    assert seen(local, made).state == "running"


def test_a_service_that_exists_is_not_created_again(local, waiter):
    with pytest.raises(CommandFailed, match="already exists"):
        local.create(waiter, waiter.services[0])


def test_a_copy_of_a_running_project_does_not_own_its_services(local, launch, tmp_path):
    made = launch(directory=tmp_path / "one")
    shutil.copytree(tmp_path / "one", tmp_path / "two")
    copy = project(tmp_path / "two", node(tmp_path / "two", 0))
    assert local.observe(copy) == []
    for place, expected in ("one", ["toy"]), ("two", []):
        other = project(tmp_path / place, name="other")
        (other.state_dir / "engine-toy").write_text("local\n")
        assert selection.other_projects(other) == expected, "only where it runs"
    remove_all(local, copy)
    assert seen(local, made).state == "running"


def test_a_project_moved_while_running_keeps_its_services(local, launch, tmp_path):
    made = launch(directory=tmp_path / "one")
    pid = pid_of(local, made)
    (tmp_path / "one").rename(tmp_path / "two")
    moved = project(tmp_path / "two", node(tmp_path / "two", 0))
    assert pid_of(local, moved) == pid
    remove_all(local, moved)
    assert not is_alive(pid)


def test_the_state_file_is_written_atomically(local, tmp_path):
    """A reader that polls while services come and go sees only complete files."""
    made = project(tmp_path, *(service(f"client_{one}", "", tmp_path) for one in range(1, 6)))
    local.prepare(made)
    code = (
        "import sys; from pathlib import Path; from votesync_cli.cluster.engines.local.state import load_state\n"
        "d = Path(sys.argv[1]); most = 0\n"
        "while most < 5: most = max(most, len(load_state(d).records))"
    )
    with subprocess.Popen([sys.executable, "-c", code, str(file_of(made).parent)]) as reader:
        for one in made.services:
            local.create(made, one)
        assert reader.wait(LIMIT) == 0
    assert state.load_state(file_of(made).parent).records.keys() == {one.name for one in made.services}
    remove_all(local, made)


@pytest.mark.usefixtures("system")
def test_the_two_processes_of_a_service_are_distinguished(local, waiter):
    local.pause(waiter, "cluster_sync_1")
    processes = find_marked_processes(make_marker(str(file_of(waiter).parent), "cluster_sync_1", ""))
    assert sorted((one.is_main, one.is_stopped) for one in processes) == [(False, False), (True, True)]


def test_a_process_mark_works_with_unusual_directory_names():
    assert service_of(MarkedProcess(1, make_marker("/a b|c", "client_1", "ff"), is_main=True, is_stopped=False)) == "client_1"


def test_what_runs_is_found_on_its_engine_though_all_notes_are_gone(local, progress, tmp_path, monkeypatch):
    made = project(tmp_path, node(tmp_path, 0))
    monkeypatch.setattr(selection, "ENGINES", {"memory": MemoryEngine, "local": LocalEngine})
    monkeypatch.setattr(selection, "AUTOMATIC", ("memory", "local"))
    assert selection.select("auto", made).name == "memory"
    start_all(local, made)
    remove_directory_in_use(made.state_dir)  # `git clean -fdx`
    engine = selection.select("auto", made)
    assert engine.name == "local"
    assert progress == ["Using the memory engine.", "Using the local engine, where toy exists."]
    remove_all(local, made)


def test_of_two_projects_that_want_a_port_at_once_only_one_gets_it():
    """Even if its file still names one of them, from before `down`."""
    together, port = threading.Barrier(2), free_port()

    def take(reservations, owner):
        together.wait()
        return reservations.reserve(owner, port)

    both = PortReservations(), PortReservations()
    with ThreadPoolExecutor(2) as pool:
        for _ in range(200):
            taken = sorted(pool.map(take, both, ("/gone/one", "/gone/other")))
            for reservations in both:
                reservations.release()
            assert taken == [False, True]


def test_ctrl_c_while_a_process_is_started_is_raised_after_its_pid_is_recorded(tmp_path, monkeypatch):
    true_spawn = Lifecycle._spawn
    lifecycles = []

    def spawn_and_interrupt(lifecycle, *arguments):
        lifecycles.append(lifecycle)
        pids = true_spawn(lifecycle, *arguments)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        return pids

    monkeypatch.setattr(Lifecycle, "_spawn", spawn_and_interrupt)
    engine = LocalEngine()
    lab = project(tmp_path, node(tmp_path, 0))
    try:
        with pytest.raises((KeyboardInterrupt, Interrupted)):
            start_all(engine, lab)
        assert lifecycles[0].get_record(lab.nodes[0].name).own is not None
    finally:
        engine.teardown(lab)
