"""A file without ID and PEERS: who is taken for a node or a client, and what votesync may do with such a project."""

from dataclasses import replace

import pytest
import yaml

from votesync_cli.cluster.deploy.monitor import advise_on_missing_ports
from votesync_cli.cluster.deploy.plan import order_start
from votesync_cli.cluster.engines.base import ContainerFacts
from votesync_cli.cluster.engines.context import read_project_or_empty
from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.create import parse_container_state
from votesync_cli.cluster.engines.local.services import require_declared_paths
from votesync_cli.cluster.engines.open_ports import OpenPorts, OpenSocket, choose_port_to_show
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.node_kinds import WITHOUT_PEERS
from votesync_cli.errors import ComposeFileError, UsageError
from votesync_cli.global_options import GlobalOptions

BUILT = {"build": "."}
WRITER = {**BUILT, "volumes": ["./shared_data:/shared"]}
SOURCE = {**BUILT, "volumes": [".:/app"]}
NODES = {"b": WRITER, "a": WRITER}


def read(directory, services, **keys):
    (directory / "compose.yml").write_text(yaml.safe_dump({"services": services, **keys}, sort_keys=False), "utf-8")
    return load(find_sources(directory / "compose.yml", {}))


def declare(role, service):
    return {**service, "x-votesync": {"role": role}}


@pytest.mark.parametrize(
    ("more", "nodes", "clients"),
    [
        ({"c": BUILT, "db": {"image": "postgres"}}, "ba", "c"),
        ({"c": {**BUILT, "volumes": ["./shared_data:/shared:ro"]}}, "ba", "c"),
        ({"c": SOURCE}, "ba", "c"),
        ({"c": {"image": "node", "volumes": [{"type": "bind", "source": "shared_data/", "target": "/x"}]}}, "bac", ""),
        ({"c": declare("client", WRITER)}, "ba", "c"),
        ({"c": declare("other", WRITER), "d": declare("other", BUILT)}, "ba", ""),
        ({"c": declare("node", BUILT)}, "bac", ""),
        ({"c": {**BUILT, "deploy": {"replicas": 3}}, "d": {**BUILT, "profiles": ["tools"]}}, "ba", ""),
        ({"a": {**WRITER, "depends_on": ["c"]}, "c": {**BUILT, "links": ["d:store"]}, "d": BUILT, "e": BUILT}, "ba", "e"),
        ({"a": {**WRITER, "scale": 0}}, "b", ""),
    ],
)
def test_the_writers_are_the_nodes_and_the_other_built_services_the_clients(tmp_path, more, nodes, clients):
    (tmp_path / "shared_data").mkdir()
    project = read(tmp_path, NODES | more)
    assert project.node_kind is WITHOUT_PEERS
    assert [(node.name, node.id) for node in project.nodes] == [(name, number) for number, name in enumerate(nodes)]
    assert [client.name for client in project.clients] == list(clients)
    assert project.output == tmp_path / "shared_data" / "output.txt"
    assert project.notes[0].startswith(f"Taken as the nodes: {', '.join(nodes)}.")
    assert ("`x-votesync: {role: client}`" in project.notes[0]) == (not clients)


@pytest.mark.parametrize(("ids", "numbers"), [((7, 3), [7, 3]), ((1, 1), [0, 1]), (("x", 4), [0, 1]), ((None, 0), [0, 1])])
def test_the_number_of_a_node_is_its_id_if_each_has_its_own(tmp_path, ids, numbers):
    project = read(tmp_path, {name: {**WRITER, "environment": {"ID": id_}} for name, id_ in zip("ba", ids, strict=True)})
    assert [project.service(name).id for name in "ba"] == numbers


