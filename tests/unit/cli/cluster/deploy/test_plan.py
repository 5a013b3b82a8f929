"""The plans of `up`, compared as text; their convergence and their rollback."""

from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.projects import generated
from votesync_cli.cluster.deploy.plan import Operation, effective_operations, order_start, plan, plan_rollback
from votesync_cli.cluster.deploy.recreation import Cause
from votesync_cli.cluster.engines.base import ContainerFacts, ServiceState
from votesync_cli.cluster.project.dependencies import COMPLETED, DependencyGraph
from votesync_cli.cluster.project.services import Mount


def project(nodes=2, messages=50):
    return generated(Path("/x"), nodes, messages=messages)


TWO = project()


def seen(name, state="running", *, code=None, of=TWO):
    service = of.service(name)
    return ServiceState(name, service.role, service.id, state, config_hash=service.config_hash, exit_code=code)


def all_seen(of=TWO):
    nodes = [seen(node.name, of=of) for node in of.nodes]
    return nodes + [seen(client.name, "exited", code=0, of=of) for client in of.clients]


def text(operations):
    return "\n".join(f"{step.kind:<8} {step.service}: {step.reason}" for step in operations)


def test_everything_is_created_nodes_first():
    assert text(plan(TWO, [])) == (
        "create   cluster_sync_1: not created yet\n"
        "create   cluster_sync_2: not created yet\n"
        "create   client_1: not created yet\n"
        "create   client_2: not created yet"
    )


def test_a_plan_for_several_hosts_says_where_and_why():
    left = replace(seen("cluster_sync_2"), host="vm3")
    assert text(effective_operations(plan(project(nodes=1), [left], {"cluster_sync_1": "vm2 has the fewest nodes"}))) == (
        "remove   cluster_sync_2: not in compose.yml any more; it is on vm3\n"
        "create   cluster_sync_1: not created yet; vm2 has the fewest nodes\n"
        "create   client_1: not created yet"
    )


def test_a_second_up_finds_nothing_to_do():
    assert text(plan(TWO, all_seen())) == (
        "nothing  cluster_sync_1: already running\n"
        "nothing  cluster_sync_2: already running\n"
        "nothing  client_1: finished\n"
        "nothing  client_2: finished"
    )
    assert effective_operations(plan(TWO, all_seen())) == ()


def test_a_running_service_without_a_record_is_recreated():
    stray = replace(seen("cluster_sync_1"), is_recorded=False)
    (step,) = effective_operations(plan(TWO, [stray, *all_seen()[1:]]))
    assert text((step,)) == "recreate cluster_sync_1: running, but votesync's record of it is missing"


def test_each_state_maps_to_one_step():
    observed = [
        seen("cluster_sync_1", "paused"),
        seen("cluster_sync_2", "exited", code=137),
        seen("client_1", "exited", code=1),
        seen("client_2", "created"),
    ]
    assert text(plan(TWO, observed)) == (
        "unpause  cluster_sync_1: paused\n"
        "start    cluster_sync_2: exited with code 137\n"
        "start    client_1: exited with code 1\n"
        "start    client_2: created but never started"
    )


def test_a_node_that_exited_with_0_is_restarted_but_a_client_is_not():
    steps = plan(TWO, [seen("cluster_sync_1", "exited", code=0), seen("client_1", "exited", code=0)])
    assert [step.kind for step in steps] == ["start", "create", "nothing", "create"]


def test_an_unusable_service_is_recreated():
    steps = plan(TWO, [seen("cluster_sync_1", "dead"), *all_seen()[1:]])
    assert [(step.kind, step.service) for step in effective_operations(steps)] == [("recreate", "cluster_sync_1")]


def test_an_edit_recreates_only_the_affected_services():
    steps = plan(project(messages=7), all_seen())
    assert text(effective_operations(steps)) == (
        "recreate client_1: configuration changed\nrecreate client_2: configuration changed"
    )


def test_a_service_with_unknown_settings_is_recreated_unless_it_has_finished():
    unlabelled = [replace(observed, config_hash="") for observed in all_seen()]
    steps = effective_operations(plan(TWO, unlabelled))
    assert [step.service for step in steps] == ["cluster_sync_1", "cluster_sync_2"]
    assert {step.recreation.cause for step in steps} == {Cause.UNKNOWN}


def test_a_service_is_recreated_if_its_tag_leads_to_another_image():
    observed = [replace(each, container_facts=ContainerFacts(image_id="old")) for each in all_seen()]
    image_ids = {service.image: "old" for service in TWO.services}
    assert effective_operations(plan(TWO, observed, image_ids=image_ids)) == ()
    image_ids |= {TWO.service(name).image: "new" for name in ("cluster_sync_2", "client_1")}
    assert text(effective_operations(plan(TWO, observed, image_ids=image_ids))) == (
        "recreate cluster_sync_2: its image has changed\nrecreate client_1: its image has changed"
    )


