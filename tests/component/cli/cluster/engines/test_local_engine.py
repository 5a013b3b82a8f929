"""The local engine with a few lines of Python as services: states, signals, exit codes, environments, logs."""

import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from node_runtime.net import admin_client
from tests.support.files import find_files
from tests.support.local_projects import (
    WAITER,
    file_of,
    is_alive,
    log_of,
    node,
    pid_of,
    project,
    remove_all,
    seen,
    service,
    start_all,
)
from tests.support.ports import RESERVED
from tests.support.waiting import until
from votesync_cli.cluster.engines.local import ports
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.cluster.engines.local.lifecycle import Lifecycle, ProcessState
from votesync_cli.cluster.engines.local.processes import MarkedProcess
from votesync_cli.cluster.engines.local.state import LocalState
from votesync_cli.cluster.project.services import Port
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut

STUBBORN = "import signal; signal.signal(signal.SIGTERM, signal.SIG_IGN); print('up', flush=True)\nwhile True: signal.pause()"


def test_a_service_runs_in_its_own_session_away_from_any_terminal(local, waiter):
    pid = pid_of(local, waiter)
    assert os.getsid(pid) != os.getsid(0)
    assert Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[4] == "0", "it has no controlling terminal"
    log = str(waiter.state_dir / "local" / "toy" / "cluster_sync_1.log")
    held = [path for path in descriptors(pid) if "/votesync-" in path]
    assert len(held) == 2, "the reservations of its two ports"
    assert [path for path in descriptors(pid) if path not in held] == ["/dev/null", log, log]


def test_a_service_outlives_the_command_that_started_it(local, tmp_path):
    made = project(tmp_path, service("client_1", WAITER, tmp_path))
    code = (
        "import sys; from pathlib import Path; from tests.support.local_projects import *\n"
        "from votesync_cli.cluster.engines.local.engine import LocalEngine\n"
        "d = Path(sys.argv[1]); start_all(LocalEngine(), project(d, service('client_1', WAITER, d)))"
    )
    subprocess.run([sys.executable, "-c", code, str(tmp_path)], check=True, start_new_session=True)
    assert seen(local, made, "client_1").state == "running"
    remove_all(local, made)


@pytest.mark.parametrize(
    ("code", "expected"), [("raise SystemExit(7)", 7), ("print('done')", 0), ("import os; os.abort()", 134)]
)
def test_the_exit_code_is_known_although_nobody_waited(launch, tmp_path, code, expected):
    made = launch(service("client_1", code, tmp_path))
    until(lambda: seen(LocalEngine(), made, "client_1").state == "exited", "the service ends")
    assert seen(LocalEngine(), made, "client_1").exit_code == expected


def test_a_killed_service_shows_137_and_stays_dead_until_start(local, waiter):
    first = seen(local, waiter)
    local.kill(waiter, "cluster_sync_1")
    dead = seen(local, waiter)
    assert (dead.state, dead.exit_code, dead.pid) == ("exited", 137, None)
    with pytest.raises(CommandFailed, match="is not running"):
        local.kill(waiter, "cluster_sync_1")
    local.start(waiter, "cluster_sync_1")
    again = seen(local, waiter)
    assert (again.state, again.exit_code) == ("running", None)
    assert again.pid != first.pid
    assert again.client_address == first.client_address


@pytest.fixture(params=["", "env -i ", "setsid "], ids=["child", "new-environment", "new-session"])
def scripted(request, launch, tmp_path):
    """A node that a script starts: its project, and the process of the program behind the script."""
    script = f'{request.param}"$0" -c "$1"; echo the script goes on'
    made = launch(replace(node(tmp_path, 0), command=("/bin/sh", "-c", script, sys.executable, WAITER)))
    until(lambda: log_of(made, "cluster_sync_1").endswith("\n"), "the program runs")
    return made, psutil.Process(int(log_of(made, "cluster_sync_1").split()[1]))


def test_pause_and_kill_reach_the_program_behind_a_script(local, scripted):
    made, program = scripted
    local.pause(made, "cluster_sync_1")
    until(lambda: program.status() == psutil.STATUS_STOPPED, "the program is paused")
    local.unpause(made, "cluster_sync_1")
    until(lambda: program.status() != psutil.STATUS_STOPPED, "the program goes on")
    local.kill(made, "cluster_sync_1")
    assert not is_alive(program.pid)
    assert "goes on" not in log_of(made, "cluster_sync_1")


def test_the_program_behind_a_script_may_handle_sigterm(local, scripted):
    made, program = scripted
    local.stop(made, "cluster_sync_1")
    assert not is_alive(program.pid)
    assert "bye" in log_of(made, "cluster_sync_1")


