"""VOTESYNC_OUTPUT: who the nodes are, what is refused, what a fresh start touches, and the verdict on any format."""

import json
import os
from dataclasses import replace

import pytest
import yaml

from tests.support.cli import votesync
from tests.support.printing_nodes import open_nodes
from tests.support.verify_builders import file_of, good_rounds, write_histories
from votesync_cli.cluster.deploy.composed_steps import list_changes
from votesync_cli.cluster.deploy.plan import list_steps
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.docker.create import Isolation, needs_adaptation
from votesync_cli.cluster.engines.docker.labels import NUMBER, choose_replica, update_state
from votesync_cli.cluster.engines.open_ports import OpenPorts, find_missing_port
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.declared_file import IGNORED_NOTE
from votesync_cli.errors import UsageError
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.runs import recorder
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import conclude_run
from votesync_cli.operations.saving import create_service_files
from votesync_cli.operations.verification import check_run
from votesync_cli.verify.finding import Code, on_writers
from votesync_cli.verify.result.stored_facts import ChaosFacts, TurnCount

WRITER = {"image": "peer", "volumes": ["./data:/data"]}
NODES = {"a": WRITER, "b": WRITER}


def write_project(directory, services=NODES, name="data/visits.log"):
    (directory / "data").mkdir(exist_ok=True)
    (directory / "compose.yml").write_text(yaml.safe_dump({"services": services}), "utf-8")
    (directory / ".env").write_text(f"VOTESYNC_OUTPUT={name}\n", "utf-8")


def read(directory, *args, **options):
    write_project(directory, *args, **options)
    return load(find_sources(directory / "compose.yml", {}))


def list_user_files(directory):
    paths = [path for path in directory.rglob("*") if ".votesync" not in path.relative_to(directory).parts]
    return {path: (path.stat().st_ino, path.is_file() and path.read_bytes()) for path in paths}


@pytest.fixture
def lab(tmp_path, monkeypatch):
    write_project(tmp_path)
    return open_nodes(tmp_path, monkeypatch)


def verify(lab, *words, code=3):
    return json.loads(votesync(lab.project.directory, "verify", "--json", *words, code=code).stdout.splitlines()[-1])


@pytest.mark.parametrize(
    ("service", "role"),
    [
        ({"image": "x", "volumes": [".:/app"]}, "node"),
        ({"image": "x", "volumes": ["./data/visits.log:/log"]}, "node"),
        ({**WRITER, "deploy": {"replicas": 3}}, "node"),
        ({**WRITER, "environment": {"ID": "first", "PEERS": "a,b"}}, "node"),
        ({**WRITER, "x-votesync": {"role": "client"}}, "client"),
        ({"image": "peer", "environment": {"ID": "7", "PEERS": "a,b"}}, "client"),
        ({"image": "x", "volumes": ["./data:/data:ro"]}, None),
        ({"image": "x", "volumes": [".:/app", "./data:/app/data:ro"]}, None),
    ],
)
def test_the_services_that_can_write_the_file_are_the_nodes(tmp_path, service, role):
    project = read(tmp_path, NODES | {"c": service})
    assert {each.name: each.role for each in project.services} == {"a": "node", "b": "node"} | ({"c": role} if role else {})
    assert project.output == tmp_path / "data" / "visits.log"
    assert not project.warnings


@pytest.mark.parametrize(
    ("isolation", "is_adapted"),
    [
        pytest.param(Isolation(rootless=True, hides_addresses=True), False, id="Compose starts a coordinator too"),
        pytest.param(Isolation(remaps_users=True), True, id="Compose's nodes could not write the file"),
    ],
)
def test_votesync_creates_the_containers_only_if_the_nodes_need_that_to_write(tmp_path, isolation, is_adapted):
    assert needs_adaptation(read(tmp_path), isolation) is is_adapted


