"""Commands that need no running cluster, beside compose files that users have written."""

import json

import pytest

from tests.support.cli import votesync
from votesync_cli.evidence.runs import store

NODE = "  {0}: {{build: ., volumes: [./shared_data:/shared], environment: {{ID: {1}, PEERS: 'a,b'}}}}\n"
COMPOSE = "services:\n" + NODE.format("cluster_sync_1", 1) + NODE.format("cluster_sync_2", 2)
OUTPUT = b"Container 1 \nMensagem: client 1 time: 1 - message: 1\n" + b"#" * 56 + b"\n"


def write_project(directory, compose):
    (directory / "compose.yml").write_text(compose, "utf-8")
    (directory / "shared_data").mkdir(exist_ok=True)
    (directory / "shared_data" / "output.txt").write_bytes(OUTPUT)


@pytest.mark.parametrize(
    ("compose", "note"),
    [
        (COMPOSE + NODE.format("client_1", 1), "ID 1 is already used"),
        (COMPOSE.replace("ID: ", "ID: node"), "its ID is 'node1'"),
        ("include: [nodes.yml]\n", "`include`"),
        (COMPOSE.replace(":/shared", ":/app/shared"), "The ENTER and LEAVE lines were not checked"),
    ],
)
def test_verify_says_what_it_cannot_check_and_blames_nobody(tmp_path, compose, note):
    write_project(tmp_path, compose)
    assert note in " ".join(votesync(tmp_path, "verify", "--engine", "local", code=3).stdout.split())


def test_verify_checks_only_the_text_of_a_file_that_is_not_where_the_nodes_write(tmp_path):
    write_project(tmp_path, COMPOSE.replace("./shared_data:/shared", ".:/app"))
    printed = " ".join(votesync(tmp_path, "verify", "--engine", "local").stdout.split())
    assert "in no directory of this machine" in printed
    assert printed.endswith("only the text was checked.")


@pytest.mark.parametrize("volumes", ["'shared:/shared'", "'.:/app:ro'", "'.:/app', 'shared:/shared'", "./other:/other", ""])
def test_verify_does_not_pass_a_file_that_the_nodes_cannot_write(tmp_path, volumes):
    compose = COMPOSE.replace("./shared_data:/shared", volumes).replace("PEERS:", "SHARED_DIR: /shared, PEERS:")
    write_project(tmp_path, compose + "volumes: {shared: {}}\n")
    assert "in no directory of this machine" in votesync(tmp_path, "verify", "--engine", "local", code=2).stderr
    assert "1 message of one" in votesync(tmp_path, "verify", "shared_data/output.txt", "--engine", "local", code=3).stdout


def test_verify_reports_a_damaged_generated_file(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "3")
    text = (tmp_path / "compose.yml").read_text("utf-8")
    same_ids = text.replace('ID: "1"', 'ID: "0"')
    without_nodes = text.partition("\nservices:")[0] + "\nservices: {web: {image: nginx}}\n"
    for damaged in (same_ids, same_ids.partition("\n")[2], without_nodes, "", "services: ["):
        write_project(tmp_path, damaged)
        assert "compose.yml:" in votesync(tmp_path, "verify", code=2).stderr


def test_a_recorded_run_shows_the_names_that_the_services_had(tmp_path):
    (tmp_path / store.VOTES).mkdir()
    (tmp_path / store.CLIENTS).mkdir()
    (tmp_path / store.CLIENTS / "printed.jsonl").touch()
    for node in (1, 2):
        (tmp_path / store.VOTES / f"cluster_sync_{node + 1}.log").write_text(f"I am {node}\n", "utf-8")
    names = {1: "cluster_sync_1", 2: "cluster_sync_2"}
    store.write_run(store.Run(tmp_path, "lab", "docker", 2, 0, store.now(), node_names=names))
    for node in ("2", "cluster_sync_2"):
        assert votesync(tmp_path, "tail", "--run", ".", "--node", node).stdout == "cluster_sync_2 | I am 2\n"
    assert "no node" in votesync(tmp_path, "tail", "--run", ".", "--node", "cluster_sync_3", code=2).stderr


@pytest.mark.parametrize(
    ("old", "new", "is_ok"), [("build: .,", "build: ., networks: [own],", True), ("./shared_data:/shared", "./a:/a", False)]
)
def test_doctor_accepts_a_file_that_only_compose_can_start(tmp_path, old, new, is_ok):
    write_project(tmp_path, COMPOSE.replace(old, new) + "networks: {own: {}}\n")
    lines = votesync(tmp_path, "doctor", "--engine", "local", "--json", code=None).stdout.splitlines()
    (check,) = [check for check in map(json.loads, lines) if check.get("name") == "compose file"]
    assert check["ok"] == is_ok
    assert ("only Compose can start" in check["found"]) == is_ok


def test_up_does_not_suggest_to_replace_the_nodes_of_the_user(tmp_path):
    write_project(tmp_path, COMPOSE)
    refusal = votesync(tmp_path, "up", "--engine", "local", "--nodes", "7", "--dry-run", code=2).stderr
    assert "make the change in compose.yml" in refusal
    assert "--force" not in refusal
