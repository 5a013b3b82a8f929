"""The compose file: it can be read back, edits take effect, and errors are reported with their line."""

import contextlib
import copy
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.posix import needs_posix_paths
from tests.support.projects import parse
from votesync_cli.cluster.project.compose.file import authorship, render
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.errors import ComposeFileError, UsageError

FILE = Path("/somewhere/compose.yml")
THREE = render(ClusterSpec(cluster="demo", nodes=3))


def read(text, environment=None):
    return parse(text, FILE, "demo", environment or {})


def edited(old, new, text=THREE):
    assert old in text
    return text.replace(old, new, 1)


def refused(text, environment=None):
    with pytest.raises(ComposeFileError) as caught:
        read(text, environment)
    assert caught.value.message.startswith(f"compose.yml:{caught.value.line}: ")
    assert caught.value.hint
    assert caught.value.exit_code == 2
    return caught.value.line, caught.value.message


def line_of(text, part):
    return next(number for number, line in enumerate(text.splitlines(), 1) if part in line)


@settings(max_examples=10, deadline=None)
@given(
    nodes=st.sampled_from([1, 2, 5, 64]),
    clients=st.sampled_from([None, 0, 3, 64]),
    messages=st.integers(0, 10**6),
    rate=st.sampled_from([0.0, 0.5, 1000.0]),
    writer=st.sampled_from(["turns", "winner"]),
    publish=st.none() | st.integers(1, 60_000),
    faults=st.none() | st.booleans(),
)
def test_a_generated_file_can_be_read_back(nodes, clients, messages, rate, writer, publish, faults):
    shape = {"nodes": nodes, "clients": clients, "messages": messages, "rate": rate, "publish": publish, "faults": faults}
    spec = ClusterSpec(cluster="demo", writer=writer, uid=7, gid=8, **shape)
    text = render(spec)
    project = read(text)
    assert project.settings == spec.settings()
    assert project.notes == ()
    assert authorship(text) == "ours"
    assert [node.id for node in project.nodes] == list(range(nodes))
    assert [client.id for client in project.clients] == list(range(nodes if clients is None else clients))
    for service in project.nodes:
        assert service.environment == spec.node_environment(service.id)
        assert [port.published for port in service.ports] == ([] if publish is None else [publish + service.id])
    for service in project.clients:
        assert service.environment == spec.client_environment(service.id)
        assert service.depends_on == {f"cluster_sync_{service.id % nodes + 1}": "service_healthy"}


@pytest.mark.parametrize(
    ("shape", "warned"), [({}, False), ({"listen": "0.0.0.0"}, False), ({"listen": "0.0.0.0", "insecure": True}, True)]
)
def test_a_cluster_that_anyone_can_use_has_a_warning(shape, warned):
    project = read(render(ClusterSpec(cluster="c", nodes=2, **shape)))
    assert project.insecure_warning.startswith("INSECURE") is warned
    assert project.is_secured is (bool(shape) and not warned)
    for service in project.services:
        for name in ("TLS_CA", "TLS_CERT", "TLS_KEY", "CLIENT_TOKEN_FILE"):
            path = service.environment.get(name)
            assert path is None or service.host_path(path).is_relative_to("/somewhere/.votesync/tls")


def test_the_file_has_nothing_that_an_old_compose_rejects():
    document = yaml.safe_load(THREE)
    assert set(document) == {"services"} | {key for key in document if key.startswith("x-")}
    assert "start_interval" not in THREE


def test_services_are_hardened():
    for service in read(THREE).services:
        assert service.read_only
        assert service.init
        assert service.cap_drop == ("ALL",)
        assert service.security_opt == ("no-new-privileges:true", "label=disable")
        assert service.tmpfs == ("/tmp",)
        assert service.pids_limit == 128
        assert service.mem_limit == 512 * 1024 * 1024
        assert service.user == "1000:1000"
        assert service.ports == ()
    check = read(THREE).nodes[0].healthcheck
    assert check.test == ("python", "-m", "node_runtime", "ctl", "health")  # -S would hide site-packages
    assert (check.interval, check.timeout, check.start_period) == (5.0, 5.0, 60.0)


def test_invariant_47_directories_are_mounted_and_never_the_file():
    project = read(THREE)
    assert project.shared_dir == Path("/somewhere/shared_data")
    assert project.nodes[1].data_dir == Path("/somewhere/.votesync/data/cluster_sync_2")
    assert project.clients[1].data_dir is None
    assert not [mount for service in project.services for mount in service.volumes if mount.source.suffix]


