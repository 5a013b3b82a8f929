"""Whose an image name is follows from the compose files alone."""

import json
import os
import shutil
import tarfile
from pathlib import PurePosixPath

import pytest

from tests.support.cli import votesync
from tests.support.old_forms import render_with_one_builder
from tests.support.projects import generated
from votesync_cli import system
from votesync_cli.cluster.engines.docker.images.buildkit import copy_dockerfile, has_here_document
from votesync_cli.cluster.engines.docker.images.composed_images import differ_only_in_data, list_commands
from votesync_cli.cluster.engines.docker.images.context_archive import pack_context, warn_of_private_keys
from votesync_cli.cluster.engines.docker.images.tags import read_base_image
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


@pytest.mark.parametrize("requested", ["", "shared_data/output.txt"])
def test_a_context_has_the_files_of_the_user_but_the_data_of_votesync_only_on_request(tmp_path, requested):
    project = write_project(tmp_path, {})
    kept = {"Dockerfile", ".dockerignore", "shared_data/seed.txt", ".votesync/image/Dockerfile"}
    kept |= {"shared_data/node_1.conf", "shared_data/old-2024.csv"}
    data = {f"shared_data/{name}" for name in ("output.txt", "history/client_0.jsonl", "node_1/output.txt", ".votesync/0")}
    data |= {"shared_data/output-20261229T120000Z.txt", "shared_data/history-20261229T120000Z/client_0.jsonl"}
    for name in kept | data | {f".votesync/data/{FIRST}/state", ".votesync/runs/1/run.json", "ignored.log"}:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    (tmp_path / ".dockerignore").write_bytes(f"\ufeff*.log\r\n*.yml\r\n!{requested or 'nothing'}\r\n".encode())
    archive, _ = pack_context(project, Build(tmp_path))
    with archive, tarfile.open(fileobj=archive) as packed:
        assert {member.name for member in packed if member.isfile()} == kept | {requested} - {""}


