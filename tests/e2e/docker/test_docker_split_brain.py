"""On Docker, a partition of `grade` also separates nodes that call each other past the links, and a node can be tried alone."""

import json

import pytest

from tests.support.cli import ROOT, votesync
from tests.support.marks import build_close_calls
from votesync_cli.grading.grade.absent_nodes import find_lone_writer
from votesync_cli.grading.grade.setup import GradeSetup

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("mistakes", "seed", "one_writer"),
    [
        ("splits bypasses-links", "1", "broken"),
        ("splits bypasses-links", "2", "broken"),
        ("bypasses-links", "1", "kept"),
        ("only-flock", "1", "not exercised"),
    ],
)
def test_the_network_is_cut_if_both_sides_keep_writing(base_image, tmp_path, monkeypatch, mistakes, seed, one_writer):
    monkeypatch.setenv("VOTESYNC_BASE_IMAGE", base_image)
    (tmp_path / "node.py").write_bytes((ROOT / "tests/e2e/local/graded_nodes/faulty_node.py").read_bytes())
    words = ["grade", f"python node.py {mistakes}", "--scenario", "majority-cut", "--seed", seed]
    *rows, total = map(json.loads, votesync(tmp_path, "--engine", "docker", "--json", *words, code=None).stdout.splitlines())
    grades = {row["promise"]: row["grade"] for row in rows if "means" in row}
    assert (grades["one-writer"], grades["recovery"]) == (one_writer, "kept"), total
    assert any("although their network was cut" in note for note in total["notes"]) == (mistakes == "only-flock")


def test_a_lone_container_counts_only_if_it_writes_and_acknowledges(base_image, tmp_path, monkeypatch):
    monkeypatch.setenv("VOTESYNC_BASE_IMAGE", base_image)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "node.py").write_text(build_close_calls(), "utf-8")
    notes = []
    assert (find_lone_writer(GradeSetup("python node.py", "docker", nodes=5), notes), notes) == (4, [])
