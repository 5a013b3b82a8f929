"""Planted mistakes in a project that has none of votesync's conventions.

It keeps no history, prints no ENTER, never flushes, has variables of its own, and mounts shared_data at another path. Its
programs have the paths and names of their containers in their code, so it runs only on Docker.
"""

import re
import shutil
from typing import NamedTuple

import pytest

from tests.support.cli import ROOT, votesync
from tests.support.docker_assignment import UP, remove_images
from tests.support.mistakes import NAME_ERROR
from tests.support.waiting import until

LONG = pytest.mark.long  # each case builds four images, and a file has to rest for 15 seconds before that is mentioned
TURN = "place = order.index(ME)"
HAS_STOPPED = "output.txt has not grown for"


class Mistake(NamedTuple):
    """An edit of a program, and the sentences and the exit code of `verify`. If the run `ends`, its clients are awaited."""

    program: str
    old: str
    new: str
    said: tuple[str, ...]
    code: int | None = 0  # None: the timestamps decide whether a round is left unfinished
    ends: bool = False


MISTAKES = {
    "node at its start": Mistake("sync.py", "def main():", "ME == 1 and typo\ndef main():", (f"_2 | {NAME_ERROR}",), 3),
    "node later": Mistake(
        "sync.py",
        TURN,
        f"{TURN}; (ME, number) == (1, 2) and os._exit(7)",
        ("Node 1 has ended with exit code 7.",),
        None,
    ),
    "thread of a node": Mistake(
        "sync.py",
        TURN,
        f"{TURN}; (ME, number) == (1, 2) and typo",
        ("ended a thread or a task of cluster_sync_2", f"cluster_sync_2 | {NAME_ERROR}"),
        None,
    ),
    "client at its start": Mistake("client.py", "def main():", "ME == 1 and typo\ndef main():", (f"_2 | {NAME_ERROR}",), 3),
    "client later": Mistake("client.py", "randrange(", "randrange(typo if (ME, number) == (1, 2) else ", (NAME_ERROR,)),
    "deadlock": Mistake("sync.py", "if place > 0:", "if place > 0 or number == 2:", (HAS_STOPPED, "PYTHONUNBUFFERED")),
    "wrong port": Mistake("sync.py", '}", CLUSTER_PORT)', '}", 7001)', (HAS_STOPPED, "no output from cluster_sync_1"), 3),
    "overwritten file": Mistake("sync.py", 'open("a"', 'open("w"', ("has the number 3", "overwritten"), ends=True),
    "lost message": Mistake(
        "sync.py", "write(message, is_last=", "number == 1 or write(message, is_last=", ("goes from 0 to 2",), ends=True
    ),
    "wrong order": Mistake("sync.py", "range(COUNT))]", "range(COUNT))][::-1]", ("violates order",), 1, ends=True),
    "short separator": Mistake("sync.py", '"#" * 56', '"#" * 40', ("a separator has 56 #",), 1, ends=True),
    "file elsewhere": Mistake("sync.py", "/app/shared_data/", "/app/", ("mounted at /app/shared_data",), 3, ends=True),
}


@pytest.fixture
def project(make_cluster, base_image):
    cluster = make_cluster("plain")
    source = ROOT / "tests" / "support" / "plain_project"
    shutil.copytree(source, cluster.directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    (cluster.directory / "Dockerfile").write_text(f"FROM {base_image}\nWORKDIR /app\nCOPY *.py ./\n", "utf-8")
    yield cluster
    remove_images(cluster)


def run(project, *words, code=0):
    """Return all that a command says, in one line."""
    done = votesync(project.directory, *words, code=code, quotes_errors=True, **project.variables)
    return " ".join((done.stdout + done.stderr).split())


@pytest.mark.parametrize("name", [pytest.param(name, marks=() if name == "thread of a node" else LONG) for name in MISTAKES])
def test_the_mistake_is_named(project, name):
    mistake = MISTAKES[name]
    program = project.directory / mistake.program
    source = program.read_text("utf-8")
    assert source.count(mistake.old) == 1
    program.write_text(source.replace(mistake.old, mistake.new), "utf-8")
    started = votesync(project.directory, "up", *UP, code=None, quotes_errors=True, **project.variables)
    if started.returncode:  # the mistake has shown before `up` had ended
        assert not mistake.ends, started.stderr
        assert re.search(rf"_2 \| {NAME_ERROR}|cluster_sync_2 exited with exit code 7", started.stderr), started.stderr
        return
    if mistake.ends:
        run(project, "wait")
    else:
        until(lambda: mistake.said[0] in run(project, "verify", code=None), "verify names the mistake")
    said = run(project, "verify", code=mistake.code)
    assert [sentence for sentence in mistake.said if sentence not in said] == [], said
    assert "votesync send" not in said


@LONG
def test_without_a_mistake_there_is_no_warning(project):
    run(project, "up", *UP)
    run(project, "wait")
    assert "although output.txt has grown. In a container, Python" in run(project, "tail", "--no-follow")
    assert "note:" not in run(project, "tail", "--no-follow", "--event", "round")
    notes = project.rows("verify")[-1]["notes"]
    assert [note.split()[:3] for note in notes] == [["Mutual", "exclusion", "was"], ["These", "nodes", "print"]]
    assert "(8 blocks in 4 rounds)" in run(project, "verify")