@pytest.mark.parametrize(
    ("old", "new", "name", "value"),
    [
        ('MESSAGES: "50"', "MESSAGES: 7", "MESSAGES", "7"),
        ('WATCH_RATE: "1"', "RATE: 2.5", "RATE", "2.5"),
        ('ROUND_WINDOW_MS: "10"', "ROUND_WINDOW_MS: 0", "ROUND_WINDOW_MS", "0"),
        ('WRITER: "turns"', "WRITER: winner", "WRITER", "winner"),
        ('MESSAGES: "50"', 'MESSAGES: "${HOW_MANY:-12}"', "MESSAGES", "12"),
    ],
)
def test_an_edit_takes_effect_and_recreates_the_service(old, new, name, value):
    before, after = read(THREE), read(edited(old, new))
    services = [service for service in after.services if name in service.environment]
    assert services
    for service in services:
        assert service.environment[name] == value
        assert service.config_hash != before.service(service.name).config_hash
    others = [service for service in after.services if name not in service.environment]
    assert all(service.config_hash == before.service(service.name).config_hash for service in others)


def test_a_client_service_can_be_added():
    more = """
  client_9:
    <<: *client
    environment:
      <<: *client-environment
      ID: 8
      MESSAGES: 3
"""
    project = read(THREE + more)
    assert [client.name for client in project.clients] == ["client_1", "client_2", "client_3", "client_9"]
    assert project.find_service("client_9").environment["MESSAGES"] == "3"


def test_an_environment_may_be_a_list_and_inherit_values():
    text = edited(
        '    environment:\n      <<: *client-environment\n      ID: "0"',
        "    environment: [ID=0, 'NODES=0=cluster_sync_1:5000', MESSAGES, RATE]",
    )
    variables = read(text, {"MESSAGES": "4"}).service("client_1").environment
    assert variables == {"ID": "0", "NODES": "0=cluster_sync_1:5000", "MESSAGES": "4"}


@pytest.mark.parametrize(
    ("port", "allowed"),
    [("127.0.0.1:7000:5000", True), ("[::1]:7000:5000", True), ("7000:5000", False), ("10.0.0.5:7000:5000", False)],
)
def test_faults_can_be_injected_unless_other_machines_reach_the_cluster(port, allowed):
    text = edited('cluster_sync_1:/data"]', f'cluster_sync_1:/data"]\n    ports: ["{port}"]')
    project = read(text)
    assert {node.environment.get("FAULTS") for node in project.nodes} == {"1" if allowed else None}
    assert any("Fault injection is off" in note for note in project.notes) is not allowed
    assert read(edited('FAULTS: "1"', 'SEED: "1"', text=text)).notes == ()


@pytest.mark.parametrize(
    ("doors", "allowed"),
    [
        ({}, True),
        ({"listen": "0.0.0.0"}, True),
        ({"listen": "0.0.0.0", "insecure": True}, False),
        ({"listen": "0.0.0.0", "insecure": True, "faults": True}, True),
        ({"faults": False}, False),
    ],
)
def test_a_file_that_opens_the_cluster_to_anyone_allows_no_faults_unless_asked_to(doors, allowed):
    text = render(ClusterSpec(cluster="demo", nodes=3, **doors))
    assert ("FAULTS:" in text) is allowed  # plain docker compose runs what stands there
    assert {node.environment.get("FAULTS") for node in read(text).nodes} == {"1" if allowed else None}


RELEASED = {  # the beginnings of the hashes of its services; another hash recreates them, which needs an upgrade step
    "1274c96": "d4cefcc805d3 2f05a7885e90 cf2688858bb1 5380d431feea 9cd4f71845b4 1feebb0b2da1",
    "549f58a": "3579ca75783d 1f5505b2638a a45069cca38f",
}


@pytest.mark.parametrize("version", RELEASED)
@needs_posix_paths
def test_the_hashes_of_an_unchanged_file_stay_the_same(version):
    project = read((Path(__file__).parent / f"released/compose-{version}.yml").read_text("utf-8"))
    assert project.notes == ()
    assert project.base_image == "python:3.15-slim"  # the one intended difference, which is undone here
    old_build = replace(project.build, args={"BASE_IMAGE": "python:3.12-slim"})
    services = [replace(service, build=service.build and old_build) for service in project.services]
    assert [service.config_hash[:12] for service in services] == RELEASED[version].split()


def test_an_edited_file_is_distinguished_from_a_generated_one():
    assert authorship(THREE) == "ours"
    assert authorship(THREE + "# mine\n") == "edited"
    assert authorship(THREE.split("\n", 1)[1]) == "foreign"
    assert authorship("services: {}\n") == "foreign"
    assert authorship("") == "foreign"


