"""The supervisor of a service on another host, as the operator meets it: over a socket, with a node or a toy below."""

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import pytest

import votesync
from node_runtime.net.admin_client import short_socket_path
from node_runtime.protocol.blocks import SEPARATOR, render_block
from node_runtime.protocol.config import TLS_VARIABLES
from node_runtime.supervisor.port import MAX_CONNECTIONS
from node_runtime.supervisor.service import CHUNK_SIZE
from node_runtime.tls import client_context
from tests.support.ports import free_port, free_ports
from tests.support.projects import generated
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.log_files import read_chunks
from votesync_cli.cluster.engines.swarm import mirror
from votesync_cli.cluster.engines.swarm.connection import SupervisorConnection, connect_supervisor
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.engine import SwarmEngine
from votesync_cli.cluster.engines.swarm.logs import log_copy_path, sync_log
from votesync_cli.cluster.project.certificates import open_authority
from votesync_cli.cluster.project.kept_files import describe_kept_files
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut

TALKER = "import sys, time; print('up', flush=True); sys.stderr.write('here\\n'); time.sleep(1000)"
STUBBORN = "import signal, time; signal.signal(signal.SIGTERM, signal.SIG_IGN); print('up', flush=True); time.sleep(1000)"
WRITER = "for number in range(10**9): print(f'{number:0100}')"

Begin = Callable[..., int]


@pytest.fixture
def begin(tmp_path):
    """Start a supervisor with a command; returns its port."""
    processes: list[subprocess.Popen[bytes]] = []

    def start(*command, **environment):
        port = free_port()
        settings = {"STATE_DIR": str(tmp_path / "state"), "SUPERVISOR_PORT": str(port), "BIND": "127.0.0.1", "RUN": "a"}
        words = [sys.executable, "-m", "node_runtime", "supervise", *command]
        processes.append(subprocess.Popen(words, env=os.environ | settings | environment))
        until(lambda: processes[-1].poll() is not None or _listens(port), "the supervisor listens")
        return port

    yield start
    for process in processes:
        process.terminate()
        process.wait()


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _log(link: SupervisorConnection) -> bytes:
    return link.ask("read", file=link.ask("look").header["log"]).body


def _log_end(link: SupervisorConnection) -> bytes:
    about = link.ask("look").header
    return link.ask("read", file=about["log"], start=about["log_size"] - 500).body


def test_it_signals_its_child_and_tells_what_became_of_it(begin):
    port = begin(sys.executable, "-c", TALKER)
    with connect_supervisor("127.0.0.1", port, "toy", None) as link:
        until(lambda: _log(link) == b"up\nhere\n", "both outputs are in the log")
        pid = link.ask("look").header["pid"]
        assert link.ask("pause").header["state"] == "paused"
        assert Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"
        with pytest.raises(CommandFailed, match="it is paused"):
            link.ask("start")
        assert link.ask("unpause").header["state"] == "running"
        killed = link.ask("kill").header
        assert (killed["state"], killed["exit_code"], killed["pid"]) == ("exited", 137, None)
        with pytest.raises(CommandFailed, match="it is not running"):
            link.ask("kill")
        assert link.ask("start").header["pid"] not in {None, pid}
        until(lambda: _log(link) == b"up\nhere\n" * 2, "the log goes on")


def test_a_child_whose_journal_is_missing_waits_for_the_operator(begin, tmp_path):
    for has_journal in (False, True):
        port = begin(sys.executable, "-c", TALKER, START_IF="data/state")
        with connect_supervisor("127.0.0.1", port, "toy", None) as link:
            assert link.ask("look").header["state"] == ("running" if has_journal else "created")
            assert link.ask("start").header["state"] == "running"
        (tmp_path / "state" / "data").mkdir(exist_ok=True)
        (tmp_path / "state" / "data" / "state").touch()


