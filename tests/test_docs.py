"""The manual is connected: links lead somewhere, the index has every page, and the listed Python names exist."""

import importlib
import json
import re
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
PAGES = sorted([*ROOT.glob("*.md"), *DOCS.rglob("*.md"), ROOT / "benchmarks" / "README.md"])
SOURCE_FOLDERS = ("votesync", "votesync_cli", "node_runtime", "templates", "examples", "benchmarks", "tests")
SOURCE_SUFFIXES = {".py", ".js", ".j2", ".html", ".yml", ".sh"}


def read_prose(page):
    """Return a page without its code blocks."""
    return re.sub(r"(?s)```.*?```", "", page.read_text("utf-8"))


@cache
def find_anchors(page):
    """Return the anchors of a page's headings, as GitHub makes them."""
    headings = re.findall(r"(?m)^#+ (.*)", read_prose(page))
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def find_links(page):
    """Yield the file and the anchor of each link within the repository."""
    for link in re.findall(r'(?:\]\(|src=")([^)"\s]+)', read_prose(page)):
        if not re.match(r"\w+:", link):
            path, _, anchor = link.partition("#")
            yield (page.parent / (path or page.name)).resolve(), anchor


def exists(target, anchor):
    if not target.exists():
        return False
    return not anchor or anchor in find_anchors(target)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_every_link_of_a_page_has_its_target(page):
    assert [f"{target}#{anchor}" for target, anchor in find_links(page) if not exists(target, anchor)] == []


def test_the_pages_that_help_texts_errors_and_comments_name_exist():
    named = set()
    for folder in SOURCE_FOLDERS:
        for path in (ROOT / folder).rglob("*"):
            if path.suffix in SOURCE_SUFFIXES and "released" not in path.relative_to(ROOT).parts:
                named.update(re.findall(r"\b(docs/[\w/-]+(?:\.md)?)(?:#([\w-]+))?", path.read_text("utf-8")))
    assert len(named) > 20
    missing = []
    for name, anchor in named:
        is_decision = any(ROOT.glob(f"{name}-*.md"))  # cited by its number alone
        if not is_decision and not exists(ROOT / name, anchor):
            missing.append(name)
    assert missing == []


def test_the_index_lists_every_page():
    listed = {target for target, _ in find_links(DOCS / "README.md")}
    assert [page.name for page in DOCS.rglob("*.md") if page.name != "README.md" and not {page, page.parent} & listed] == []


def test_the_python_page_lists_what_was_released_and_only_what_exists():
    listed = set()
    tables = read_prose(DOCS / "reference" / "python-api.md").partition("<!--")[0]
    for module, names in re.findall(r"(?m)^\| `([\w.]+)` \| (.*) \|$", tables):
        for name in re.findall(r"`(\w+)`", names):
            assert hasattr(importlib.import_module(module), name), f"{module}.{name}"
            listed.add(name)
    released = json.loads((ROOT / "tests/released/229abfe/python-names.json").read_text("utf-8"))
    names = {key.partition(":")[2].partition(".")[0] for key in released if ":" in key}
    assert {name for name in names - listed if not name.startswith("pytest_")} == set()
    assert set(importlib.import_module("votesync").__all__) <= listed
