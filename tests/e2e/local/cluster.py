"""A real cluster on the local engine: controlled through the command line, observed from outside, verified from its files."""

import json
import re
import sys
import threading
from collections import defaultdict

import psutil

from node_runtime.client.history import read_events
from node_runtime.net import admin_client
from node_runtime.protocol import votelog
from tests.e2e.workspace import Workspace
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.verdict import Status

_BLOCK = re.compile(rb"Container (\d+) \nMensagem: client (\S+) time: (\d+) - message: (\d+)\n")


class Cluster(Workspace):
    """One project in a directory of its own."""

    def __init__(self, directory, nodes):
        super().__init__(directory)
        self.nodes = nodes
        self.engine = LocalEngine()

    # --- the command line ---

    def up(self, *words):
        """`votesync up` on the local engine."""
        self.cli("up", "--engine", "local", "--nodes", str(self.nodes), *words)

    def down(self):
        """`votesync down`, which has to leave no process behind."""
        self.cli("down")
        assert self.processes() == []

    # --- observing ---

    def data(self):
        """Return the content of the output file."""
        return self.output.read_bytes() if self.output.exists() else b""

    def seen(self, name):
        """A service as the engine finds it."""
        return next(observed for observed in self.engine.observe(self.project) if observed.service == name)

    def pid(self, node):
        """The pid of a node."""
        pid = self.seen(f"cluster_sync_{node + 1}").pid
        assert pid is not None
        return pid

    def status(self, node):
        """The status of a node; empty if it is down or paused. One that is only slow is waited for."""
        name = f"cluster_sync_{node + 1}"
        directory = self.directory / ".votesync" / "data" / name
        for timeout in (1.0, LIMIT):
            try:
                return dict(admin_client.send_request(str(directory), {"op": "status"}, timeout))
            except TimeoutError:
                if self.seen(name).state != "running":
                    break
            except OSError, ValueError:
                break
        return {}

    def leader(self):
        """The node that leads now."""

        def single_leader():
            healthy_leader = {"role": "leader", "healthy": True}.items()
            leaders = [node for node in range(self.nodes) if healthy_leader <= self.status(node).items()]
            return len(leaders) == 1 and leaders

        return until(single_leader, "one node leads")[0]

    def has_caught_up(self, node):
        """Whether a node follows a leader and has decided what the leader has, or leads itself."""
        own = self.status(node)
        if not own.get("healthy") or own.get("leader") is None:
            return False
        return bool(own["decided"] >= self.status(own["leader"]).get("decided", sys.maxsize))

    def events(self, node, kind):
        """A node's vote events of one kind."""
        lines = self.engine.logs(self.project, [f"cluster_sync_{node + 1}"], follow=False, since=None)
        events = (votelog.decode(line.line) for line in lines)
        return [event for event in events if event is not None and event["event"] == kind]

    def processes(self):
        """The pids of all that runs for this project, its supervisors too, as /proc knows it."""
        return processes_of(self.directory)

    # --- load ---

    def start_clients(self):
        """Have every client send, and wait until each is served."""
        for client in self.project.clients:
            self.engine.start(self.project, client.name)
        self.engine.close()
        self.await_service()

    def await_service(self, *clients):
        """Wait until these clients (or all) have sent a message after this call and been told that it is written."""
        histories = [self.history(client) for client in clients or range(self.nodes)]
        sizes = {history: history.stat().st_size if history.exists() else 0 for history in histories}
        until(lambda: all(_is_served(history, size) for history, size in sizes.items()), "the clients are served")

    def stop_clients(self):
        """Stop the load, wherever it is, and wait until all nodes have the same and all of it is in the file."""
        for client in self.project.clients:
            self.engine.stop(self.project, client.name)
        until(self._is_at_rest, "all nodes have the same, and it is written")

    def history(self, client):
        """Return the path of a client's history."""
        return self.directory / "shared_data" / "history" / f"client_{client + 1}.jsonl"

    def _is_at_rest(self):
        statuses = [self.status(node) for node in range(self.nodes)]
        if not all(status.get("healthy") for status in statuses):
            return False
        decided = statuses[0]["decided"]
        reported = {(status["last"], status["decided"], status["written"]) for status in statuses}
        return reported == {(decided, decided, len(self.data()))}

    def await_clients(self):
        """`votesync wait`: every client has ended with 0."""
        self.cli("wait", "--timeout", str(LIMIT))

    # --- faults ---

    def kill(self, *nodes):
        """SIGKILL, all of them within a few milliseconds."""
        for node in nodes:
            self.engine.kill(self.project, f"cluster_sync_{node + 1}")
        for node in nodes:
            assert self.seen(f"cluster_sync_{node + 1}").exit_code == 137

    def revive(self, *nodes):
        """Start nodes again and wait until they have caught up."""
        for node in nodes:
            self.engine.start(self.project, f"cluster_sync_{node + 1}")
        self.engine.close()
        for node in nodes:
            until(lambda node=node: self.has_caught_up(node), f"node {node} catches up")

    # --- verification ---

    def judge(self):
        """Verify the file against the clients' histories, with `verify` and with independent code."""
        histories = sorted((self.directory / "shared_data" / "history").glob("*.jsonl"))
        report = check(self.output, Evidence(read_histories(histories)))
        verdicts = {verdict.rule: verdict.status for verdict in report.verdicts}
        assert report.failed == (), (report.sentence, report.causes)
        rules = ("framing", "order", "session-order", "complete", "no-loss", "no-duplicate", "no-invention", "real-time")
        assert {rule: verdicts[rule] for rule in rules} == dict.fromkeys(rules, Status.PASS), (report.sentence, report.causes)
        self._verify_independently(histories)

    def _verify_independently(self, histories):
        in_file = {}
        for match in _BLOCK.finditer(self.data()):
            in_file.setdefault(match[2].decode(), []).append(int(match[4]))
        for session, numbers in in_file.items():
            assert numbers == list(range(1, len(numbers) + 1)), (
                f"session {session} is in order, complete and without duplicates"
            )
        for path in histories:
            acked = [event["seq"] for event in map(json.loads, path.read_text().splitlines()) if event["event"] == "ok"]
            session = json.loads(path.read_text().splitlines()[0])["session"]
            assert max(acked) <= len(in_file[session]), f"all acknowledged messages of session {session} are there"


