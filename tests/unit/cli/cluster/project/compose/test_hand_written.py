"""A compose file whose nodes are the user's is read whenever Compose reads it. Only `up` refuses what it cannot start."""

from dataclasses import replace

import pytest
import yaml

from votesync_cli.cluster.deploy.plan import Operation, plan
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.local.services import require_declared_paths
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.node_kinds import HAND_WRITTEN
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.errors import ComposeFileError, UsageError
from votesync_cli.operations.up.steps import StartResult
from votesync_cli.views.start_summary import summarize_start

SHARED = "./shared_data:/shared"
DATA = "./data{id}:/data"


def read(directory, *, variables=None, volumes=(SHARED,), first_id=0, **keys):
    services = {"writer": {"build": ".", "environment": {"ID": 0, "NODE": "alpha:5000"}}}
    for node, name in enumerate(("alpha", "beta"), first_id):
        environment = {"ID": node, "PORT": 5000, "CLUSTER_PORT": 6000, "PEERS": "0=alpha:6000,1=beta:6000", **(variables or {})}
        mounts = [volume.format(id=node) for volume in volumes]
        services[name] = {"build": ".", "volumes": mounts, "environment": environment, **keys}
    (directory / "compose.yml").write_text(yaml.safe_dump({"services": services}), "utf-8")
    return load(find_sources(directory / "compose.yml", {}))


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"command": "python3 node.py"},
        {"variables": {"PEERS": "alpha,beta", "LOGS": "verbose", "FILE": "out.txt", "CLUSTER": "My Cluster"}},
        {"variables": {"PEERS": "1=alpha:6000,2=beta:6000"}, "first_id": 1},
        {"networks": ["default"]},
        {"variables": {"TLS_CERT": "/shared/mine.pem", "CLUSTER": "/etc"}},
        {"command": "python3 /app/node_runtime/main.py"},
    ],
)
def test_nodes_of_the_user_need_no_data_directory_and_their_variables_are_their_own(tmp_path, changes):
    project = read(tmp_path, **changes)
    project.require_startable()
    assert project.node_kind is HAND_WRITTEN
    assert project.cluster == "votesync"
    assert [node.name for node in project.nodes] == ["alpha", "beta"]
    assert project.other_services == ("writer",)
    assert project.output == tmp_path / "shared_data" / "output.txt"
    assert project.describe_services() == "2 nodes"
    assert project.to_evidence_name("beta") == f"cluster_sync_{project.nodes[1].id + 1}"


@pytest.mark.parametrize(
    ("changes", "problem", "is_for_compose"),
    [
        ({"volumes": (SHARED, "state{id}:/data")}, "state0:/data", True),
        ({"networks": ["backend"]}, "`networks`", True),
        ({"entrypoint": "./node"}, "`entrypoint`", True),
        ({"entrypoint": "./node", "volumes": (SHARED, DATA)}, "`entrypoint`", True),
        ({"build": "https://example.org/node.git"}, "only from a directory", True),
        ({"variables": {"PEERS": "0=node-a:6000,1=node-b:6000"}}, "at node-b:6000, but it is at beta:6000", True),
        ({"variables": {"CLUSTER_PORT": 7000}}, "but it is at alpha:7000", False),
        ({"volumes": ()}, "no directory of this machine is mounted at /shared", False),
        ({"volumes": ("./shared{id}:/shared",)}, "shared directory differs", False),
    ],
)
def test_what_keeps_the_nodes_from_starting_matters_only_for_a_start(tmp_path, changes, problem, is_for_compose):
    project = read(tmp_path, **changes)
    assert len(project.nodes) == 2
    with pytest.raises(ComposeFileError, match=problem) as caught:
        project.require_startable()
    assert ("compose up" in caught.value.hint) == is_for_compose


@pytest.mark.parametrize(
    "keys", [{"command": "python -m node_runtime node"}, {"command": "sh -c 'python -m node_runtime node'"}]
)
def test_a_hand_written_file_may_run_the_built_in_node(tmp_path, keys):
    assert read(tmp_path, volumes=(SHARED, DATA), **keys).node_kind is BUILT_IN
    with pytest.raises(ComposeFileError, match="DATA_DIR"):
        read(tmp_path, **keys)


MARKER = {"shared_data/.votesync/votesync/node_1": b"0123456789abcdef" * 2 + b"\n"}


@pytest.mark.parametrize(
    ("files", "volumes", "is_built_in"),
    [
        ({}, (SHARED, DATA), False),
        ({"data1/state": b"VSST\x02\x00"}, (SHARED, DATA), True),
        ({"data1/promised": b"VSWM" + bytes(12)}, (SHARED, DATA), True),
        ({"data1/promised": b"1\n", "data1/state": b"{}"}, (SHARED, DATA), False),
        (MARKER, (SHARED, DATA), True),
        (MARKER | {"data1/promised": b"1\n"}, (SHARED, DATA), False),
        (MARKER, (SHARED,), False),
    ],
)
def test_only_its_own_records_show_that_an_unknown_image_runs_the_built_in_node(tmp_path, files, volumes, is_built_in):
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
    assert read(tmp_path, volumes=volumes).node_kind is (BUILT_IN if is_built_in else HAND_WRITTEN)


