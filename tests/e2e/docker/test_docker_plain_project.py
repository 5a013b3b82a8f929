"""Planted mistakes in a project that has none of votesync's conventions.

It keeps no history, prints no ENTER, never flushes, has variables of its own, and mounts shared_data at another path. Its
programs have the paths and names of their containers in their code, so it runs only on Docker. A second such project is written
for the shell. Its services count from 1, and it has no ports.
"""

import json
import re
import shutil
from typing import NamedTuple

import pytest

from tests.support.cli import ROOT, votesync
from tests.support.docker_assignment import UP, remove_images
from tests.support.mistakes import NAME_ERROR
from tests.support.waiting import until
from votesync_cli.verify.finding import Code, Reply

LONG = pytest.mark.long  # each case builds four images, and a file has to rest for 15 seconds before that is mentioned
TURN = "place = order.index(ME)"
HAS_STOPPED = "output.txt has not grown for"
TWICE = "is in the file twice, at lines"
NO_SEPARATOR = "messages, but no separator", "The clients have finished, so your program never ends that round with 56 #"
OTHER_NAME = ("There are messages in shared_data/resultado.txt. To check them: votesync verify shared_data/resultado.txt",)
MEET = '[time.sleep(0.05) for _ in iter(lambda: open(file.name).read().count("Container") < 2, False)]'
WRITE = 'write "$(cat "$request")"'
QUICK = "thread of a node", "wrong port", "shell: no lock"


class Mistake(NamedTuple):
    """An edit of a program, and the sentences and the reason of `verify`. If the run `ends`, its clients are awaited."""

    program: str
    old: str
    new: str
    said: tuple[str, ...]
    reason: str  # with alternatives if the timestamps decide whether a round is left unfinished
    ends: bool = False
    more: tuple[str, str] = ("", "")  # a second edit


MISTAKES = {
    "node at its start": Mistake("sync.py", "def main():", "ME == 1 and typo\ndef main():", (f"_2 | {NAME_ERROR}",), "crash"),
    "node later": Mistake(
        "sync.py",
        TURN,
        f"{TURN}; (ME, number) == (1, 2) and os._exit(7)",
        ("cluster_sync_2 has ended with exit code 7.",),
        "crash",
    ),
    "thread of a node": Mistake(
        "sync.py",
        TURN,
        f"{TURN}; (ME, number) == (1, 2) and typo",
        ("ended a thread or a task of cluster_sync_2", f"cluster_sync_2 | {NAME_ERROR}"),
        "traceback|hang",
    ),
    "client at its start": Mistake(
        "client.py", "def main():", "ME == 1 and typo\ndef main():", (f"_2 | {NAME_ERROR}",), "crash"
    ),
    "client later": Mistake(
        "client.py", "randrange(", "randrange(typo if (ME, number) == (1, 2) else ", (NAME_ERROR,), "crash"
    ),
    "deadlock": Mistake(
        "sync.py", "if place > 0:", "if place > 0 or number == 2:", (HAS_STOPPED, "PYTHONUNBUFFERED"), "done-or-hangs"
    ),
    "wrong port": Mistake(
        "sync.py", '}", CLUSTER_PORT)', '}", 7001)', (HAS_STOPPED, "cluster_sync_2 keep failing to connect"), "possible-hang"
    ),
    "no newline": Mistake("client.py", "{number}\\n", "{number}", (HAS_STOPPED, "none has tried to open one"), "possible-hang"),
    "overwritten file": Mistake(
        "sync.py", 'open("a"', 'open("w"', ("has the number 3", "overwritten"), "possible-loss", ends=True
    ),
    "lost message": Mistake(
        "sync.py",
        "write(message, is_last=",
        "number == 1 or write(message, is_last=",
        ("lacks 2 messages of client",),
        "possible-loss",
        ends=True,
    ),
    "wrong order": Mistake("sync.py", "range(COUNT))]", "range(COUNT))][::-1]", ("violates order",), "broken-rule", ends=True),
    "short separator": Mistake("sync.py", '"#" * 56', '"#" * 40', ("a separator has 56 #",), "other-format", ends=True),
    "twice": Mistake(
        "sync.py", "file.write(f", "file.write((1 + (message[-1] == '1')) * f", (TWICE,), "possible-loss", ends=True
    ),
    "no separator": Mistake("sync.py", "if is_last:", "if False:", NO_SEPARATOR, "other-format", ends=True),
    "another name": Mistake("sync.py", "output.txt", "resultado.txt", OTHER_NAME, "empty-file", ends=True),
    "no lock": Mistake(
        "sync.py",
        'file.write(f"Container {ME} \\nMensagem: {message}\\n")',
        f'print(f"Container {{ME}} ", file=file, flush=True); {MEET}; file.write(f"Mensagem: {{message}}\\n")',
        ("Containers 0 and 1 wrote at the same time", "no mutual exclusion"),
        "broken-rule",
        ends=True,
        more=("if place > 0:", "if False:"),
    ),
    "shell: no lock": Mistake(
        "sync.sh",
        '    echo "Mensagem',
        '    until [ "$(grep -c Container $FILE)" -ge 2 ]; do sleep 0.05; done\n    echo "Mensagem',
        ("Containers 1 and 2 wrote at the same time", "no mutual exclusion"),
        "broken-rule",
        ends=True,
        more=("flock 9 && ", ""),
    ),
    "shell: twice": Mistake("sync.sh", WRITE, f"{WRITE} && [ $number = 1 ] && {WRITE}", (TWICE,), "possible-loss", ends=True),
    "shell: three gaps": Mistake(
        "sync.sh",
        WRITE,
        f"case $MEU_ID$number in 21|23|26) ;; *) {WRITE};; esac",
        ("The file lacks 3 messages of client 2 (1, 3, 6).",),
        "possible-loss",
        ends=True,
    ),
    "shell: no separator": Mistake("sync.sh", 'echo "$SEPARATOR"', "true", NO_SEPARATOR, "other-format", ends=True),
    "shell: another name": Mistake("sync.sh", "output.txt", "resultado.txt", OTHER_NAME, "empty-file", ends=True),
    "shell: crash": Mistake(
        "sync.sh",
        '    rm "',
        '    [ $MEU_ID$number = 22 ] && exit 7\n    rm "',
        ("sync2 has ended with exit code 7.",),
        "crash",
    ),
    "file elsewhere": Mistake(
        "sync.py", "/app/shared_data/", "/app/", ("mounted at /app/shared_data",), "empty-file", ends=True
    ),
}