def processes_of(directory):
    """The pids of all that the local engine runs for the projects below a directory, as /proc knows them."""
    pids = []
    for process in psutil.process_iter(["environ"]):
        marker = (process.info["environ"] or {}).get("VOTESYNC_LOCAL", "")
        if marker.startswith(f"{directory.resolve()}/"):
            pids.append(process.pid)
    return pids


def use_own_ports(file):
    """Change a compose file to ports at which no other cluster starts; one could take the port of a node that is down."""
    ports = defaultdict(free_port)
    file.write_text(re.sub(r'(?<=[:"])[56]0\d\d\b', lambda match: str(ports[match[0]]), file.read_text()))


class FileWatcher:
    """Reads the shared file all the time; each reading must begin with the one before it (promise 7)."""

    def __init__(self, path):
        self.readings = 0
        self.wrong = []
        self.last = b""
        self._path = path
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._watch, daemon=True)
        self._thread.start()

    def check(self):
        """Assert that nothing was ever removed, and that the file was really read."""
        assert self.wrong == []
        assert self.last

    def close(self):
        """Stop reading."""
        self._stop.set()
        self._thread.join()

    def _watch(self):
        while not self._stop.wait(0.03):
            if not self._path.exists():
                continue
            now = self._path.read_bytes()
            self.readings += 1
            if not now.startswith(self.last):
                self.wrong.append(f"reading {self.readings}: {len(self.last)} bytes were not the beginning of {len(now)}")
                return
            self.last = now


def _is_served(history, size):
    """Whether a message was sent and acknowledged after the history had this size."""
    if not history.exists():
        return False
    with history.open("rb") as lines:
        lines.seek(size)
        events = list(read_events(lines))
    invoked = {event["seq"] for event in events if event["event"] == "invoke"}
    return any(event["seq"] in invoked for event in events if event["event"] == "ok")


def end(process, number):
    """Send a signal, wait for the process to exit, and return its exit code."""
    process.send_signal(number)
    return process.wait(LIMIT)