def test_a_mount_of_the_whole_project_counts_once_the_shared_directory_exists(tmp_path):
    with pytest.raises(ComposeFileError, match="no node service") as caught:
        read(tmp_path, {"a": SOURCE, "b": SOURCE})
    assert "a, b: ./ (which counts only if ./shared_data exists" in caught.value.hint
    (tmp_path / "shared_data").mkdir()
    assert [node.shared_path for node in read(tmp_path, {"a": SOURCE, "b": SOURCE}).nodes] == ["/app/shared_data"] * 2


@pytest.mark.parametrize(
    ("keys", "seen"),
    [
        ({"volumes": ["./shared_data:/shared:ro"]}, "./shared_data (read-only)"),
        ({"volumes": ["./dados:/shared"]}, "./dados"),
        ({"volumes": ["shared_data:/shared", "/cache"]}, "the named volume shared_data and the anonymous volume"),
        ({"volumes": [{"type": "volume", "source": "log", "target": "/x"}]}, "the named volume log"),
        ({"volumes": ["./shared_data/output.txt:/out"]}, "./shared_data/output.txt (only a part of ./shared_data)"),
        ({}, "no mount"),
    ],
)
def test_a_refusal_says_what_the_services_mount_and_how_to_name_the_file(tmp_path, keys, seen):
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data" / "output.txt").touch()
    services = {"peer1": BUILT | keys, "peer2": BUILT | keys, "db": {"image": "db", "volumes": ["./db:/db"]}}
    with pytest.raises(ComposeFileError, match="no node service") as caught:
        read(tmp_path, services)
    lines = caught.value.hint.splitlines()
    assert lines[1:3] == [f"  peer1, peer2: {seen}", "  db: ./db"]
    name = "shared_data/output.txt" if "output.txt" in seen else f"{'dados' if seen == './dados' else 'data'}/visits.log"
    assert next(line.strip() for line in lines if "VOTESYNC_OUTPUT=" in line) == f"VOTESYNC_OUTPUT={name}"


def test_a_refusal_names_replicas_and_declared_roles(tmp_path):
    with pytest.raises(ComposeFileError, match="no node service") as caught:
        read(tmp_path, {"peer": {**WRITER, "scale": 3}, "c": declare("client", WRITER)})
    assert "  peer: 3 replicas, but each node needs a service of its own\n  c: `role: client`" in caught.value.hint
    assert "role: node" not in caught.value.hint


def after(*jobs, service=WRITER):
    return {**service, "depends_on": {job: {"condition": "service_completed_successfully"} for job in jobs}}


@pytest.mark.parametrize(
    "services",
    [
        {"init": WRITER, "b": after("init"), "a": after("init")},
        {"init": WRITER, "b": after("init"), "a": WRITER},
        {"init": WRITER, "seed": after("init"), "b": after("seed"), "a": after("seed")},
        {"init": WRITER, "db": after("init", service=BUILT), "b": {**WRITER, "depends_on": ["db"]}, "a": WRITER},
        {"b": WRITER, "a": {**WRITER, "depends_on": {"b": {"condition": "service_healthy"}}}},
    ],
)
def test_a_job_that_has_to_complete_before_the_nodes_start_is_neither_node_nor_client(tmp_path, services):
    project = read(tmp_path, services)
    assert [(service.name, service.role, service.id) for service in project.services] == [("b", "node", 0), ("a", "node", 1)]


def test_without_compose_votesync_runs_such_a_job_as_a_client(tmp_path):
    assert read(tmp_path, {"init": WRITER, "b": after("init"), "a": after("init")}).needs_other_job
    project = load(replace(find_sources(tmp_path / "compose.yml", {}), is_composed=False))
    assert [(service.name, service.role) for service in project.services] == [("b", "node"), ("a", "node"), ("init", "client")]


@pytest.mark.parametrize("key", ["depends_on", "links"])
def test_a_job_that_the_nodes_await_through_another_service_runs_before_them(tmp_path, key):
    node = {**WRITER, key: ["broker"]}
    services = {"init": WRITER, "broker": after("init", service=BUILT), "b": node, "a": node}
    assert read(tmp_path, services).needs_other_job
    project = load(replace(find_sources(tmp_path / "compose.yml", {}), is_composed=False))
    assert order_start(project).conditions["a"]["init"] == "service_completed_successfully"
    assert project.repeatable_clients == ()


