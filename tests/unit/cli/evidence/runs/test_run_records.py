"""What a run stores of its services and their starts, and which earlier runs wrote its file."""

from dataclasses import asdict, replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.support.sketches import FILE, client_state, make_files, node_state, sketch_project
from votesync_cli.cluster.engines.idle_clients import advise_on_sending
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.evidence.reading.earlier_runs import find_project_history, have_same_bytes, read_vote_logs
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.recorded_services import add_services, list_recorded_services, read_recorded_output
from votesync_cli.evidence.runs.starts import Start

NOON = datetime(2026, 11, 24, 12, tzinfo=UTC)
RUN = store.Run(Path("run"), "lab", "local", 1, 0, NOON, NOON, NOON, final=True)


@pytest.mark.parametrize(
    ("kind", "count"),
    [
        pytest.param(BUILT_IN, 4, id="built-in nodes"),
        pytest.param(EDITED, 5, id="the user's nodes"),
    ],
)
def test_a_running_client_is_stored_only_beside_nodes_of_the_user_s(kind, count):
    """The user's clients may keep no history, and then only a client that still runs shows that the run hangs.

    The first `count` services are stored. Only the last one is a client that runs and has never restarted.
    """
    services = [node_state(0), node_state(1, "exited", exit_code=3), client_state(0, "exited", exit_code=0)]
    services += [client_state(1, restarts=1), client_state(2)]
    run = add_services(replace(RUN, node_kind=kind.name), services)
    assert list_recorded_services(run) == services[:count]
    assert run.exit_codes == {1: 3}


@pytest.mark.parametrize(
    ("containers", "has_other_nodes"),
    [
        pytest.param(["first", "second", "added"], False, id="a node was added"),
        pytest.param(["first", None], False, id="a node has no container"),
        pytest.param(["first", "new"], True, id="a node has a new container"),
    ],
)
def test_a_run_notices_by_the_container_that_compose_has_replaced_a_node(containers, has_other_nodes):
    """A new container has a new log, so the logs may then cover only the end of the run."""
    run = replace(RUN, containers={"cluster_sync_1": "first", "cluster_sync_2": "second"}, has_other_nodes=False)
    nodes = [node_state(node, container=container) for node, container in enumerate(containers)]
    assert add_services(run, nodes).has_other_nodes is has_other_nodes


def test_a_run_remembers_a_replaced_node_that_an_earlier_recording_has_noticed():
    run = replace(RUN, containers={"cluster_sync_1": "first", "cluster_sync_2": "second"}, has_other_nodes=True)
    assert add_services(run, [node_state(0, container="first"), node_state(1, container="second")]).has_other_nodes is True


@pytest.mark.parametrize(
    ("kind", "service", "lines"),
    [
        pytest.param(BUILT_IN, node_state(0), [], id="a working built-in node"),
        pytest.param(BUILT_IN, node_state(0, "exited", exit_code=1), ["oops"], id="a failed built-in node"),
        pytest.param(EDITED, node_state(0), ["oops"], id="a node of the user's"),
    ],
)
def test_the_printed_text_of_a_node_is_read_without_its_votes_if_it_has_failed_or_is_the_user_s(tmp_path, kind, service, lines):
    make_files(tmp_path, 'votes/cluster_sync_1.log={"ts":1.0,"mono":1,"node":0,"event":"stop"}\noops\n')
    assert read_recorded_output(replace(RUN, path=tmp_path), kind, service) == lines


def test_a_start_is_read_as_it_was_stored():
    start = Start(5, "hash", ("a", "b"), ("b",), keeps_nodes=False, starts_clients=True, keeps_clients=False, old_file="old")
    assert Start.from_json(asdict(start)) == start
    assert Start.from_json({"size": -1}) == Start(0, "")


@pytest.mark.parametrize(
    ("before", "after", "is_in"),
    [
        pytest.param("ab", "abc", True, id="the file has grown"),
        pytest.param("ab", "xb", False, id="the file was rewritten"),
        pytest.param("ab", "a", False, id="the file was cut"),
        pytest.param("a" * 5000, "a" * 6000, True, id="a long file has grown"),
    ],
)
def test_a_start_is_in_a_file_that_has_only_grown(tmp_path, before, after, is_in):
    make_files(tmp_path, f"before={before}", f"after={after}")
    assert Start.at(tmp_path / "before", len(before)).is_in(tmp_path / "after") is is_in


@pytest.mark.parametrize(
    ("kind", "clients", "advice"),
    [
        pytest.param(HAND_WRITTEN, 1, "start clients", id="the user's clients are services"),
        pytest.param(HAND_WRITTEN, 0, "your clients", id="the user's clients run elsewhere"),
        pytest.param(BUILT_IN, 0, "send hello", id="built-in nodes without clients"),
    ],
)
def test_the_advice_on_sending_fits_the_project(kind, clients, advice):
    assert advice in advise_on_sending(sketch_project(Path("lab"), 2, kind, clients=clients))


