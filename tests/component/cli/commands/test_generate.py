"""`generate`, its standalone projects and its build context, as far as the files show them."""

import json
import os
import re
import shutil
import subprocess

import pytest
import yaml

from node_runtime import __version__
from node_runtime.protocol.config import TUNABLES
from node_runtime.standalone import prepare_first_start
from tests.support.cli import ROOT, votesync
from tests.support.posix import needs_flock
from votesync_cli.cluster.engines.docker.images.build_context import STANDALONE_DOCKERFILE, STANDALONE_IMAGE, context_files
from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.node_source import SourceEdits, find_source_edits, hash_files, read_source
from votesync_cli.cluster.project.spec import OPTIONS, ClusterSpec
from votesync_cli.evidence.runs import store

DRY_RUN = "up", "--engine", "local", "--dry-run"
# With this round window, the five clients share a round on a busy machine too, as in the assignment's example.
REPOSITORY_SPEC = ClusterSpec(
    cluster="votesync",
    image=STANDALONE_IMAGE,
    standalone=True,
    pinned=True,
    logs="text",
    round_window_ms=200.0,
    demo_rounds=True,
)


def read_project(directory, **variables):
    return load(find_sources(directory / "compose.yml", variables))


def edit(file, old, new):
    text = file.read_text("utf-8")
    assert old in text
    file.write_text(text.replace(old, new), "utf-8")


@pytest.mark.parametrize(
    ("commands", "value"),
    [
        pytest.param(["--nodes 5"], "True", id="the README's project"),
        pytest.param(["--standalone"], "True", id="a project to hand in"),
        pytest.param(["--clients 0"], None, id="no demo clients"),
        pytest.param(["--rate 5"], None, id="another pace"),
        pytest.param(["--messages 9"], None, id="full speed"),
        pytest.param(["--round-window 10"], None, id="a chosen window"),
        pytest.param(["", "--round-window 0"], None, id="a window that is chosen later"),
        pytest.param(["--round-window 10", ""], None, id="an existing project"),
        pytest.param(["", "--clients 0"], "True", id="the nodes stay the same when the clients go"),
    ],
)
def test_only_a_new_project_that_is_watched_gets_demo_rounds(tmp_path, commands, value):
    for options in commands:
        votesync(tmp_path, "generate", *options.split())
    assert {node.environment.get("DEMO_ROUNDS") for node in read_project(tmp_path).nodes} == {value}


@pytest.mark.parametrize(
    ("commands", "has_tls"),
    [
        pytest.param(["--clients 0"], True, id="a log of the user's own"),
        pytest.param(["--clients 0", "--nodes 3"], True, id="the same log later"),
        pytest.param(["--clients 0", "--clients 2"], True, id="demo clients join it"),
        pytest.param(["--clients 0 --insecure"], False, id="for plain sockets"),
        pytest.param(["--clients 0", "--insecure"], False, id="plain sockets later"),
        pytest.param(["--clients 0 --no-tls", "--nodes 3"], False, id="a project that had no TLS"),
        pytest.param([""], False, id="the demo cluster"),
        pytest.param(["", "--clients 0"], False, id="the demo clients go"),
        pytest.param(["--clients 0 --standalone"], False, id="a project to hand in"),
        pytest.param(["--clients 0 --node node.py"], False, id="the user's own nodes"),
    ],
)
def test_only_a_new_log_without_demo_clients_is_private(tmp_path, commands, has_tls):
    for options in commands:
        votesync(tmp_path, "generate", *options.split())
    assert {"TLS_CA" in node.environment for node in read_project(tmp_path).nodes} == {has_tls}


@pytest.mark.parametrize("clients", ["0", "2", "8"])
def test_the_settings_of_the_nodes_do_not_depend_on_the_number_of_clients(tmp_path, clients):
    """Otherwise nodes that Compose has created would be recreated, since its hash covers all settings."""
    nodes = []
    for count in "3", clients:
        votesync(tmp_path, "generate", "--nodes", "3", "--clients", count)
        services = yaml.safe_load((tmp_path / "compose.yml").read_text("utf-8"))["services"]
        nodes.append([services[node.name] for node in read_project(tmp_path).nodes])
    assert nodes[0] == nodes[1]


# --- standalone projects ---