def test_a_child_that_ignores_sigterm_is_killed_after_its_grace_period(begin):
    port = begin(sys.executable, "-c", STUBBORN)
    with connect_supervisor("127.0.0.1", port, "toy", None) as link:
        until(lambda: _log(link) == b"up\n", "it ignores the signal")
        link.ask("pause")
        assert link.ask("stop", timeout=0.1).header["exit_code"] == 137


def test_a_supervisor_that_is_stopped_stops_its_child(begin, tmp_path):
    port = begin(sys.executable, "-c", TALKER)
    with connect_supervisor("127.0.0.1", port, "toy", None) as link:
        pid = link.ask("look").header["pid"]
    parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
    os.kill(parent, signal.SIGTERM)
    until(lambda: not Path(f"/proc/{pid}").exists(), "the child has ended")


def _only_node(state: Path) -> tuple[dict[str, str], int]:
    """The environment of a cluster's only node, and the port for clients."""
    client, peer = free_ports(2)
    settings = {"ID": "0", "PORT": str(client), "CLUSTER_PORT": str(peer), "PEERS": f"0=127.0.0.1:{peer}", "CLUSTER": "lab"}
    return settings | {"DATA_DIR": str(state / "data"), "SHARED_DIR": str(state / "shared")}, client


@pytest.mark.parametrize("joins", [False, True])
def test_a_node_that_takes_the_place_of_another_one_is_no_first_member(begin, tmp_path, joins):
    settings, _ = _only_node(tmp_path / "state")
    port = begin(sys.executable, "-m", "node_runtime", "node", START_IF="data/state", **settings)
    with connect_supervisor("127.0.0.1", port, "node 0", None) as link:
        link.ask("start", joins=joins)
        until(lambda: b'"event":"start"' in _log(link), "it has started")
        assert (b'"joins":true' in _log(link)) is joins


def test_a_node_answers_through_it_and_its_files_can_be_copied(begin, tmp_path):
    state = tmp_path / "state"
    settings, client = _only_node(state)
    port = begin(sys.executable, "-m", "node_runtime", "node", **settings)
    with connect_supervisor("127.0.0.1", port, "node 0", None) as link:

        def is_healthy():
            try:
                return link.ask("admin", request={"op": "health"}).header["answer"]["healthy"] is True
            except CommandFailed:
                return False

        until(is_healthy, "the node is healthy")
        with votesync.open(f"127.0.0.1:{client}") as log:
            log.append("hello")
        status = link.ask("run", timeout=LIMIT, command=["ctl", "status"])
        assert (status.header["code"], json.loads(status.body)["role"]) == (0, "leader"), status
        link.ask("stop")
        for remote in mirror.remote_files(link):
            mirror.fetch_file(link, remote, tmp_path / "copy" / remote.name)
    for name in ("shared/output.txt", "data/journal/00000001.log", "data/state"):
        original, copy = state / name, tmp_path / "copy" / name
        assert copy.read_bytes() == original.read_bytes()
        assert copy.stat().st_blocks <= original.stat().st_blocks + 16
    assert b"hello" in (tmp_path / "copy" / "shared/output.txt").read_bytes()


def test_a_copied_log_grows_and_starts_over_with_the_service(begin, tmp_path):
    port = begin(sys.executable, "-c", TALKER)
    copy = log_copy_path(tmp_path / "logs", "toy")
    with connect_supervisor("127.0.0.1", port, "toy", None) as link:
        until(lambda: _log(link) == b"up\nhere\n", "it has started")
        assert sync_log(link, tmp_path / "logs", "toy") == 8
        assert sync_log(link, tmp_path / "logs", "toy") == 0
        link.ask("kill")
        link.ask("start")
        until(lambda: sync_log(link, tmp_path / "logs", "toy", 1.0) or copy.read_bytes() == b"up\nhere\n" * 2, "it grows")
    port = begin(sys.executable, "-c", "print('anew')", RUN="b")
    with connect_supervisor("127.0.0.1", port, "toy", None) as link:
        until(lambda: sync_log(link, tmp_path / "logs", "toy", 1.0) or copy.read_bytes() == b"anew\n", "another log")


