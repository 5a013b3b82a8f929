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


@pytest.mark.parametrize(("kind", "count"), [(BUILT_IN, 4), (EDITED, 5)])
def test_a_running_client_is_stored_only_beside_nodes_of_the_user_s(kind, count):
    services = [node_state(0), node_state(1, "exited", exit_code=3), client_state(0, "exited", exit_code=0)]
    services += [client_state(1, restarts=1), client_state(2)]
    run = add_services(replace(RUN, node_kind=kind.name), services)
    assert (list_recorded_services(run), run.exit_codes) == (services[:count], {1: 3})


@pytest.mark.parametrize(
    ("containers", "before", "after"),
    [(["a", "b", "c"], False, False), (["a", None], False, False), (["a", "x"], False, True), (["a", "b"], True, True)],
)
def test_a_run_remembers_that_compose_has_replaced_a_node(containers, before, after):
    run = replace(RUN, containers={"cluster_sync_1": "a", "cluster_sync_2": "b"}, has_other_nodes=before)
    assert (
        add_services(run, [node_state(node, container=each) for node, each in enumerate(containers)]).has_other_nodes is after
    )


def test_the_nodes_of_an_old_run_are_known_by_their_logs_and_exit_codes(tmp_path):
    make_files(tmp_path, "votes/cluster_sync_1.log", "votes/other.log")
    services = list_recorded_services(replace(RUN, path=tmp_path, exit_codes={1: 3}))
    assert services == [node_state(0), node_state(1, "exited", exit_code=3)]


@pytest.mark.parametrize(
    ("kind", "service", "lines"),
    [
        (BUILT_IN, node_state(0), []),
        (BUILT_IN, node_state(0, "exited", exit_code=1), ["oops"]),
        (EDITED, node_state(0), ["oops"]),
        (EDITED, client_state(0), []),
    ],
)
def test_the_recorded_output_has_no_votes(tmp_path, kind, service, lines):
    make_files(tmp_path, 'votes/cluster_sync_1.log={"ts":1.0,"mono":1,"node":0,"event":"stop"}\noops\n')
    assert read_recorded_output(replace(RUN, path=tmp_path), kind, service) == lines


def test_a_start_is_read_as_it_was_stored():
    start = Start(5, "hash", ("a", "b"), ("b",), keeps_nodes=False, starts_clients=True, keeps_clients=False, old_file="old")
    assert Start.from_json(asdict(start)) == start
    assert Start.from_json({"size": -1}) == Start(0, "")


@pytest.mark.parametrize(
    ("before", "after", "is_in"),
    [("ab", "abc", True), ("ab", "xb", False), ("ab", "a", False), pytest.param("a" * 5000, "a" * 6000, True, id="long")],
)
def test_a_start_is_in_a_file_that_has_only_grown(tmp_path, before, after, is_in):
    make_files(tmp_path, f"before={before}", f"after={after}")
    start = Start.at(tmp_path / "before", len(before))
    assert (start.is_in(tmp_path / "after"), start.is_in(tmp_path / "missing")) == (is_in, False)
    assert Start(0, "").is_in(tmp_path / "after")


@pytest.mark.parametrize(
    ("kind", "clients", "advice"),
    [(HAND_WRITTEN, 1, "start clients"), (HAND_WRITTEN, 0, "your clients"), (BUILT_IN, 0, "send hello")],
)
def test_the_advice_on_sending_fits_the_project(kind, clients, advice):
    assert advice in advise_on_sending(sketch_project(Path("lab"), 2, kind, clients=clients))


def record_run(project, content, log="vote\n", **fields):
    path = store.create_run_directory(project.paths.runs, NOON)
    make_files(path, f"output.txt={content}", f"votes/cluster_sync_1.log={log}")
    return store.add_run(replace(RUN, path=path, **{"size": len(content)} | fields))


CONTINUES_FIRST = {"continues": "2026-11-24T12-00-00Z", "begins_at": 1}
CONTINUES_SECOND = {"continues": "2026-11-24T12-00-00Z-2", "begins_at": 1}


