"""A directory has an application in docker-compose.yml, and its cluster in cluster.yml.

The law: a command without -f changes nothing of either that 0.11.0, which assumed no roles, leaves as it is.
"""

import itertools
import json
import re
import shutil
from urllib.parse import parse_qs, urlsplit

import pytest
import yaml

from tests.released.versions import COMMITS, ROOT, code_of
from tests.support.cli import python, votesync
from tests.support.docker_api import FakeDocker
from votesync_cli.cluster.engines.docker import labels

NODES = ("cluster_sync_1", "cluster_sync_2", "cluster_sync_3")
APPLICATIONS = {
    "source": {name: {"image": "app", "volumes": [".:/app"]} for name in ("web", "worker")},
    "shared": {name: {"image": "app", "volumes": ["./shared_data:/shared"]} for name in ("web", "worker")},
    "same-names": {name: {"image": "app", "volumes": ["./shared_data:/shared"]} for name in NODES[:2]},
}
# Who has created the cluster's containers, and their state.
CLUSTERS = [("votesync", "running"), ("votesync", "exited"), ("compose", "running"), ("compose", "exited"), ("", "")]
RECORDS = ("intact", "missing", "overwritten")  # the owner records, as after `git clean` or after `up` of 0.12.0
COMMANDS = [
    "up",
    "up --fresh",
    "up --no-wait",
    "up --nodes 2",
    "start all",
    "restart all",
    "stop all",
    "kill all",
    "replace 0",
    "recover --yes",
    "send text",
    "generate",
    "down",
    "down -v",
]


class Containers:
    """The containers of a fake engine, which can be listed, inspected, stopped and removed."""

    def __init__(self, docker):
        self.by_id = {}
        docker.on("GET", "/images/json", [])
        docker.on("GET", "/containers/json", self.answer_list)
        docker.on("GET", r"/containers/\w+/json", lambda exchange: exchange.say(self.find(exchange)))
        docker.on("POST", r"/containers/\w+/(start|stop|kill)", self.change_state)
        docker.on("DELETE", r"/containers/\w+", self.remove)

    def add(self, file, service, state, *, is_node=False, is_votesyncs=False):
        number = len(self.by_id)
        names = {labels.PROJECT: "lab", labels.SERVICE: service, labels.NUMBER: "1", labels.ONEOFF: "False"}
        names |= {labels.WORKING_DIR: str(file.parent), labels.CONFIG_FILES: str(file)}
        names |= {labels.ROLE: "node", labels.ID: str(number)} if is_votesyncs else {}
        command = ["python", "-m", "node_runtime", "node"] if is_node else ["serve"]
        config = {"Labels": names, "Cmd": command, "Env": [f"ID={number}"] if is_node else []}
        self.by_id[f"c{number}"] = {"Id": f"c{number}", "Name": f"/{service}", "State": {"Status": state}, "Config": config}

    def find(self, exchange):
        return self.by_id[exchange.path.split("/")[2].partition("?")[0]]

    def answer_list(self, exchange):
        wanted = json.loads(parse_qs(urlsplit(exchange.path).query)["filters"][0]).get("label", ())
        summaries = []
        for each in self.by_id.values():
            names, command = each["Config"]["Labels"], " ".join(each["Config"]["Cmd"])
            if set(wanted) <= {f"{name}={value}" for name, value in names.items()}:
                summary = {"Id": each["Id"], "Names": [each["Name"]], "State": each["State"]["Status"]}
                summaries.append(summary | {"Labels": names, "Command": command})
        exchange.say(summaries)

    def change_state(self, exchange):
        self.find(exchange)["State"] = {"Status": "running" if "/start" in exchange.path else "exited", "ExitCode": 0}
        exchange.say(None, 204)

    def remove(self, exchange):
        del self.by_id[self.find(exchange)["Id"]]
        exchange.say(None, 204)


@pytest.fixture(scope="module")
def used(tmp_path_factory):
    """A directory in which the cluster of cluster.yml has written a message, and was removed."""
    directory = tmp_path_factory.mktemp("used") / "lab"
    directory.mkdir()
    try:
        votesync(directory, "-f", "cluster.yml", "up", "--engine", "local", "--nodes", "3", "--clients", "0")
        votesync(directory, "-f", "cluster.yml", "send", "a real message")
    finally:
        votesync(directory, "-f", "cluster.yml", "down")
    (directory / ".votesync/last-engine-lab").unlink()
    return directory


@pytest.fixture
def docker(monkeypatch):
    with FakeDocker() as fake:
        monkeypatch.setenv("DOCKER_HOST", fake.host)
        yield fake