@pytest.mark.parametrize(
    ("states", "kind"),
    [
        (("running",) * 3, "nothing"),
        (("running",) * 2, "start"),
        ((), "start"),
        (("exited", "running", "running"), "start"),
        (("running", "paused", "running"), "unpause"),
    ],
)
def test_up_makes_all_replicas_run_and_reports_that(tmp_path, states, kind):
    project = read(tmp_path, {"a": WRITER | {"scale": 3}})
    before = ServiceState("a", "node", 0, "running", container="second", replica_states=states)
    steps = list_steps(project, [before], {})
    assert [step.kind for step in steps] == [kind]
    changes = list_changes(steps, [before], [replace(before, replica_states=("running",) * 3)])
    assert changes == [step for step in steps if kind != "nothing"]


def test_one_service_with_replicas_is_a_cluster_that_only_compose_starts(tmp_path):
    project = read(tmp_path, {"a": {**WRITER, "scale": 4}})
    assert project.describe_services() == "4 nodes"
    assert project.start_obstacle.is_left_to_compose


def test_a_run_counts_each_replica_as_a_node(tmp_path):
    project = read(tmp_path, NODES | {"a": WRITER | {"scale": 3}})
    recorder.ensure_open_run(project, "docker")
    assert json.loads(votesync(tmp_path, "runs", "--json").stdout)["nodes"] == 4


@pytest.mark.parametrize(("state", "status"), [("exited", "Exited (0) 1 second ago"), ("running", "Up 1 second")])
def test_a_replica_does_not_hide_one_that_has_failed(state, status):
    replicas = [{"State": state, "Status": status, "Labels": {NUMBER: "1"}}]
    replicas.append({"State": "exited", "Status": "Exited (3) 1 second ago", "Labels": {NUMBER: "2"}})
    assert choose_replica(replicas, prefers_failed=True) is replicas[1]


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        ("../visits.log", "leads out of the project"),
        ("data/out/visits.log", "leads out of the project"),
        ("data", "is a directory"),
        ("compose.yml", "votesync itself needs"),
        (".env", "votesync itself needs"),
        (".votesync/x", "votesync itself needs"),
        ("logs/visits.log", "no service can write logs/visits.log"),
    ],
)
def test_any_other_path_is_refused(tmp_path, name, problem):
    (tmp_path / "lab" / "data").mkdir(parents=True)
    (tmp_path / "lab" / "data" / "out").symlink_to(tmp_path)
    with pytest.raises(UsageError, match=problem):
        read(tmp_path / "lab", name=name)


def test_built_in_nodes_ignore_the_variable_and_say_so(tmp_path):
    votesync(tmp_path, "generate")
    project = load(find_sources(next(tmp_path.glob("compose.yml")), {"VOTESYNC_OUTPUT": "../x"}))
    assert project.output == tmp_path / "shared_data" / "output.txt"
    assert IGNORED_NOTE in project.notes


def test_only_a_node_that_a_client_needs_has_to_listen(tmp_path):
    project = read(tmp_path, NODES | {"c": {"image": "peer", "depends_on": ["b"]}})
    ports = OpenPorts(frozenset(), 5000, is_declared=False, scope="container")
    assert [find_missing_port(project, node, ports) is None for node in project.nodes] == [True, False]


def test_a_fresh_start_and_its_rollback_touch_only_the_content_of_the_file(tmp_path):
    node = {"image": "x", "volumes": [".:/shared"], "environment": {"ID": "0", "PEERS": "a", "DATA_DIR": "/shared/data"}}
    project = read(tmp_path, {"a": node, "b": node}, name="log")
    (tmp_path / "history").mkdir()
    for name in "log", "output.txt", "history/client_0.jsonl", "data/state":
        (tmp_path / name).write_bytes(b"old\n")
    before = list_user_files(tmp_path)
    create_service_files(project)
    moves = removal.plan_fresh_start(project)
    removal.start_fresh(project, moves)
    removal.remove_journals(project)
    removal.remove_markers(project)
    assert list_user_files(tmp_path) == before | {project.output: (before[project.output][0], b"")}
    assert [path.read_bytes() for path in project.state_dir.glob("old-*/log")] == [b"old\n"]
    assert removal.undo_fresh_start(project, moves)
    assert list_user_files(tmp_path) == before