SECOND_NODE = THREE[THREE.index("  cluster_sync_2:\n") : THREE.index("  cluster_sync_3:\n")]
WRONG = [
    # what to replace, with what, the line where the complaint points, what it says
    ('      ID: "1"', '      ID: "00"', 'ID: "00"', "ID 0 is already used by cluster_sync_1"),
    ('      ID: "1"', '      ID: "one"', 'ID: "one"', "its ID is 'one'"),
    ('      ID: "1"', '      ID: "7"', "PEERS:", "cluster_sync_1: PEERS names node 1, but no service has ID 1"),
    ('      ID: "0"\n      PORT', "      PORT", "", "it has no ID"),
    ('PORT: "5001"', 'PORT: "port"', 'PORT: "port"', "PORT cannot be 'port'"),
    (
        'CLUSTER_PORT: "6001"',
        'CLUSTER_PORT: "6009"',
        "PEERS:",
        "node 1 is at cluster_sync_2:6001, but it is at cluster_sync_2:6009",
    ),
    ("1=cluster_sync_2:6001,", "1=cluster_sync_9:6001,", "PEERS:", "node 1 is at cluster_sync_9:6001"),
    (",2=cluster_sync_3:6002", "", "PEERS:", "PEERS"),
    ('WRITER: "turns"', "WRITER: all", "WRITER: all", "WRITER cannot be 'all'"),
    ('WRITER: "turns"', 'HEARTBEAT_MS: "300"', 'HEARTBEAT_MS: "300"', "HEARTBEAT_MS cannot be 300"),
    ('MESSAGES: "50"', "MESSAGES: many", "MESSAGES: many", "MESSAGES cannot be 'many'"),
    ('MESSAGES: "50"', "MESSAGES: [1]", "MESSAGES: [1]", "MESSAGES under `environment` is a list"),
    ('MESSAGES: "50"', "MESSAGES: true", "MESSAGES: true", "MESSAGES cannot be 'true'"),
    ("0=cluster_sync_1:5000", "0=cluster_sync_1:5009", "NODES:", "accepts clients at cluster_sync_1:5009"),
    ('user: "1000:1000"', "user: [1]", "user: [1]", "`user` is a list"),
    ("read_only: true", "read_only: 3", "read_only: 3", "`read_only` is 3"),
    ("mem_limit: 512m", "mem_limit: much", "mem_limit: much", "`mem_limit` is 'much'"),
    ("stop_grace_period: 5s", "stop_grace_period: soon", "soon", "`stop_grace_period` is 'soon'"),
    ('volumes: ["./shared_data:/shared"]', "volumes: [named:/shared]", "volumes: [named", "directories on this machine"),
    (
        "./.votesync/data/cluster_sync_2:/data",
        "./.votesync/data/cluster_sync_1:/data",
        "",
        "the same data directory as cluster_sync_1",
    ),
    ("./.votesync/data/cluster_sync_2:/data", "./x:/elsewhere", "DATA_DIR", "no volume is mounted there"),
    ("cluster_sync_2: {condition: service_healthy}", "nobody: {condition: service_healthy}", "", "'nobody'"),
    ("  cluster_sync_2:\n", "  cluster_sync_1:\n", "", "duplicate key 'cluster_sync_1'"),
    (SECOND_NODE, "", "", "PEERS names node 1, but no service has ID 1"),
    ('"1"\n    depends_on', '"1"\n      SESSION: "0"\n    depends_on', 'SESSION: "0"', "SESSION 0 is already used by client_1"),
    ("services:\n", "services: 3\nother:\n", "services: 3", "the file has no services"),
    ("  client_1:\n", "  client_1: nothing\n  client_7:\n", "client_1: nothing", "client_1 is 'nothing'"),
]


@pytest.mark.parametrize(("old", "new", "where", "says"), WRONG, ids=[says for *_, says in WRONG])
def test_an_invalid_file_is_reported_with_its_line(old, new, where, says):
    text = edited(old, new)
    line, message = refused(text)
    assert says in message
    if where:
        assert line == line_of(text, where), message


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("services: [\n", "invalid YAML"),
        ("a: b: c\n", "invalid YAML"),
        ("services:\n\tx: 1\n", "indented with a tab"),
        ("```yaml\nservices: {}\n```\n", "code fence"),
        ("services:\n  a:\xa01\n  b: 2\n", "compose.yml:2: invalid YAML: the line has a no-break space"),
        ("services:\n\xa0\xa0a: 1\n", "indented with a no-break space"),
        ("- 1\n", "not a compose file"),
        ("", "not a compose file"),
        ("services:\n  a:\n    image: x\n\0", "is not allowed"),
        ('services: {a: {command: [node_runtime, node], build: "\\0"}}', "is not allowed"),
        ("services: {}\n", "no services"),
        ("services:\n  a:\n    image: x\n    command: python -m node_runtime 'node\n", "words separated by blanks"),
        ("services:\n  a: &a\n    environment: *a\n", "contains itself"),
    ],
)
def test_other_files_are_rejected(text, says):
    assert says in refused(text)[1]


