"""A number that votesync has given a node is no name: the displays call such a node by its service."""

import json
import re
import time
from dataclasses import replace

import pytest

from tests.support.printing_nodes import TRACEBACK, open_nodes
from tests.support.verify_builders import file_of

SERVICE = "  sync{0}: {{image: a, volumes: [./shared_data:/dados], environment: {{MEU_ID: {0}}}}}\n"


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """sync2, which is votesync's node 1 and writes `Container 2`, has crashed in its critical section."""
    (tmp_path / "compose.yml").write_text("services:\n" + SERVICE.format(1) + SERVICE.format(2), "utf-8")
    (tmp_path / "shared_data").mkdir()
    lab = open_nodes(tmp_path, monkeypatch)
    lab.project.output.write_bytes(file_of([[(1, "1", 100, "0"), (2, "2", 101, "0")]]))
    start = time.time() - 100
    lab.printed["sync1"] = [f"ENTER {start:.6f}", f"LEAVE {start + 2:.6f}"]
    lab.printed["sync2"] = [f"ENTER {start + 1:.6f}", *TRACEBACK]
    lab.end(1, 1)
    return lab


@pytest.mark.parametrize(
    ("command", "code", "sentence"),
    [
        ("verify", 1, "sync2 has ended with exit code 1. sync2 printed NameError"),
        ("verify", 1, "sync2 entered the critical section while sync1 was in it"),
        ("tail --no-follow", 0, "sync2 has ended with exit code 1."),
        ("timeline --plain", 0, "sync1 is in the critical section"),
        ("who", None, "sync2 entered its critical section"),
        ("kill sync1", 0, "Killed sync1"),
        ("status", None, "sync2 exited"),
        ("report", 0, "sync2 has ended"),
        ("top --once", None, "sync2 exited"),
    ],
)
def test_a_display_names_the_service(lab, command, code, sentence):
    said = lab.run(*command.split(), code=code)
    assert sentence in said
    assert not re.search(r"[Nn]odes? \d", said)


def test_the_timeline_notes_an_overlap_that_fails_no_rule(lab):
    said = lab.run("timeline")
    assert "sync2 entered the critical section while sync1 was in it (1 overlap, first in round 1)." in said
    assert re.search("round +sync1 +sync2", said)
    assert "one-writer:" not in said
    assert '"violation"' not in lab.run("timeline", "--json")


@pytest.mark.parametrize(("command", "code"), [("verify", 1), ("verify --run latest", 1), ("tail --run latest", 0)])
def test_so_does_a_recorded_run(lab, command, code):
    lab.remove_all()
    said = lab.run(*command.split(), code=code)
    assert "sync2 has ended with exit code 1." in said
    assert not re.search(r"[Nn]odes? \d", said)


def test_the_report_tells_of_a_kill_although_votesync_has_not_started_the_cluster(lab):
    lab.run("kill", "sync1")
    said = lab.run("report", "--markdown", "report.md")
    assert "Service sync1 was killed at" in said
    assert "| sync1, manually |" in (lab.project.directory / "report.md").read_text("utf-8")
    assert "lasted until the end" in (lab.project.directory / "report.md").read_text("utf-8")
    lab.services["sync1"] = replace(lab.services["sync1"], state="running", started_at=time.time() + 1)  # by Compose
    lab.run("report", "--markdown", "report.md")
    assert "| sync1 killed | started again |" in (lab.project.directory / "report.md").read_text("utf-8")


def test_the_timeline_and_the_report_name_and_date_a_kill_alike(lab):
    lab.run("kill", "sync1")
    assert "sync1 was killed" in lab.run("timeline", "--html", "page.html") + lab.run("timeline", "--plain")
    page = (lab.project.directory / "page.html").read_text("utf-8")
    assert '"sync1 and sync2 are running."' in page
    (band,) = json.loads(re.search(r'id="data"[^>]*>(.*?)</script>', page)[1])["between"]["bands"]
    (span,) = json.loads(lab.run("report", "--json", "--html", "r.html").split(" Wrote ")[0])["stretches"]
    assert span["start"] == band[1] >= 100_000_000


