"""A cluster that only Compose starts and removes: what it shows, and what `verify` can say afterwards."""

import re
import shutil
import signal
import subprocess

import pytest

from tests.support.checkout import clone
from tests.support.cli import ROOT
from tests.support.rules import PASSES_ALL
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(not shutil.which("docker-compose"), reason="needs docker-compose")


def verify(cluster, *words):
    return " ".join(cluster.cli("verify", *words).stdout.split())


@pytest.mark.long
def test_with_text_logs_compose_shows_sentences_and_leaves_the_votes(make_cluster):
    cluster = make_cluster("sentences")
    cluster.cli("generate", "--nodes", "3", "--messages", "2", "--round-window", "1000", "--logs", "text")
    for batch in (1, 2):
        cluster.compose("up", "-d")
        cluster.cli("wait")
        printed = cluster.compose("logs", "--no-color")
        assert printed.count("proposed 3 messages") == 2
        assert "{" not in printed
        assert len(cluster.rows("tail", "--no-follow", "--event", "round")) == 2 * batch
        cluster.compose("down")
        assert PASSES_ALL in verify(cluster, "--strict")


@pytest.mark.long
def test_verify_says_that_compose_has_removed_the_vote_logs(make_cluster):
    cluster = make_cluster("lostvotes")
    cluster.cli("up", "--engine", "docker", "--nodes", "1", "--clients", "0")
    cluster.cli("send", "one")
    cluster.compose("down")
    said = verify(cluster)
    assert "The vote logs are gone: Docker or Compose has removed the containers" in said
    assert "--logs text" in said
    assert "--votes .votesync" not in said, "the open run has no vote logs to name"
    cluster.compose("up", "-d")
    cluster.cli("send", "two")
    assert "The vote logs up to round" in verify(cluster)


@pytest.mark.long
def test_tail_follows_nodes_with_and_without_text_logs_after_compose_has_recreated_one(make_cluster, tmp_path):
    cluster = make_cluster("mixedlogs")
    cluster.cli("up", "--engine", "docker", "--nodes", "2", "--clients", "0")
    cluster.cli("generate", "--nodes", "2", "--clients", "0", "--logs", "text")
    cluster.compose("up", "-d", "--no-deps", "cluster_sync_2")
    cluster.cli("send", "one")
    assert {row["node"] for row in cluster.rows("tail", "--no-follow", "--event", "start")} == {0, 1}
    shown = tmp_path / "shown"
    with shown.open("w") as file, cluster.begin("tail", "--json", "-n", "all", "--event", "stop", stdout=file) as tail:
        cluster.compose("stop")
        until(lambda: tail.poll() is not None, "tail ends")
    assert all(f'"node": {node}' in shown.read_text() for node in (0, 1))


def test_the_compose_commands_of_the_readme_let_five_clients_compete(make_cluster, tmp_path):
    (block,) = re.findall(r"(?ms)^```bash\n(.*?)^```", (ROOT / "README.md").read_text("utf-8"))
    commands = [line.partition("#")[0].split() for line in block.splitlines()]
    up, cat, down = commands
    cluster = make_cluster("readme")
    clone(cluster.directory)
    shown = tmp_path / "shown"
    with shown.open("w") as file:
        compose = subprocess.Popen(up, cwd=cluster.directory, env=cluster.environment, stdout=file, stderr=file)
    try:
        until(lambda: compose.poll() is not None or re.search(r"proposed [2-5] messages", shown.read_text()), "clients compete")
    finally:
        compose.send_signal(signal.SIGINT)
        compose.wait(LIMIT)
    assert re.search(r"proposed [2-5] messages", shown.read_text()), shown.read_text()
    output = subprocess.check_output(cat, cwd=cluster.directory, text=True)
    assert re.search(r"(Container \d \nMensagem: client \d time: \d+ - message: \d+\n){2}#{56}\n", output)
    cluster.compose(*down[1:])
    assert PASSES_ALL in verify(cluster)
