"""The results of the commands about services, clients and this machine: text, JSON and exit codes."""

import json

import pytest

from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.engines.base import NodeStatus, ServiceState
from votesync_cli.commands import doctor, ps, status, wait
from votesync_cli.commands.doctor import Check
from votesync_cli.operations.sending.lines import describe_replies
from votesync_cli.output.progress import redirect_progress, track_progress
from votesync_cli.result import CommandResult, Said, Table
from votesync_cli.views.page import render_page_text
from votesync_cli.views.start_summary import describe_plan


def test_ps_shows_how_a_service_ended():
    row = ServiceState("client_1", "client", 0, "exited", exit_code=137, container="0123456789abcdef0123")
    shown = ps.service_table("p", "docker", [row])
    assert "exited (137)" in render_page_text(shown.page)
    assert "0123456789ab" in render_page_text(shown.page)
    assert "0123456789abc" not in render_page_text(shown.page), "people compare the first twelve digits"
    assert shown.rows[0]["container"] == "0123456789abcdef0123"
    assert ps.service_table("p", "docker", ()).page == ("Project p has no services on the docker engine.",)


def test_ps_as_json_has_all_fields():
    row = ServiceState("cluster_sync_1", "node", 0, "running", "healthy", pid=4711, client_address="127.0.0.1:5000")
    (fields,) = ps.service_table("p", "local", [row]).rows
    assert {"service", "role", "id", "state", "health", "pid", "container", "client_address"} <= set(fields)
    assert (fields["role"], fields["id"], fields["client_address"], fields["pid"]) == ("node", 0, "127.0.0.1:5000", 4711)


def node(number: int, *, healthy: bool = True) -> NodeStatus:
    fields = {
        "role": "follower",
        "term": 3,
        "leader": 0,
        "decided": 7,
        "last": 9,
        "written": 512,
        "queue": 1,
        "healthy": healthy,
    }
    return NodeStatus(f"cluster_sync_{number + 1}", number, "running", fields)


def test_status_fails_without_a_healthy_majority():
    lost = NodeStatus("cluster_sync_9", 8, "exited", None, "not running")
    assert status.status_table("p", (node(0), node(1), lost)).exit_code == 0
    assert status.status_table("p", (node(0), node(1, healthy=False), lost)).exit_code == 1
    assert status.status_table("p", (node(0), lost)).exit_code == 1, "a half is no majority"


@pytest.mark.parametrize(("state", "command"), [("exited", "up"), ("absent", "up"), ("running", "restart all")])
def test_status_suggests_no_recovery_for_nodes_that_are_stopped_or_silent(state, command):
    nodes = [NodeStatus(f"cluster_sync_{number + 1}", number, state, None, "no answer") for number in range(3)]
    assert f"`votesync {command}`" in status.status_table("p", nodes).page[-1]


def test_status_shows_why_a_node_does_not_respond():
    dead = NodeStatus("cluster_sync_2", 1, "exited", None, "not running")
    silent = NodeStatus("cluster_sync_3", 2, "running", None, "it did not answer within 2 s")
    shown = status.status_table("p", (node(0), dead, silent))
    table, _, *notes = shown.page
    assert isinstance(table, Table)
    assert [row[1] for row in table.rows] == ["follower", "exited", "unreachable"]
    assert "WRITTEN counts bytes" in notes[0]
    assert notes[1:3] == ["node 1: not running.", "node 2: it did not answer within 2 s."]
    assert notes[3:] == ["Start what has stopped with `votesync start 1`."]
    assert [row["reachable"] for row in shown.rows] == [True, False, False]
    assert shown.rows[0]["decided"] == 7
    assert table.rows[0][table.columns.index("lag")] == "-", "no leader answers"


def ended(*codes):
    return [
        ServiceState(f"client_{number + 1}", "client", number, "exited", exit_code=code) for number, code in enumerate(codes)
    ]


def test_wait_names_the_client_that_failed():
    result = wait.client_summary(ended(0, 1, None), {"client_2": "no node answers"})
    assert result.exit_code == 1
    assert "client_2 failed with exit code 1: no node answers" in result.page
    assert [row["ok"] for row in result.rows] == [True, False, False]
    assert wait.client_summary(ended(0), {}).exit_code == 0


def test_wait_shows_the_progress_of_a_stopped_client():
    line = json.dumps({"event": "done", "session": "0", "acked": 39, "unknown": 1, "of": 230, "complete": False})
    assert wait.client_summary(ended(143, 137), {"client_1": line}).page == (
        "0 of 2 clients finished.",
        "client_1 was stopped: 39 of 230 messages acknowledged, 1 unknown.",
        "client_2 was killed: no output",
    )


def test_send_fails_if_a_line_is_not_acknowledged():
    good = {"ok": True, "session": "s", "seq": 1, "round": 3, "offset": 77}
    old = {"ok": True, "session": "s", "seq": 2, "round": None, "offset": None}
    bad = {"ok": False, "session": "s", "error": "no majority"}
    assert describe_replies([good, old]) == CommandResult(["s #1: round 3, byte 77", "s #2: written"], [good, old])
    failed = describe_replies([good, bad])
    assert failed.exit_code == 1
    assert failed.page == ["s #1: round 3, byte 77"]
    assert failed.errors == ("s: not acknowledged: no majority",)


def test_doctor_fails_only_for_missing_requirements():
    absent = Check("docker", False, "no daemon", "start it", needed=False)
    assert doctor.summarize_checks([Check("python", True, "3.11"), absent]).exit_code == 0
    assert absent.cells()[1] == "absent"
    assert doctor.summarize_checks([Check("disk", False, "full", "make room")]).exit_code == 4
    assert doctor.summarize_checks([Check("disk", True, "empty", "make room")]).page[1:] == (), "nothing to fix"


def test_a_dry_run_shows_each_step_and_its_reason():
    steps = [
        Operation("create", "cluster_sync_1", "node", "not created yet"),
        Operation("nothing", "client_1", "client", "it runs"),
    ]
    shown = describe_plan("p", "local", steps)
    assert shown.rows[0] == {"kind": "create", "service": "cluster_sync_1", "reason": "not created yet"}
    assert shown.page[-1] == "1 change to project p on the local engine."


def test_a_message_has_its_facts_as_json():
    result = Said("kill", "It was killed.", {"service": "cluster_sync_1"})
    assert (result.page, list(result.to_json())) == (("It was killed.",), [{"verb": "kill", "service": "cluster_sync_1"}])


def test_progress_is_reported_only_for_work_that_takes_a_while():
    lines, clock = [], iter([0.0, 0.0, 1.0, 4.0, 4.0, 5.0]).__next__
    with redirect_progress(lines.append):
        assert list(track_progress("abcd", "Reading", clock)) == list("abcd")
    assert lines == ["Reading: 50%"]


def test_the_fix_of_a_check_is_below_the_table():
    table, fix = doctor.summarize_checks([Check("disk", False, "full", "make room")]).page
    assert table.rows == (("disk", "MISSING", "full"),)
    assert fix == "disk: make room"
