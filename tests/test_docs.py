"""The manual is connected: links lead somewhere, the index has every page, and the listed Python names exist."""

import importlib
import re
from functools import cache
from pathlib import Path

import pytest

from docs.make_site import OPTIONS_PAGE, list_navigation, write_pages

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
PAGES = sorted([*ROOT.glob("*.md"), *DOCS.rglob("*.md"), ROOT / "benchmarks" / "README.md"])
SOURCE_FOLDERS = ("votesync", "votesync_cli", "node_runtime", "templates", "examples", "benchmarks", "tests")
SOURCE_SUFFIXES = {".py", ".js", ".j2", ".html", ".yml", ".sh"}


def read_prose(page):
    """Return a page without its code blocks."""
    return re.sub(r"(?s)```.*?```", "", page.read_text("utf-8"))


def count_words(page):
    """Count the words of a page as `wc -w` does."""
    return len(page.read_text("utf-8").split())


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
    assert [f"{name}#{anchor}" for name, anchor in named if not exists(ROOT / name, anchor)] == []


def test_the_readme_the_changelog_and_the_manual_stay_within_their_budgets():
    manual = list(DOCS.rglob("*.md"))
    assert count_words(ROOT / "README.md") <= 800
    assert count_words(ROOT / "CHANGELOG.md") <= 3_000
    assert sum(map(count_words, manual)) <= 62_000
    assert len(manual) <= 50


def test_the_index_lists_every_page():
    listed = {target for target, _ in find_links(DOCS / "README.md")}
    assert [page.name for page in DOCS.rglob("*.md") if page.name != "README.md" and page not in listed] == []


def test_the_site_has_every_page_in_its_navigation_and_every_target_of_a_link(tmp_path):
    write_pages(ROOT, tmp_path)
    navigation = str(list_navigation(ROOT))
    assert [page for page in DOCS.rglob("*.md") if page.relative_to(ROOT).as_posix() not in navigation] == []
    assert OPTIONS_PAGE in navigation
    targets = {target for page in PAGES for target, _ in find_links(tmp_path / page.relative_to(ROOT))}
    assert [target for target in targets if not target.is_file()] == []
    assert (ROOT / "examples/client.py").read_text("utf-8") in (tmp_path / "examples/client.py.md").read_text("utf-8")


def test_a_broken_link_fails_the_site(tmp_path):
    (tmp_path / "README.md").write_text("`[code](first.md)` and [a link](second.md)", "utf-8")
    with pytest.raises(SystemExit, match=r"README\.md links to second\.md"):
        write_pages(tmp_path, tmp_path / "pages")


def test_the_python_page_lists_the_library_and_only_what_exists():
    listed = set()
    tables = read_prose(DOCS / "reference" / "python-api.md").partition("<!--")[0]
    for module, names in re.findall(r"(?m)^\| `([\w.]+)` \| (.*) \|$", tables):
        for name in re.findall(r"`(\w+)`", names):
            assert hasattr(importlib.import_module(module), name), f"{module}.{name}"
            listed.add(name)
    assert set(importlib.import_module("votesync").__all__) <= listed
