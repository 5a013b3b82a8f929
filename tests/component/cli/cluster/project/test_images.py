"""Whose an image name is follows from the compose files alone."""

import json

import pytest

from tests.support.cli import votesync
from tests.support.old_forms import render_with_one_builder
from tests.support.projects import generated
from votesync_cli.cluster.engines.docker.images.lookup import read_base_image
from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.images import is_generated_name
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.services import Build
from votesync_cli.cluster.project.spec import ClusterSpec

IMAGE = "votesync-node:0123456789ab"
FIRST, SECOND, CLIENT = "cluster_sync_1", "cluster_sync_2", "client_1"
SIZE = "--nodes", "2", "--clients", "1"


def write_project(directory, override, *, is_old=False, edit=("", ""), **settings):
    """Write a compose file of today's form, or of that of 0.7.0, with an edit and an override. Return the project."""
    spec = ClusterSpec(cluster="lab", image=IMAGE, nodes=2, clients=1, **settings)
    text = render_with_one_builder(spec) if is_old else render(spec)
    assert edit[0] in text
    (directory / "compose.yml").write_text(text.replace(*edit, 1), "utf-8")
    (directory / "compose.override.yml").write_text(json.dumps({"services": override}), "utf-8")
    return read_project(directory)


def read_project(directory):
    return load(ComposeSources((directory / "compose.yml", directory / "compose.override.yml"), {}), "lab")


def list_builders(project):
    return [service.name for service in project.services if service.build is not None]


@pytest.mark.parametrize(
    ("name", "is_ours"),
    [
        (IMAGE, False),
        (f"{IMAGE}-demo", True),
        (f"{IMAGE}-demo.client_12", True),
        ("votesync-node:standalone-demo.cluster_sync_2", True),
        ("votesync-node:patched", False),
        (f"{IMAGE}-patched", False),
        (f"{IMAGE}-demo.backup", False),
        (f"team/{IMAGE}-demo", False),
    ],
)
def test_only_the_names_that_the_generator_writes_are_ours(tmp_path, name, is_ours):
    assert is_generated_name(generated(tmp_path), name) is is_ours


@pytest.mark.parametrize(
    ("override", "settings", "kept"),
    [
        ({CLIENT: {"image": "votesync-node:patched"}}, {}, {CLIENT}),
        ({CLIENT: {"image": "votesync-node:feedfacecafe"}}, {}, {CLIENT}),
        ({CLIENT: {"image": "mine", "build": {"args": {"BASE_IMAGE": "other"}}}}, {}, set()),
        ({}, {"edit": ('-${COMPOSE_PROJECT_NAME:-lab}"\n  pull_policy: never', '"')}, set()),  # as up to 0.6.0
        ({}, {"edit": ('-${COMPOSE_PROJECT_NAME:-lab}"', '"')}, {FIRST}),
        ({CLIENT: {"image": "mine", "build": {"context": "client"}}}, {}, set()),
        ({FIRST: {"image": "mine"}}, {"is_old": True}, {FIRST}),
        ({FIRST: {"image": "mine"}}, {"standalone": True}, {FIRST}),
        ({FIRST: {"image": "mine", "build": {"context": "."}}}, {"standalone": True}, set()),
        ({FIRST: {"image": "mine"}}, {"standalone": True, "is_old": True}, set()),
        ({}, {"standalone": True, "edit": ('.client_1"', '.mine"')}, {CLIENT}),
        ({}, {"standalone": True, "edit": (f'image: "{IMAGE}', 'image: "mine:')}, {FIRST}),
    ],
    ids=str,
)
def test_a_build_may_replace_an_image_of_the_user_only_if_it_was_written_for_it(tmp_path, override, settings, kept):
    assert write_project(tmp_path, override, **settings).with_own_image == kept


def test_only_a_pull_policy_beside_the_name_forbids_the_pull(tmp_path):
    override = {SECOND: {"image": "inherits"}, CLIENT: {"image": "forbids", "pull_policy": "never"}}
    project = write_project(tmp_path, override, edit=(f'image: "{IMAGE}', 'image: "renamed:'))
    assert {name.partition(":")[0] for name in project.never_pulled} == {"renamed", "forbids"}


def test_todays_form_is_kept_whatever_an_override_sets(tmp_path):
    write_project(tmp_path, {FIRST: {"build": {"context": "nodes"}}})
    assert "warning" not in votesync(tmp_path, "-p", "lab", "generate", *SIZE).stderr
    assert list_builders(read_project(tmp_path)) == [FIRST, SECOND, CLIENT]


@pytest.mark.parametrize(
    ("override", "options", "warning"),
    [
        ({FIRST: {"build": {"context": "nodes"}}}, (), f"{FIRST} runs another image than {SECOND}."),
        ({SECOND: {"image": "mine"}}, (), f"{FIRST} runs another image than {SECOND}."),
        ({"links": {"build": {"context": "nodes"}}}, ("--node", "./node"), f"links runs another image than {FIRST} and 1"),
        ({name: {"build": {"context": "nodes"}} for name in (FIRST, SECOND)}, (), ""),
        ({name: {"image": "mine"} for name in (FIRST, SECOND)}, ("--node", "./node"), ""),
        ({CLIENT: {"image": "mine"}}, (), ""),
    ],
    ids=str,
)
def test_a_new_file_gets_a_warning_if_its_nodes_would_run_different_images(tmp_path, override, options, warning):
    (tmp_path / "compose.override.yml").write_text(json.dumps({"services": override}), "utf-8")
    said = votesync(tmp_path, "generate", *SIZE, *options).stderr
    assert warning in said if warning else "another image" not in said


def test_a_new_node_gets_a_warning_if_the_override_gives_only_the_others_a_build(tmp_path):
    write_project(tmp_path, {name: {"build": {"context": "nodes"}} for name in (FIRST, SECOND)})
    said = votesync(tmp_path, "-p", "lab", "generate", "--nodes", "3").stderr
    assert f"{FIRST} runs another image than cluster_sync_3." in said


@pytest.mark.parametrize(
    ("dockerfile", "value", "is_base"),
    [
        ("FROM ${BASE_IMAGE}", "python:3", True),
        ("FROM gcc AS tools\r\nfrom --platform=linux/amd64 $BASE_IMAGE as node", "python:3", True),
        ("FROM ${BASE_IMAGE:-debian}", "python:3", True),
        ("FROM ${BASE_IMAGE}:3", "python", False),
        ("FROM registry.example/$BASE_IMAGE", "python", False),
        ("FROM $BASE_IMAGE_NAME", "python", False),
        ("# FROM ${BASE_IMAGE}\nFROM python\nLABEL base=$BASE_IMAGE", "python", False),
        ("FROM python AS debug\nFROM ${BASE_IMAGE}", "debug", False),
        ("FROM ${BASE_IMAGE}", "scratch", False),
    ],
)
def test_the_argument_is_a_base_image_only_if_the_dockerfile_uses_it_as_one(tmp_path, dockerfile, value, is_base):
    (tmp_path / "Dockerfile").write_text(f"ARG BASE_IMAGE\n{dockerfile}\n", "utf-8")
    assert read_base_image(Build(tmp_path, {"BASE_IMAGE": value})) == (value if is_base else "")
