"""Mistakes that students make, planted in a copy of examples/assignment, and what the commands have to say about each."""

import re
import signal
from functools import partial
from typing import NamedTuple

from tests.support.assignment import copy_quick_assignment, substitute
from tests.support.cli import votesync
from tests.support.terminal import Terminal
from tests.support.waiting import until

NAME_ERROR = "NameError: name 'typo' is not defined"
MAIN = r'if __name__ == "__main__":'
TURN = r"place = order\.index\(ME\)"
REQUEST = r"request = json\.loads\(line\)"
SEND = r"timestamp = choose_timestamp\(\)"


class Mistake(NamedTuple):
    """A `statement` that `service` executes before the line `place`. With `is_late`, the clients begin only after `up`."""

    service: str
    place: str
    statement: str = "typo"
    shown: str = NAME_ERROR
    is_late: bool = False
    is_awaited: bool = False  # the other node depends on its health check


MISTAKES = {
    "node at its start": Mistake("cluster_sync_2", MAIN),
    "node that another awaits": Mistake("cluster_sync_2", MAIN, is_awaited=True),
    "node at its first message": Mistake("cluster_sync_2", TURN),
    "node later": Mistake("cluster_sync_2", TURN, is_late=True),
    "task of a node": Mistake("cluster_sync_2", REQUEST, 'b"append" in line and typo', is_late=True),
    "client at its start": Mistake("client_2", MAIN, 'sys.exit("I give up")', "I give up"),
    "client later": Mistake("client_2", SEND, "seq == 2 and typo", is_late=True),
    "deadlock": Mistake("cluster_sync_2", TURN, 'await receive(number, "gift", 0)', "gift from node 0", is_late=True),
}


def insert_line(path, place, line):
    substitute(path, rf"^( *){place}", lambda match: f"{match[1]}{line}\n{match[0]}")


def copy_small_assignment(directory):
    """Make a quick copy with two nodes and two clients."""
    copy_quick_assignment(directory)
    file = directory / "compose.yml"
    others = r",\d=cluster_sync_[345]:6000|^  (cluster_sync|client)_[345]:\n.*\n.*\n"
    file.write_text(re.sub(others, "", file.read_text("utf-8"), flags=re.MULTILINE), "utf-8")


def plant(directory, mistake):
    copy_small_assignment(directory)
    program = "client.py" if mistake.service.startswith("client") else "node.py"
    insert_line(directory / program, mistake.place, f"if int(ME) == 1: {mistake.statement}")
    if mistake.is_late:
        insert_line(directory / "client.py", MAIN, 'while not HISTORY.parent.with_name("go").exists(): time.sleep(0.05)')
    if mistake.is_awaited:
        keys = (
            "    depends_on: {cluster_sync_2: {condition: service_healthy}}\n",
            "    healthcheck: {test: 'false', interval: 1s, retries: 99}\n",
        )
        substitute(directory / "compose.yml", r"^  cluster_sync_2:\n", lambda match: match[0].join(keys))


def check_blame(said, mistake):
    """The error is quoted under the name of its service and, unless all wait for each other, before any other's lines."""
    quoted = re.findall(r"(?m)^ +(c\w+_\d) \| (.*)", said)
    if mistake is MISTAKES["deadlock"]:  # the last lines are in the table if they fit
        quoted += re.findall(r"(?m)^(c\w+_\d)  (.*)", said)
    assert any(service == mistake.service and mistake.shown in line for service, line in quoted), said
    if mistake is MISTAKES["deadlock"]:
        assert "has had no answer" in said
        assert "deadlock" in said
    else:
        assert quoted[0][0] == mistake.service, said


def check_commands(project, mistake, *up_words):
    """Run what a student would. A mistake at the start may show before `up` has ended, or after that."""
    plant(project.directory, mistake)
    run = partial(votesync, project.directory, quotes_errors=True, **project.variables)
    started = run("up", *up_words, code=0 if mistake.is_late else None)
    if started.returncode:
        assert started.returncode == 1, started.stderr
        check_blame(started.stderr.partition("votesync: ")[2], mistake)
        (saved,) = re.findall(r"Saved what the services printed in (.*)", started.stderr)
        assert mistake.shown in (project.directory / saved).read_text("utf-8")
        return
    project.output.with_name("go").touch()
    with Terminal(project.command("tail", "--event", "round"), project.directory, **project.variables) as terminal:
        until(lambda: re.search(rf"(\||{mistake.service} ) .*{mistake.shown}", terminal.read()), "tail shows the mistake")
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.wait() == 0
    check_blame(run("wait", "--timeout", "0.1", code=None).stderr, mistake)
    verified = run("verify", code=None)
    check_blame(verified.stdout + verified.stderr, mistake)