def test_a_fresh_start_does_not_empty_another_name_of_the_file(tmp_path):
    project = read(tmp_path)
    project.output.write_bytes(b"old\n")
    os.link(project.output, tmp_path / "saved")
    removal.start_fresh(project, removal.plan_fresh_start(project))
    assert (project.output.read_bytes(), (tmp_path / "saved").read_bytes()) == (b"", b"old\n")


def test_a_missing_file_that_is_mounted_on_its_own_becomes_no_directory(tmp_path):
    project = read(tmp_path, {"a": {"image": "x", "volumes": ["./logs/a.txt:/a.txt"]}}, name="logs/a.txt")
    create_service_files(project)
    assert project.output.read_bytes() == b""


@pytest.mark.parametrize("text", [b"a\nb\nc\n", b"a\nb\nc", b"Container 3\nMensagem de 3\nContainer 3\n", b"a\r\n\0\n###\n"])
def test_a_format_of_the_users_is_no_mistake_also_after_down(lab, text):
    lab.project.output.write_bytes(text)
    lab.change_all(state="exited", exit_code=0, may_finish=True)
    assert "All nodes have finished." in lab.run("wait")
    content = "9 bytes of binary data" if b"\0" in text else "3 lines"
    said = lab.run("verify", "--no-color", code=3, is_terminal=True)
    assert f"{content} in a format of your own" in said
    assert said.endswith("Test whether one node writes at a time: votesync down votesync chaos --kinds slow")
    assert "table" not in lab.run("tail", "--no-follow", is_terminal=True)
    running = verify(lab)
    recorder.finish_run(lab, lab.project)
    lab.services.clear()
    (lab.project.directory / ".env").unlink()
    for row in running, verify(lab, "--run", "latest"):
        assert (row["reason"], row["failed"]) == ("no-evidence", [])
        assert [each["answer"] for each in row["answers"]] == ["yes", *["not tested"] * 4]


def test_a_recorded_run_does_not_count_lines_of_the_users_format_as_0_messages(lab):
    lab.project.output.write_bytes(b"a\nb\nc\n")
    recorder.ensure_open_run(lab.project, lab.name)
    recorder.finish_run(lab, lab.project)
    assert json.loads(votesync(lab.project.directory, "runs", "--json").stdout).get("messages") is None


def test_chaos_in_a_pipe_counts_the_lines_of_the_users_format(lab):
    lab.project.output.write_bytes(b"a\nb\nc\n")
    done = votesync(lab.project.directory, "chaos", "--kinds", "slow", "--for", "0.1s", "--drain", "0.1s", code=3)
    assert "The file has 3 lines." in done.stdout.splitlines()


@pytest.mark.parametrize(
    ("second_start", "last_start", "writers"),
    [(3, 0, "not tested"), (1, 0, "probably not"), (1, 9, "not tested")],
    ids=["a lock", "an overlap", "an overlap before the last start"],
)
def test_critical_sections_are_judged_without_counting_lines_of_the_users_format(lab, second_start, last_start, writers):
    lab.change_all(started_at=1797553540 + last_start)
    lab.project.output.write_bytes(b"2\n")
    for name, start in ("a", 0), ("b", second_start):
        lab.printed[name] = [f"ENTER 179755354{start}.5", f"LEAVE 179755354{start + 2}.5"]
    answers = {each["question"]: each["answer"] for each in verify(lab)["answers"]}
    assert (answers["every_message"], answers["one_writer"]) == ("not tested", writers)