def test_chaos_and_the_group_of_clients_repeat_no_job_that_the_nodes_await_even_through_another(tmp_path):
    jobs = {"init": declare("client", WRITER), "seed": declare("client", after("init"))}
    project = read(tmp_path, {**jobs, "b": after("seed"), "a": WRITER, "c": after("init", service=BUILT)})
    assert [client.name for client in project.repeatable_clients] == ["c"]


@pytest.mark.parametrize(
    ("client", "waiting", "is_checker"),
    [
        ({}, WRITER, True),
        ({"depends_on": ["a"]}, {**WRITER, "environment": {"PORT": 5000}}, True),
        ({}, {**WRITER, "environment": {"PORT": 5000}}, False),
        ({}, declare("node", WRITER), False),
    ],
)
def test_a_declared_client_stays_in_its_group_if_only_a_checker_awaits_it(tmp_path, client, waiting, is_checker):
    project = read(tmp_path, {**NODES, "c": declare("client", BUILT | client), "last": after("c", service=waiting)})
    assert project.checkers == ({"last"} if client else set()), "otherwise it may be a node, and starts before the clients"
    assert project.repeatable_clients == (project.clients if is_checker else ())


@pytest.mark.parametrize("keys", [{"depends_on": ["c"]}, {"volumes_from": ["c:ro"]}, {"network_mode": "service:c"}])
def test_a_job_is_found_behind_a_declared_client_whichever_key_names_that(tmp_path, keys):
    project = read(tmp_path, {"init": WRITER, "c": declare("client", after("init")), "b": WRITER | keys, "a": WRITER | keys})
    assert project.other_jobs == {"init"}


def test_a_container_has_the_number_that_its_service_has_now(tmp_path):
    project = read(tmp_path, {"init": WRITER, "b": after("init"), "a": after("init")})
    config = {"Labels": {labels.SERVICE: "b", labels.ROLE: "node", labels.ID: "1"}}
    inspected = {"Id": "1", "Config": config, "State": {"Status": "exited"}}
    assert parse_container_state(project, inspected, ContainerFacts(), reachable=False, compose_hashes=()).id == 0


def test_the_container_of_a_job_that_was_once_taken_for_a_node_is_left_alone_until_down(tmp_path):
    project = read(tmp_path, {"init": WRITER, "b": after("init"), "a": after("init")})
    assert not labels.is_ours(project, {"Labels": {labels.SERVICE: "init", labels.ROLE: "node"}})
    assert labels.is_started_job(project, {"Labels": {labels.SERVICE: "init", labels.ROLE: "node"}})
    assert not labels.is_started_job(project, {"Labels": {labels.SERVICE: "init"}})


@pytest.mark.parametrize(
    ("service", "facts", "is_removed"),
    [
        ("init", {"Mounts": [{"Type": "bind"}, {"Name": "lab_cache"}]}, True),
        ("no longer in the file", {}, True),
        ("database", {}, False),
        ("init", {"State": "running"}, False),
        ("init", {"Mounts": [{"Name": "0f" * 32}]}, False),
    ],
)
def test_down_removes_a_recorded_job_only_if_nothing_is_lost_with_it(tmp_path, service, facts, is_removed):
    project = read(tmp_path, {"init": WRITER, "database": {"image": "db"}, "b": after("init"), "a": after("init")})
    summary = {"Labels": {labels.SERVICE: service, labels.JOB: service}, "State": "exited", **facts}
    assert labels.is_started_job(project, summary) is is_removed