@pytest.mark.parametrize(
    ("data_dir", "volume", "expected"),
    [
        ("/data", DATA, "data0"),
        ("/data/", DATA, "data0"),
        ("/data/raft", DATA, "data0/raft"),
        (None, DATA, None),  # not declared
        ("/data", f"{DATA}:ro", None),
        ("/data", "./src:/data", None),  # both nodes have it
        ("/data", ".:/data", None),
        ("/data/..", DATA, None),
        ("..", DATA, None),
        ("/shared", DATA, None),
    ],
)
def test_a_node_has_a_data_directory_only_if_it_declares_one_of_its_own(tmp_path, data_dir, volume, expected):
    project = read(tmp_path, volumes=(SHARED, volume), variables={"DATA_DIR": data_dir} if data_dir else {})
    assert project.nodes[0].data_dir == (expected and tmp_path / expected)


@pytest.mark.parametrize(
    ("changes", "is_moved"),
    [
        ({}, True),
        ({"command": "python3 node.py --data /data"}, True),
        ({"variables": {}}, False),
        ({"volumes": (SHARED, "./common:/data:ro")}, False),
        ({"volumes": ("./common/shared:/shared", "./common:/data")}, False),
        ({"volumes": (SHARED, "./common:/data", "./common:/app")}, False),
        ({"build": "./common"}, False),
        ({"working_dir": "/data"}, False),
        ({"command": "sh -c 'python3 /data/file'"}, False),
        ({"command": "python3 file"}, False),
    ],
)
def test_a_fresh_start_empties_a_data_directory_of_all_nodes_unless_it_has_more(tmp_path, changes, is_moved):
    common = tmp_path / "common"
    common.mkdir()
    common.chmod(0o777)
    (common / "file").touch()
    project = read(tmp_path, **{"volumes": (SHARED, "./common:/data"), "variables": {"DATA_DIR": "/data"}, **changes})
    moves = removal.plan_fresh_start(project)
    removal.start_fresh(project, moves)
    assert (common / "file").exists() != is_moved
    assert common.stat().st_mode & 0o777 == 0o777
    assert removal.undo_fresh_start(project, moves)
    assert (common / "file").exists()


@pytest.mark.parametrize(
    "keys",
    [
        {"ports": ["6000/udp"]},
        {"mem_limit": "${LIMIT:?}"},
        {"healthcheck": {"test": ["SHELL"]}},
        {"env_file": [{"path": "raw.env", "format": "raw"}]},
        {"extends": {"service": "writer"}},
    ],
    ids=str,
)
def test_looking_at_nodes_of_the_user_needs_only_their_ids_ports_and_shared_directory(tmp_path, keys):
    project = read(tmp_path, **keys)
    assert [(node.id, node.client_port) for node in project.nodes] == [(0, "5000"), (1, "5000")]
    assert project.output == tmp_path / "shared_data" / "output.txt"
    assert project.start_obstacle.is_left_to_compose


def test_one_line_declares_a_service_as_a_client_whatever_its_variables_are(tmp_path):
    read(tmp_path)
    declared = {"x-votesync": {"role": "client"}}
    monitor = {"build": ".", "environment": {"ID": "m", "PEERS": "0=alpha:6000"}, **declared}
    (tmp_path / "compose.override.yml").write_text(
        yaml.safe_dump({"services": {"writer": declared, "monitor": monitor}}), "utf-8"
    )
    project = load(
        replace(find_sources(tmp_path / "compose.yml", {}), files=tuple(sorted(tmp_path.glob("*.yml"), reverse=True)))
    )
    assert {client.name for client in project.clients} == {"writer", "monitor"}
    assert (project.own_clients, project.other_services, project.start_obstacle) == ((), (), None)


@pytest.mark.parametrize("keys", [{"deploy": {"replicas": 2}}, {"scale": 2}])
def test_a_declared_client_has_one_container(tmp_path, keys):
    client = {"image": "a", "x-votesync": {"role": "client"}, **keys}
    (tmp_path / "compose.yml").write_text(yaml.safe_dump({"services": {"writer": client}}), "utf-8")
    with pytest.raises(ComposeFileError, match="writer: a declared client has one container, not"):
        load(find_sources(tmp_path / "compose.yml", {}))


def test_a_dependency_that_is_left_to_compose_is_named_also_if_compose_starts_the_nodes(tmp_path):
    node = {"image": "a", "volumes": ["./shared_data:/shared"], "environment": {"ID": "0", "PEERS": "0=a:6000"}}
    services = {"a": {**node, "depends_on": ["db"]}, "db": {"image": "postgres"}}
    (tmp_path / "compose.yml").write_text(yaml.safe_dump({"services": services}), "utf-8")
    project = load(find_sources(tmp_path / "compose.yml", {}))
    assert project.notes[0].startswith("a depends on db, which you have to start with Compose")
    assert project.notes[0] not in project.start_notes