def test_a_standalone_project_has_nothing_of_its_author(tmp_path):
    done = votesync(tmp_path, "generate", "--standalone", VOTESYNC_BASE_IMAGE="authors:1")
    assert "note:" not in done.stderr
    assert set(os.listdir(tmp_path)) == {
        "README.md",
        "compose.yml",
        "Dockerfile",
        "node_runtime",
        ".gitignore",
        ".dockerignore",
    }
    assert str(tmp_path) not in (tmp_path / "compose.yml").read_text("utf-8")
    project = read_project(tmp_path)
    assert {(service.user, service.environment["LOGS"]) for service in project.services} == {("", "text")}
    assert project.base_image == "python:3.15-slim"
    assert read_project(tmp_path, VOTESYNC_BASE_IMAGE="teachers:1").base_image == "teachers:1"


@pytest.mark.parametrize(("options", "window"), [([], "200"), (["--round-window", "10"], "10")])
def test_a_standalone_project_has_the_round_window_of_the_repository(tmp_path, options, window):
    votesync(tmp_path, "generate", "--standalone", *options)
    assert {node.environment["ROUND_WINDOW_MS"] for node in read_project(tmp_path).nodes} == {window}
    assert REPOSITORY_SPEC.round_window_ms == 200


@pytest.mark.parametrize("options", [[], ["--node", "python mine.py"]], ids=str)
def test_the_readme_names_only_files_that_exist(tmp_path, options):
    votesync(tmp_path, "generate", "--standalone", *options)
    readme = (tmp_path / "README.md").read_text("utf-8")
    assert f"votesync {__version__} generated" in readme
    assert ("python mine.py" in readme) == bool(options)
    names = re.findall(r"`([\w/.]+(?:\.py|\.yml|\.md|LICENSE))`", readme)
    assert len(names) >= 5
    for name in names:
        places = [ROOT] if name.startswith("docs/") else [tmp_path, tmp_path / "node_runtime"]
        assert any((place / name).is_file() for place in places), name
    assert (tmp_path / "node_runtime/LICENSE").read_bytes() == (ROOT / "LICENSE").read_bytes()
    assert find_source_edits(tmp_path) == SourceEdits()


@pytest.mark.parametrize("name", ["README.md", "readme.txt"])
def test_a_readme_of_the_user_is_kept(tmp_path, name):
    (tmp_path / name).write_text("mine", "utf-8")
    votesync(tmp_path, "generate", "--standalone", "--force")
    assert [path.read_text("utf-8") for path in tmp_path.iterdir() if path.stem.lower() == "readme"] == ["mine"]


def test_a_variable_that_the_edited_source_reads_is_not_said_to_have_no_effect(tmp_path):
    votesync(tmp_path, "generate", "--standalone")
    edit(tmp_path / "compose.yml", "  WRITER:", "  GREETING: hi\n  GRETING: hi\n  WRITER:")
    edit(tmp_path / "node_runtime/daemon.py", "STDOUT = 1", "GREETING = os.environ['GREETING']")
    (note,) = read_project(tmp_path).notes
    assert note.endswith("the variable GRETING has no effect.")


def test_a_node_that_the_project_lacks_is_named(tmp_path):
    command = "generate", "--standalone", "--node", "python -u mine.py"
    assert "mine.py, which is not in this project" in votesync(tmp_path, *command).stderr
    (tmp_path / "mine.py").touch()
    assert "warning" not in votesync(tmp_path, *command).stderr


def test_edits_are_told_from_line_ends_and_from_another_version(tmp_path):
    votesync(tmp_path, "generate", "--standalone")
    quorum = tmp_path / "node_runtime/core/quorum.py"
    quorum.write_bytes(b"\r\n".join([*quorum.read_bytes().splitlines(), b""]))
    edit(tmp_path / "node_runtime/core/rounds.py", "messages.sort()", "messages.reverse()")
    assert find_source_edits(tmp_path).describe() == "The source of the nodes was edited: node_runtime/core/rounds.py."
    edit(tmp_path / "node_runtime/__init__.py", __version__, "0.0.1")
    assert "from another version" in find_source_edits(tmp_path).describe()


@pytest.mark.parametrize("name", ["Dockerfile", "node_runtime/core/rounds.py"])
def test_an_edit_of_the_source_is_kept_and_makes_the_services_outdated(tmp_path, name):
    votesync(tmp_path, "generate", "--standalone")
    before = {service.config_hash for service in read_project(tmp_path).services}
    (tmp_path / "node_runtime/.rounds.py.swp").touch()
    assert {service.config_hash for service in read_project(tmp_path).services} == before
    edit(tmp_path / name, "node_runtime", "node_runtime ")
    source = read_source(tmp_path)
    votesync(tmp_path, "generate", "--force")
    assert read_source(tmp_path) == source
    assert read_project(tmp_path).source_dir == tmp_path
    assert before.isdisjoint(service.config_hash for service in read_project(tmp_path).services)


