"""examples/check_projects.py gives each compose project its row, and leaves nothing for the next one."""

import csv
import os
import shutil
import subprocess
import sys

import pytest

from tests.e2e.docker.docker_cluster import docker
from tests.support.cli import ROOT
from tests.support.ports import free_port

# All students use the same names and port. votesync gives `store` no role. Git has dropped the empty folder `logs`.
COMPOSE = """
services:
  node:
    build: .
    container_name: {name}-node
    command: python3 /node.py
    init: true
    ports: ["127.0.0.1:{port}:5000"]
    volumes: ["./shared_data:/shared", "./logs:/logs"]
  peer: {{image: "{base_image}", command: python3 -m http.server, init: true, volumes: ["./shared_data:/shared"]}}
  client: {{build: ., command: python3 /client.py, init: true}}
  store: {{image: "{base_image}", container_name: {name}-store, command: sleep 9999, init: true, volumes: ["state:/state"]}}
volumes:
  state: {{name: {name}}}
"""
NODE = """
import socket
open("/shared/output.txt").close()
open("/shared/lock", "w").close()
open("/logs/node.log", "w").close()
server = socket.create_server(("", 5000))
while True:
    connection, _ = server.accept()
    if connection.recv(1):
        with open("/shared/output.txt", "a") as file:
            file.write({text!r})
        connection.sendall({answer!r})
"""
CLIENT = """
import socket
connection = socket.create_connection(("node", 5000))
connection.sendall(b"1")
connection.recv(1)
"""
FIRST = "Container 0 \nMensagem: client 0 time: 100 - message: 1\n"
SECOND = "Container 0 \nMensagem: client 1 time: 200 - message: 1\n"
END = "#" * 56 + "\n"


@pytest.fixture
def submit(tmp_path, base_image, current_compose):
    """Hands in a project whose node writes a text and sends an answer. It comes with a correct output.txt."""
    name = f"vst{os.getpid()}-class"
    compose = COMPOSE.format(name=name, port=free_port(), base_image=base_image)

    def write_project(student, text, answer=b"1", step=""):
        folder = tmp_path / "submissions" / student
        (folder / "shared_data").mkdir(parents=True)
        files = {
            "docker-compose.yml": compose,
            "Dockerfile": f"FROM {base_image}\nCOPY *.py /\n{step}\n",
            "node.py": NODE.format(text=text, answer=answer),
            "client.py": CLIENT,
            "shared_data/output.txt": FIRST + SECOND + END,
        }
        for file, content in files.items():
            (folder / file).write_text(content, "utf-8")
        return folder

    yield write_project
    assert name not in docker("ps", "--all") + docker("volume", "ls")


def check_class(directory, *options):
    """Run a copy of the script by itself. Return its exit code, the table by column and student, and all feedback."""
    script = shutil.copy(ROOT / "examples/check_projects.py", directory)
    done = subprocess.run([sys.executable, script, "submissions", "results", *options], cwd=directory)
    with (directory / "results/outcomes.csv").open(encoding="utf-8-sig", newline="") as file:
        rows = list(csv.DictReader(file))
    table = {column: {row["student"]: row[column] for row in rows} for column in rows[0]}
    return done.returncode, table, "".join(path.read_text("utf-8") for path in directory.glob("results/*/feedback.txt"))


def test_a_project_is_judged_by_its_own_run(tmp_path, submit):
    submit("al", "", step="RUN echo error $((6 * 7)) && exit 7")
    original = submit("Inês Sá/lab 3: votação", FIRST + END + SECOND + END, step="USER 1234")
    (tmp_path / "submissions/cy").mkdir()
    code, table, feedback = check_class(tmp_path, "--messages", "2", "--pauses", "0", "--idle", "2")
    assert table["outcome"] == {"Inês Sá": "PASS", "al": "FAIL", "cy": "not graded"}, feedback
    assert table["reason"] == {"Inês Sá": "passed", "al": "failed-start", "cy": ""}
    assert table["messages"] == {"Inês Sá": "2", "al": "0", "cy": ""}
    assert code == 1
    assert "error 42" in feedback
    assert "Every message, once? Yes: 2 messages, 1 from each of 2 clients, as expected." in feedback
    assert table["keeps_running"] == {"Inês Sá": "yes", "al": "no", "cy": ""}
    assert "error 42" in (tmp_path / "results/al/transcript.txt").read_text("utf-8")
    assert feedback.count("PASS: ") == 1
    assert (tmp_path / "results/Inês Sá/output.txt").read_text("utf-8") == FIRST + END + SECOND + END
    assert (original / "shared_data/output.txt").read_text("utf-8") == FIRST + SECOND + END
    assert not (original / ".votesync").exists()


@pytest.mark.long
def test_no_project_disturbs_the_next(tmp_path, submit):
    submit("al", FIRST + END, answer=b"")
    submit("bo", SECOND + FIRST + END)
    submit("cy", FIRST + SECOND + END, answer=b"")
    submit("di", "", step="RUN echo typo >/node.py")
    submit("ed", FIRST + SECOND + END)
    code, table, feedback = check_class(tmp_path, "--messages", "2", "--pauses", "2", "--idle", "16")
    outcomes = {"al": "FAIL", "bo": "FAIL", "cy": "PASS", "di": "FAIL", "ed": "PASS"}
    assert table["outcome"] == outcomes, feedback
    assert [table["reason"][student] for student in ("al", "bo", "di")] == ["hang", "broken-rule", "failed-start"], feedback
    assert [student for student, outcome in table["under_pauses"].items() if outcome] == ["al", "bo", "cy", "ed"], feedback
    assert (table["under_pauses"]["cy"], table["under_pauses"]["ed"]) == ("INCONCLUSIVE", "INCONCLUSIVE"), feedback
    assert "slow run 2: " in (tmp_path / "results/ed/transcript.txt").read_text("utf-8")
    assert code == 0
