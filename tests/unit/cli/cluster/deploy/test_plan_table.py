"""Which of the user's services a plan removes or recreates, and in which groups."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.sketches import client_state, node_state, sketch_project
from votesync_cli.cluster.deploy.plan import Operation, group_operations, list_steps, order_start, plan_rollback
from votesync_cli.cluster.deploy.recreation import Cause, Recreation
from votesync_cli.cluster.project.dependencies import COMPLETED, LINKED, STARTED, DependencyGraph
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN, WITHOUT_PEERS
from votesync_cli.cluster.project.services import BUILT_IN

LAB = Path("/lab")


@pytest.mark.parametrize(
    ("kind", "fields", "reasons"),
    [
        (HAND_WRITTEN, {"inactive_services": ("cluster_sync_2",)}, []),
        (BUILT_IN, {"inactive_services": ("cluster_sync_2",)}, ["not in compose.yml any more"]),
        (HAND_WRITTEN, {"switched_off": sketch_project(LAB).nodes[1:]}, ["it has no replicas"]),
    ],
)
def test_a_service_of_another_profile_stays_in_a_hand_written_project(kind, fields, reasons):
    steps = list_steps(sketch_project(LAB, 1, kind, **fields), [node_state(1)], {})
    assert [step.reason for step in steps if step.kind == "remove"] == reasons


@pytest.mark.parametrize(
    ("kind", "client", "recreated", "step"),
    [
        (EDITED, client_state(0), ["cluster_sync_1"], ("recreate", "nodes are recreated, which ends its connection")),
        (EDITED, client_state(0), ["cluster_sync_1", "client_1"], ("recreate", "edited")),
        (EDITED, client_state(0), [], ("nothing", "already running")),
        (BUILT_IN, client_state(0), ["cluster_sync_1"], ("nothing", "already running")),
        (EDITED, client_state(0, "exited", exit_code=0), ["cluster_sync_1"], ("nothing", "finished")),
        (EDITED, client_state(0, "exited"), [], ("start", "exited")),
    ],
)
def test_a_running_client_of_the_user_s_is_recreated_with_a_node(kind, client, recreated, step):
    recreations = dict.fromkeys(recreated, Recreation(Cause.SETTINGS, "edited"))
    _, other_node, last = list_steps(
        sketch_project(LAB, 2, kind, clients=1), [node_state(0), node_state(1), client], recreations
    )
    assert (other_node.kind, (last.kind, last.reason)) == ("nothing", step)


def test_removals_come_in_a_group_of_their_own_and_a_rollback_may_keep_volumes():
    steps = [Operation(kind, kind, "node") for kind in ("remove", "recreate", "nothing", "stop")]
    assert group_operations(steps) == [steps[:1], steps[1::2]]
    assert [step.activity for step in plan_rollback(steps, keeps_recreated=True)] == ["starting", "stopping"]


def test_a_client_is_removed_before_a_node_whatever_their_names():
    steps = list_steps(sketch_project(LAB, 0), [node_state(0), replace(client_state(0), service="writer")], {})
    assert [step.service for step in steps] == ["writer", "cluster_sync_1"]


@pytest.mark.parametrize(
    ("job", "kind"), [([], "create"), ([client_state(1)], "nothing"), ([client_state(1, "exited", exit_code=0)], "start")]
)
def test_a_finished_job_runs_again_before_new_nodes_even_if_a_client_keeps_running(job, kind):
    graph = DependencyGraph({"cluster_sync_1": {"client_2": COMPLETED}})
    steps = list_steps(sketch_project(LAB, 1, WITHOUT_PEERS, clients=2, dependencies=graph), [client_state(0), *job], {})
    assert [step.kind for step in steps] == ["create", "nothing", kind]


@pytest.mark.parametrize(
    ("name", "condition", "is_awaited"),
    [("cluster_sync_1", LINKED, False), ("cluster_sync_1", STARTED, True), ("client_1", LINKED, True)],
)
def test_a_node_does_not_wait_for_a_client_that_it_only_links(name, condition, is_awaited):
    project = sketch_project(LAB, 2, EDITED, clients=2, dependencies=DependencyGraph({name: {"client_2": condition}}))
    assert order_start(project).list_needed([name]) == ["client_2"] * is_awaited