@pytest.mark.parametrize("state", ["running", "exited", "created"])
@pytest.mark.parametrize(
    "trace", [{}, {labels.AWAITED_JOBS: "init"}, {labels.DEPENDS_ON: "init:service_completed_successfully"}]
)
def test_a_job_without_a_container_is_new_unless_a_started_container_names_it(state, trace):
    node = {"Labels": {labels.SERVICE: "a", **trace}, "State": state, "Status": ""}
    assert labels.find_completed_services([node]) == ({"init"} if trace and state != "created" else set())


@pytest.mark.parametrize("depends_on", [[], ["a"]])
@pytest.mark.parametrize("mount", ["./shared_data:/s", ".:/app", "./shared_data/output.txt:/file", "./shared_data:/s:ro"])
def test_an_awaited_client_that_could_empty_the_file_is_repeated_only_for_a_declared_checker(tmp_path, mount, depends_on):
    services = {**NODES, "c": declare("client", {"image": "app", "volumes": [mount], "depends_on": depends_on})}
    assert bool(read(tmp_path, services | {"last": after("c")}).repeatable_clients) == mount.endswith(":ro")
    assert len(read(tmp_path, services | {"last": declare("client", after("c"))}).repeatable_clients) == 2


@pytest.mark.parametrize("keys", [{"volumes_from": ["c"]}, {"network_mode": "service:c"}])
def test_a_built_service_that_a_node_only_joins_is_a_client_that_starts_first(tmp_path, keys):
    project = read(tmp_path, {"c": BUILT, "a": WRITER | keys, "b": WRITER})
    assert [client.name for client in project.clients] == order_start(project).list_needed(["a"]) == ["c"]


def test_nodes_are_no_jobs_because_a_check_of_their_file_waits_for_them(tmp_path):
    project = read(tmp_path, {"init": WRITER, "b": after("init"), "a": after("init"), "check": after("a", "b")})
    assert [node.name for node in project.nodes] == ["b", "a", "check"]
    checks = dict.fromkeys(("check", "plot"), after(*"abc"))
    assert len(read(tmp_path, dict.fromkeys("abc", WRITER) | checks).nodes) == 5


def test_the_rule_does_not_apply_beside_a_declared_node(tmp_path):
    node = {**WRITER, "environment": {"ID": 0, "PEERS": "n"}}
    added = declare("node", {**WRITER, "environment": {"ID": 1}})
    project = read(tmp_path, {**NODES, "n": node, "m": added, "c": BUILT, "monitor": declare("other", node)})
    assert [service.name for service in project.services] == ["n", "m"]
    assert not project.has_assumed_roles


def test_nor_does_it_apply_beside_a_node_of_another_profile(tmp_path):
    node = {**WRITER, "environment": {"ID": 0, "PEERS": "n"}, "profiles": ["cluster"]}
    with pytest.raises(ComposeFileError, match=r"no profile of the nodes \(n\) is enabled") as caught:
        read(tmp_path, {**NODES, "n": node})
    assert "COMPOSE_PROFILES=cluster " in caught.value.hint
    assert read(tmp_path, {**NODES, "n": declare("other", node)}).has_assumed_roles


@pytest.mark.parametrize("keys", [{"profiles": ["cluster"]}, declare("other", {})])
def test_the_services_of_a_file_without_an_active_node_are_no_orphans(tmp_path, keys):
    with pytest.raises(ComposeFileError):
        read(tmp_path, {"n": {**WRITER, "environment": {"ID": 0, "PEERS": "n"}, **keys}})
    project = read_project_or_empty(GlobalOptions(file=tmp_path / "compose.yml"))
    for name in "n", "gone":
        container = {"Labels": {labels.SERVICE: name, labels.CONFIG_FILES: "compose.yml", labels.WORKING_DIR: str(tmp_path)}}
        assert labels.is_orphan(project, container) == (name == "gone")


def test_the_container_of_a_client_without_replicas_is_the_clusters(tmp_path):
    project = read(tmp_path, {**NODES, "c": {**BUILT, "scale": 0}})
    assert labels.is_ours(project, {"Labels": {labels.SERVICE: "c"}})
    inspected = {"Id": "1", "Config": {"Labels": {labels.SERVICE: "c"}}, "State": {"Status": "running"}}
    assert parse_container_state(project, inspected, ContainerFacts(), reachable=False, compose_hashes=()).role == "client"