def test_a_number_that_votesync_has_chosen_is_only_in_the_json_and_is_no_name(lab):
    lab.services["sync1"] = replace(lab.services["sync1"], client_address="10.0.0.2:5000", is_address_assumed=True)
    lab.services["sync2"] = replace(lab.services["sync2"], client_address="10.0.0.3:7000")
    piped = lab.run("ps")
    assert re.findall(r"sync\d node (\S+)", piped) == ["-", "-"]
    assert re.findall(r"10\.0\S+", piped) == ["10.0.0.3:7000"]
    said = lab.run("ps", "--no-color", is_terminal=True)
    assert re.findall(r"sync\d\W+node[ │|]+(\S+)", said) == ["-", "-"]
    assert re.findall(r"10\.0\S+", said) == ["10.0.0.3:7000"]
    assert re.findall(r'"id": ?(\d)', lab.run("ps", "--json")) == ["0", "1"]
    assert "Services: sync1, sync2." in lab.run("kill", "node", "0", code=2)


@pytest.mark.parametrize(
    ("names", "variable", "words", "killed"),
    [
        ("a b c", "ID", "node 2", "c"),
        ("a b c", "ID", "node2 Node 0", "a c"),
        ("a b c", "ID", "node 1 2", "b c"),
        ("node1 node2 node3", "ID", "node2", "node2"),
        ("node1 node2 node3", "ID", "node 2", "node3"),
        ("node1 node2 node3", "MY_ID", "node 2", "node2"),
        ("node b c", "ID", "node 2", "node c"),
    ],
)
def test_a_node_is_selected_as_the_displays_call_it(tmp_path, monkeypatch, names, variable, words, killed):
    service = "  {}: {{image: a, volumes: [./shared_data:/shared], environment: {{{}: {}, PEERS: 'a,b,c'}}}}\n"
    services = [service.format(name, variable, number) for number, name in enumerate(names.split())]
    (tmp_path / "compose.yml").write_text("services:\n" + "".join(services), "utf-8")
    lab = open_nodes(tmp_path, monkeypatch)
    lab.run("kill", *words.split())
    assert [name for name, each in lab.services.items() if each.state != "running"] == killed.split()


def open_named_nodes(tmp_path, monkeypatch, keys, variables=""):
    """Return the nodes a, b and c with the ids 0 to 2. In their `keys` and `variables`, # counts from 1."""
    text = "services:\n"
    for node, name in enumerate("abc"):
        environment = f"{{ID: {node}, PEERS: 'a,b,c', {variables}}}"
        line = f"  {name}: {{image: a, volumes: [./shared_data:/shared], environment: {environment}, {keys}}}\n"
        text += line.replace("#", str(node + 1))
    (tmp_path / "compose.yml").write_text(text, "utf-8")
    return open_nodes(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("keys", "word", "killed"),
    [
        pytest.param("container_name: node#", "node1", "a", id="the name of the first container"),
        pytest.param("container_name: node#", "node3", "c", id="the name of a container, whose number is no id"),
        pytest.param("container_name: node#", "1", "b", id="a bare number is an id"),
        pytest.param("container_name: node#", "node 1", "b", id="node and a number with a space is an id"),
        pytest.param("container_name: leader#", "leader2", "b", id="a container whose name begins like a role"),
        pytest.param("container_name: server#", "node1", "b", id="no container has the name, so it is an id"),
        pytest.param("hostname: node#", "node1", "a", id="a host name"),
        pytest.param("hostname: c", "c", "c", id="the name of a service before a host name"),
        pytest.param("hostname: '#'", "1", "b", id="an id before a host name that is a number"),
        pytest.param("networks: {default: {aliases: [node#]}}", "node1", "a", id="an alias in the network"),
    ],
)
def test_a_name_from_the_file_counts_more_than_an_id(tmp_path, monkeypatch, keys, word, killed):
    lab = open_named_nodes(tmp_path, monkeypatch, keys)
    lab.run("kill", word)
    assert [name for name, each in lab.services.items() if each.state != "running"] == [killed]


@pytest.mark.parametrize(
    ("keys", "variables", "meanings"),
    [
        pytest.param("container_name: Node-0#", "", "a or b", id="container Node-01 or id 1"),
        pytest.param("container_name: raft_node_#", "", "a or b", id="container raft_node_1 or id 1"),
        pytest.param("", "NAME: node#", "a or b", id="the name in a variable or id 1"),
        pytest.param("hostname: node1", "", "a or b or c", id="all nodes have the same host name"),
    ],
)
def test_a_word_that_could_mean_two_services_is_refused(tmp_path, monkeypatch, keys, variables, meanings):
    lab = open_named_nodes(tmp_path, monkeypatch, keys, variables)
    assert f"'node1' could mean the service {meanings}." in lab.run("kill", "node1", code=2)
    assert {each.state for each in lab.services.values()} == {"running"}
