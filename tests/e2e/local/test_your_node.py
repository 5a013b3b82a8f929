"""docs/guides/your-node.md is correct: its node, changed step by step, gets the grades that the page shows."""

import ast
import contextlib
import json
import os
import re
import socket
import subprocess
import sys

import pytest

from node_runtime.protocol.blocks import SEPARATOR, native_block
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


def test_the_last_node_completes_a_block_that_is_cut_at_any_byte(tmp_path, monkeypatch):
    definitions = [node for code in PYTHON.findall(PAGE.read_text("utf-8")) for node in ast.parse(code).body]
    functions = ast.Module([node for node in definitions if isinstance(node, ast.FunctionDef)], [])
    output = tmp_path / "output.txt"
    node = {"os": os, "re": re, "OUTPUT": output}
    exec(compile(functions, PAGE, "exec"), node)
    messages = [("a", 1, "#" * 56), ("a", 2, "Olá"), ("b", 3, "x")]
    first, cut, other = (native_block(1, *message) + SEPARATOR for message in messages)
    for size in range(len(cut)):
        output.write_bytes(first + cut[:size])
        assert node["last_seq"]("a") == 1
        for sender, message in (
            ("0", messages[2]),
            ("0", messages[1]),
            ("1", messages[1]),
            ("1", messages[2]),
            ("1", messages[0]),
        ):
            monkeypatch.setenv("ID", sender)
            with contextlib.suppress(OSError):  # its client gets no answer
                node["write"](*message)
        written = output.read_bytes()
        assert written.startswith(first + cut[:size])
        assert written.replace(b"Container 0", b"Container 1") in (first + cut + other, first + other + cut)
        assert (node["last_seq"]("a"), node["last_seq"]("b")) == (2, 1)
        output.write_bytes(first + cut[: min(size, cut.index(b"\n#"))] + cut)  # as a node does that repairs nothing
        assert node["last_seq"]("a") == 2


@pytest.mark.long
def test_each_step_gets_the_grade_that_the_page_shows(tmp_path):
    node = tmp_path / "tour" / "my_node.py"

    def edit(text):
        for code in PYTHON.findall(text):
            node.write_text(changed(node.read_text("utf-8"), code) if node.exists() else code, "utf-8")

    replay(PAGE, tmp_path, edit)