def set_up(used, directory, docker, application, cluster, records="intact"):
    shutil.rmtree(directory, ignore_errors=True)
    shutil.copytree(used, directory, symlinks=True)
    file = directory / "docker-compose.yml"
    file.write_text(yaml.safe_dump({"services": APPLICATIONS[application]}), "utf-8")
    for record in directory.rglob("*.votesync-owner"):
        owner = {"format": 1, "directory": str(directory), "files": ["cluster.yml" if records == "intact" else file.name]}
        record.unlink() if records == "missing" else record.write_text(json.dumps(owner), "utf-8")
    containers = Containers(docker)
    creator, state = cluster
    for name in NODES if creator else ():
        containers.add(directory / "cluster.yml", name, state, is_node=True, is_votesyncs=creator == "votesync")
    for name in APPLICATIONS[application].keys() - NODES:
        containers.add(file, name, "running")
    return containers


def take_snapshot(directory, containers):
    """Return the state of each container, and the content of each file, except for the records of runs."""
    files = [path for path in directory.rglob("*") if path.is_file() and "runs" not in path.relative_to(directory).parts]
    states = {each["Name"]: each["State"]["Status"] for each in containers.by_id.values()}
    return states | {str(path.relative_to(directory)): path.read_bytes() for path in files}


def list_changes(directory, containers, run):
    before = take_snapshot(directory, containers)
    run()
    after = take_snapshot(directory, containers)
    return {name for name in before if after.get(name) != before[name]}


@pytest.mark.parametrize("application", APPLICATIONS)
def test_a_command_without_a_file_changes_only_what_the_release_without_assumed_roles_did(used, tmp_path, docker, application):
    directory = tmp_path / "lab"
    old_code = {"PYTHONPATH": str(code_of(COMMITS["0.11.0"]))}
    states = itertools.product(CLUSTERS, RECORDS)
    if application != "source":  # these may take over from a cluster that was removed, as a test below shows
        states = zip(CLUSTERS[:-1], itertools.cycle(RECORDS))
    for number, (cluster, records) in enumerate(states):
        containers = set_up(used, directory, docker, application, cluster, records)
        refused = [line.split() for line in COMMANDS[:-2]]
        assert not list_changes(directory, containers, lambda: [votesync(directory, *each, code=2) for each in refused])  # noqa: B023
        down = COMMANDS[-1 - number % 2].split()
        if changed := list_changes(directory, containers, lambda: votesync(directory, *down)):  # noqa: B023
            containers = set_up(used, directory, docker, application, cluster, records)
            commands = json.dumps([[str(directory), down]])
            program = str(ROOT / "tests/released/run_commands.py")
            old = list_changes(directory, containers, lambda: python("-P", program, input=commands, env=old_code))  # noqa: B023
            assert changed <= old <= {f"/{name}" for name in NODES}, (cluster, records)


def test_the_refusal_names_both_files_and_down_removes_only_the_cluster_and_records_its_file(used, tmp_path, docker):
    directory = tmp_path / "lab"
    containers = set_up(used, directory, docker, "source", CLUSTERS[0])
    assert re.findall(r"`(-f \S+)`", votesync(directory, "up", code=2).stderr) == ["-f cluster.yml", "-f docker-compose.yml"]
    assert "`-f cluster.yml`" in " ".join(votesync(directory, "verify").stdout.split())
    said = votesync(directory, "down").stdout
    assert sorted(each["Name"] for each in containers.by_id.values()) == ["/web", "/worker"]
    assert "Not recorded: output.txt" in said  # no `up` has opened this run, so it has no copy of cluster.yml


@pytest.mark.parametrize("application", APPLICATIONS)
@pytest.mark.parametrize("command", ["up", "up --fresh", "restart all", "down", "down -v"])
def test_with_its_own_file_named_the_application_does_not_remove_the_cluster(used, tmp_path, docker, application, command):
    directory = tmp_path / "lab"
    containers = set_up(used, directory, docker, application, CLUSTERS[0])
    before = take_snapshot(directory, containers)
    done = votesync(directory, "-f", "docker-compose.yml", *command.split(), code=1)
    assert "`votesync down --file cluster.yml`" in done.stderr
    assert take_snapshot(directory, containers) == before


@pytest.mark.parametrize("records", RECORDS)
def test_a_second_down_leaves_an_application_that_mounts_the_shared_directory(used, tmp_path, docker, records):
    directory = tmp_path / "lab"
    containers = set_up(used, directory, docker, "shared", CLUSTERS[0], records)
    votesync(directory, "down")
    assert not list_changes(directory, containers, lambda: [votesync(directory, *each.split()) for each in COMMANDS[-2:]])
    assert len(containers.by_id) == 2
    votesync(directory, "-f", "docker-compose.yml", "down")
    assert not containers.by_id