def test_its_variables_give_votesync_no_right_to_its_files(tmp_path):
    def make_node(name):
        variables = {"DATA_DIR": "/data", "SHARED_DIR": "/other", "FILE": "copies"}
        volumes = ["./shared_data:/app/out", f"./{name}:/data", "./other:/other"]
        return {**BUILT, "volumes": volumes, "environment": variables}

    for name in "a/state", "b/state", "other/output.txt", "shared_data/output.txt", "shared_data/debug.txt":
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text("mine", "utf-8")
    project = read(tmp_path, {name: make_node(name) for name in "ab"})
    assert project.node_kind is WITHOUT_PEERS
    assert [source for source, _ in removal.plan_fresh_start(project)] == [tmp_path / "shared_data" / "output.txt"]
    assert removal.remove_journals(project) == []


def test_its_nodes_get_no_request_until_it_names_their_protocol_and_never_run_outside_of_containers(tmp_path):
    with pytest.raises(UsageError, match="sends them nothing"):
        read(tmp_path, NODES).require_protocol()
    project = read(tmp_path, NODES, **{"x-votesync": {"node_protocol": "json"}})
    assert project.takes_requests
    with pytest.raises(UsageError, match="only on Docker"):
        require_declared_paths(project)


@pytest.mark.parametrize(("listening", "shown"), [((), None), ((7000, 8000), 7000), ((8000,), 8000)])
def test_its_port_is_shown_only_if_something_listens_there(tmp_path, listening, shown):
    node = read(tmp_path, {name: {**WRITER, "environment": {"PORT": 7000}} for name in "ab"}).nodes[0]
    sockets = frozenset(OpenSocket("tcp", "0.0.0.0", port) for port in listening)
    assert choose_port_to_show(node, OpenPorts(sockets, 7000, True, "container")) == shown


@pytest.mark.parametrize(("ports", "is_assumed"), [([], True), (["7000:7000"], True), (["5000:5000"], False)])
def test_a_port_that_is_neither_seen_nor_published_is_only_assumed(tmp_path, ports, is_assumed):
    project = read(tmp_path, {"a": {**WRITER, "ports": ports}, "b": WRITER})
    inspected = {"Id": "1", "Config": {"Labels": {labels.SERVICE: "a"}}, "State": {"Status": "running"}}
    state = parse_container_state(project, inspected, ContainerFacts(), reachable=True, compose_hashes=())
    assert state.is_address_assumed == is_assumed


def test_nodes_that_listen_alike_are_shown_alike(tmp_path):
    sockets = frozenset(OpenSocket("tcp", "0.0.0.0", port) for port in (5000, 6000))
    for node in read(tmp_path, {"a": WRITER, "b": WRITER}).nodes:
        assert choose_port_to_show(node, OpenPorts(sockets, int(node.client_port), False, "container")) == 5000


@pytest.mark.parametrize(("ids", "has_client", "is_named"), [("011", True, True), ("012", True, False), ("011", False, False)])
def test_nodes_with_one_id_are_named(tmp_path, ids, has_client, is_named):
    services = {name: {**WRITER, "environment": {"ID": text}} for name, text in zip("abc", ids, strict=True)}
    if has_client:
        services["d"] = {"build": "client", "environment": {"ID": "0"}}
    notes = [note for note in read(tmp_path, services).notes if "same ID" in note]
    assert notes == ["b and c have the same ID, 1."] * is_named


def test_if_no_node_listens_none_is_suspected_of_being_a_client(tmp_path):
    project = read(tmp_path, {**NODES, "c": BUILT})
    assert ["role: client" in advise_on_missing_ports(project, names) for names in (["a"], ["a", "b"])] == [True, False]
