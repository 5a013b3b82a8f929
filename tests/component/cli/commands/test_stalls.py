"""What `tail`, `wait` and `verify` say if the user's nodes write nothing, and that their advice fits the state."""

import itertools
import os
import time

import pytest

from tests.support.memory_engine import MemoryContainers
from tests.support.printing_nodes import NODE, ROUNDS, start_project
from tests.support.verify_builders import file_of
from votesync_cli.cluster.deploy.exits import save_output
from votesync_cli.cluster.engines.base import ContainerFacts
from votesync_cli.cluster.engines.docker.container_facts import list_scripts
from votesync_cli.cluster.engines.open_ports import NetworkCounters, OpenPorts, OpenSocket
from votesync_cli.evidence.reading import networks
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.watching import RunWatch
from votesync_cli.evidence.runs import recorder
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import conclude_run
from votesync_cli.operations.verification import check_run
from votesync_cli.views.page import render_page_text

COMPOSE = "services:\n" + NODE.format(0) + NODE.format(1) + "  client0: {image: a, x-votesync: {role: client}}\n"
EACH_COMMAND = pytest.mark.parametrize("command", ["verify", "tail --no-follow", "wait --timeout 0.01"])


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setattr(networks, "SAMPLE_SECONDS", 0)
    return start_project(tmp_path, monkeypatch, COMPOSE)


@pytest.mark.parametrize(("sections", "note"), [(0, "The file shows that writes overlapped"), (2, "flushes the file, between")])
def test_no_note_contradicts_a_file_that_shows_two_writers(lab, sections, note):
    first, message, second, *rest = file_of([[(0, "0", 100, "1"), (1, "1", 101, "1")]]).splitlines(keepends=True)
    lab.project.output.write_bytes(b"".join([first, second, message, *rest]))
    start = time.time() - 100
    lab.printed = {f"node{n}": [f"ENTER {start + n:.6f}", f"LEAVE {start + n + 0.5:.6f}"] for n in range(sections)}
    said = lab.run("verify", code=1)
    assert "Containers 0 and 1 wrote at the same time" in said
    assert note in said
    assert "lines were not checked" not in said
    assert "No two nodes" not in said


def let_node1_fail(lab, scope="container"):
    failures = itertools.count(37)

    def read_open_ports(_, service):
        failed = next(failures) if service.name == "node1" else 3
        return OpenPorts(
            frozenset([OpenSocket("tcp", "::", 80)]), 0, False, scope, counters=NetworkCounters(failed + 1, failed, 2)
        )

    lab.read_open_ports = read_open_ports
    lab.printed["node1"] = ["voting"]


@EACH_COMMAND
def test_the_service_that_still_fails_comes_first_and_nothing_is_guessed(lab, command):
    let_node1_fail(lab)
    lab.change("client0", container_facts=ContainerFacts(is_python_buffered=True))
    said = lab.run(*command.split(), code=None)
    assert "node1 keeps failing to connect: 38 failed attempts so far." in said
    assert "LAST LINE node1 running 80 39 38 2 voting node0 running 80 4 3 2 - client0" in said
    assert [guess for guess in ("PYTHONUNBUFFERED", "deadlock", "mounted", "votesync tail") if guess in said] == []


@EACH_COMMAND
def test_a_failed_connection_after_which_nothing_was_written_is_not_dismissed(lab, command):
    ports = OpenPorts(frozenset([OpenSocket("tcp", "::", 80)]), 0, False, "container", counters=NetworkCounters(3, 1, 2))
    lab.read_open_ports = lambda *_: ports
    said = lab.run(*command.split(), code=None)
    assert "check that they try again" in said
    assert "are normal" not in said


@pytest.mark.parametrize("width", [60, 80])
def test_a_report_shows_a_last_line_once(lab, monkeypatch, width):
    monkeypatch.setenv("COLUMNS", str(width))
    let_node1_fail(lab)
    lab.project.output.touch()
    os.utime(lab.project.output, (100, 100))
    report = conclude_run(check_run(find_project_evidence(lab.project, lab)), Request())
    page = render_page_text(report.page, width)
    assert (page.count("ACCEPTED"), page.count("voting")) == (1, 1)


@pytest.mark.parametrize(("fields", "code"), [({"state": "paused"}, 3), ({"state": "exited", "exit_code": 1}, 1)])
def test_nobody_is_blamed_for_not_reaching_a_node_that_does_not_run(lab, fields, code):
    let_node1_fail(lab)
    lab.change("node0", **fields)
    said = lab.run("verify", code=code)
    assert ("node0 paused" if code == 3 else "node0 crashed") in said
    assert "failing" not in said


@pytest.mark.parametrize(("scope", "sidecars"), [("shared", []), ("container", ["proxy"])])
def test_the_counters_of_a_shared_network_are_left_out(lab, scope, sidecars):
    let_node1_fail(lab, scope)
    lab.containers = MemoryContainers(lab)
    lab.containers.list_sidecars = lambda *_: sidecars
    said = lab.run("verify", code=3)
    assert "SERVICE STATE LAST LINE" in said
    assert "failing" not in said


@EACH_COMMAND
@pytest.mark.parametrize("is_buffered", [True, False])
def test_only_python_with_a_buffer_is_told_to_turn_it_off(lab, command, is_buffered):
    for name in lab.services:
        lab.change(name, container="0123", container_facts=ContainerFacts(is_python_buffered=is_buffered))
    assert ("PYTHONUNBUFFERED" in lab.run(*command.split(), code=None)) == is_buffered