@pytest.mark.parametrize("scripted", [""], indirect=True)
@pytest.mark.parametrize("action", ["start", "remove"])
def test_a_program_that_outlives_its_script_is_not_left_behind(local, scripted, action):
    made, program = scripted
    program.parent().kill()
    until(lambda: seen(local, made).state == "exited", "the script has ended")
    getattr(local, action)(made, "cluster_sync_1")
    assert not is_alive(program.pid)


def test_the_exit_code_is_awaited_if_the_machine_is_busy(local, waiter):
    pid = pid_of(local, waiter)
    supervisor = psutil.Process(pid).parent()
    supervisor.suspend()
    os.kill(pid, signal.SIGTERM)
    until(lambda: not is_alive(pid), "the service ends")
    slow = threading.Timer(1.5, supervisor.resume)
    slow.start()
    assert seen(local, waiter).exit_code == 0
    slow.join()


def test_a_service_that_ends_while_it_is_observed_is_never_exited_without_its_exit_code(tmp_path):
    main = MarkedProcess(11, "marker", is_main=True, is_stopped=False)
    supervisor = MarkedProcess(10, "marker", is_main=False, is_stopped=False)
    running = ProcessState("running", main, supervisor)
    before_code_is_written = ProcessState("exited", supervisor=supervisor)
    states = iter([running, before_code_is_written, ProcessState("exited", exit_code=0)])

    class EndingService(Lifecycle):
        def inspect(self, name):
            return next(states)

    lifecycle = EndingService(tmp_path, LocalState(str(tmp_path)))
    assert lifecycle.inspect_settled("client_1").state == "running"
    assert lifecycle.inspect_settled("client_1").exit_code == 0


def test_a_killed_supervisor_loses_only_the_exit_code(local, waiter):
    pid = pid_of(local, waiter)
    supervisor = psutil.Process(pid).ppid()
    os.kill(supervisor, signal.SIGKILL)
    until(lambda: not is_alive(supervisor), "the supervisor ends")
    assert seen(local, waiter).state == "running"
    local.kill(waiter, "cluster_sync_1")
    dead = seen(local, waiter)
    assert (dead.state, dead.exit_code) == ("exited", None)
    local.start(waiter, "cluster_sync_1")
    assert seen(local, waiter).state == "running"


def test_a_supervisor_ignores_sigterm(local, waiter):
    pid = pid_of(local, waiter)
    supervisor = psutil.Process(pid).ppid()
    os.kill(supervisor, signal.SIGTERM)
    os.kill(supervisor, signal.SIGHUP)
    local.kill(waiter, "cluster_sync_1")
    assert seen(local, waiter).exit_code == 137


def test_stop_sends_sigterm_first(local, waiter):
    local.stop(waiter, "cluster_sync_1")
    assert seen(local, waiter).exit_code == 0
    assert log_of(waiter, "cluster_sync_1").endswith("bye\n")
    local.stop(waiter, "cluster_sync_1")
    with pytest.raises(CommandFailed, match="cluster_sync_9 does not exist"):
        local.stop(waiter, "cluster_sync_9")


def test_stop_kills_a_service_that_ignores_sigterm(local, launch, tmp_path):
    made = launch(service("client_1", STUBBORN, tmp_path))
    until(lambda: "up" in log_of(made, "client_1"), "the service starts")
    local.stop(made, "client_1", timeout=0.1)
    assert seen(local, made, "client_1").exit_code == 137


def test_pause_and_unpause(local, waiter):
    local.pause(waiter, "cluster_sync_1")
    paused = seen(local, waiter)
    assert paused.state == "paused"
    assert paused.pid is not None
    with pytest.raises(CommandFailed, match="is paused"):
        local.pause(waiter, "cluster_sync_1")
    with pytest.raises(CommandFailed, match="is paused"):
        local.start(waiter, "cluster_sync_1")
    with pytest.raises(CommandFailed, match="is paused"):
        local.admin_request(waiter, "cluster_sync_1", {"op": "status"})
    local.unpause(waiter, "cluster_sync_1")
    assert seen(local, waiter).state == "running"
    with pytest.raises(CommandFailed, match="not paused"):
        local.unpause(waiter, "cluster_sync_1")


def test_a_paused_service_can_be_stopped(local, waiter):
    local.pause(waiter, "cluster_sync_1")
    local.stop(waiter, "cluster_sync_1")
    assert seen(local, waiter).exit_code == 0


