"""The guides for operators work as printed: twice, while a program writes, and with the data on a second file system."""

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import threading

import pytest
import yaml

import votesync
from tests.e2e.docker.docker_cluster import docker, project_tags
from tests.e2e.workspace import Workspace
from tests.support.cli import ROOT, install_script
from tests.support.guides import read_blocks
from tests.support.other_disk import use_other_disk
from tests.support.ports import RESERVED
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(not shutil.which("flock"), reason="the guides need the tools of Linux")

BLOCKS = read_blocks("backup.md") | read_blocks("operating.md")
# A test below runs the first, and test_guides.py the next two. Other tests take the steps of the rest.
NOT_ROUTINE = {"With TLS", "Compact the journals", "If the file was deleted", "Upgrades", "Lost journals", "Lost hosts"}
PROMETHEUS = yaml.safe_load((ROOT / "examples/monitoring/prometheus.yml").read_text("utf-8"))


class Operator(Workspace):
    """Types the examples, with this test's directories and ports in place of theirs."""

    def __init__(self, root, disk, engine, variables):
        super().__init__(root / f"vst{os.getpid()}-lab", PATH=install_script(root), no_proxy="*", **variables)
        self.trial = root / f"vst{os.getpid()}-trial"
        self.is_local = engine == "local"  # then a running cluster keeps its ports
        self.used = set()
        self.words = {"/srv/lab": self.directory, "/mnt/disk": disk, "/opt/votesync": root, "vm1": "127.0.0.1"}
        self.words |= {"lab": self.name, "trial": self.trial.name, "docker": engine, "15100": RESERVED[10]}
        self.words |= {str(5000 + node): RESERVED[node] for node in range(3)}

    def run(self, code):
        code = re.sub("|".join(self.words), lambda match: str(self.words[match[0]]), code)
        options = {"cwd": self.directory, "env": self.environment, "capture_output": True, "text": True}
        done = subprocess.run(["bash", "-e", "-c", code], timeout=3 * LIMIT, check=False, **options)
        assert done.returncode == 0, f"{code}\n{done.stdout}{done.stderr}"
        return done.stdout

    def follow(self, heading, prelude=""):
        self.used.add(heading)
        return self.run(prelude + BLOCKS[heading])


class Writer(threading.Thread):
    """A program that appends numbers, and opens the log again after each error."""

    def __init__(self, directory):
        super().__init__(daemon=True)
        self.directory = directory
        self.acknowledged = []
        self.is_done = threading.Event()

    def run(self):
        numbers = map(str, itertools.count())
        while not self.is_done.wait(0.5):
            errors = votesync.NoClusterError, votesync.NotWritten, votesync.Unknown
            with contextlib.suppress(*errors), votesync.open(self.directory, timeout=3, history=False) as log:
                while not self.is_done.wait(0.05):
                    number = next(numbers)
                    log.append(number)
                    self.acknowledged.append(number)

    def wait_for_more(self):
        count = len(self.acknowledged)
        until(lambda: len(self.acknowledged) > count + 1, "the program writes")
        return set(self.acknowledged)


def read_messages(path):
    messages = re.findall(r"message: (\d+)\n", path.read_text("utf-8"))
    assert len(messages) == len(set(messages))
    return set(messages)


@pytest.fixture
def operator(request, tmp_path):
    variables = {"DOCKER_HOST": f"unix://{tmp_path}/none.sock"}
    if request.param == "docker":
        variables = {"VOTESYNC_BASE_IMAGE": request.getfixturevalue("base_image")}
    with use_other_disk(tmp_path) as disk:
        made = Operator(tmp_path, disk, request.param, variables)
        yield made
        for directory in filter(os.path.exists, (made.directory, made.trial)):
            Workspace(directory, **variables).cli("down", "--no-keep")


def do_routine_work(operator, writer):
    """Follow each guide once, and check what it promises."""
    assert ".votesync/data" in operator.follow("Disk space")
    operator.follow("Data on another disk")
    (operator.directory / "shared_data" / "lost+found").mkdir(mode=0)
    assert operator.follow("Monitoring").endswith("healthy\n")
    assert "votesync_lag_rounds" in operator.follow("Read the metrics")
    for target in PROMETHEUS["scrape_configs"][0]["static_configs"][0]["targets"]:
        assert "votesync_healthy" in operator.run(f"curl -fsS http://{target}/metrics")

    earlier = writer.wait_for_more()
    operator.follow("Begin a new file")
    assert not earlier & read_messages(operator.output)
    assert operator.output.stat().st_dev != operator.directory.stat().st_dev

    earlier = set(writer.acknowledged)
    owed = writer.wait_for_more() - earlier
    assert f"../backups/{operator.name}-" in operator.follow("Make a backup")
    writer.wait_for_more()
    said = operator.follow("Try a backup", "exec 2>&1\n")
    assert "PASS" in said
    assert "Using the" not in said, "the trial had to choose an engine"
    operator.follow("Restore a backup")
    assert owed <= read_messages(operator.output)
    writer.wait_for_more()


@pytest.mark.parametrize("operator", ["local", pytest.param("docker", marks=pytest.mark.long)], indirect=True)
def test_routine_work_succeeds_twice(operator, tmp_path):
    operator.run(
        "votesync up --engine docker --nodes 3 --clients 0 --insecure" + (" --publish 5000" if operator.is_local else "")
    )
    writer = Writer(operator.directory)
    writer.start()
    try:
        writer.wait_for_more()
        for _ in range(2):
            do_routine_work(operator, writer)
    finally:
        writer.is_done.set()
        writer.join(LIMIT)
    operator.run(read_blocks("backup.md", "crontab")["Back up every night"].partition("* * * ")[2])
    assert len(list(tmp_path.glob("backups/*"))) == 3
    files = tmp_path.glob(f"{operator.name}*/shared_data/output*.txt")
    assert set(writer.acknowledged) <= set().union(*map(read_messages, files))
    assert BLOCKS.keys() - operator.used == NOT_ROUTINE

    operator.cli("down")
    with pytest.raises(votesync.NoClusterError):
        votesync.open(operator.directory)
    printed = operator.run(read_blocks("reading.md")["Read without a cluster"])
    assert {json.loads(line)["text"] for line in printed.splitlines()} == read_messages(operator.output)


@pytest.mark.long
@pytest.mark.parametrize("operator", ["local", "docker"], indirect=True)
def test_the_unit_for_a_reboot_starts_nodes_that_were_added_later(operator):
    (unit,) = read_blocks("operating.md", "ini").values()
    operator.run("votesync up --engine docker --nodes 2 --clients 0 --tls --publish 5000")
    operator.cli("up", "--nodes", "3")
    for _ in range(2):
        operator.cli("kill", "all")
        operator.run(re.search("ExecStart=(.*)", unit)[1])
        until(lambda: [row.get("healthy") for row in operator.rows("status")] == [True] * 3, "all nodes are back")
        assert operator.follow("With TLS") == "healthy\n"


@pytest.mark.long
@pytest.mark.parametrize("operator", ["docker"], indirect=True)
def test_a_trial_leaves_the_original_its_tags_and_replace_restores_a_missing_one(operator):
    (operator.directory / ".env").write_text(f"COMPOSE_PROJECT_NAME={operator.name}\n")
    operator.run("votesync up --engine docker --nodes 3 --clients 0; votesync send hello")
    tags = set(project_tags(operator.name))
    operator.follow("Make a backup")
    operator.follow("Try a backup")
    assert set(project_tags(operator.name)) == tags
    docker("rmi", operator.project.nodes[1].image)
    operator.cli("replace", "1")