@EACH_COMMAND
@pytest.mark.parametrize("exists", [True, False])
def test_after_the_clients_have_finished_a_file_without_messages_is_explained(lab, command, exists):
    lab.change("client0", state="exited", exit_code=0)
    if exists:
        lab.project.output.touch()
    said = lab.run(*command.split(), code=3 if command == "verify" else 0)
    assert said.count("the directory that is mounted at /shared") == 1
    assert ("flush or close" in said) == exists


def test_nodes_may_write_a_moment_after_the_clients_have_finished(lab):
    lab.change("client0", state="exited", exit_code=0, ended_at=100)
    watch = RunWatch(lab, lab.project)
    assert [len(watch.take_news(lab.observe(lab.project), now)) for now in (101, 106, 120)] == [0, 1, 0]


@EACH_COMMAND
def test_the_log_of_a_rollback_is_named_until_the_next_run(lab, command):
    lab.printed["node1"] = ["NameError"]
    save_output(lab, lab.project, ["node1"], ())
    log = lab.project.paths.locate_rollback_log(lab.project.name)
    os.utime(log, (100, 100))
    services = lab.services
    lab.services = {}
    assert log.name in lab.run(*command.split(), code=None)
    lab.services = services
    assert log.name not in lab.run(*command.split(), code=None)
    recorder.finish_run(lab, lab.project)
    lab.services = {}
    assert log.name not in lab.run(*command.split(), code=None)


@pytest.mark.parametrize("sent", [0, 1])
def test_the_path_is_not_suspected_while_the_clients_wait(lab, sent):
    segments = itertools.count(step=sent)
    sockets = frozenset([OpenSocket("connection", "::", 80)])
    lab.read_open_ports = lambda *_: OpenPorts(
        sockets, 0, False, "container", counters=NetworkCounters(1, 0, 1, 0, next(segments))
    )
    said = lab.run("verify", code=3)
    assert ("mounted at /shared" in said) == bool(sent)


def test_a_client_with_a_history_need_not_print(lab):
    lab.write(ROUNDS[:2], answered=2)
    os.utime(lab.project.output, (100, 100))
    lab.change("client0", container_facts=ContainerFacts(is_python_buffered=True))
    said = lab.run("verify", code=3)
    assert "deadlock" in said
    assert "PYTHONUNBUFFERED" not in said


def test_the_failures_of_a_health_check_are_neither_blamed_nor_denied(lab):
    counters = (NetworkCounters(2 * checks, checks, checks) for checks in itertools.count(1))
    lab.read_open_ports = lambda *_: OpenPorts(frozenset(), 0, False, "container", counters=next(counters))
    for name in lab.services:
        lab.change(name, health="healthy")
    said = lab.run("verify", code=3)
    assert "Health checks count too." in said
    assert "failing" not in said


def test_a_timeout_while_nodes_may_still_write_is_no_failure(lab):
    lab.change("client0", state="exited", exit_code=0, ended_at=time.time())
    lab.run("wait", "--timeout", "0.01", code=0)


def test_a_missing_file_is_first_put_down_to_clients_that_up_does_not_start(lab):
    lab.project.file.write_text(COMPOSE.replace(", x-votesync: {role: client}", ""), "utf-8")
    del lab.services["client0"]
    said = lab.run("verify", code=3)
    assert "`votesync up` starts no client here, and does not start client0. To include" in said


@EACH_COMMAND
def test_a_node_that_was_started_after_the_clients_is_not_blamed_for_an_empty_file(lab, command):
    lab.change("client0", state="exited", exit_code=0, ended_at=time.time() - 500)
    lab.change("node1", started_at=time.time() - 100)
    lab.project.output.touch()
    said = lab.run(*command.split(), code=3 if command == "verify" else 0)
    assert said.count("To test the current code, run `votesync up --fresh`.") == 1
    assert "flush" not in said


@pytest.mark.parametrize("kind", ["connection", "tcp"])
def test_after_some_messages_a_deadlock_is_named_if_the_clients_hold_silent_connections(lab, kind):
    ports = OpenPorts(frozenset([OpenSocket(kind, "::", 80)]), 0, False, "container", counters=NetworkCounters(1, 0, 1))
    lab.read_open_ports = lambda *_: ports
    lab.project.output.write_bytes(file_of(ROUNDS))
    os.utime(lab.project.output, (time.time() - 100,) * 2)
    said = lab.run("verify", code=3)
    assert ("(a deadlock)" in said) == ("its node answers it" in said) == (kind == "connection")


@pytest.mark.parametrize(("age", "is_named"), [(10, True), (2000, False), (-7200, False)])
def test_verify_names_a_mounted_script_that_is_newer_than_its_node(lab, tmp_path, age, is_named):
    lab.project.file.write_text(COMPOSE.replace(":/shared", ":/shared, .:/app"), "utf-8")
    lab.project.output.write_bytes(file_of(ROUNDS))
    for name in ("server.py", "server.py.log"):
        (tmp_path / name).touch()
    os.utime(tmp_path / "server.py", (time.time() - age,) * 2)
    scripts = list_scripts({"WorkingDir": "/app", "Cmd": ["sh", "-c", "python3 ./server.py > server.py.log"]})
    lab.change("node1", container_facts=ContainerFacts(scripts=scripts))
    said = lab.run("verify", code=3)
    assert ("was changed after node1 had started" in said) == is_named
    assert said.count("`votesync ") == said.count("`votesync up --fresh`") == is_named