@pytest.mark.parametrize(
    ("moments", "is_checked"),
    [
        pytest.param({"ENTER": (1, 3), "LEAVE": (2, 4)}, True, id="two replicas take turns"),
        pytest.param({"ENTER": (1, 2), "LEAVE": (2, 4)}, True, id="one enters at the time at which the other leaves"),
        pytest.param({"ENTER": (1, 2), "LEAVE": (3, 4)}, False, id="two replicas are inside at once"),
    ],
)
def test_an_overlap_within_one_service_is_no_mutual_exclusion(lab, moments, is_checked):
    lab.project.output.write_bytes(file_of([[(0, "0", 100, "1")], [(0, "0", 200, "2")], [(1, "1", 300, "1")]]))
    lab.printed["a"] = [f"{word} 179755354{second}.5" for word, seconds in moments.items() for second in seconds]
    lab.printed["b"] = ["ENTER 1797553545.5", "LEAVE 1797553546.5"]
    assert ("one-writer" not in verify(lab)["not_checked"]) is is_checked


def test_on_a_terminal_the_questions_that_need_the_assignments_format_share_a_line(lab):
    lab.project.output.write_bytes(b"line\n" * 12)
    shown = lab.run("verify", "--no-color", code=3, is_terminal=True)
    assert "Assignment's format? not tested 12 lines in a format of your own, so no messages are counted or sorted" in shown
    assert "Earliest time first?" not in shown
    assert len(verify(lab)["answers"]) == 5


def test_a_binary_file_has_bytes_instead_of_lines(lab):
    lab.project.output.write_bytes(b"SQLite format 3\0\n\n")
    assert verify(lab)["answers"][-1]["evidence"].startswith("18 bytes of binary data in a format of your own")


@pytest.mark.parametrize(
    ("content", "is_advised"),
    [
        pytest.param(b"peer 1, visit 0\n", True, id="a log"),
        pytest.param(b"42", True, id="a counter"),
        pytest.param(file_of(good_rounds(2)) + b"hello\n", False, id="the assignment's format with a mistake"),
    ],
)
def test_another_format_at_the_usual_path_fails_with_the_line_that_declares_it(tmp_path, monkeypatch, content, is_advised):
    node = {"image": "peer", "volumes": ["./shared_data:/app/out"]}
    write_project(tmp_path, {"a": node, "b": node}, name="")
    (tmp_path / "shared_data").mkdir()
    lab = open_nodes(tmp_path, monkeypatch)
    lab.project.output.write_bytes(content)
    line = "VOTESYNC_OUTPUT=shared_data/output.txt"
    assert (f"end of .env: {line}" in lab.run("verify", code=1)) == is_advised
    (tmp_path / ".env").write_text(f"{line}\n", "utf-8")
    assert line not in lab.run("verify", code=3 if is_advised else 1)


def test_too_few_lines_are_not_tested_if_the_nodes_may_rewrite_them(lab):
    lab.project.output.write_bytes(b"line\n" * 12)
    lab.change_all(state="exited", exit_code=0, may_finish=True)
    said = lab.run("verify", "--messages", "20", code=3)
    assert "Every message, once? not tested the nodes wrote 12 lines, and 20 were expected" in said


def test_the_report_shows_the_lines_as_text_and_counts_no_messages(lab):
    lab.project.output.write_bytes(b"one\n<b>\x1b[2J```\n")
    lab.run("report", "--html", "report.html", "--markdown", "report.md")
    page, markdown = ((lab.project.directory / name).read_text("utf-8") for name in ("report.html", "report.md"))
    assert r"   2</span>  &lt;b&gt;\x1b[2J```" in page
    assert " · 2 lines</p>" in page
    assert "````\n   1  one\n   2  <b>\\x1b[2J```\n````" in markdown
    assert "| messages |" not in markdown


def test_every_rule_applies_to_the_assignments_format(lab):
    lab.project.output.write_bytes(file_of([[(0, "0", 200, "1"), (1, "1", 100, "1")]]) + b"hello\n")
    assert verify(lab, code=1)["failed"] == ["framing", "order"]