@pytest.mark.parametrize(
    ("runs", "kind", "cluster_exists", "history"),
    [
        ([("a", {}), ("ab", {})], BUILT_IN, True, [0, 1]),
        ([("a", {}), ("ax", {}), ("ab", {})], BUILT_IN, True, [0, 2]),
        ([("x", {}), ("xb", {})], BUILT_IN, True, [1]),
        ([("xb", {"begins_at": 1})], BUILT_IN, True, [0]),
        ([("ab", {}), ("a", {})], BUILT_IN, True, [1]),
        ([("ab", {}), ("ab", {})], BUILT_IN, True, [0, 1]),
        ([("", {}), ("a", {})], BUILT_IN, True, [1]),
        ([("a", {}), ("ab", {"began_empty": True})], BUILT_IN, True, [1]),
        ([("a", {}), ("ab", CONTINUES_FIRST)], BUILT_IN, True, [0, 1]),
        ([("x", {}), ("xb", CONTINUES_FIRST)], BUILT_IN, True, [0, 1]),
        ([("a", {"generation": 1}), ("a", {"gathering": True}), ("a", {"cut_logs": ("cluster_sync_1",)})], BUILT_IN, True, []),
        ([("xyz", {})], BUILT_IN, True, []),
        ([("a", {}), ("xyz", {})], BUILT_IN, False, [0, 1]),
        ([("xyz", {})], EDITED, False, []),
        ([("abcd", {})], EDITED, False, [0]),
        ([], EDITED, False, []),
        ([("a", {}), ("ab", {"ended": None})], BUILT_IN, True, [0]),
        ([("a", {}), ("ab", {"ended": None, "began_empty": True})], BUILT_IN, False, [1]),
        ([("x", {"ended": None})], BUILT_IN, False, []),
        ([("ab", {}), ("a", {}), ("abc", CONTINUES_SECOND | {"ended": None})], BUILT_IN, True, [1]),
        ([("xb", {})], BUILT_IN, True, []),
        ([("", {}), ("xb", {})], BUILT_IN, True, []),
        ([("x", {}), ("", {"size": None}), ("xb", {})], BUILT_IN, True, [2]),
        ([("a", {"size": None, "ended": None})], BUILT_IN, False, []),
        ([("a", {"size": None}), ("ab", CONTINUES_FIRST)], BUILT_IN, True, [1]),
    ],
)
def test_the_runs_whose_votes_count_for_the_file_abc(tmp_path, runs, kind, cluster_exists, history):
    project = sketch_project(tmp_path, 1, kind)
    make_files(tmp_path, f"{FILE}=abc")
    names = [record_run(project, content, **fields).name for content, fields in runs]
    found = find_project_history(project, project.output, cluster_exists=cluster_exists)
    assert [names.index(run.name) for run in found] == history


def test_a_log_that_several_runs_have_recorded_is_read_once(tmp_path):
    runs = [record_run(sketch_project(tmp_path), "", log) for log in ("a\nb\n", "a\nb\nc\n", "a\nx\ny\nz\n")]
    assert b"".join(map(bytes.strip, read_vote_logs(runs))) == b"abcaxyz"


@pytest.mark.parametrize(
    ("second", "end", "is_same"), [("..bc", 3, True), ("..bc.", 3, True), ("..bx", 3, False), ("..bcd", 5, False)]
)
def test_a_part_of_a_file_is_found_after_a_shift(tmp_path, second, end, is_same):
    make_files(tmp_path, "first=abcd", f"second={second}")
    assert have_same_bytes(tmp_path / "first", tmp_path / "second", 1, end, 1) is is_same
    assert not have_same_bytes(tmp_path / "first", tmp_path / "missing", 1, end)


def test_long_files_that_differ_only_at_their_end_are_not_the_same(tmp_path):
    make_files(tmp_path, f"first={'a' * 99_999}b", f"second={'a' * 99_999}c")
    assert not have_same_bytes(tmp_path / "first", tmp_path / "second", 0, 100_000)