def test_a_copy_of_a_log_keeps_what_its_supervisor_has_thinned_out(begin, tmp_path):
    port = begin(sys.executable, "-c", WRITER, LOG_BYTES=str(1 << 20))
    logs = tmp_path / "logs"

    def lines():
        with log_copy_path(logs, "toy").open("rb") as stream:
            return [int(line) for line in b"".join(read_chunks(stream, 1 << 16)).split() if len(line) == 100]

    with connect_supervisor("127.0.0.1", port, "toy", None) as link:
        until(lambda: sync_log(link, logs, "toy"), "something is copied")
        before = lines()
        assert before[0] == 0
        until(lambda: link.ask("look").header["thinned"] > 3 << 20, "the log is thinned out")
        link.ask("kill")
        until(lambda: sync_log(link, logs, "toy") == 0, "all is copied")
        now = lines()
        assert now[: len(before)] == before
        whole = [int(line) for line in _log_end(link).split() if len(line) == 100]  # the last one may be torn
        assert now[-1] == whole[-1]
        assert len(now) < now[-1]


def test_a_copy_that_is_over_its_limit_loses_what_its_supervisor_has_thinned_out(begin, tmp_path):
    text = b"".join(b"%0100d\n" % number for number in range(10_000))
    log = tmp_path / "state" / "log-a"
    copy = tmp_path / "logs" / "toy.log-a"
    for path in (log, copy):
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(text)
    with connect_supervisor("127.0.0.1", begin(RUN="a", LOG_BYTES=str(1 << 18)), "toy", None) as link:
        until(lambda: link.ask("look").header["thinned"], "the log is thinned out")
        sync_log(link, copy.parent, "toy")
        assert copy.read_bytes() == text
        sync_log(link, copy.parent, "toy", limit=1 << 18)
    assert copy.read_bytes() == log.read_bytes()
    assert copy.stat().st_blocks * 512 < 1 << 18


def test_files_are_written_only_for_a_service_that_has_never_run(begin, tmp_path):
    state = tmp_path / "state" / "data" / "state"
    with connect_supervisor("127.0.0.1", begin(sys.executable, "-c", "pass", START_IF="data/state"), "toy", None) as link:
        link.ask("write", b"ab", file="data/state", start=0, length=4)
        assert not state.exists(), "an incomplete file has no name"
        link.ask("write", b"cd", file="data/state", start=4, length=3, last=True)
        with pytest.raises(CommandFailed, match="not the service's"):
            link.ask("write", b"x", file="../outside", last=True)
        link.ask("start")
        with pytest.raises(CommandFailed, match="refused"):
            link.ask("write", b"x", file="data/state", last=True)
    assert state.read_bytes() == b"ab\0\0cd\0"


@pytest.mark.parametrize(
    "request_",
    [{"op": "read", "file": "../secret"}, {"op": "read", "file": "/etc/passwd"}, {"op": "run", "command": ["sh"]}, {"op": "x"}],
)
def test_it_serves_its_own_files_and_programs_only(begin, tmp_path, request_):
    (tmp_path / "secret").write_text("key")
    port = begin()
    with connect_supervisor("127.0.0.1", port, "toy", None) as link, pytest.raises(CommandFailed, match="refused"):
        link.ask(str(request_.pop("op")), **request_)


def test_a_program_that_takes_too_long_is_given_up(begin, tmp_path):
    port = begin(sys.executable, "-c", TALKER)
    with socket.socket(socket.AF_UNIX) as silent, short_socket_path(str(tmp_path)) as path:
        silent.bind(path)
        silent.listen()
        words = ["ctl", "status", "--data-dir", str(tmp_path), "--timeout", str(LIMIT)]
        with connect_supervisor("127.0.0.1", port, "toy", None) as link, pytest.raises(TimedOut):
            link.ask("run", timeout=0.5, command=words)


def test_without_certificates_it_does_not_listen_to_other_machines(begin):
    port = begin(BIND="0.0.0.0")
    assert not _listens(port)