def list_packed(project, files, patterns, ignore_file=".dockerignore"):
    for name in ("Dockerfile", *files):
        (project.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (project.directory / name).touch()
    (project.directory / ignore_file).write_text(patterns, "utf-8")
    archive, _ = pack_context(project, Build(project.directory))
    with archive, tarfile.open(fileobj=archive) as packed:
        return {member.name: member for member in packed}


@pytest.mark.parametrize("pattern", ["", "*.log", "**/.votesync", ".votesync", ".votesync/", ".*", "*", "**/tls"])
@pytest.mark.parametrize("ignore_file", [".dockerignore", "Dockerfile.dockerignore"])
def test_the_keys_stay_out_of_a_context(tmp_path, pattern, ignore_file):
    packed = list_packed(write_project(tmp_path, {}), [".votesync/tls/ca.key"], pattern, ignore_file)
    assert not [name for name in packed if "tls" in name]


def test_the_keys_stay_out_of_a_context_of_buildkit(tmp_path):
    project = write_project(tmp_path, {})
    (tmp_path / "Dockerfile").touch()
    copy = copy_dockerfile(project, Build(tmp_path), tmp_path)
    assert ".votesync/tls" in copy.with_name("Dockerfile.dockerignore").read_text("utf-8").splitlines()


def test_an_image_with_the_keys_is_not_kept_in_place_of_one_without_them(tmp_path):
    project = write_project(tmp_path, {})
    (tmp_path / ".votesync/tls").mkdir(parents=True)
    new = {PurePosixPath("app/.votesync"): "directory"}
    old = new | {PurePosixPath("app/.votesync/tls"): "directory", PurePosixPath("app/.votesync/tls/key.pem"): "secret"}
    assert not differ_only_in_data(old, new, project, tmp_path)


@pytest.mark.parametrize("pattern", ["", "**/.votesync", ".votesync", "**/tls", "*"])
def test_an_exception_brings_back_no_other_file_of_an_excluded_directory(tmp_path, pattern):
    files = [".votesync/tls/authority/key.pem", ".votesync/tls/clients/token"]
    packed = list_packed(write_project(tmp_path, {}), files, f"{pattern}\n!.votesync/tls/clients")
    assert [name for name in files if name in packed] == files[1:]


def test_the_files_of_a_context_belong_to_root_and_patterns_mind_the_case(tmp_path):
    project = write_project(tmp_path, {})
    (tmp_path / "Notes.txt").touch()
    if system.is_root():
        os.chown(tmp_path / "Notes.txt", 1234567, 1234567)
    packed = list_packed(project, ["notes.md"], "notes.*")
    assert "notes.md" not in packed
    assert (packed["Notes.txt"].uid, packed["Notes.txt"].gid) == (0, 0)


@pytest.mark.parametrize(
    ("pattern", "is_misread"), [("!**/*.py", True), ("[^a]*", True), ("!*.py", False), ("**/*.pyc", False)]
)
def test_a_pattern_that_only_buildkit_reads_correctly_gets_a_warning(tmp_path, progress, pattern, is_misread):
    list_packed(write_project(tmp_path, {}), [], pattern)
    assert any("buildx" in line for line in progress) == is_misread


@pytest.mark.parametrize(
    ("instruction", "expected"),
    [
        ("RUN <<EOT", True),
        ("RUN apt update && \\\n  cat <<-'EOT' > file", True),
        ("copy <<EOF /file", True),
        ('RUN echo "use <<EOT"', False),
        ("RUN python3 -c 'print(1 <<n)'", False),
        ("# RUN <<EOT", False),
        ("RUN true \\\n  # not with cat <<EOT\n  && true", False),
    ],
)
def test_a_here_document_is_recognized(tmp_path, instruction, expected):
    (tmp_path / "Dockerfile").write_text(f"FROM base\n{instruction}\n", "utf-8")
    assert has_here_document(Build(tmp_path)) == expected


@pytest.mark.parametrize(
    ("old", "new", "is_equal"),
    [
        (
            {"app/shared_data": "", "app/shared_data/history": "", "app/shared_data/history/0.jsonl": "a"},
            {"app/shared_data": ""},
            True,
        ),
        ({"app/.votesync": "", "app/.votesync/engine": "docker"}, {"app/shared_data": ""}, True),
        ({"app/shared_data/output.txt": "a"}, {"app/shared_data/output.txt": "b"}, False),
        ({"app/deleted.py": "a"}, {}, False),
        ({}, {"app/added.py": "a"}, False),
    ],
)
def test_an_image_of_compose_is_kept_only_if_the_new_one_lacks_nothing_but_data(tmp_path, old, new, is_equal):
    project = write_project(tmp_path, {})
    shutil.rmtree(project.state_dir, ignore_errors=True)
    old, new = ({PurePosixPath(path): content for path, content in files.items()} for files in (old, new))
    assert differ_only_in_data(old, new, project, tmp_path) == is_equal


@pytest.mark.parametrize(("ignored", "warns"), [("", True), ("*.pem", True), (".votesync/tls", False), (".*\r\n", False)])
def test_private_keys_in_a_context_get_a_warning_that_names_the_line_to_add(tmp_path, capsys, ignored, warns):
    project = write_project(tmp_path, {})
    (tmp_path / ".votesync/tls/ca").mkdir(parents=True)
    (tmp_path / ".votesync/tls/ca/key.pem").touch()
    (tmp_path / ".dockerignore").write_text(ignored, "utf-8")
    warn_of_private_keys(project, [Build(tmp_path), Build(tmp_path, stage="small"), Build(tmp_path / "src")])
    assert capsys.readouterr().err.count("Add the line `.votesync/tls` to") == int(warns)


def test_the_histories_of_both_builders_have_the_same_commands():
    classic = ["/bin/sh -c #(nop) COPY dir:12ab in /app ", "|1 TOKEN=abc /bin/sh -c make", "/bin/sh -c #(nop)  ENV A=1"]
    buildkit = ["COPY . /app # buildkit", "RUN |1 TOKEN=abc /bin/sh -c make # buildkit", "ENV A=1", ""]
    for history in classic, buildkit:
        assert list_commands([{"CreatedBy": text} for text in history]) == {"|1 TOKEN=abc /bin/sh -c make", "ENV A=1"}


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