def test_an_existing_gitignore_is_extended_once(tmp_path):
    (tmp_path / ".gitignore").write_bytes(b"__pycache__/\r\nnotes")
    for _ in range(2):
        votesync(tmp_path, "generate", "--standalone")
    lines = (tmp_path / ".gitignore").read_bytes().split(b"\r\n")
    assert lines == [b"__pycache__/", b"notes", b".votesync/", b"shared_data/*", b"/compose.yml.old", b""]


@pytest.mark.parametrize(
    ("options", "cause"), [(["--tls"], "no keys"), (["--node-image", "a"], "own image"), ([], "Dockerfile")]
)
def test_a_project_whose_clone_could_not_run_is_refused(tmp_path, options, cause):
    (tmp_path / "Dockerfile").write_text("FROM nginx\n", "utf-8")
    assert cause in votesync(tmp_path, "generate", "--standalone", *options, code=2).stderr
    assert os.listdir(tmp_path) == ["Dockerfile"]


@needs_flock
@pytest.mark.parametrize("other_file", [None, "cluster-id", ".gitignore", "data/cluster_sync_1/state"])
def test_output_is_moved_aside_only_if_all_of_the_state_directory_is_missing(tmp_path, other_file):
    data_dir = tmp_path / ".votesync/data/cluster_sync_1"
    for directory in (data_dir, tmp_path / "shared_data", tmp_path / "node_runtime"):
        directory.mkdir(parents=True)
    (tmp_path / "shared_data/output.txt").write_bytes(b"earlier")
    if other_file:
        (tmp_path / ".votesync" / other_file).write_bytes(b"*\n")
    prepare_first_start(tmp_path, data_dir)
    (output,) = tmp_path.glob("shared_data/output.txt" if other_file else "shared_data/old-*/output.txt")
    assert output.read_bytes() == b"earlier"


# --- this repository ---


def test_the_committed_files_are_those_of_the_template(tmp_path):
    votesync(tmp_path, "generate", "--standalone")
    files = {name: (tmp_path / name).read_text("utf-8") for name in ("Dockerfile", ".dockerignore")}
    for name, text in {**files, "docker-compose.yml": render(REPOSITORY_SPEC)}.items():
        if os.environ.get("UPDATE_SNAPSHOTS"):
            (ROOT / name).write_text(text, "utf-8")
        assert (ROOT / name).read_text("utf-8") == text, f"run this test with UPDATE_SNAPSHOTS=1 to rewrite {name}"
    assert set((tmp_path / ".gitignore").read_bytes().split()) <= set((ROOT / ".gitignore").read_bytes().split())


def test_other_settings_go_beside_the_committed_file(tmp_path):
    committed = tmp_path / "docker-compose.yml"
    committed.write_text(render(REPOSITORY_SPEC), "utf-8")
    assert "compose.yml" not in votesync(tmp_path, *DRY_RUN, "--nodes", "5", VOTESYNC_BASE_IMAGE="mine:1").stderr
    assert "-f compose.yml up" in votesync(tmp_path, "generate", "--nodes", "3").stdout
    assert committed.read_text("utf-8") == render(REPOSITORY_SPEC)
    assert votesync(tmp_path, *DRY_RUN).stdout.count("cluster_sync_") == 3


# --- the image of any project ---


@pytest.mark.parametrize("options", [[], ["--standalone"], ["--node", "python node.py"]], ids=str)
def test_every_service_has_the_same_build_and_a_tag_of_its_own(tmp_path, options):
    votesync(tmp_path, "generate", *options)
    project = read_project(tmp_path, COMPOSE_PROJECT_NAME="copy")
    first, *others = project.services
    assert first.build is not None
    assert first.image.endswith("-copy")
    assert all((service.image, service.build) == (f"{first.image}.{service.name}", first.build) for service in others)
    assert all(set(node.depends_on) <= {"links"} for node in project.nodes)


