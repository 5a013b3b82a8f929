"""A hand-written project whose nodes are in memory, and have printed what a test chooses."""

import contextlib
import time
from dataclasses import replace

from tests.support.cli import votesync
from tests.support.memory_engine import MemoryEngine
from tests.support.verify_builders import file_of, good_rounds, history_lines, write_history
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.evidence.runs import recorder
from votesync_cli.evidence.runs.activity import observe_activity
from votesync_cli.global_options import GlobalOptions

NODE = "  node{0}: {{image: a, volumes: [./shared_data:/shared], environment: {{ID: {0}, PEERS: 'a,b'}}}}\n"
COMPOSE = "x-votesync: {node_protocol: text}\nservices:\n" + NODE.format(0) + NODE.format(1)
ROUNDS = good_rounds(3, sessions=2)
TRACEBACK = ["Traceback (most recent call last):", '  File "node.py", line 3', "NameError: name 'x' is not defined"]


class Nodes(MemoryEngine):
    """Nodes that have printed the lines in `printed`, by service."""

    name = "local"

    def __init__(self, project):
        super().__init__(project, project.nodes)
        self.project = project
        self.printed = {}

    def logs(self, project, names, **_):
        return (LogLine(name, line) for name in names for line in self.printed.get(name, ()))

    def change(self, name, **fields):
        self.services[name] = replace(self.services[name], **fields)

    def change_all(self, **fields):
        for name in self.services:
            self.change(name, **fields)

    def end(self, node, exit_code):
        self.change(self.project.nodes[node].name, state="exited", exit_code=exit_code)

    def write(self, rounds, answered=None, age=90.0, is_done=False):
        """Write a file with these rounds. Only so many of them were `answered`, and the next was sent `age` seconds ago."""
        (self.project.shared_dir / "history").mkdir(parents=True, exist_ok=True)
        self.project.output.write_bytes(file_of(rounds))
        for session in "01":
            begin, *events, done = history_lines(ROUNDS, session)
            count = 2 * len(rounds) if answered is None else 2 * answered + 1
            sent_at = time.time() - age
            ending = [done | {"ts": sent_at + 3}] if is_done else []
            path = self.project.shared_dir / "history" / f"client_{session}.jsonl"
            write_history(path, [begin | {"ts": sent_at}, *events[:count], *ending])

    def remove_all(self):
        """Do what `down` does."""
        observed = observe_activity(self, self.project)
        for node in range(len(self.project.nodes)):
            self.end(node, 143)
        recorder.finish_run(self, self.project, observed)
        self.services.clear()

    def run(self, *words, code=0, is_terminal=False):
        done = votesync(self.project.directory, *words, code=code, quotes_errors=True, is_terminal=is_terminal)
        return " ".join((done.stdout + done.stderr).split())


def open_nodes(directory, monkeypatch):
    with contextlib.chdir(directory):
        engine = Nodes(read_project(GlobalOptions()))
    monkeypatch.setattr(selection, "select", lambda *_: engine)
    return engine


def start_project(directory, monkeypatch, compose):
    """Write a compose file, and return its nodes and clients, which were started 1,000 seconds ago."""
    (directory / "compose.yml").write_text(compose, "utf-8")
    (directory / "shared_data").mkdir()
    engine = open_nodes(directory, monkeypatch)
    for client in engine.project.clients:
        engine.create(engine.project, client)
    engine.change_all(started_at=time.time() - 1000)
    engine.calls.clear()
    return engine