def test_the_shared_directory_is_found_wherever_it_is_mounted_unless_the_file_names_another(tmp_path):
    volumes = ("./shared_data:/app/shared_data",)
    project = read(tmp_path, volumes=volumes)
    assert (project.nodes[0].shared_dir, project.start_obstacle) == (tmp_path / "shared_data", None)
    with pytest.raises(UsageError) as caught:
        require_declared_paths(project)
    assert "SHARED_DIR=/app/shared_data" in caught.value.hint
    assert read(tmp_path, volumes=(*volumes, "./out:/shared")).output == tmp_path / "out" / "output.txt"
    assert "SHARED_DIR is /out, but" in read(tmp_path, volumes=volumes, variables={"SHARED_DIR": "/out"}).warnings[0]


def test_published_ports_are_named_without_an_option_that_nobody_gave(tmp_path):
    warning = read(tmp_path, ports=["5000"]).insecure_warning
    assert warning == "Other machines can reach alpha, beta, because compose.yml publishes their ports."


@pytest.mark.parametrize(
    ("host", "keys", "is_named"),
    [
        ("betta", {}, True),
        ("Beta", {}, False),
        ("two", {"container_name": "two"}, False),
        ("two", {"hostname": "two"}, False),
        ("two", {"networks": {"backend": {"aliases": ["two"]}}}, False),
        ("two", {"links": ["beta:two"]}, False),
        ("two", {"extra_hosts": {"two": "10.0.0.2"}}, False),
        ("lab-beta-1", {}, False),
        ("10.0.0.2", {}, False),
        ("writer", {}, False),
    ],
)
def test_a_name_in_peers_that_no_container_has_is_a_warning(tmp_path, host, keys, is_named):
    (tmp_path / "lab").mkdir()
    project = read(tmp_path / "lab", variables={"PEERS": f"0=alpha:6000,1={host}:6000"}, **keys)
    assert [warning.endswith(f"is called {host}.") for warning in project.warnings] == [True] * is_named


@pytest.mark.parametrize(
    ("keys", "steps"), [({"profiles": ["late"]}, []), ({"scale": 0}, ["remove"]), ({"deploy": {"replicas": 0}}, ["remove"])]
)
def test_a_node_that_compose_would_not_start_is_not_missed(tmp_path, keys, steps):
    read(tmp_path)
    override = tmp_path / "compose.override.yml"
    override.write_text(yaml.safe_dump({"services": {"beta": keys}}), "utf-8")
    project = load(replace(find_sources(tmp_path / "compose.yml", {}), files=(tmp_path / "compose.yml", override)))
    assert ([node.name for node in project.nodes], project.start_obstacle, project.warnings) == (["alpha"], None, ())
    planned = plan(project, [ServiceState("beta", "node", 1, "running")])
    assert [step.kind for step in planned if step.service == "beta"] == steps


def test_a_dockerfile_in_lower_case_is_found(tmp_path):
    (tmp_path / "dockerfile").write_text("FROM scratch\n", "utf-8")
    assert read(tmp_path).nodes[0].build.dockerfile_path.read_text("utf-8") == "FROM scratch\n"


def test_up_does_not_advise_to_start_a_dependency_that_it_has_started(tmp_path):
    project = replace(read(tmp_path), other_services=("db", "shell"))
    project = replace(project, services=project.nodes)
    started = StartResult(project, "docker", [Operation("create", "n0", "node")], None, False, dependencies=["db"])
    assert "--no-deps shell`" in summarize_start(started).text
    assert "other services" not in summarize_start(started._replace(dependencies=["db", "shell"])).text


def test_up_says_how_to_run_a_client_that_has_ended(tmp_path):
    project = read(tmp_path)
    client = replace(project.nodes[0], name="load", role="client")
    started = StartResult(replace(project, services=(*project.nodes, client)), "docker", [], None, False, ["load"])
    assert (
        "load has ended with exit code 0.\nTo test the current code, run `votesync up --fresh`."
        in summarize_start(started).text
    )
    built_in = started._replace(project=replace(started.project, node_kind=BUILT_IN))
    assert "load has ended with exit code 0. To run it again: `votesync start load`." in summarize_start(built_in).text


def test_up_gives_one_advice_for_all_its_reasons(tmp_path):
    reasons = {"has_older_lines": True, "outdated_jobs": ["init"], "edit_note": "node.py was changed after n0 had started."}
    text = summarize_start(StartResult(read(tmp_path), "docker", [], None, False, **reasons)).text
    assert all(reason in text for reason in ("continues an earlier run", "The job init", "node.py was changed"))
    assert text.count("`votesync") == text.count("`votesync up --fresh`") == 1


@pytest.mark.parametrize(
    ("environment", "title"),
    [
        pytest.param({}, "load", id="no ID"),
        pytest.param({"ID": "alice"}, "load", id="a name as its ID"),
        pytest.param({"ID": "0"}, "client 0", id="a number as its ID"),
    ],
)
def test_a_client_is_called_by_a_number_only_if_the_file_gives_it_one(tmp_path, environment, title):
    assert replace(read(tmp_path).nodes[0], name="load", role="client", environment=environment).display_name == title