@pytest.mark.parametrize(
    ("facts", "reason"),
    [
        (ContainerFacts(replicas=2), "it has 2 containers instead of one"),
        (ContainerFacts(network="x", connection="disconnected"), "it was disconnected from the network x"),
        (ContainerFacts(network="x", connection="removed"), "its network x was removed"),
        (ContainerFacts(network="x", connection="connected"), "it does not have the name cluster_sync_1 in the network x"),
        (ContainerFacts(pids_limit=9), "its pids_limit is 9 instead of 128"),
        (ContainerFacts(replaced_mounts=(Mount(Path("locks"), "/var/lock"),)), "locks was deleted or replaced"),
    ],
)
def test_a_changed_container_is_recreated_unless_it_is_a_client_that_has_finished(facts, reason):
    observed = all_seen()
    for index in 0, 2:
        observed[index] = replace(observed[index], container_facts=facts)
    assert text(effective_operations(plan(TWO, observed))) == f"recreate cluster_sync_1: {reason}"


def test_orphans_are_removed_first_clients_before_nodes():
    three = project(3)
    steps = plan(TWO, all_seen(three))
    assert text(steps[:2]) == (
        "remove   client_3: not in compose.yml any more\nremove   cluster_sync_3: not in compose.yml any more"
    )
    assert {step.kind for step in steps[2:4]} == {"recreate"}, "PEERS has changed"


def test_a_rollback_undoes_the_steps_in_reverse_order():
    done = [
        Operation("remove", "client_9", "client"),
        Operation("start", "cluster_sync_1", "node"),
        Operation("unpause", "cluster_sync_2", "node"),
        Operation("recreate", "client_1", "client"),
        Operation("create", "client_2", "client"),
    ]
    assert [(step.kind, step.service) for step in plan_rollback(done)] == [
        ("remove", "client_2"),
        ("remove", "client_1"),
        ("pause", "cluster_sync_2"),
        ("stop", "cluster_sync_1"),
    ]


def test_progress_reads_like_dockers_with_a_reason_for_removals():
    steps = [*plan(TWO, []), *effective_operations(plan(project(messages=7), all_seen()))]
    assert [step.progress_line for step in steps[:1] + steps[-1:]] == [
        "Creating cluster_sync_1",
        "Recreating client_2: configuration changed",
    ]


STATES = ["running", "paused", "restarting", "created", "exited", "dead"]


@given(st.lists(st.sampled_from([None, *STATES]), min_size=4, max_size=4), st.sampled_from([0, 1, 137]), st.booleans())
def test_after_a_plan_was_executed_nothing_is_left_to_do(states, code, other):
    wanted = project(messages=7) if other else TWO
    world = {
        service.name: seen(service.name, state, code=code if state == "exited" else None)
        for service, state in zip(TWO.services, states, strict=True)
        if state is not None
    }
    touched = set()
    for step in effective_operations(plan(wanted, world.values())):
        touched.add(step.service)
        world[step.service] = seen(step.service, of=wanted)
    assert effective_operations(plan(wanted, world.values())) == ()
    assert {step.service for step in plan_rollback(plan(wanted, []))} == {service.name for service in wanted.services}
    assert touched <= {service.name for service in wanted.services}


@pytest.mark.parametrize(
    ("depends_on", "runs_votesync", "waves"),
    [
        ({"cluster_sync_2": "cluster_sync_1"}, True, ["cluster_sync_1 cluster_sync_2 client_1"]),
        ({"cluster_sync_2": "cluster_sync_1"}, False, ["cluster_sync_1 client_1", "cluster_sync_2"]),
        ({"cluster_sync_1": "client_1", "client_1": "cluster_sync_2"}, False, ["cluster_sync_2", "client_1", "cluster_sync_1"]),
        ({"cluster_sync_1": "client_1", "client_1": "cluster_sync_1"}, False, ["cluster_sync_2", "cluster_sync_1 client_1"]),
    ],
)
def test_a_service_is_in_a_later_wave_than_what_it_depends_on(depends_on, runs_votesync, waves):
    sections = {name: {other: "service_started"} for name, other in depends_on.items()}
    services = [replace(each, runs_votesync=runs_votesync) for each in TWO.services[:3]]
    order = order_start(replace(TWO, services=tuple(services), dependencies=DependencyGraph(sections)))
    pending = [service.name for service in services]
    for wave in map(str.split, waves):
        assert order.list_startable(pending, set(), set(), keeps_order=False) == wave
        pending = [name for name in pending if name not in wave]


@pytest.mark.parametrize(
    ("state", "has_assumed_role", "started"),
    [("exited", True, ["client_1"]), ("running", True, []), ("paused", True, []), ("exited", False, [])],
)
def test_the_job_of_assumed_nodes_runs_again_only_if_no_node_keeps_running(state, has_assumed_role, started):
    graph = DependencyGraph({node.name: {"client_1": COMPLETED} for node in TWO.nodes})
    clients = [replace(client, has_assumed_role=has_assumed_role) for client in TWO.clients]
    observed = [seen("cluster_sync_1", "exited"), seen("cluster_sync_2", state), *all_seen()[2:]]
    steps = effective_operations(plan(replace(TWO, services=(*TWO.nodes, *clients), dependencies=graph), observed))
    assert [step.service for step in steps if step.role == "client"] == started


def test_services_are_grouped_in_the_order_of_their_start():
    needs = {"client": "node input", "input": "", "node": "seed cache", "seed": "migrate", "migrate": "", "cache": ""}
    graph = DependencyGraph({name: dict.fromkeys(others.split(), COMPLETED) for name, others in needs.items()})
    assert graph.group_by_start(["node"]) == [["cache", "migrate"], ["seed"], ["node"], ["input"], ["client"]]
