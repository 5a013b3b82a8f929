"""docs/internals/invariants.md is correct: it lists tests for every invariant, and the code cites only existing invariants."""

import ast
import os
import re
from collections import Counter
from pathlib import Path

from tests.support.cli import ROOT
from tests.support.sources import CODE

PAGE = ROOT / "docs/internals/invariants.md"
ROW = re.compile(r"^\| (\d+) \| (.*) \|(.*)\|$", re.MULTILINE)
TEST = re.compile(r"def test_invariants?_((?:\d+_(?:and_)?)+)")
CITED = re.compile(r"\binvariants? (\d+(?:(?:, | and | to )\d+)*)")
MAX_FILES = 3


def sources() -> list[Path]:
    """Everything that may cite an invariant."""
    folders = (ROOT / folder for folder in ("node_runtime", "votesync", "votesync_cli", "tests", "docs"))
    return [path for folder in folders for path in folder.rglob("*") if path.suffix in {".py", ".md"} and path != PAGE]


def files_by_invariant() -> dict[int, Counter[str]]:
    """How many tests each file has for each invariant, by their names (`test_invariant_24_…`)."""
    found: dict[int, Counter[str]] = {}
    for path in sorted((ROOT / "tests").rglob("test_*.py")):
        for match in TEST.finditer(path.read_text("utf-8")):
            for number in re.findall(r"\d+", match[1]):
                found.setdefault(int(number), Counter())[path.relative_to(ROOT).as_posix()] += 1
    return found


def links(files: Counter[str]) -> str:
    """The files with the most tests of an invariant, as links."""
    names = (file for file, _ in files.most_common(MAX_FILES))
    return ", ".join(f"[{Path(name).stem.removeprefix('test_')}](../../{name})" for name in names)


def test_the_page_lists_tests_for_every_invariant():
    tests, page = files_by_invariant(), PAGE.read_text("utf-8")
    if os.environ.get("UPDATE_SNAPSHOTS"):
        page = ROW.sub(lambda row: f"| {row[1]} | {row[2]} | {links(tests.get(int(row[1]), Counter()))} |", page)
        PAGE.write_text(page, "utf-8")
    for number, _, column in ROW.findall(page):
        named = re.findall(r"\(\.\./\.\./(.*?)\)", column)
        assert named, f"invariant {number} has no test"
        assert set(named) <= set(tests.get(int(number), ())), f"invariant {number}: run this test with UPDATE_SNAPSHOTS=1"


def test_every_cited_invariant_exists():
    known = {int(row[1]) for row in ROW.finditer(PAGE.read_text("utf-8"))}
    for path in sources():
        for match in CITED.finditer(path.read_text("utf-8")):
            assert {int(number) for number in re.findall(r"\d+", match[1])} <= known, f"{path.name}: {match[0]}"


def test_invariant_56_no_handler_of_the_node_hides_a_bug():
    """A handler that catches everything re-raises it, except in `daemon.main`, and where the client library passes it on."""
    passes_errors_on = [ROOT / "node_runtime" / f"{name}.py" for name in ("daemon", "client/background", "client/async_driver")]
    passes_errors_on += [ROOT / "votesync" / f"{name}.py" for name in ("log_handler", "blocking", "posts")]
    for source in (source for source in CODE if source.name.startswith(("node_runtime/", "votesync/"))):
        for handler in (node for node in source.nodes if isinstance(node, ast.ExceptHandler)):
            caught = {name.id for name in ast.walk(handler) if isinstance(name, ast.Name)}
            if handler.type is None or caught & {"Exception", "BaseException", "AssertionError"}:
                raises = any(isinstance(node, ast.Raise) and node.exc is None for node in ast.walk(handler))
                assert raises or source.path in passes_errors_on, f"{source.name}, line {handler.lineno}"