def test_only_the_operator_of_its_cluster_gets_in(begin, tmp_path):
    own, other = open_authority(tmp_path / "own", "lab"), open_authority(tmp_path / "other", "lab")
    port = begin(BIND="0.0.0.0", CLUSTER="lab", **dict(zip(TLS_VARIABLES, own.node_certificate(0), strict=True)))

    def look(files):
        with connect_supervisor("127.0.0.1", port, "toy", client_context(own.operator_certificate().ca, files)) as link:
            return str(link.ask("look").header["state"])

    assert look(own.operator_certificate()) == "created"
    for wrong_certificate in (own.node_certificate(1), other.operator_certificate()):
        with pytest.raises(EnvironmentFault):
            look(wrong_certificate)
    with pytest.raises(EnvironmentFault), connect_supervisor("127.0.0.1", port, "toy", None) as link:
        link.ask("look")


def test_half_open_handshakes_do_not_keep_the_operator_out(begin, tmp_path):
    own = open_authority(tmp_path / "own", "lab")
    port = begin(CLUSTER="lab", **dict(zip(TLS_VARIABLES, own.node_certificate(0), strict=True)))
    connections = [socket.create_connection(("127.0.0.1", port)) for _ in range(MAX_CONNECTIONS + 10)]
    with connect_supervisor("127.0.0.1", port, "toy", client_context(str(own.ca_file), own.operator_certificate())) as link:
        assert link.ask("look").header["state"] == "created"
    for connection in connections:
        connection.close()


def test_a_service_cannot_answer_for_another_one(begin, tmp_path):
    own = open_authority(tmp_path / "own", "lab")
    port = begin(CLUSTER="lab", **dict(zip(TLS_VARIABLES, own.node_certificate(1), strict=True)))
    context = client_context(str(own.ca_file), own.operator_certificate())
    with connect_supervisor("127.0.0.1", port, "node 1", context, ("node", 1)) as link:
        assert link.ask("look").header["state"] == "created"
    with (
        pytest.raises(EnvironmentFault, match="other than"),
        connect_supervisor("127.0.0.1", port, "node 0", context, ("node", 0)),
    ):
        pass


def test_half_a_reply_is_none():
    here, there = socket.socketpair()
    with here, there:
        there.sendall(b'{"ok":true,"length":10,"body":10}\nhalf')
        there.shutdown(socket.SHUT_WR)
        with pytest.raises(EnvironmentFault, match="the reply is incomplete"):
            SupervisorConnection(here, "toy").ask("read", file="shared/output.txt")


class OneService:
    """A manager whose swarm has one service, and perhaps its mark."""

    def __init__(self, service: SwarmService) -> None:
        self.services = [service]
        self.marked = set[str]()

    def list_services(self, project: ComposeProject, timeout: float) -> list[SwarmService]:
        return self.services

    def list_markers(self, project: ComposeProject, kind: str = "") -> set[str]:
        return set() if kind else self.marked

    def add_marker(self, project: ComposeProject, name: str, *_: str, **record: str) -> None:
        self.marked.add(name)

    def remove_markers(self, project: ComposeProject, names: list[str], kinds=()) -> None:
        if not kinds:
            self.marked -= set(names)

    def hosts(self) -> list[object]:
        return []

    def remove(self, project: ComposeProject, name: str) -> None:
        self.services = []


@pytest.fixture
def project(tmp_path):
    """A cluster with one node."""
    return generated(tmp_path, cluster="lab", nodes=1, copies=True, tls=True)


def _engine(project: ComposeProject, begin: Begin, *command: str) -> tuple[SwarmEngine, OneService]:
    """An engine whose swarm has a supervisor for that node."""
    keys = open_authority(project.state_dir, "lab").node_certificate(0)
    port = begin(*command, START_IF="data/state", CLUSTER="lab", **dict(zip(TLS_VARIABLES, keys, strict=True)))
    manager = OneService(SwarmService("cluster_sync_1", "node", 0, "", "vm1", "127.0.0.1", port, "running"))
    return SwarmEngine(cast(Any, manager)), manager


