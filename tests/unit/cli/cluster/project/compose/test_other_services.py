"""Services that are neither nodes nor clients change nothing about the cluster, and containers' names stand for services."""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from tests.compose.cases import NODE
from tests.support.projects import generated
from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.errors import ComposeFileError, UsageError

# Each is valid for Compose, and would be refused, or get a note, in a node.
OTHERS = {
    "plain": {"image": "x", "command": "python app.py | tee log"},
    "named volume": {"image": "postgres", "volumes": ["db:/var/lib/postgresql"]},
    "public ports": {"image": "nginx", "ports": ["80:80", "53:53/udp"]},
    "build from a repository": {"build": "https://example.org/app.git"},
    "inline Dockerfile": {"build": {"dockerfile_inline": "FROM x"}},
    "extends": {"extends": {"file": "base.yml", "service": "web"}},
    "extends with an ID": {"extends": {"file": "base.yml", "service": "web"}, "environment": {"ID": "worker"}},
    "binary value": {"image": "x", "labels": {"key": b"\x01"}},
    "provider": {"provider": {"type": "model"}},
    "missing env_file": {"image": "x", "env_file": "secret.env"},
    "raw env_file": {"image": "x", "env_file": [{"path": "a.env", "format": "raw"}]},
    "unset variable": {"image": "x", "environment": {"PASSWORD": "${PASSWORD}"}},
    "required variable": {"image": "x", "environment": {"PASSWORD": "${PASSWORD:?set it}"}},
    "PEERS of its own": {"image": "x", "environment": {"PEERS": "a,b"}},
    "ID of its own": {"image": "x", "environment": ["ID=0"]},
    "waits for a node": {"image": "x", "cpus": 1, "depends_on": {"cluster_sync_1": {"condition": "service_healthy"}}},
}


def read(directory, services=None, **top_level):
    (directory / "compose.yml").write_text(render(ClusterSpec(cluster="lab", nodes=3)))
    (directory / "compose.override.yml").write_text(yaml.safe_dump({"services": services or {}, **top_level}))
    return load(ComposeSources((directory / "compose.yml", directory / "compose.override.yml"), {}), "lab")


@pytest.mark.parametrize("app", OTHERS.values(), ids=OTHERS)
def test_another_service_adds_one_note_and_changes_nothing_else(tmp_path, app):
    project = read(tmp_path, {"app": app}, volumes={"db": {}}, networks={"back": {}})
    assert project == replace(read(tmp_path), other_services=("app",))


VALUES = st.recursive(
    st.none() | st.integers() | st.text("a=:${", max_size=4),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from(["labels", "a"]), inner, max_size=2),
    max_leaves=4,
)
KEYS = st.sampled_from(["build", "command", "deploy", "extends", "extra_hosts", "networks", "ports", "ulimits", "x-mine"])


def parse_overrides(*overrides):
    text = "\n---\n".join([NODE, *map(yaml.safe_dump, overrides)])
    return load(ComposeSources((Path("/lab/compose.yml"),), {}), "lab", text)


@given(KEYS, VALUES, VALUES)
def test_no_two_values_of_another_service_are_in_conflict(key, first, second):
    project = parse_overrides(*({"services": {"_app": {"image": "x", key: value}}} for value in (first, second)))
    assert (project.services, project.other_services) == (parse_overrides().services, ("_app",))


@pytest.mark.parametrize("section", ["volumes", "networks", "secrets", "x-mine"])
def test_the_resources_of_other_services_are_not_merged(section):
    project = parse_overrides({section: {"db": {"labels": ["a=b"]}}}, {section: {"db": {"labels": {"c": "d"}}}})
    assert project.services == parse_overrides().services


def test_what_concerns_the_cluster_still_gets_its_note(tmp_path):
    variable = {"environment": {"SEED": "1${DIGIT}"}}
    services = {"app": {"image": "x", **variable}, "cluster_sync_1": {"depends_on": ["app"], **variable}}
    notes = read(tmp_path, services, networks={"default": {"driver": "macvlan"}}).notes
    assert [note.rpartition(": ")[2] for note in notes] == [
        "votesync does not wait for app.",
        "votesync ignores `networks`.",
        "the variable DIGIT is not set, so it is empty.",
    ]


@pytest.mark.parametrize(
    ("services", "says"),
    [
        ({"cluster_sync_4": {"environment": {"SEED": "1"}}}, "cluster_sync_4: has no `image` and no `build`"),
        ({"client_2": {"extends": "client_1"}}, "does not read `extends`"),
        ({"client_1": {"environment": {"TEXT": "${WORDS:?say what}"}}}, "WORDS is not set: say what"),
        ({"mine": {"image": "x", "env_file": "gone.env", "environment": {"ID": "3", "PEERS": "x"}}}, "no file gone.env"),
    ],
)
def test_a_mistake_in_the_cluster_is_not_taken_for_another_service(tmp_path, services, says):
    with pytest.raises(ComposeFileError, match=says):
        read(tmp_path, services)