def test_a_required_variable_is_reported():
    text = edited('MESSAGES: "50"', 'MESSAGES: "${HOW_MANY:?say how many}"')
    line, message = refused(text)
    assert "HOW_MANY is not set: say how many" in message
    assert line == line_of(text, "HOW_MANY")
    assert read(text, {"HOW_MANY": "3"}).clients[0].environment["MESSAGES"] == "3"


@pytest.mark.parametrize(
    ("text", "note"),
    [
        (edited("  init: true\n", "  init: true\n  cpus: 0.5\n"), "votesync ignores `cpus`"),
        (edited('MESSAGES: "50"', 'MESAGES: "7"'), "the variable MESAGES has no effect"),
        (THREE + "networks: {other: {}}\n", "votesync ignores `networks`"),
    ],
)
def test_ignored_keys_and_variables_are_reported(text, note):
    assert any(note in line for line in read(text).notes)


@pytest.mark.parametrize(
    ("text", "service"), [("1", "cluster_sync_2"), ("cluster_sync_3", "cluster_sync_3"), ("client_1", "client_1")]
)
def test_a_node_is_found_by_id_and_by_name(text, service):
    assert read(THREE).find_service(text).name == service


@pytest.mark.parametrize("text", ["3", "-1", "cluster_sync_4", "", "\u00b2"])
def test_an_unknown_node_is_a_usage_error(text):
    with pytest.raises(UsageError) as caught:
        read(THREE).find_service(text)
    assert caught.value.hint


def test_a_client_is_not_a_node():
    assert read(THREE).find_node("2").name == "cluster_sync_3"
    with pytest.raises(UsageError, match="client_1 is a client"):
        read(THREE).find_node("client_1")


DUMPER = getattr(yaml, "CSafeDumper", yaml.SafeDumper)  # the faster one, where PyYAML has it
PARSED_THREE = yaml.safe_load(THREE)
JUNK = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
)


@settings(max_examples=100, deadline=None)
@given(
    key=st.sampled_from(
        ["image", "command", "environment", "volumes", "ports", "healthcheck", "depends_on", "build", "labels", "tmpfs"]
    ),
    junk=JUNK,
)
def test_no_invalid_file_causes_a_traceback(key, junk):
    document = copy.deepcopy(PARSED_THREE)
    document["services"]["cluster_sync_1"][key] = junk
    with contextlib.suppress(ComposeFileError):  # the only way in which it may say no
        read(yaml.dump(document, Dumper=DUMPER))


@pytest.mark.parametrize("node", [{"node": "python my_node.py --text 'a $b'"}, {"node_image": "mine:1"}])
def test_nodes_that_are_not_votesync_s_own_reach_each_other_through_links(node):
    project = read(render(ClusterSpec(cluster="demo", nodes=3, **node)))
    assert project.notes == ()
    assert project.links is not None
    assert [service.role for service in project.services] == ["links", *["node"] * 3, *["client"] * 3]
    assert {node.environment["PEERS"] for node in project.nodes} == {"0=node-0:6000,1=node-1:6001,2=node-2:6002"}
    assert project.links.aliases == ("node-0", "node-1", "node-2")
    assert project.nodes[1].extra_hosts == ("node-1:0.0.0.0",)
    assert project.nodes[1].command == (("python", "my_node.py", "--text", "a $b") if "node" in node else ())
    assert not any(service.runs_votesync for service in project.nodes)


def test_an_emoji_is_written_as_compose_reads_it_and_read_as_released_versions_wrote_it():
    text = render(ClusterSpec(cluster="demo", nodes=1, node="say 😀"))
    (node,) = read(text).nodes
    assert node.command == ("say", "😀")
    (released,) = read(text.replace("\\U0001f600", "\\ud83d\\ude00")).nodes
    assert released.config_hash == node.config_hash


def test_a_note_on_a_line_that_all_services_share_is_given_once():
    text = edited("  init: true\n", "  init: true\n  cpus: 0.5\n")
    assert read(text).notes == (f"compose.yml:{line_of(text, 'cpus')}: cluster_sync_1 and 5 more: votesync ignores `cpus`.",)


def test_settings_that_are_no_mapping_are_ignored():
    assert read(edited("x-votesync:", "x-votesync: 5\nx-other:")).settings == {}
