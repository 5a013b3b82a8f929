"""Plays a sequence of commands on a project, keeps its own record of who wrote what, and holds the displays against it.

After every step:

1. A message that a start by votesync has removed from the file is in a file that the command has named.
2. No copy repeats another, and an `up` that starts nothing stores nothing.
3. Each line belongs to the run that wrote it.
4. `verify` passes, unless built-in nodes are stopped, or nothing shows that the user's have written all. It says that the nodes
   have written none of the file if, and only if, that is so. It remarks on a client's numbers only after Compose, and then
   names a second run as a possible cause.
5. The displays open, deny no kill, and have the rounds whose logs were recorded.
"""

import contextlib
import json
import random
import re
from pathlib import Path
from typing import NamedTuple

from tests.support.cli import votesync
from votesync_cli.cluster.engines.context import open_project, read_project
from votesync_cli.evidence.reading.file_history import FileHistory
from votesync_cli.global_options import GlobalOptions

# The steps that make sense in each state of the nodes, and the state that they leave.
STARTS = dict.fromkeys(["up", "edit", "resize", "fresh", "compose"], "running")
ENDS = {"down": "removed", "compose-down": "removed"}
STEPS = {
    "running": STARTS | ENDS | {"send": "running", "restart": "running", "stop": "stopped", "kill": "degraded"},
    "degraded": STARTS | ENDS,
    "stopped": STARTS | ENDS,
    "removed": STARTS | {"edit-file": "removed"},
}


def generate_steps(seed, count, without=()):
    chooser = random.Random(seed)
    steps = ["up"]
    state = "running"
    while len(steps) < count:
        steps.append(chooser.choice([step for step in STEPS[state] if step not in without]))
        state = STEPS[state][steps[-1]]
    return " ".join(steps)


class Message(NamedTuple):
    """A line of the file, and its run; None if Compose had created the nodes."""

    number: int
    text: str
    run: str | None


