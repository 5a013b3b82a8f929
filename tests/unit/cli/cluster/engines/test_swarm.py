"""What a swarm is asked for and what it says: places on hosts, the request for a service, and why one does not run."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from docker.errors import APIError

from tests.support.projects import generated
from votesync_cli.cluster.engines.swarm.create import Placement, service_request
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.engine import SwarmEngine
from votesync_cli.cluster.engines.swarm.labels import Host, placement_label
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.engines.swarm.placement import choose_hosts
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors
from votesync_cli.errors import EnvironmentFault


@pytest.fixture
def project(tmp_path):
    return generated(tmp_path, nodes=5, copies=True)


def host(number, labels=None, *, is_ready=True):
    return Host(f"id{number}", f"vm{number}", f"10.0.0.{number}", f"10.0.0.{number}", is_ready, True, labels or {})


def test_services_are_spread_evenly_and_stay_where_their_volume_is(project):
    kept = {placement_label(project, "cluster_sync_5"): "0123"}
    hosts = [host(1), host(2, kept), host(3), host(4, is_ready=False)]
    assigned = choose_hosts(project, hosts)
    assert assigned.keys() == {service.name for service in project.services} - {"cluster_sync_5"}
    assert sorted(assigned[node.name].name for node in project.nodes[:4]) == ["vm1", "vm1", "vm2", "vm3"]


def test_a_host_that_does_not_answer_gets_nothing_while_there_are_others(project):
    left = {placement_label(project, f"cluster_sync_{number}"): "0123" for number in (1, 2, 3, 4)}
    hosts = [host(1, left), host(2), host(3)]
    assert {one.name for one in choose_hosts(project, hosts, {"vm2"}).values()} == {"vm1", "vm3"}
    assert choose_hosts(project, hosts, {"vm1", "vm2", "vm3"}) == choose_hosts(project, hosts)
    with pytest.raises(EnvironmentFault, match="No host of the swarm is ready"):
        choose_hosts(project, [host(1, is_ready=False)])


def test_a_manager_that_others_do_not_reach_is_not_ready():
    node = {"ID": "x", "Spec": {"Availability": "active"}, "Status": {"State": "ready"}}
    assert Host.from_api(node).is_ready
    assert not Host.from_api(node | {"ManagerStatus": {"Reachability": "unreachable"}}).is_ready


class RecordingManager:
    """A manager that records the order of the calls that remove a node."""

    def __init__(self):
        self.calls = []

    def add_marker(self, project, name, kind):
        self.calls.append(f"{kind} {name}")

    def list_services(self, project, timeout):
        return []

    def hosts(self):
        return [host(1, {"votesync.demo.cluster_sync_2": "0123", "votesync.demo.client_2": "4567"})]

    def label_host(self, host, changes):
        self.calls.append(f"label {changes}")

    def remove_markers(self, project, names):
        self.calls.append(f"unmark {names}")


def test_invariant_76_a_node_is_marked_as_left_before_its_journal_may_start_over(project):
    manager = RecordingManager()
    notes = SwarmEngine(manager).discard_remote_data(project, ["cluster_sync_2"])
    assert manager.calls == [
        "io.votesync.left cluster_sync_2",
        "label {'votesync.demo.cluster_sync_2': None}",
        "unmark ['cluster_sync_2']",
    ]
    assert "stays on its host" in notes[0]


def store(name, data, labels):
    raise APIError("409", explanation=f"rpc error: code = AlreadyExists desc = secret {name} already exists")


def stored(filters):
    return [{"ID": "x1", "Spec": {"Name": filters["name"]}}]


def test_a_service_gets_code_keys_and_one_volume_on_its_host(project):
    node = project.nodes[2]
    manager = SwarmManager(SimpleNamespace(configs=stored, secrets=stored, create_config=store, create_secret=store))
    files = [manager.ensure_file(project, name, b"", f"/{name}", is_secret=name == "key") for name in ("code", "key")]
    request = service_request(project, node, Placement("0123", 9002, "net"), files, image="python:3.15-slim", run="ab")
    task, container = request["task_template"], request["task_template"]["ContainerSpec"]
    assert task["Placement"] == {"Constraints": ["node.labels.votesync.demo.cluster_sync_3==0123"]}
    assert container["Command"] == ["python3", "-m", "node_runtime", "supervise", "python3", "-m", "node_runtime", "node"]
    variables = dict(item.split("=", 1) for item in container["Env"])
    assert (variables["ID"], variables["FILE"], variables["SUPERVISOR_PORT"], variables["BIND"]) == (
        "2",
        "copies",
        "9002",
        "0.0.0.0",
    )
    assert (variables["DATA_DIR"], variables["SHARED_DIR"]) == ("/var/lib/votesync/data", "/var/lib/votesync/shared")
    assert "MARKS_DIR" not in variables
    assert [mount["Source"] for mount in container["Mounts"] if mount["Type"] == "volume"] == ["demo_cluster_sync_3_0123"]
    assert (container["CapabilityDrop"], container["ReadOnly"], container["Healthcheck"]) == (["ALL"], True, {"Test": ["NONE"]})
    assert [secret["File"]["Mode"] for secret in container["Secrets"]] == [0o400]
    assert request["endpoint_spec"]["Mode"] == "dnsrr"
    assert {port["PublishMode"] for port in request["endpoint_spec"]["Ports"]} == {"host"}


def item(image="python:3.15-slim"):
    fields = {"service": "cluster_sync_1", "role": "node", "id": "0", "config-hash": "h", "port": "9000"}
    labels = {f"io.votesync.{name}": value for name, value in fields.items()}
    secrets = [{"File": {"Name": f"/run/secrets/votesync/{name}"}, "SecretName": name} for name in ("token", "key.pem")]
    container = {"Image": image, "Env": [], "Secrets": secrets}
    placement = {"Constraints": ["node.labels.votesync.demo.cluster_sync_1==0123"]}
    return {"ID": "x", "Spec": {"Labels": labels, "TaskTemplate": {"ContainerSpec": container, "Placement": placement}}}


PLACED = host(1, {"votesync.demo.cluster_sync_1": "0123"})


def task(state, error=""):
    return {"Status": {"State": state, "Err": error, "ContainerStatus": {"ContainerID": "0123456789abcdef"}}}


@pytest.mark.parametrize(
    ("tasks", "state", "problem"),
    [
        ([task("running"), task("failed", "boom")], "running", ""),
        (
            [task("preparing"), task("rejected", "No such image: python:3.15-slim")],
            "dead",
            "docker save python:3.15-slim | ssh vm1",
        ),
        ([task("pending", "no suitable node")], "restarting", "no suitable node"),
        ([], "restarting", "not started it on vm1 yet"),
    ],
)
def test_why_a_service_does_not_run(tasks, state, problem):
    service = SwarmService.from_api(item(), tasks, PLACED)
    assert service.state == state
    assert problem in service.problem
    assert bool(service.problem) == bool(problem)


def test_a_service_can_be_the_key_of_a_parallel_query():
    assert len({SwarmService.from_api(item(), [task("running")], PLACED) for _ in range(2)}) == 1


def test_a_manager_that_leads_has_its_address_from_the_managers():
    node = {
        "ID": "x",
        "Spec": {"Role": "manager", "Availability": "active", "Labels": {}},
        "Description": {"Hostname": "vm1"},
        "Status": {"State": "ready", "Addr": "0.0.0.0"},
        "ManagerStatus": {"Addr": "10.0.0.1:2377"},
    }
    assert (Host.from_api(node).address, Host.from_api(node).swarm_address) == ("10.0.0.1", "10.0.0.1")
    node["Spec"] = {**node["Spec"], "Labels": {"votesync.address": "203.0.113.7"}}
    assert (Host.from_api(node).address, Host.from_api(node).swarm_address) == ("203.0.113.7", "10.0.0.1")


@pytest.mark.parametrize(
    ("doors", "why"),
    [({"listen": "10.0.0.1"}, "not on 10.0.0.1 only"), ({"listen": "0.0.0.0", "insecure": True}, "always use TLS")],
)
def test_what_a_swarm_cannot_publish_as_asked_is_refused(tmp_path, doors, why):
    project = generated(tmp_path, cluster="demo", nodes=3, copies=True, **doors)
    with pytest.raises(EnvironmentFault, match=why):
        SwarmEngine(None).prepare(project)


class Hesitant:
    """A manager that creates a service, but loses its leader before it can say so."""

    def __init__(self):
        self.made = []

    def create_service(self, name):
        if name in self.made:
            raise APIError("409", explanation=f"rpc error: name conflicts with an existing object: service {name}")
        self.made.append(name)
        raise APIError("500", explanation="rpc error: code = DeadlineExceeded desc = context deadline exceeded")


def test_a_service_that_was_created_during_an_election_is_no_conflict():
    api = Hesitant()
    SwarmManager(api).create("cluster_sync_1", {"name": "demo_cluster_sync_1"})
    assert api.made == ["demo_cluster_sync_1"]


def test_a_host_that_has_not_joined_completely_has_no_name_yet():
    assert Host.from_api({"ID": "x1", "Spec": {}, "Description": {}, "Status": {"State": "unknown"}}).name == "x1"


class Shared:
    """A swarm that others use, too."""

    def __init__(self):
        self.spec = {"Name": "default", "Labels": {}, "Dispatcher": {"HeartbeatPeriod": 5_000_000_000}}
        self.changes = 0

    def inspect_swarm(self):
        return {"Version": {"Index": self.changes}, "Spec": self.spec}

    def update_swarm(self, version, swarm_spec):
        assert version == self.changes
        self.spec, self.changes = swarm_spec, self.changes + 1

    def services(self, filters):
        return []

    @property
    def period(self):
        return float(self.spec["Dispatcher"]["HeartbeatPeriod"]) / 1e9


def test_the_heartbeat_of_the_whole_swarm_is_changed_only_if_asked_for_and_restored(project, progress):
    api = Shared()
    manager, other = SwarmManager(api), replace(project, name="other")
    manager.set_heartbeat(project, "")
    manager.restore_heartbeat(project)
    assert api.changes == 0
    assert "silent for 15 s" in progress[0]
    for _ in range(2):
        manager.set_heartbeat(project, "120")
        manager.set_heartbeat(other, "90")
    manager.restore_heartbeat(other)
    assert api.period == 90
    manager.restore_heartbeat(project)
    assert (api.period, api.spec["Labels"]) == (5, {})


def test_a_heartbeat_that_somebody_else_has_set_since_stays(project):
    api = Shared()
    manager = SwarmManager(api)
    manager.set_heartbeat(project, "120")
    api.spec["Dispatcher"] = {"HeartbeatPeriod": 30_000_000_000}
    manager.restore_heartbeat(project)
    assert (api.period, api.spec["Labels"]) == (30, {})


def test_services_are_remembered_while_the_managers_have_no_majority(project):
    def leaderless(*_):
        raise EnvironmentFault("The swarm does not have a leader.", "Wait.")

    service = SwarmService.from_api(item(), [task("running")], PLACED)
    for deployed in lambda *_: [service], leaderless:
        assert Supervisors(SimpleNamespace(list_services=deployed)).list_services(project) == {"cluster_sync_1": service}
