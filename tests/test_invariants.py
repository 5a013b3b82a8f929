"""docs/internals/invariants.md is correct: every invariant has a test, and the code cites only existing invariants."""

import ast
import re
from pathlib import Path

from tests.support.cli import ROOT
from tests.support.sources import CODE

PAGE = ROOT / "docs/internals/invariants.md"
ROW = re.compile(r"^\| (\d+) \| ", re.MULTILINE)
TEST = re.compile(r"def test_invariants?_((?:\d+_(?:and_)?)+)")
CITED = re.compile(r"\binvariants? (\d+(?:(?:, | and | to )\d+)*)")


def sources() -> list[Path]:
    """Everything that may cite an invariant."""
    folders = (ROOT / folder for folder in ("node_runtime", "votesync", "votesync_cli", "tests", "docs"))
    return [path for folder in folders for path in folder.rglob("*") if path.suffix in {".py", ".md"} and path != PAGE]


def test_every_invariant_has_a_test_that_is_named_after_it():
    names = (name for path in (ROOT / "tests").rglob("test_*.py") for name in TEST.findall(path.read_text("utf-8")))
    tested = {int(number) for name in names for number in re.findall(r"\d+", name)}
    listed = {int(number) for number in ROW.findall(PAGE.read_text("utf-8"))}
    assert len(listed) > 100
    assert listed - tested == set()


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