class Sequence:
    """A subclass provides `configure`, which returns the options of `up`, and `send`, `settle` and `check_displays`."""

    has_own_nodes = True
    sizes = 2, 3

    def __init__(self, directory, engine, **variables):
        self.directory = directory
        self.engine = engine
        self.variables = variables
        self.file = directory / "shared_data" / "output.txt"
        self.state = "removed"
        self.version = 0
        self.size = self.sizes[0]
        self.messages = []
        self.inherited = []  # the messages that the file had when votesync last created all nodes
        self.lost_runs = {None}  # whose logs Compose has removed
        self.run = None
        self.is_ended_by_compose = False  # it has removed running nodes, so their end is unknown
        self.is_idle = False  # all nodes were started by votesync, and have not written since
        self.was_killed = False
        self.has_lost_messages = False

    def cli(self, *words, code=0):
        done = votesync(self.directory, *words, code=code, **self.variables)
        print(f"$ votesync {' '.join(words)}\n{done.stderr}{done.stdout}")
        return " ".join((done.stderr + done.stdout).split())

    def up(self, *words):
        return self.cli("up", "--engine", self.engine, *self.configure(), *words)

    @property
    def options(self):
        return GlobalOptions(project=self.variables.get("COMPOSE_PROJECT_NAME"), engine=self.engine)

    def compose(self, *, starts):
        """Do what `compose down` and then `compose up` do: change the services, and record nothing."""
        with contextlib.chdir(self.directory), open_project(self.options) as (engine, project):
            for service in engine.observe(project):
                engine.remove(project, service.service)
            if starts:
                engine.prepare(project)
                for service in project.services:
                    engine.create(project, service)

    def play(self, steps):
        for step in steps.split():
            print(f"--- {step}")
            stored = self.read_copies()
            starts_nothing = (step, self.state) == ("up", "running") and self.run is not None
            said = self.execute(step)
            self.update_record(step, said)
            copies = self.read_copies()
            assert copies == stored or not starts_nothing
            assert all([*copies.values()].count(copies[path]) == 1 for path in copies.keys() - stored if "kept" in path.parts)
            assert self.messages or self.has_lost_messages
            if self.messages:
                self.check_parts()
                self.check_verify()
                self.check_displays()

    def execute(self, step):
        """Execute a step, and return what votesync has said."""
        self.version += step == "edit"
        self.size = sum(self.sizes) - self.size if step == "resize" else self.size
        if step in ("up", "edit", "resize"):
            return self.up()
        if step == "fresh":
            return self.cli("down", "--engine", self.engine) + self.up("--fresh")
        if step == "send":
            return self.send()
        if step.startswith("compose"):
            self.lost_runs.add(self.run if self.state != "removed" else None)
            self.compose(starts=step == "compose")
        elif step == "edit-file":
            self.edit_file()
        else:
            return self.cli(step, *{"down": [], "kill": ["0"]}.get(step, ["all"]), "--engine", self.engine)
        return ""

    def edit_file(self):
        """Make the first message longer, with a zero in front of its number."""
        if self.messages:
            first = self.messages[0]
            self.messages[0] = first._replace(text=first.text.replace("message: ", "message: 0"))
            self.file.write_text(self.file.read_text("utf-8").replace(first.text, self.messages[0].text), "utf-8")
            self.is_idle = self.is_idle and None  # whoever has changed the file, it is no longer known that no node did

    def read_copies(self):
        state = self.directory / ".votesync"
        return {path: path.read_bytes() for pattern in ("kept/*", "runs/2*/output.txt") for path in state.glob(pattern)}

    def update_record(self, step, said):
        before = self.state
        self.state = STEPS[before][step]
        if self.state == "running":
            self.settle(step)
        is_new = step in ("edit", "fresh") or (step in STARTS and before == "removed")
        if is_new:
            self.inherited = [message.text for message in self.messages]
        if (before, self.state) != ("removed", "removed"):
            self.is_ended_by_compose = step == "compose-down" and before != "stopped"
        if step == "compose":
            self.run = None
        elif step in STARTS and (is_new or self.run):
            rows = votesync(self.directory, "runs", "--json", **self.variables).stdout.splitlines()
            self.run = json.loads(rows[-1])["run"]
        is_restart = step == "restart" or (step in STARTS and before == "stopped")
        self.is_idle = is_new or (is_restart and self.has_own_nodes) or self.is_idle
        self.was_killed = step == "kill" or (self.was_killed and not is_new and step not in ("resize", "compose"))
        lines = self.file.read_text("utf-8").splitlines() if self.file.exists() else []
        if gone := [message.text for message in self.messages if message.text not in lines]:
            named = [(self.directory / path).read_text("utf-8") for path in re.findall(r"\S+/output[\w-]*\.txt", said)]
            assert step == "compose" or any(all(text in copy for text in gone) for copy in named)
            self.messages.clear()
            self.has_lost_messages = True
        assert ("has begun again" in said) == (bool(gone) and step not in ("fresh", "compose"))
        found = [Message(number, line, self.run) for number, line in enumerate(lines, 1) if line.startswith("Mensagem")]
        if new := found[len(self.messages) :]:
            self.messages += new
            self.is_idle = False

    def check_parts(self):
        with contextlib.chdir(self.directory):
            project = read_project(self.options)
        history = FileHistory.of_project(project, self.file, self.file.stat().st_size, cluster_exists=self.state != "removed")
        recorded = {message.run for message in self.messages} - self.lost_runs
        for message in self.messages:
            part = history.part_at_line(message.number)
            name = part.run and part.run.name
            assert name == message.run if message.run else name not in recorded, (message, history.parts)
            assert part.has_logs or message.run not in recorded, (message, part)

    def check_verify(self):
        if self.has_own_nodes:
            is_recorded = self.lost_runs.isdisjoint(message.run for message in self.messages)
            said = self.cli("verify", "--engine", self.engine, code=None)
            assert "FAIL" not in said, said
            assert said.count("probably not") == self.is_ended_by_compose, said
            assert ("by something other than votesync" in said) == self.is_ended_by_compose, said
            lacks_only_count = "INCONCLUSIVE: the clients have finished, but the nodes may hang" in said
            assert "PASS: " in said or lacks_only_count or self.is_idle or not (is_recorded and self.state == "running")
        else:
            said = self.cli("verify", "--engine", self.engine, code=3 if self.state == "stopped" else 0)
        if self.is_idle is False or (self.is_idle and self.run and not self.is_ended_by_compose):
            assert ("have written none of the file" in said) == self.is_idle
        assert "send hello" not in said, "test messages do not belong in an operator's log"
        assert not re.search("lacks|twice, at|missing or", said)
        if "goes from" in said:
            assert any(message.run is None for message in self.messages)
            assert "may have been started again there, as in a second run" in said

    def read_report(self):
        """Return the report, which has to say so if the logs of its nodes cover only a part of the file."""
        report = self.show("report", code=None)
        is_from_compose = self.state != "removed" and self.run is None
        if is_from_compose and any(message.run for message in self.messages):
            assert re.search("written before this run|Compose has replaced", report)
        assert "no node was down" not in report or not self.was_killed
        return report

    def show(self, *words, code=0):
        """Return what a command says, after checking the lines and the run that it names."""
        said = self.cli(*words, "--engine", self.engine, code=code)
        if "--html" in words:  # its notes are on the page
            said += Path(words[-1]).read_text("utf-8")
        if self.run not in self.lost_runs and words[0] in ("report", "timeline", "tail"):
            match = re.search(r"Lines 1 to (\d+) of output.txt were written before this run", said)
            named = [message for message in self.messages if match and message.number <= int(match[1])]
            assert all(message.run != self.run for message in named)
            assert {*self.inherited} & {message.text for message in self.messages} <= {message.text for message in named}
        if match := re.search(r"It was written in run (\S+)\.", said):
            assert next(message.run for message in self.messages if str(message.number) == words[1]) in (match[1], None)
        return said