def test_a_student_who_has_removed_our_cluster_is_told_to_start_over_and_down_keeps_its_members(used, tmp_path, docker):
    directory = tmp_path / "lab"
    set_up(used, directory, docker, "same-names", CLUSTERS[-1])
    assert "add --fresh" in votesync(directory, "up", code=1).stderr
    assert "would refuse" not in votesync(directory, "up", "--fresh", "--dry-run").stderr
    votesync(directory, "down", "-v")
    assert (directory / ".votesync/data/members").read_text("ascii") == "3 3\n"


@pytest.mark.parametrize("change", ["deleted", "declared", "variant"])
def test_roles_are_assumed_if_no_other_cluster_is_on_record_or_a_node_is_declared(used, tmp_path, docker, change):
    directory = tmp_path / "lab"
    set_up(used, directory, docker, "source", CLUSTERS[-1])
    if change == "deleted":
        (directory / "cluster.yml").unlink()
    elif change == "variant":
        shutil.copy(directory / "docker-compose.yml", directory / "cluster.yml")
    else:
        override = {"services": {"web": {"x-votesync": {"role": "node"}}}}
        (directory / "docker-compose.override.yml").write_text(yaml.safe_dump(override), "utf-8")
    assert sorted(json.loads(line)["service"] for line in votesync(directory, "ps", "--json").stdout.splitlines()) == [
        "web",
        "worker",
    ]


@pytest.mark.parametrize(("variables", "records"), [({}, "missing"), ({"ID": 0, "PEERS": "0=tool1:6000"}, "overwritten")])
def test_what_compose_has_run_from_a_second_file_keeps_no_student_from_their_nodes(used, tmp_path, docker, variables, records):
    directory = tmp_path / "lab"
    containers = set_up(used, directory, docker, "shared", CLUSTERS[-1], records)
    (directory / "cluster.yml").unlink()
    tool = APPLICATIONS["shared"]["web"]
    services = {"tool1": tool | {"environment": variables}, "tool2": tool}
    (directory / "tools.yml").write_text(yaml.safe_dump({"services": services}), "utf-8")
    for name in services:
        containers.add(directory / "tools.yml", name, "exited")
    votesync(directory, "down")
    assert sorted(each["Name"] for each in containers.by_id.values()) == ["/tool1", "/tool2"]


def test_a_cluster_without_peers_that_votesync_has_used_last_keeps_its_file(used, tmp_path, docker):
    directory = tmp_path / "lab"
    containers = set_up(used, directory, docker, "shared", CLUSTERS[-1])
    services = dict.fromkeys(("ring1", "ring2"), APPLICATIONS["shared"]["web"])
    (directory / "cluster.yml").write_text(yaml.safe_dump({"services": services}), "utf-8")
    for name in services:
        containers.add(directory / "cluster.yml", name, "running")
    assert "`-f cluster.yml`" in votesync(directory, "up", "--fresh", code=2).stderr


@pytest.mark.parametrize("members", ["2 2", "4 4"])
def test_a_cluster_whose_members_were_overwritten_starts_again(used, tmp_path, members):
    directory = tmp_path / "lab"
    shutil.copytree(used, directory, symlinks=True)
    record = directory / ".votesync/data/members"
    record.write_text(f"{members}\n", "ascii")
    text = (directory / "cluster.yml").read_text("utf-8")
    try:
        votesync(directory, "-f", "cluster.yml", "up", "--engine", "local")
        votesync(directory, "-f", "cluster.yml", "send", "another message")
    finally:
        votesync(directory, "-f", "cluster.yml", "down")
    assert record.read_text("ascii") == "3 3\n"
    assert (directory / "cluster.yml").read_text("utf-8") == text
    assert (directory / "shared_data/output.txt").read_text("utf-8").count("Mensagem") == 2


def test_down_records_the_file_of_a_cluster_whose_compose_file_was_deleted(tmp_path):
    try:
        votesync(tmp_path, "up", "--engine", "local", "--nodes", "1", "--clients", "0")
        votesync(tmp_path, "send", "a real message")
        (tmp_path / "compose.yml").unlink()
    finally:
        said = votesync(tmp_path, "down").stdout
    assert "Not recorded" not in said
    assert "1 message" in votesync(tmp_path, "verify", "--run", "latest", "--strict").stdout