def test_the_environment_is_that_of_the_compose_file_on_loopback(local, launch, tmp_path, monkeypatch):
    monkeypatch.setenv("SECRET_OF_THE_USER", "1")
    monkeypatch.setenv("PYTHONSTARTUP", "/nowhere")
    peers = "0=cluster_sync_1:6000,1=cluster_sync_2:6001"
    made = launch(
        node(tmp_path, 0, PEERS=peers, PORT="5000", CLUSTER_PORT="6000", WRITER="winner"),
        node(tmp_path, 1, PEERS=peers, PORT="5001", CLUSTER_PORT="6001"),
        service("client_1", WAITER, tmp_path, NODES="0=cluster_sync_1:5000,1=cluster_sync_2:5001"),
    )
    variables = [psutil.Process(pid_of(local, made, one.name)).environ() for one in made.services]
    assert "SECRET_OF_THE_USER" not in variables[0]
    assert "PYTHONSTARTUP" not in variables[0]
    assert variables[0]["WRITER"] == "winner"
    assert variables[0]["BIND"] == "127.0.0.1"
    assert variables[0]["SHARED_DIR"] == str(tmp_path / "shared_data")
    assert variables[0]["DATA_DIR"] == str(tmp_path / ".votesync" / "data" / "cluster_sync_1")
    assert variables[0]["PYTHONUNBUFFERED"] == "1"
    expected = ",".join(f"{one}=127.0.0.1:{variables[one]['CLUSTER_PORT']}" for one in (0, 1))
    assert [variables[0]["PEERS"], variables[1]["PEERS"]] == [expected, expected]
    assert variables[2]["NODES"] == ",".join(f"{one}=127.0.0.1:{variables[one]['PORT']}" for one in (0, 1))
    assert [seen(local, made, f"cluster_sync_{one + 1}").client_address for one in (0, 1)] == [
        f"127.0.0.1:{variables[one]['PORT']}" for one in (0, 1)
    ]


def test_a_port_in_use_is_avoided_and_all_services_know(local, progress, tmp_path):
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        taken = other.getsockname()[1]
        peers = f"0=cluster_sync_1:{taken}"
        made = project(tmp_path, node(tmp_path, 0, PEERS=peers, PORT=str(taken), CLUSTER_PORT=str(taken)))
        local.prepare(made)
        local.create(made, made.services[0])
        variables = psutil.Process(pid_of(local, made)).environ()
    assert int(variables["PORT"]) > taken
    assert variables["PEERS"] == f"0=127.0.0.1:{variables['CLUSTER_PORT']}"
    assert any("taken, so " in line and "votesync ps" in line for line in progress)
    remove_all(local, made)


def test_a_published_port_in_use_is_reported(local, progress, tmp_path):
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        taken = other.getsockname()[1]
        made = project(tmp_path, node(tmp_path, 0, PORT="5000", ports=(Port(5000, taken),)))
        with pytest.raises(EnvironmentFault, match=f"Port {taken} .* is already in use") as caught:
            local.prepare(made)
        assert caught.value.exit_code == 4
    local.prepare(made)
    local.create(made, made.services[0])
    assert seen(local, made).client_address == f"127.0.0.1:{taken}"
    assert "5000" not in "".join(progress), "it was published under another number, not taken"
    local.prepare(project(tmp_path, node(tmp_path, 0, PORT="5000", ports=(Port(5000, taken - 1),))))
    assert "keep their ports" in progress[-1]
    remove_all(local, made)


def test_start_reports_a_port_that_is_now_in_use(local, waiter):
    address = seen(local, waiter).client_address
    local.kill(waiter, "cluster_sync_1")
    with socket.socket() as other:
        other.bind(("127.0.0.1", int(address.partition(":")[2])))
        other.listen()
        with pytest.raises(EnvironmentFault, match=address.partition(":")[2]):
            local.start(waiter, "cluster_sync_1")
    assert seen(local, waiter).exit_code == 137


def test_the_ports_of_a_project_are_its_own_even_while_nothing_of_it_runs(local, launch, waiter, tmp_path):
    local.kill(waiter, "cluster_sync_1")
    other = launch(directory=tmp_path / "other")
    addresses = {seen(local, made).client_address for made in (waiter, other)}
    assert len(addresses) == 2
    local.start(waiter, "cluster_sync_1")


def test_an_unusable_directory_for_port_reservations_is_reported(local, tmp_path, monkeypatch):
    monkeypatch.setattr(ports, "RESERVATIONS_DIR", tmp_path / "missing" / "ports")
    (tmp_path / f"votesync-{os.getuid()}").write_text("somebody else's")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(EnvironmentFault, match="belongs to another user"):
        local.prepare(project(tmp_path, node(tmp_path, 0)))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    with pytest.raises(EnvironmentFault, match="Cannot reserve ports") as caught:
        local.prepare(project(tmp_path, node(tmp_path, 0)))
    assert "TMPDIR" in caught.value.hint