@pytest.mark.parametrize("name", ["Dockerfile", "node_runtime/core/rounds.py", "notes.txt"])
def test_an_edit_in_the_build_context_is_moved_aside(tmp_path, name):
    assert "--standalone" in votesync(tmp_path, "generate").stdout
    with (tmp_path / ".votesync/image" / name).open("a") as file:
        file.write("# mine")
    note = votesync(tmp_path, "generate").stderr
    (moved,) = tmp_path.glob(".votesync/image-*")
    assert moved.name in note
    assert (moved / name).read_bytes().endswith(b"# mine")
    assert read_source(tmp_path / ".votesync/image") == context_files()


def test_both_dockerfiles_begin_with_the_directive_against_the_warning_about_pythonpath():
    # https://docs.docker.com/reference/dockerfile/#parser-directives: after a comment, a directive is only a comment.
    for text in STANDALONE_DOCKERFILE, context_files()["Dockerfile"].decode():
        assert text.startswith("# check=skip=UndefinedVar\n")


def test_the_build_context_of_an_older_version_is_not_an_edit(tmp_path):
    files = {"Dockerfile": b'LABEL io.votesync.content="@content@"\n', "node_runtime/old.py": b""}
    (tmp_path / ".votesync/image/node_runtime").mkdir(parents=True)
    for name, data in files.items():
        (tmp_path / ".votesync/image" / name).write_bytes(data.replace(b"@content@", hash_files(files).encode()))
    assert "edited" not in votesync(tmp_path, "generate").stderr
    assert read_source(tmp_path / ".votesync/image") == context_files()


# --- options, stored settings and edits ---


def test_the_header_lists_every_tunable_without_an_option():
    header = render(REPOSITORY_SPEC).partition("\n\n")[0]
    assert {name for name in TUNABLES if name.lower() not in OPTIONS} <= set(re.findall(r"\w+", header))


def test_generate_names_the_settings_that_it_resets(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "3", "--clients", "1", "--round-window", "200", "--no-faults")
    assert "were reset: --nodes 3 --no-faults --round-window 200\n" in votesync(tmp_path, "generate", "--clients", "2").stderr
    assert "reset" not in votesync(tmp_path, "generate", "--clients", "2").stderr


def test_generate_with_the_same_options_keeps_an_edit_and_restores_the_directories(tmp_path):
    votesync(tmp_path, "generate", "--messages", "5")
    edit(tmp_path / "compose.yml", 'MESSAGES: "5"', 'MESSAGES: "10"')
    for name in ("shared_data", ".votesync/data"):
        shutil.rmtree(tmp_path / name)
    assert "Kept your edits" in votesync(tmp_path, "generate", "--messages", "5").stderr
    project = read_project(tmp_path)
    assert project.clients[0].environment["MESSAGES"] == "10"
    assert all(mount.source.is_dir() for node in project.nodes for mount in node.volumes)


def test_generate_suggests_no_start_that_would_fail(tmp_path):
    votesync(tmp_path, "generate")
    (tmp_path / "shared_data/output.txt").write_text("Container 0 \nMensagem: without a journal\n", "utf-8")
    done = votesync(tmp_path, "generate")
    assert "--fresh" in done.stderr
    assert " up" not in done.stdout