def record_run(project, content, log="vote\n", **fields):
    path = store.create_run_directory(project.paths.runs, NOON)
    make_files(path, f"output.txt={content}", f"votes/cluster_sync_1.log={log}")
    return store.add_run(replace(RUN, path=path, **{"size": len(content)} | fields))


CONTINUES_FIRST = {"continues": "2026-11-24T12-00-00Z", "begins_at": 1}


def find_history(directory, runs, kind=BUILT_IN, *, cluster_exists):
    """Record runs, each as its copy of the file and its fields. Return the copies of those that count for the file `abc`."""
    project = sketch_project(directory, 1, kind)
    make_files(directory, f"{FILE}=abc")
    contents = {record_run(project, content, **fields).name: content for content, fields in runs}
    return [contents[run.name] for run in find_project_history(project, project.output, cluster_exists=cluster_exists)]


@pytest.mark.parametrize(
    ("runs", "history"),
    [
        pytest.param([("a", {}), ("ab", {})], ["a", "ab"], id="two runs wrote the file in turn"),
        pytest.param([("a", {}), ("ax", {}), ("ab", {})], ["a", "ab"], id="a restore has undone the second run"),
        pytest.param([("x", {}), ("xb", {})], ["xb"], id="the part of the first run was edited"),
        pytest.param([("x", {}), ("xb", CONTINUES_FIRST)], ["x", "xb"], id="up has recorded that the edited run is continued"),
        pytest.param([("", {}), ("a", {})], ["a"], id="a run wrote nothing"),
        pytest.param([("a", {}), ("ab", {"began_empty": True})], ["ab"], id="the same lines were written after starting over"),
        pytest.param([("a", {"generation": 1})], [], id="a recovery separates the run from the cluster"),
        pytest.param([("a", {"gathering": True})], [], id="the recording was interrupted"),
        pytest.param([("xyz", {})], [], id="the run wrote another file"),
        pytest.param([("a", {}), ("ab", {"ended": None})], ["a"], id="the cluster still has the logs of the open run"),
    ],
)
def test_the_recorded_votes_of_a_run_count_if_the_file_has_the_bytes_that_it_added(tmp_path, runs, history):
    """Votes for other bytes would make a correct file fail, so a run counts only for a part of `abc` that it wrote.

    It also counts if `up` has recorded that such a run continues it, so that an edit does not hide the evidence against it.
    """
    assert find_history(tmp_path, runs, cluster_exists=True) == history


@pytest.mark.parametrize(
    ("kind", "recorded", "history"),
    [
        pytest.param(BUILT_IN, "xyz", ["xyz"], id="built-in nodes, whose file was damaged"),
        pytest.param(EDITED, "xyz", [], id="the user's nodes, whose file may be a new one"),
        pytest.param(EDITED, "abcd", ["abcd"], id="the user's nodes, whose file was cut"),
    ],
)
def test_after_down_the_last_run_counts_unless_the_file_may_be_a_new_one(tmp_path, kind, recorded, history):
    """The user's nodes have no journals, so a file with other content may be damaged, or may be a new file of theirs."""
    assert find_history(tmp_path, [(recorded, {})], kind, cluster_exists=False) == history


def test_a_log_that_several_runs_have_recorded_is_read_once(tmp_path):
    runs = [record_run(sketch_project(tmp_path), "", log) for log in ("a\nb\n", "a\nb\nc\n", "a\nx\ny\nz\n")]
    assert b"".join(map(bytes.strip, read_vote_logs(runs))) == b"abcaxyz"


@pytest.mark.parametrize(
    ("second", "end", "is_same"),
    [
        pytest.param("..bc", 3, True, id="the part is unchanged"),
        pytest.param("..bx", 3, False, id="the part was edited"),
        pytest.param("..bcd", 5, False, id="the part ends after the file"),
    ],
)
def test_a_part_of_a_file_is_found_after_a_byte_was_inserted_before_it(tmp_path, second, end, is_same):
    make_files(tmp_path, "first=abcd", f"second={second}")
    assert have_same_bytes(tmp_path / "first", tmp_path / "second", start=1, end=end, shift=1) is is_same


def test_long_files_that_differ_only_at_their_end_are_not_the_same(tmp_path):
    make_files(tmp_path, f"first={'a' * 99_999}b", f"second={'a' * 99_999}c")
    assert not have_same_bytes(tmp_path / "first", tmp_path / "second", 0, 100_000)