@pytest.fixture
def project(make_cluster, base_image, name):
    cluster = make_cluster("plain")
    source = ROOT / "tests" / "support" / ("shell_project" if name.startswith("shell") else "plain_project")
    shutil.copytree(source, cluster.directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    (cluster.directory / "Dockerfile").write_text(f"FROM {base_image}\nWORKDIR /app\nCOPY sync.* client.* ./\n", "utf-8")
    yield cluster
    remove_images(cluster)


def run(project, *words, code=0):
    """Return all that a command says, in one line."""
    done = votesync(project.directory, *words, code=code, quotes_errors=True, **project.variables)
    return " ".join((done.stdout + done.stderr).split())


@pytest.mark.parametrize("name", [pytest.param(name, marks=() if name in QUICK else LONG) for name in MISTAKES])
def test_the_mistake_is_named(project, name):
    mistake = MISTAKES[name]
    program = project.directory / mistake.program
    source = program.read_text("utf-8")
    assert source.count(mistake.old) == 1
    program.write_text(source.replace(mistake.old, mistake.new).replace(*mistake.more), "utf-8")
    started = votesync(project.directory, "up", *UP, code=None, quotes_errors=True, **project.variables)
    if started.returncode:  # the mistake has shown before `up` had ended
        assert not mistake.ends, started.stderr
        assert re.search(rf"_2 \| {NAME_ERROR}|sync_?2 exited with exit code 7", started.stderr), started.stderr
        return
    if mistake.ends:
        run(project, "wait")
    else:
        until(lambda: mistake.said[0] in run(project, "verify", code=None), "verify names the mistake")
    done = votesync(project.directory, "verify", "--json", code=None, quotes_errors=True, **project.variables)
    result = json.loads(done.stdout.splitlines()[-1])
    assert result["reason"] in mistake.reason.split("|"), result["sentence"]
    said = run(project, "verify", code=1 if Code(result["reason"]).reply is Reply.NO else 3)
    assert [sentence for sentence in mistake.said if sentence not in said] == [], said
    assert not re.search(r"votesync send|send --session|Session|journal|Nodes? \d", said), said


@LONG
@pytest.mark.parametrize(
    ("name", "counts"), [("python", "8 messages, 4 from each of 2 clients"), ("shell", "16 messages, 8 from each of 2 clients")]
)
def test_without_a_mistake_there_is_no_warning(project, name, counts):
    run(project, "up", *UP)
    run(project, "wait")
    if name == "python":
        assert "although output.txt has grown. In a container, Python" in run(project, "tail", "--no-follow")
    assert "note:" not in run(project, "tail", "--no-follow", "--event", "round")
    assert project.rows("verify", "--messages", counts.split()[0])[-1]["notes"] == []
    assert counts in run(project, "verify")