def _rounds(*texts: str) -> bytes:
    return b"".join(render_block(0, text) + SEPARATOR for text in texts)


def _put(path: Path, data: bytes) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return path


@pytest.mark.parametrize(("on_host", "is_kept"), [("", True), ("a", True), ("axc", True), ("abc", False)])
def test_invariant_115_a_local_copy_is_kept_unless_the_hosts_file_continues_it(begin, project, capsys, on_host, is_kept):
    engine, _ = _engine(project, begin, sys.executable, "-c", TALKER)
    local = _put(project.outputs[0], _rounds(*"ab"))
    _put(project.directory / "state/shared/output.txt", _rounds(*on_host))
    assert engine.fetch_files(project) == []
    assert local.read_bytes() == _rounds(*on_host)
    kept = list(local.parent.glob("output-kept-*"))
    assert [path.read_bytes() for path in kept] == [_rounds(*"ab")] * is_kept
    printed = capsys.readouterr().err
    assert all(path.name in printed and path.name in str(describe_kept_files(project)) for path in kept)


def test_a_local_copy_is_not_kept_if_another_nodes_copy_has_all_of_it(begin, tmp_path, capsys):
    project = generated(tmp_path, cluster="lab", nodes=3, copies=True, tls=True)
    engine, _ = _engine(project, begin, sys.executable, "-c", TALKER)
    local = _put(project.outputs[0], _rounds(*"ab"))
    _put(project.outputs[1], _rounds(*"abc"))
    _put(project.directory / "state/shared/output.txt", _rounds("a"))
    assert engine.fetch_files(project) == []
    assert (list(local.parent.iterdir()), local.read_bytes(), capsys.readouterr().err) == ([local], _rounds("a"), "")


def test_the_data_of_a_cluster_on_this_machine_is_not_replaced_by_a_hosts(begin, project):
    engine, _ = _engine(project, begin, sys.executable, "-c", TALKER)
    assert engine.measure_remote_output(project) is None, "a node that has lost its disk confirms nothing"
    local = [_put(project.nodes[0].data_dir / name, b"here") for name in ("state", "journal/00000001.log")]
    _put(project.directory / "state/data/journal/00000001.log", b"there")
    _put(project.directory / "state/shared/output.txt", _rounds("a"))
    assert engine.measure_remote_output(project) == len(_rounds("a"))
    assert "another cluster in this directory" in engine.fetch_files(project)[0]
    assert [path.read_bytes() for path in local] == [b"here"] * 2