# --- a project with none of our conventions ---

NODE = """
import os, socket
open("/data/output.txt", os.environ["MODO"]).close()
server = socket.create_server(("", 5000))
while True:
    connection, _ = server.accept()
    for line in connection.makefile():
        with open("/data/output.txt", "a") as file:
            file.write(f"Container 0 \\nMensagem: {line}" + "#" * 56 + "\\n")
        print("wrote", line, end="", flush=True)
        connection.sendall(b"k")
"""
CLIENT = """
import socket, time
while True:
    try:
        connection = socket.create_connection(("node0", 5000))
        break
    except OSError:
        time.sleep(0.1)
for number in range(3):
    connection.sendall(f"client 0 time: {time.time_ns() // 1000} - message: {number}\\n".encode())
    connection.recv(1)
"""


class PlainSequence(Sequence):
    """The client sends three numbers at each start. The first node opens the file in `mode`, so "w" empties it."""

    mode = "a"
    image = "python"

    def configure(self):
        (self.directory / "Dockerfile").write_text(f"FROM {self.image}\n", "utf-8")
        common = {"build": ".", "stop_grace_period": "0s"}
        services = {"client0": common | {"command": ["python3", "-c", CLIENT], "depends_on": ["node0"]}}
        for node in range(self.size):
            services[f"node{node}"] = common | {
                "command": ["python3", "-c", NODE],
                "environment": {"VERSAO": str(self.version), "MODO": "a" if node else self.mode},
                "volumes": ["./shared_data:/data"],
            }
        (self.directory / "docker-compose.yml").write_text(json.dumps({"services": services}), "utf-8")
        return []

    def send(self):
        return self.show("start", "clients")

    def settle(self, step):
        self.show("wait")

    def check_displays(self):
        last = self.messages[-1]
        for message in (self.messages[0], last):
            assert message.text.split()[4] in self.show("explain", str(message.number), code=3)  # it has no history
        self.read_report()
        if last.run == self.run and last.run not in self.lost_runs:
            assert last.text.split()[4] in self.show("tail", "--no-follow")
            assert not self.was_killed or "killed" in self.show("timeline")


# --- the built-in node ---


class BuiltInSequence(Sequence):
    """An edit is another setting, for which `up` replaces every node. A new file and Compose get a message at once."""

    has_own_nodes = False
    sizes = 3, 4

    def configure(self):
        return ["--nodes", str(self.size), "--clients", "0", "--writer", ("winner", "turns")[self.version % 2]]

    def send(self):
        return self.show("send", f"text{len(self.messages)}x")

    def settle(self, step):
        if step in ("compose", "fresh") or not self.messages:
            self.send()

    def edit_file(self):
        """The nodes would repair an edit, and `verify` would fail until then. So only the displays see it."""
        original = self.file.read_bytes()
        self.file.write_bytes(original.replace(b"x\n#", b"xx\n#", 1))
        self.check_parts()
        self.check_report()
        self.file.write_bytes(original)

    def check_report(self):
        report = self.read_report()
        if self.was_killed and self.run not in self.lost_runs:
            page = self.directory / "page.html"
            self.show("timeline", "--html", str(page))
            assert all("killed" in text for text in (report, self.show("timeline"), page.read_text("utf-8")))

    def check_displays(self):
        self.check_report()
        logged = [message for message in self.messages if message.run not in self.lost_runs]
        for message in logged:
            assert "was proposed by node" in self.show("explain", str(message.number))
        if logged and logged[-1].run == self.run:
            assert logged[-1].text.split()[-1] in self.show("tail", "--no-follow", "--no-dense")
