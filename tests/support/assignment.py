"""Copies examples/assignment, and makes the edits that its README describes."""

import re
import shutil

from tests.support.cli import ROOT

FOLDER = ROOT / "examples" / "assignment"
README = (FOLDER / "README.md").read_text("utf-8")
# By what it achieves: the name of a constant or a function, its file, and the new line.
EDITS = {goal: edit for goal, *edit in re.findall(r"(?m)^\| (.*?) \| `(\w+)` in `(\w+\.py)` \| `(.*)` \|$", README)}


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


def add_second_file(directory):
    substitute(directory / "node.py", r"^    await asyncio\.sleep\(WORK\)\n", lambda match: match[0] + read_block("python"))


def add_two_nodes(directory):
    (peers,) = re.findall(r"add `(.*?)` to the end of `PEERS`", README)
    substitute(directory / "compose.yml", r'^(  PEERS: .*)"$', lambda match: f'{match[1]}{peers}"')
    with (directory / "compose.yml").open("a", encoding="utf-8") as file:
        file.write(read_block("yaml"))