def test_an_outdated_listing_does_not_cut_a_local_copy(begin, tmp_path):
    rounds = _rounds(*["x" * 1000] * (CHUNK_SIZE // 1000))
    _put(tmp_path / "state/shared/output.txt", rounds * 2)
    local = _put(tmp_path / "copy/output.txt", rounds * 2)
    with connect_supervisor("127.0.0.1", begin(sys.executable, "-c", TALKER), "toy", None) as link:
        assert mirror.fetch_file(link, mirror.RemoteFile(mirror.REMOTE_OUTPUT, 1, 0), local) is None
    assert local.read_bytes() == rounds * 2


@pytest.mark.parametrize("can_copy", [True, False])
def test_invariant_115_a_host_is_erased_only_after_its_files_were_copied(begin, project, can_copy):
    engine, _ = _engine(project, begin, sys.executable, "-c", TALKER)
    files = {"output.txt": _rounds("a"), "output-kept-7-0123.txt": b"lost"}
    on_host = [_put(project.directory / "state/shared" / name, data) for name, data in files.items()]
    directory = project.outputs[0].parent
    if not can_copy:
        _put(directory, b"not a directory")
    notes = engine.discard_remote_data(project, ["cluster_sync_1"])
    assert [path.exists() for path in on_host] == [not can_copy] * 2
    if can_copy:
        assert (notes, {path.name: path.read_bytes() for path in directory.iterdir()}) == ([], files)
    else:
        assert "stays on its host" in notes[0]


@pytest.mark.parametrize("has_journal", [False, True])
def test_a_first_start_that_is_undone_before_there_is_a_journal_loses_none(begin, project, monkeypatch, has_journal):
    monkeypatch.setattr("votesync_cli.cluster.engines.swarm.first_start._JOURNAL_TIMEOUT", 0.0)
    engine, manager = _engine(project, begin, sys.executable, "-c", TALKER)
    engine.first_starts.start_in_background(project, "cluster_sync_1", "a")
    engine.first_starts.close()
    assert manager.marked == {"cluster_sync_1"}
    if has_journal:
        (project.directory / "state" / "data").mkdir()
        (project.directory / "state" / "data" / "state").touch()
    engine.remove(project, "cluster_sync_1")
    assert manager.marked == ({"cluster_sync_1"} if has_journal else set())


def test_a_first_start_ends_only_when_the_node_has_its_journal(begin, project, monkeypatch):
    monkeypatch.setattr("votesync_cli.cluster.engines.swarm.first_start._JOURNAL_TIMEOUT", LIMIT)
    state = project.directory / "state" / "data" / "state"
    slow_node = f"sleep 0.3; mkdir -p {state.parent}; touch {state}; exec sleep 600"
    engine, _ = _engine(project, begin, "sh", "-c", slow_node)
    engine.first_starts.start_in_background(project, "cluster_sync_1", "a")
    engine.first_starts.close()
    assert state.exists()


def test_a_new_node_is_not_mistaken_for_the_one_before_whose_container_is_still_ending(begin, project, monkeypatch):
    monkeypatch.setattr("votesync_cli.cluster.engines.swarm.first_start._START_TIMEOUT", 0.3)
    engine, manager = _engine(project, begin, sys.executable, "-c", TALKER)
    engine.first_starts.start_in_background(project, "cluster_sync_1", "another run")
    engine.first_starts.close()
    assert manager.marked == set()
    with engine.supervisors.connect(project, "cluster_sync_1") as link:
        assert link.ask("look").header["state"] == "created"


def test_who_follows_the_file_gets_only_what_is_new(begin, project):
    engine, _ = _engine(project, begin)
    assert engine.read_remote_output(project, 0, 0.0) == b""
    output = project.directory / "state" / "shared" / "output.txt"
    output.parent.mkdir()
    output.write_bytes(b"first round\n")
    assert engine.read_remote_output(project, 0, 0.0) == b"first round\n"
    with output.open("ab") as stream:
        stream.write(b"second round\n")
    assert engine.read_remote_output(project, 12, 0.0) == b"second round\n"
    assert engine.read_remote_output(project, 25, 0.0) == b""


def test_a_log_that_lost_its_end_with_the_power_is_copied_again(begin, tmp_path):
    port = begin(RUN="a")
    log, copy = tmp_path / "state" / "log-a", log_copy_path(tmp_path / "logs", "toy")
    with connect_supervisor("127.0.0.1", port, "toy", None) as link:
        for text in (b"one\ntwo\nthree\n", b"one\ntwo\n", b"one\ntwo\nstarted again\nfour\n"):
            log.write_bytes(text)
            sync_log(link, tmp_path / "logs", "toy")
            assert copy.read_bytes() == text
        log.write_bytes(b"one\nanother life, which is longer than what was here before\n")
        sync_log(link, tmp_path / "logs", "toy")
        assert copy.read_bytes() == log.read_bytes()


@pytest.mark.parametrize("state", ["dead", "running"])
def test_a_marked_node_has_lost_its_journal_unless_it_has_just_been_started(begin, project, state):
    engine, manager = _engine(project, begin, sys.executable, "-c", TALKER)

    def marks(project):
        if state == "running":  # between the look at its supervisor and that at the marks
            engine.supervisors.ask(project, "cluster_sync_1", "start")
        return {"cluster_sync_1"}

    manager.list_markers = marks
    assert [service.state for service in engine.observe(project)] == [state]