def test_up_compares_options_with_the_services_of_an_edited_file(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1", "--messages", "5")
    edit(tmp_path / "compose.yml", "  nodes: 1", "  nodes: 3")
    edit(tmp_path / "compose.yml", 'MESSAGES: "5"', 'MESSAGES: "10"')
    assert "--messages, --nodes would replace" in votesync(tmp_path, *DRY_RUN, "--nodes", "3", "--messages", "6", code=2).stderr
    assert "votesync: --nodes would replace" in votesync(tmp_path, *DRY_RUN, "--nodes", "3", "--messages", "5", code=2).stderr
    assert "warning" not in votesync(tmp_path, *DRY_RUN, "--nodes", "1", "--messages", "10").stderr
    repeated = votesync(tmp_path, *DRY_RUN, "--nodes", "1", "--messages", "5")
    assert "follow --messages, because an edit of compose.yml takes precedence" in repeated.stderr


def test_an_override_wins_over_an_option_that_an_edited_file_follows(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "2", "--messages", "5")
    edit(tmp_path / "compose.yml", 'MESSAGES: "5"', 'MESSAGES: "10"')
    (tmp_path / "compose.override.yml").write_text("services: {client_1: {environment: {MESSAGES: 1}}}", "utf-8")
    assert "follow --messages, because compose.override.yml" in votesync(tmp_path, *DRY_RUN, "--messages", "10").stderr


def test_up_follows_an_override_that_changes_the_number_of_nodes_and_warns(tmp_path):
    override = """
    services:
      cluster_sync_1: {environment: {PEERS: "0=cluster_sync_1:6000"}}
      cluster_sync_2: {profiles: [off]}
    """
    (tmp_path / "compose.override.yml").write_text(override, "utf-8")
    done = votesync(tmp_path, *DRY_RUN, "--nodes", "2", "--clients", "0")
    assert "follow --nodes, because compose.override.yml takes precedence. The cluster has 1 node." in done.stderr
    assert "cluster_sync_2" not in done.stdout


def test_an_option_that_an_override_file_contradicts_gets_a_warning(tmp_path):
    (tmp_path / "compose.override.yml").write_text("services: {client_1: {environment: {MESSAGES: 1}}}", "utf-8")
    done = votesync(tmp_path, *DRY_RUN, "--nodes", "1", "--messages", "5")
    assert "follow --messages, because compose.override.yml" in done.stderr


@pytest.mark.parametrize("words", [("generate",), ("generate", "--nodes", "3"), (*DRY_RUN, "--nodes", "3")], ids=" ".join)
def test_force_is_not_advised_for_a_file_whose_nodes_are_assumed(tmp_path, words):
    node = "{image: node, volumes: ['./shared_data:/shared']}"
    (tmp_path / "compose.yml").write_text(f"services:\n  a: {node}\n  b: {node}\n", "utf-8")
    refusal = votesync(tmp_path, *words, code=2).stderr
    assert "runs nodes of your own" in refusal
    assert "--force" not in refusal


@pytest.mark.parametrize("kind", ["hand-written", "without-peers"])
def test_force_replaces_a_file_whose_nodes_are_assumed_also_after_a_run(tmp_path, kind):
    node = "{image: node, volumes: ['./shared_data:/shared']}"
    text = f"services:\n  a: {node}\n  b: {node}\n"
    (tmp_path / "compose.yml").write_text(text, "utf-8")
    run = store.create_run_directory(tmp_path / ".votesync" / "runs", store.now())
    store.add_run(store.Run(run, "lab", "docker", 2, 0, store.now(), ended=store.now(), node_kind=kind))
    assert "cluster_sync_3" in votesync(tmp_path, *DRY_RUN, "--force", "--nodes", "3").stdout
    votesync(tmp_path, "generate", "--force", "--nodes", "3")
    assert "cluster_sync_3" in (tmp_path / "compose.yml").read_text("utf-8")
    assert (tmp_path / "compose.yml.old").read_text("utf-8") == text


def test_force_keeps_every_file_that_it_has_replaced(tmp_path):
    for text in "# first", "# second", "# second", "# third":
        (tmp_path / "compose.yml").write_text(text, "utf-8")
        votesync(tmp_path, "generate", "--force")
    kept = {path.name: path.read_text("utf-8") for path in tmp_path.glob("compose.yml.*")}
    assert kept == {"compose.yml.old": "# third", "compose.yml.old.1": "# first", "compose.yml.old.2": "# second"}


def test_generate_writes_what_plain_compose_needs_and_suggests_the_next_command(tmp_path):
    done = votesync(tmp_path, "generate", "--nodes", "3")
    assert "Next: votesync up" in done.stdout
    made = {path.relative_to(tmp_path).as_posix() for path in tmp_path.rglob("*") if path.is_dir()}
    assert {"shared_data", ".votesync/data/cluster_sync_3", ".votesync/image/node_runtime"} <= made
    assert (tmp_path / ".votesync" / "image" / "Dockerfile").is_file()
    assert {path.stat().st_uid for path in tmp_path.rglob("*")} == {os.getuid()}


def test_generate_is_repeatable(tmp_path):
    votesync(tmp_path, "generate")
    first = (tmp_path / "compose.yml").read_bytes()
    again = json.loads(votesync(tmp_path, "generate", "--json").stdout)
    assert again["written"] is False
    assert (tmp_path / "compose.yml").read_bytes() == first


@pytest.mark.skipif(shutil.which("docker-compose") is None, reason="docker-compose 1.29 is not installed")
@pytest.mark.parametrize("nodes", ["1", "5"])
def test_plain_docker_compose_accepts_the_file(tmp_path, nodes):
    votesync(tmp_path, "generate", "--nodes", nodes, "--publish", "15000", "--faults")
    done = subprocess.run(
        ["docker-compose", "-f", "compose.yml", "config", "--services"], cwd=tmp_path, capture_output=True, check=True
    )
    assert len(done.stdout.split()) == 2 * int(nodes)
