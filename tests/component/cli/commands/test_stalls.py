"""What `tail`, `wait` and `verify` say if the user's nodes write nothing, and that their advice fits the state."""

import time
from dataclasses import replace

import pytest

from tests.support.printing_nodes import NODE, open_nodes
from tests.support.verify_builders import file_of

COMPOSE = "services:\n" + NODE.format(0) + NODE.format(1) + "  client0: {image: a, x-votesync: {role: client}}\n"


@pytest.fixture
def lab(tmp_path, monkeypatch):
    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    (tmp_path / "shared_data").mkdir()
    engine = open_nodes(tmp_path, monkeypatch)
    engine.create(engine.project, engine.project.clients[0])
    for name in engine.services:
        change(engine, name, started_at=time.time() - 1000)
    return engine


def change(lab, name, **fields):
    lab.services[name] = replace(lab.services[name], **fields)


@pytest.mark.parametrize(("sections", "note"), [(0, "The file shows that writes overlapped"), (2, "flushes the file, between")])
def test_no_note_contradicts_a_file_that_shows_two_writers(lab, sections, note):
    first, message, second, *rest = file_of([[(0, "0", 100, "1"), (1, "1", 101, "1")]]).splitlines(keepends=True)
    lab.project.output.write_bytes(b"".join([first, second, message, *rest]))
    start = time.time() - 100
    lab.printed = {f"node{n}": [f"ENTER {start + n:.6f}", f"LEAVE {start + n + 0.5:.6f}"] for n in range(sections)}
    said = lab.run("verify", code=1)
    assert "Containers 0 and 1 wrote at the same time" in said
    assert note in said
    assert "Mutual exclusion was not checked" not in said
    assert "No two nodes" not in said
