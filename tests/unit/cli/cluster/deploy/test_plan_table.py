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
        pytest.param(HAND_WRITTEN, {"inactive_services": ("cluster_sync_2",)}, [], id="another profile in a hand-written file"),
        pytest.param(
            BUILT_IN,
            {"inactive_services": ("cluster_sync_2",)},
            ["not in compose.yml any more"],
            id="another profile in a generated file",
        ),
        pytest.param(
            HAND_WRITTEN,
            {"switched_off": sketch_project(LAB).nodes[1:]},
            ["it has no replicas"],
            id="a service is scaled to zero",
        ),
    ],
)
def test_a_service_of_another_profile_stays_in_a_hand_written_project(kind, fields, reasons):
    """Compose leaves the services of other profiles alone too, but removes those that have no replicas."""
    steps = list_steps(sketch_project(LAB, 1, kind, **fields), [node_state(1)], {})
    assert [step.reason for step in steps if step.kind == "remove"] == reasons


@pytest.mark.parametrize(
    ("kind", "client", "recreated", "step"),
    [
        pytest.param(
            EDITED,
            client_state(0),
            ["cluster_sync_1"],
            ("recreate", "nodes are recreated, which ends its connection"),
            id="a node of the user's is recreated",
        ),
        pytest.param(
            EDITED, client_state(0), ["cluster_sync_1", "client_1"], ("recreate", "edited"), id="the client was edited too"
        ),
        pytest.param(EDITED, client_state(0), [], ("nothing", "already running"), id="nothing has changed"),
        pytest.param(
            BUILT_IN, client_state(0), ["cluster_sync_1"], ("nothing", "already running"), id="a built-in node is recreated"
        ),
        pytest.param(
            EDITED,
            client_state(0, "exited", exit_code=0),
            ["cluster_sync_1"],
            ("nothing", "finished"),
            id="the client has finished",
        ),
        pytest.param(EDITED, client_state(0, "exited"), [], ("start", "exited"), id="the client has exited without success"),
    ],
)
def test_a_running_client_of_the_user_s_is_recreated_with_a_node(kind, client, recreated, step):
    """Recreating a node ends its connections, and a client of the user's may not connect again.

    A client that has finished is left alone, because it would send its messages once more.
    """
    recreations = dict.fromkeys(recreated, Recreation(Cause.SETTINGS, "edited"))
    _, other_node, last = list_steps(
        sketch_project(LAB, 2, kind, clients=1), [node_state(0), node_state(1), client], recreations
    )
    assert other_node.kind == "nothing"
    assert (last.kind, last.reason) == step


def test_removals_come_in_a_group_of_their_own_and_a_rollback_may_keep_volumes():
    steps = [Operation(kind, kind, "node") for kind in ("remove", "recreate", "nothing", "stop")]
    assert group_operations(steps) == [steps[:1], steps[1::2]]
    assert [step.activity for step in plan_rollback(steps, keeps_recreated=True)] == ["starting", "stopping"]


def test_a_client_is_removed_before_a_node_whatever_their_names():
    steps = list_steps(sketch_project(LAB, 0), [node_state(0), replace(client_state(0), service="writer")], {})
    assert [step.service for step in steps] == ["writer", "cluster_sync_1"]


@pytest.mark.parametrize(
    ("job", "kind"),
    [
        pytest.param([], "create", id="the job has never run"),
        pytest.param([client_state(1)], "nothing", id="the job still runs"),
        pytest.param([client_state(1, "exited", exit_code=0)], "start", id="the job has finished"),
    ],
)
def test_a_finished_job_runs_again_before_new_nodes_even_if_a_client_keeps_running(job, kind):
    """`client_2` is the job."""
    graph = DependencyGraph({"cluster_sync_1": {"client_2": COMPLETED}})
    steps = list_steps(sketch_project(LAB, 1, WITHOUT_PEERS, clients=2, dependencies=graph), [client_state(0), *job], {})
    assert [step.kind for step in steps] == ["create", "nothing", kind]


@pytest.mark.parametrize(
    ("name", "condition", "awaited"),
    [
        pytest.param("cluster_sync_1", LINKED, [], id="a node links a client"),
        pytest.param("cluster_sync_1", STARTED, ["client_2"], id="a node depends on a client"),
        pytest.param("client_1", LINKED, ["client_2"], id="a client links a client"),
    ],
)
def test_a_node_does_not_wait_for_a_client_that_it_only_links(name, condition, awaited):
    """As in Compose, a service waits for those in its `links`.

    But clients start after the nodes, so that they find them ready, and only `depends_on` reverses that order.
    """
    project = sketch_project(LAB, 2, EDITED, clients=2, dependencies=DependencyGraph({name: {"client_2": condition}}))
    assert order_start(project).list_needed([name]) == awaited