@pytest.mark.parametrize("name", ["", "shared_data/output.txt"], ids=["without the variable", "with the variable"])
def test_the_histories_beside_the_usual_file_are_checked_and_set_aside(tmp_path, monkeypatch, name):
    node = {"image": "peer", "volumes": ["./shared_data:/app/out"]}
    write_project(tmp_path, {"a": node, "b": node}, name=name)
    lab = open_nodes(tmp_path, monkeypatch)
    rounds = good_rounds(3)
    history = tmp_path / "shared_data" / "history"
    history.mkdir(parents=True)
    write_histories(history, rounds)
    lab.project.output.write_bytes(file_of(rounds[:-1]))
    assert verify(lab, code=1)["failed"] == ["no-loss"]
    removal.start_fresh(lab.project, removal.plan_fresh_start(lab.project))
    assert list(history.glob("*")) == []


def test_the_local_engine_names_the_variable_as_the_reason_for_its_refusal(tmp_path):
    node = WRITER | {"command": ["sleep", "1"], "environment": {"ID": "0", "PEERS": "0=a:6000"}}
    write_project(tmp_path, {"a": node})
    refusal = votesync(tmp_path, "up", "--engine", "local", code=2).stderr
    assert "VOTESYNC_OUTPUT names a file that the nodes reach through their mounts" in refusal
    assert "PEERS" not in refusal


@pytest.mark.parametrize(("code", "chosen"), [(0, "2"), (3, "1")])
def test_a_replica_that_exits_after_it_was_listed_ends_the_service_only_if_it_has_failed(code, chosen):
    first, second = ({"State": "running", "Status": "Up", "Labels": {NUMBER: number}} for number in "12")
    first = update_state(first, {"Status": "exited", "ExitCode": code})
    assert choose_replica([first, second], prefers_failed=True)["Labels"][NUMBER] == chosen


def test_wait_fails_if_a_node_has(lab):
    lab.change_all(state="exited", exit_code=0, may_finish=True)
    lab.end(1, 3)
    assert "b failed with exit code 3" in lab.run("wait", code=1)


@pytest.mark.parametrize(
    ("ending", "writes", "expected", "code", "reason"),
    [
        pytest.param("finished", 12, None, 0, "passed", id="the nodes have exited"),
        pytest.param("stalled", 12, None, 3, "done-or-hangs", id="they stay up"),
        pytest.param("stalled", 12, 12, 0, "passed", id="they stay up, and the number of lines is known"),
        pytest.param("stalled", 12, 20, 1, "hang", id="they stop too early"),
        pytest.param("finished", 2, None, 3, "too-little-load", id="they write too little"),
    ],
)
def test_the_slow_test_passes_nodes_that_need_not_exit(lab, ending, writes, expected, code, reason):
    lab.project.output.write_bytes(b"line\n" * 12)
    writers = on_writers(Code.PASSED if writes > 5 else Code.TOO_LITTLE_LOAD, f"{writes} writes were tested")
    test = ChaosFacts(ending, "delay", writes, findings=(writers,), delays_writes=True, turns=TurnCount(writes))
    conclusion = conclude_run(check_run(find_project_evidence(lab.project, lab)), Request(expected), test=test).conclusion
    assert (conclusion.result.exit_code, conclusion.reason) == (code, reason)


def test_report_calls_a_missing_file_by_its_own_name(lab):
    assert "/data/visits.log" in votesync(lab.project.directory, "report").stdout


def test_the_step_after_a_failed_start_keeps_the_file(lab):
    lab.services.clear()
    lab.project.paths.root.mkdir(exist_ok=True)
    lab.project.paths.locate_rollback_log(lab.project.name).write_text("votesync: The build has failed.\n", "utf-8")
    assert verify(lab, code=1)["next_step"] == "To begin a new run:\n  votesync down\n  votesync up"
