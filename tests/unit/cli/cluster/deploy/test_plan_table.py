"""Which of the user's services a plan removes or recreates, and in which groups."""

from pathlib import Path

import pytest

from tests.support.sketches import client_state, node_state, sketch_project
from votesync_cli.cluster.deploy.plan import Operation, group_operations, list_steps, plan_rollback
from votesync_cli.cluster.deploy.recreation import Cause, Recreation
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN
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
