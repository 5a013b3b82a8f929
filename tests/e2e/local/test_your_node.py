"""docs/guides/your-node.md is correct: its node, changed step by step, gets the grades that the page shows."""

import ast
import json
import os
import re
import socket
import subprocess
import sys

import pytest

from tests.e2e.local.tour import ROOT, replay
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, until

PAGE = ROOT / "docs/guides/your-node.md"
PYTHON = re.compile(r"```python\n(.*?)```", re.DOTALL)


def changed(program, new):
    """The program with these functions in place of its own, before its first class."""
    names = {node.name for node in ast.parse(new).body if isinstance(node, ast.FunctionDef)}
    kept = [node for node in ast.parse(program).body if not (isinstance(node, ast.FunctionDef) and node.name in names)]
    first = next(place for place, node in enumerate(kept) if isinstance(node, ast.ClassDef))
    return "\n".join([*map(ast.unparse, kept[:first]), new, *map(ast.unparse, kept[first:])])


def _accepts(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def test_the_first_node_refuses_what_it_does_not_know(tmp_path):
    (tmp_path / "my_node.py").write_text(PYTHON.findall(PAGE.read_text("utf-8"))[0], "utf-8")
    port = free_port()
    environment = {**os.environ, "ID": "0", "BIND": "127.0.0.1", "PORT": str(port), "SHARED_DIR": str(tmp_path)}
    asked = [
        {"op": "status"},
        {"op": "hello", "session": "a"},
        {"op": "append", "session": "a", "seq": 1, "time": 7, "message": "x"},
        {"op": "hello", "session": "a"},
    ]
    with subprocess.Popen([sys.executable, "my_node.py"], cwd=tmp_path, env=environment) as node:
        try:
            until(lambda: _accepts(port), "the node accepts clients")
            with socket.create_connection(("127.0.0.1", port), LIMIT) as client, client.makefile("rw") as lines:
                lines.write("".join(json.dumps(line) + "\n" for line in asked))
                lines.flush()
                answers = [json.loads(lines.readline()) for _ in asked]
        finally:
            node.kill()
    assert [(answer["ok"], answer.get("last_seq")) for answer in answers] == [(False, None), (True, 0), (True, None), (True, 1)]
    assert "client a time: 7 - message: x" in (tmp_path / "output.txt").read_text("utf-8")


@pytest.mark.long
def test_each_step_gets_the_grade_that_the_page_shows(tmp_path):
    node = tmp_path / "tour" / "my_node.py"

    def edit(text):
        for code in PYTHON.findall(text):
            node.write_text(changed(node.read_text("utf-8"), code) if node.exists() else code, "utf-8")

    replay(PAGE, tmp_path, edit)