@pytest.mark.parametrize("text", ["app", "lab-app-1", "lab_app_1"])
def test_naming_another_service_leads_to_compose(tmp_path, text):
    with pytest.raises(UsageError, match="app is neither a node nor a client") as caught:
        read(tmp_path, {"app": {"image": "x"}}).find_service(text)
    assert "compose`" in caught.value.hint


def test_the_container_of_another_service_is_ours_only_if_votesync_created_it(tmp_path):
    project = read(tmp_path, {"app": {"image": "x"}})
    container = {"Command": "python -m node_runtime ctl status", "Labels": {labels.SERVICE: "app"}}
    assert not labels.is_ours(project, container)
    container["Labels"][labels.ROLE] = "client"
    assert labels.is_ours(project, container)


@pytest.mark.parametrize(
    ("service", "files", "is_orphan"),
    [
        ("gone", "compose.yml,compose.override.yml", True),
        ("gone", "compose.yml,compose.override.yml,extra.yml", False),
        ("gone", "compose.yml,extra.yml", False),
        ("gone", "compose.yml", False),
        ("gone", "", False),
        ("monitor", "compose.yml,compose.override.yml", False),
        ("app", "compose.yml,compose.override.yml", False),
    ],
)
def test_a_container_is_an_orphan_only_if_its_service_has_left_exactly_these_files(tmp_path, service, files, is_orphan):
    project = read(tmp_path, {"app": {"image": "x"}, "monitor": {"image": "x", "profiles": ["debug"]}})
    container = {"Labels": {labels.SERVICE: service, labels.CONFIG_FILES: files, labels.WORKING_DIR: str(tmp_path)}}
    assert labels.is_orphan(project, container) == is_orphan


@pytest.mark.parametrize(("files", "is_orphan"), [("compose.yml", True), ("gone.yml", True), ("other.yml", False), ("", False)])
def test_without_a_usable_file_the_containers_of_another_file_are_no_orphans(tmp_path, files, is_orphan):
    project = replace(read(tmp_path, {}), services=())
    (tmp_path / "other.yml").touch()
    container = {"Labels": {labels.SERVICE: "n0", labels.CONFIG_FILES: files, labels.WORKING_DIR: str(tmp_path)}}
    assert labels.is_orphan(project, container) == is_orphan


@pytest.mark.parametrize(
    ("variables", "is_node"),
    [
        (["ID=1", "PEERS=0=n0:6000,1=n1:6000"], True),
        (["ID=1", "PEERS=0=node-0:6000,1=node-1:6001"], True),
        (["ID=0", "PEERS=0=n0:6000,1=n1:6000"], False),
        (["ID=9", "PEERS=0=n0:6000"], False),
        (["ID=1", "PEERS=a,b"], False),
        ([], False),
    ],
)
def test_a_container_was_a_node_only_if_its_peers_name_it(variables, is_node):
    details = {"Config": {"Env": variables, "Labels": {labels.SERVICE: "n1"}}, "HostConfig": {"ExtraHosts": ["node-1:0.0.0.0"]}}
    assert labels.is_listed_in_own_peers(details) == is_node


@pytest.mark.parametrize("project", ["lab", "my-lab_1", "cluster_sync"])
@pytest.mark.parametrize("service", ["cluster_sync_1", "cluster_sync_2", "client_1"])
@pytest.mark.parametrize("form", ["{}-{}-1", "{}_{}_1", "{}_{}.1.k2v8z0q4m7w1x9c3b5n6j8h0d"], ids=["v2", "v1", "swarm"])
def test_a_service_is_found_by_the_name_of_its_container(tmp_path, project, service, form):
    assert generated(tmp_path, cluster=project).find_service(form.format(project, service)).name == service


@pytest.mark.parametrize("text", ["other-cluster_sync_1-1", "lab-cluster_sync_4-1", "lab-cluster_sync_1-2", "lab-0-1"])
def test_any_other_container_is_refused_by_the_name_that_was_typed(tmp_path, text):
    with pytest.raises(UsageError, match=f"There is no service '{text}'"):
        generated(tmp_path, cluster="lab").find_service(text)


@pytest.mark.parametrize(("value", "image"), [("true", "lab_mine"), ("false", "lab-mine")])
def test_an_image_without_a_name_gets_the_one_that_compose_gives_it(tmp_path, value, image):
    node = {
        "build": ".",
        "volumes": ["./shared_data:/shared"],
        "environment": {"ID": "0", "PORT": "5000", "PEERS": "0=mine:6000"},
    }
    (tmp_path / "compose.yml").write_text(yaml.safe_dump({"services": {"mine": node}}))
    assert load(ComposeSources((tmp_path / "compose.yml",), {"COMPOSE_COMPATIBILITY": value}), "lab").nodes[0].image == image
