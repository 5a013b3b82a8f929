"""What is different on a Mac, injected: few open files, psutil's errors for a process that exits, and AirPlay's ports."""

import errno
import signal
import socket
from types import SimpleNamespace

import psutil
import pytest

from tests.support.cli import python
from tests.support.local_projects import is_alive, node, pid_of, project, remove_all, seen, start_all
from tests.support.ports import RESERVED
from votesync_cli import errors
from votesync_cli.cluster.engines.docker.sdk_errors import error_from_text
from votesync_cli.cluster.engines.local.listening import unexpected_ports
from votesync_cli.cluster.engines.local.processes import drop_exited, inspect_process, list_descendants, send_signal
from votesync_cli.errors import advise_on_taken_port
from votesync_cli.support import system

# Starts some nodes under a soft and a hard limit on open files, and prints the limit that the first one has.
UNDER_LIMITS = """
import resource, sys
from pathlib import Path
from tests.support.local_projects import *
from tests.support.waiting import until
from votesync_cli.cluster.engines.selection import connect_engine
from votesync_cli.output.progress import redirect_progress
directory, count, soft, hard = Path(sys.argv[1]), *map(int, sys.argv[2:])
resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
code = "import resource; print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
made = project(directory, *(node(directory, id, code) for id in range(count)))
engine = connect_engine("local")
with redirect_progress(print):
    start_all(engine, made)
print(until(lambda: log_of(made, "cluster_sync_1"), "the node has printed its limit").split()[-1])
remove_all(engine, made)
"""
EXITING = [SystemError("returned a result with an exception set"), OSError(0, "Undefined error"), OSError(errno.EIO, "I/O")]


@pytest.fixture
def on_macos(monkeypatch):
    monkeypatch.setattr(system, "system_name", lambda: "macOS")
    monkeypatch.setattr(errors, "sys", SimpleNamespace(platform="darwin"))


def fail_with(error, monkeypatch, *methods):
    def fail(*_, **__):
        raise error

    for method in methods:
        monkeypatch.setattr(psutil.Process, method, fail)


def test_services_get_more_open_files_than_the_shell_has(tmp_path):
    *notes, limit = python("-c", UNDER_LIMITS, str(tmp_path), "1", "256", "1000").stdout.splitlines()
    assert limit == "1000"
    assert not any("open files" in note for note in notes)  # there is one about ports if another program has them


def test_a_limit_that_cannot_be_raised_is_named(tmp_path):
    printed = python("-c", UNDER_LIMITS, str(tmp_path), "5", "48", "48").stdout
    assert "may need 50 open files, but the limit is 48. Allow more open files: ulimit -n" in printed


@pytest.mark.parametrize("error", EXITING, ids=repr)
def test_a_process_that_exits_while_it_is_read_has_exited(error, local, tmp_path, monkeypatch):
    made = project(tmp_path, node(tmp_path, 0))
    start_all(local, made)
    pid = pid_of(local, made)
    marked = inspect_process(pid)
    with monkeypatch.context() as patch:
        fail_with(error, patch, "environ", "cmdline", "status", "children")
        assert inspect_process(pid) is None
        assert not send_signal(marked, signal.SIGKILL)
        assert drop_exited([psutil.Process(pid)]) == list_descendants(pid) == unexpected_ports(pid) == []
    remove_all(local, made)


@pytest.mark.parametrize("error", EXITING, ids=repr)
def test_a_node_whose_environment_cannot_be_read_is_still_found_and_killed(error, local, tmp_path, monkeypatch):
    made = project(tmp_path, node(tmp_path, 0))
    start_all(local, made)
    pid = pid_of(local, made)
    fail_with(error, monkeypatch, "environ")
    assert seen(local, made).state == "running"
    local.kill(made, "cluster_sync_1")
    assert not is_alive(pid)
    remove_all(local, made)


def test_a_lack_of_open_files_is_not_taken_for_the_end_of_a_process(monkeypatch):
    fail_with(OSError(errno.EMFILE, "Too many open files"), monkeypatch, "environ")
    with pytest.raises(OSError, match="Too many open files"):
        inspect_process(psutil.Process().pid)


@pytest.mark.usefixtures("on_macos")
def test_a_node_avoids_a_port_that_another_program_has_on_all_addresses(local, tmp_path, monkeypatch):
    class Socket(socket.socket):
        """With SO_REUSEADDR, macOS refuses only the very same address."""

        def bind(self, address):
            if address == ("0.0.0.0", RESERVED[0]):
                raise OSError(errno.EADDRINUSE, "Address already in use")
            super().bind(("127.0.0.1", address[1]))

    monkeypatch.setattr(socket, "socket", Socket)
    made = project(tmp_path, node(tmp_path, 0))
    start_all(local, made)
    assert seen(local, made).client_address != f"127.0.0.1:{RESERVED[0]}"
    remove_all(local, made)


@pytest.mark.usefixtures("on_macos")
def test_hints_name_airplay_and_the_tools_of_a_mac():
    text = "Ports are not available: exposing port TCP 0.0.0.0:5000 -> 0.0.0.0:0: bind: address already in use"
    assert "AirPlay Receiver. Publish another port, such as `up --publish 5100`" in error_from_text(text, "start it").hint
    assert "`lsof -nP -iTCP:5100 -sTCP:LISTEN`" in advise_on_taken_port(5100)
