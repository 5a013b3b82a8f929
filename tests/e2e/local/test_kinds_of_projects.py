"""Projects between the usual kinds: votesync's node behind a shell, a program in a generated file, and IDs from 1."""

import json
import shutil

import pytest

from tests.released.replay import unpack
from tests.support.cli import ROOT, python, votesync

NODE = ROOT / "examples" / "nodes" / "ricart_agrawala.py"
NODES = "cluster_sync_1", "cluster_sync_2", "cluster_sync_3"


@pytest.fixture
def run(tmp_path):
    def run(line, code=0):
        done = votesync(tmp_path, "--engine", "local", *line.split(), code=code)
        return done.stdout + done.stderr

    yield run
    run("down --no-keep", code=None)


def override_command(directory, command):
    services = {name: {"command": command} for name in NODES}
    (directory / "compose.override.yml").write_text(json.dumps({"services": services}), "utf-8")


def test_the_built_in_node_behind_a_shell_has_its_votes_read(run, tmp_path):
    run("generate --nodes 3 --clients 0 --logs text")
    override_command(tmp_path, ["sh", "-c", "echo starting && exec python3 -m node_runtime node"])
    assert "led by node" in run("up")
    run("send hello")
    assert "hello" in run("tail --no-follow")
    run("verify --strict")


def test_a_program_in_a_generated_file_is_a_node_of_the_user(run, tmp_path):
    run("generate --nodes 3 --clients 1 --messages 2")
    override_command(tmp_path, ["python3", str(NODE)])
    run("up")
    run("wait")
    run("verify")
    assert "--node" in run("fault delay 0 5ms", code=1)


def test_a_program_on_the_journals_of_the_built_in_node_is_not_told_to_recover(run, tmp_path):
    run("up --nodes 3 --clients 0")
    run("down")
    override_command(tmp_path, ["python3", str(NODE)])
    said = run("up --timeout 10", code=124)
    assert "recover" not in said
    assert "--node" in said or "Timed out before" in said


def write_nodes_from_one(directory):
    shutil.copy(NODE, directory / "node.py")
    variables = {"BIND": "0.0.0.0", "PORT": 5000, "CLUSTER_PORT": 6000, "PEERS": "1=cluster_sync_1:6000,2=cluster_sync_2:6000"}
    node = {"build": ".", "command": "python3 node.py", "volumes": ["./shared_data:/shared"]}
    services = {f"cluster_sync_{number}": {**node, "environment": {**variables, "ID": number}} for number in (1, 2)}
    (directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")


def test_nodes_that_count_from_one_keep_their_ids_in_the_run(run, tmp_path):
    write_nodes_from_one(tmp_path)
    run("up")
    run("send hello")
    run("pause 2")
    run("up")
    assert "node 0" not in run("timeline")
    run("down")
    latest = tmp_path / ".votesync" / "runs" / "latest"
    actions = [json.loads(line) for line in (latest / "faults.jsonl").read_text("utf-8").splitlines()]
    assert [(each["verb"], each["what"]) for each in actions] == [("pause", "cluster_sync_3"), ("unpause", "cluster_sync_3")]
    assert json.loads((latest / "run.json").read_bytes())["node_kind"] == "hand-written"


def test_a_message_that_nodes_of_the_user_do_not_answer_gets_no_advice_about_a_majority(run, tmp_path):
    write_nodes_from_one(tmp_path)
    run("up")
    run("kill 2")
    said = run("send --timeout 1 hello", code=1)
    assert "votesync ps" in said
    assert "majority" not in said
    assert "recover" not in said


SCRIPT = """
import sys
if sys.argv[1] == "first":
    import node_runtime
import votesync
from votesync_cli import Cluster
with Cluster(nodes=1, clients=0, engine="local") as cluster:
    cluster.send("paid")
assert issubclass(votesync.NotWritten, votesync.ClientError) and issubclass(votesync.ClientProtocolError, Exception)
import node_runtime
print(node_runtime.__version__, node_runtime.__file__)
"""


@pytest.mark.parametrize("order", ["first", "last"])
@pytest.mark.parametrize("release", ["5b816d0", "adc70a9"])
def test_a_script_in_a_standalone_project_gets_votesync_and_its_own_node_runtime(tmp_path, release, order):
    directory = unpack(f"{release}/standalone", tmp_path)
    (directory / "script.py").write_text(SCRIPT, "utf-8")
    done = python("script.py", order, cwd=directory)
    assert "Cluster runs the installed node" in done.stderr
    version, file = done.stdout.split()
    assert version == {"5b816d0": "0.7.0", "adc70a9": "0.9.0"}[release]
    assert file == str(directory / "node_runtime" / "__init__.py")


def test_a_fresh_start_whose_nodes_end_before_they_write_is_undone(run, tmp_path):
    write_nodes_from_one(tmp_path)
    run("up")
    run("send hello")
    run("down")
    output = (tmp_path / "shared_data" / "output.txt").read_bytes()
    (tmp_path / "node.py").write_text("raise SystemExit(3)\n", "utf-8")
    assert "repeat --fresh" in run("up --fresh", code=1)
    assert (tmp_path / "shared_data" / "output.txt").read_bytes() == output
    assert not list(tmp_path.glob("shared_data/*-20*"))
