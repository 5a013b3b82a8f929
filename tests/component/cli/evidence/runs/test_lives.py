"""The law of lives: a history gives one finding, whichever command reads the record, and whenever it does."""

import itertools
from dataclasses import replace

import pytest

from tests.support.life_table import CASES
from votesync_cli.cluster.deploy.fates import Fate
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.evidence.reading.evidence import NO_OVERRIDES, RunEvidence
from votesync_cli.evidence.reading.service_findings import check_services, list_down
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.lives import record_change, record_lives
from votesync_cli.evidence.runs.logs import ClusterLogs
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file
from votesync_cli.operations.saving import save_draft
from votesync_cli.verify.finding import Code

HAND_WRITTEN = """services:
  cluster_sync_1: {image: a, environment: {ID: 0, PEERS: "0=cluster_sync_1:6000"}, volumes: [./shared_data:/shared]}
  cluster_sync_2: {image: a, environment: {ID: 1, PEERS: "1=cluster_sync_2:6000"}, volumes: [./shared_data:/shared]}
  client_1: {image: a, x-votesync: {role: client}}
"""


class Containers:
    """Keeps the states of a project's containers as Docker does. Only one of them, the `target`, changes."""

    name = "docker"

    def __init__(self, project, target):
        self.project = project
        self.target = target
        self.clock = itertools.count(100.0)
        self.states = {
            each.name: ServiceState(each.name, each.role, each.id, "running", started_at=1.0) for each in project.services
        }

    def observe(self, _project):
        return list(self.states.values())

    def play(self, step):
        match step.split():
            case ["votesync", command]:
                ending = [self.target] if command in ("kill", "stop", "restart") else []
                with record_change(self, self.project, self.observe(None), ending):
                    self.play(f"docker {command}")
            case ["look"]:
                record_lives(self.project, self.observe(None))
            case ["exit", code]:
                self._end(int(code))
            case ["oom"]:
                self._end(137, oom_killed=True)
            case ["docker", "kill" | "stop" as command]:
                self._end(137 if command == "kill" else 143)
            case ["policy"] | ["docker", "start" | "restart"]:
                self._end(143)
                fields = {"exit_code": None, "ended_at": None, "restarts": int(step == "policy"), "oom_killed": False}
                self._set(
                    state="running", previous_end=self.states[self.target].ended_at, started_at=next(self.clock), **fields
                )
            case ["docker", "pause"]:
                self._set(state="paused")
            case ["docker", "rm"]:
                del self.states[self.target]

    def _end(self, code, **fields):
        if self.states[self.target].state == "running":
            self._set(state="exited", exit_code=code, ended_at=next(self.clock), previous_end=None, **fields)

    def _set(self, **fields):
        self.states[self.target] = replace(self.states[self.target], **fields)


def begin(directory, column, *, is_recorded=True):
    options = GlobalOptions(file=directory / "compose.yml")
    if column == "of_built_in_node":
        save_draft(draft_compose_file(options, {"nodes": 3}, force=False))
    else:
        options.file.write_text(HAND_WRITTEN, encoding="utf-8")
    containers = Containers(read_project(options), "client_1" if column == "of_users_client" else "cluster_sync_1")
    if is_recorded:
        recorder.ensure_open_run(containers.project, containers.name)
        record_lives(containers.project, containers.observe(None), started=containers.states)
    return containers


def read_lives(containers, failed=()):
    project = containers.project
    logs = ClusterLogs(containers, project)
    evidence = RunEvidence("", project.output, 0, project.output, None, NO_OVERRIDES, logs, project.node_kind)
    return replace(evidence, project=project, run=store.current_run(project), services=logs.services).read_lives(failed)


def list_reasons(containers):
    found = check_services(read_lives(containers), (), containers.project.node_kind, ())
    return {finding.code for finding, _ in found} - {Code.PASSED}


@pytest.mark.parametrize("column", ["of_users_node", "of_built_in_node", "of_users_client"])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.steps or "nothing")
def test_a_history_has_one_finding_which_no_later_look_changes(tmp_path, case, column):
    containers = begin(tmp_path, column)
    for step in case.steps.split(", "):
        containers.play(step)
    expected = {getattr(case, column)} - {None}
    assert list_reasons(containers) == expected
    containers.play("look")
    assert list_reasons(containers) == expected


@pytest.mark.parametrize(
    ("steps", "reasons"), [("", set()), ("exit 1", {"crash"}), ("exit 1, docker start", {"killed"}), ("docker rm", {"killed"})]
)
def test_the_first_lives_of_a_project_that_was_started_by_hand_are_as_good_as_ours(tmp_path, steps, reasons):
    containers = begin(tmp_path, "of_users_node", is_recorded=False)
    for step in steps.split(", "):
        containers.play(step)
    assert list_reasons(containers) == reasons


def test_an_intent_that_was_not_carried_out_excuses_no_later_crash(tmp_path):
    containers = begin(tmp_path, "of_users_node")
    with (
        pytest.raises(KeyboardInterrupt),
        record_change(containers, containers.project, containers.observe(None), containers.states),
    ):
        raise KeyboardInterrupt
    containers.play("exit 1")
    assert list_reasons(containers) == {"crash"}


@pytest.mark.parametrize(("column", "reasons"), [("of_users_node", set()), ("of_built_in_node", {"crash"})])
def test_an_error_in_answer_to_a_stop_is_a_crash_only_of_a_built_in_node(tmp_path, column, reasons):
    containers = begin(tmp_path, column)
    with record_change(containers, containers.project, containers.observe(None), [containers.target]):
        containers.play("exit 1")
    assert list_reasons(containers) == reasons


@pytest.mark.parametrize(("column", "fates"), [("of_users_node", [Fate.UNKNOWN]), ("of_built_in_node", [])])
def test_only_a_built_in_node_may_be_blamed_for_a_hang_after_an_unexplained_end(tmp_path, column, fates):
    containers = begin(tmp_path, column)
    containers.play("docker restart")
    assert [life.fate for life in list_down(read_lives(containers), containers.project.node_kind)] == fates


def test_a_look_in_the_pause_before_the_first_restart_changes_nothing(tmp_path):
    containers = begin(tmp_path, "of_users_node")
    waiting = replace(containers.states["cluster_sync_1"], state="restarting", exit_code=1, restarts=1)
    record_lives(containers.project, [waiting])
    containers.play("policy")
    assert list_reasons(containers) == {"restart"}


def test_a_run_of_an_earlier_release_keeps_its_stops_when_it_gets_a_record(tmp_path):
    containers = begin(tmp_path, "of_users_node")
    (store.current_run(containers.project).path / store.LIVES).unlink()
    containers.play("docker kill")
    assert list_reasons(containers) == set()
    containers.play("votesync start")
    assert list_reasons(containers) == set()
    containers.play("docker kill")
    assert list_reasons(containers) == {"killed"}


def test_a_kill_that_an_earlier_release_has_stored_is_not_blamed_on_something_else(tmp_path):
    containers = begin(tmp_path, "of_built_in_node")
    killed = replace(containers.states["cluster_sync_1"], state="exited", exit_code=137, started_at=0.5)
    assert [life.fate for life in read_lives(containers, [killed]) if not life.is_last] == [Fate.ENDED_BY_US]
