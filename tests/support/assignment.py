"""Copies examples/assignment, and makes the edits that its README describes."""

import re
import shutil

from tests.support.cli import ROOT

FOLDER = ROOT / "examples" / "assignment"
README = (FOLDER / "README.md").read_text("utf-8")
# By what it achieves: the name of a constant or a function, its file, and the new line.
EDITS = {goal: edit for goal, *edit in re.findall(r"(?m)^\| (.*?) \| `(\w+)` in `(\w+\.py)` \| `(.*)` \|$", README)}
NODES = {f"cluster_sync_{number}": "node" for number in range(1, 6)}
CLIENTS = {f"client_{number}": "client" for number in range(1, 6)}


def copy_assignment(target):
    shutil.copytree(FOLDER, target, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))


def read_block(language):
    """Return the README's only code block in this language."""
    (block,) = re.findall(rf"(?ms)^```{language}\n(.*?)^```", README)
    return block


def substitute(path, pattern, replace):
    """Replace the only match of a pattern with what the function `replace` makes of it."""
    text, count = re.subn(pattern, replace, path.read_text("utf-8"), flags=re.MULTILINE)
    assert count == 1, f"{path.name} has {count} matches of {pattern}"
    path.write_text(text, "utf-8")


def edit_line(directory, name, file, line):
    """Replace the line that sets a constant, or the one line of a function."""
    pattern = rf"^(){name} = .*" if name.isupper() else rf'^(def {name}\(.*\n    """.*"""\n    )return .*'
    substitute(directory / file, pattern, lambda match: match[1] + line)


def copy_quick_assignment(target):
    """Make a copy whose clients send two messages without a pause."""
    copy_assignment(target)
    edit_line(target, "MESSAGES", "client.py", "MESSAGES = 2")
    edit_line(target, "choose_pause", "client.py", "return 0")


def undeclare_clients(directory):
    substitute(directory / "compose.yml", r"^  x-votesync: \{role: client\}.*\n", lambda _: "")


def list_services(project):
    """Return the role of each service that `ps` lists."""
    return {row["service"]: row["role"] for row in project.rows("ps")}


def run_with_votesync(project, *up_words):
    """Run a quick copy with the README's commands for votesync, and check that they include the clients."""
    up, tail, wait, verify, down = (line.partition("#")[0].split()[1:] for line in read_block("sh").splitlines())
    started = project.cli(*up, *up_words)
    assert "5 nodes and 5 clients" in started.stdout
    assert "neither node nor client" not in started.stdout
    assert list_services(project) == NODES | CLIENTS
    assert "5 of 5 clients finished" in project.cli(*wait).stdout
    assert project.cli(*tail, "--no-follow").stdout.count("I write message") == 10
    blocks = [block for row in project.rows(*tail, "--no-follow", "--event", "round") for block in row["blocks"]]
    assert [block["section_us"] is not None for block in blocks] == [True] * 10
    result = project.rows(*verify)[-1]
    assert (result["verdict"], result["blocks"], result["not_checked"]) == ("PASS", 10, ["majority", "agreement"])
    assert "removed 10 services" in project.cli(*down).stdout
    return started


def add_second_file(directory):
    substitute(directory / "node.py", r"^    await asyncio\.sleep\(WORK\)\n", lambda match: match[0] + read_block("python"))


def add_two_nodes(directory):
    (peers,) = re.findall(r"add `(.*?)` to the end of `PEERS`", README)
    substitute(directory / "compose.yml", r'^(  PEERS: .*)"$', lambda match: f'{match[1]}{peers}"')
    with (directory / "compose.yml").open("a", encoding="utf-8") as file:
        file.write(read_block("yaml"))