def test_health_uses_dockers_terms(local, launch, tmp_path):
    directory = tmp_path / ".votesync" / "data" / "cluster_sync_1"
    made = launch(node(tmp_path, 0, sick=True))
    assert seen(local, made).health == "unhealthy"
    with socket.socket(socket.AF_UNIX) as listening:
        handle = os.open(directory, os.O_RDONLY)  # the path as it is may be too long for a socket
        listening.bind(f"/proc/self/fd/{handle}/admin.sock")
        os.close(handle)
        listening.listen()
        answers = threading.Thread(target=_answer, args=(listening, b'{"ok":true,"healthy":true,"why":""}\n'))
        answers.start()
        assert seen(local, made).health == "healthy"
        answers.join()
    with pytest.raises(CommandFailed, match="does not respond"):
        local.admin_request(made, "cluster_sync_1", {"op": "status"})
    local.kill(made, "cluster_sync_1")
    assert seen(local, made).health == ""
    left = Path(admin_client.socket_directory(str(directory)))
    left.mkdir(mode=0o700)
    remove_all(local, made)
    assert not left.exists(), "what a killed node left is gone"


def test_run_has_the_services_environment_and_addresses(local, waiter):
    address = seen(local, waiter).client_address
    code = "import os,sys; print(os.environ['DATA_DIR'], sys.argv[1]); sys.exit(3)"
    done = local.run_command(waiter, "cluster_sync_1", ["python", "-c", code, f"cluster_sync_1:{RESERVED[0]}"])
    assert done.code == 3
    assert done.stdout.decode().split() == [str(waiter.services[0].data_dir), address]
    with pytest.raises(TimedOut):
        local.run_command(waiter, "cluster_sync_1", ["python", "-c", "while True: pass"], timeout=0.3)
    with pytest.raises(CommandFailed, match="Cannot run"):
        local.run_command(waiter, "cluster_sync_1", ["no-such-program"])
    local.kill(waiter, "cluster_sync_1")
    with pytest.raises(CommandFailed, match="is not running"):
        local.run_command(waiter, "cluster_sync_1", ["python", "-c", ""])


def test_a_command_that_cannot_run_exits_with_127_and_logs_why(local, launch, tmp_path):
    made = launch(replace(service("client_1", "", tmp_path), command=("no-such-program",)))
    until(lambda: seen(local, made, "client_1").state == "exited", "it ends")
    assert seen(local, made, "client_1").exit_code == 127
    assert "no-such-program" in log_of(made, "client_1")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start processes as somebody else")
def test_under_sudo_services_run_as_the_user_of_the_compose_file(local):
    with tempfile.TemporaryDirectory() as place:  # pytest's own directories are closed to other users
        directory = Path(place)
        directory.chmod(0o755)
        plain = service("client_1", "", directory)
        command = ("sh", "-c", "id -u; id -G; touch $SHARED_DIR/mine; exit 5")
        made = project(directory, replace(plain, command=command, user="1234:2345"))
        start_all(local, made)
        until(lambda: seen(local, made, "client_1").state == "exited", "it ends")
        assert log_of(made, "client_1").split() == ["1234", "2345"]
        assert seen(local, made, "client_1").exit_code == 5, "its supervisor may write that down"
        mine = (directory / "shared_data" / "mine").stat()
        assert (mine.st_uid, mine.st_gid) == (1234, 2345)
        remove_all(local, made)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start processes as somebody else")
def test_sudo_leaves_no_file_to_root(local, monkeypatch):
    monkeypatch.setenv("SUDO_UID", "1234")
    monkeypatch.setenv("SUDO_GID", "2345")
    with tempfile.TemporaryDirectory() as place:
        directory = Path(place)
        directory.chmod(0o755)
        made = project(directory, replace(service("client_1", WAITER, directory), user="1234:2345", command=("sleep", "9999")))
        start_all(local, made)
        local.kill(made, "client_1")
        record = json.loads(file_of(made).read_text())
        record["records"]["client_1"]["user"] = None  # as if its user had started it without sudo
        file_of(made).write_text(json.dumps(record))
        local.start(made, "client_1")
        pid = pid_of(local, made, "client_1")
        assert psutil.Process(pid).uids().real == 1234
        assert [path for path in find_files(directory, "**/*") if path.lstat().st_uid != 1234] == []
        remove_all(local, made)


def test_down_keeps_the_data_and_removes_everything_else(local, waiter):
    journal = waiter.state_dir / "data" / "cluster_sync_1"
    (journal / "0.journal").write_text("x")
    (waiter.directory / "shared_data" / "output.txt").write_text("y")
    pid = pid_of(local, waiter)
    remove_all(local, waiter)
    assert not is_alive(pid)
    assert local.observe(waiter) == []
    assert not (waiter.state_dir / "local").exists()
    assert (journal / "0.journal").exists()
    assert (waiter.directory / "shared_data" / "output.txt").read_text() == "y"
    assert local.teardown(waiter) == []


def _answer(listening, reply):
    asker, _ = listening.accept()
    with asker:
        asker.recv(1024)
        asker.sendall(reply)


def descriptors(pid):
    """Where the descriptors of a process lead."""
    return sorted(os.readlink(entry) for entry in Path(f"/proc/{pid}/fd").iterdir())
