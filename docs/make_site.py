"""`make docs`: builds the manual as a site with a search, in build/docs/site. A broken link fails the build.

The site has the layout of the repository, and every file that its pages link to, so the links work in both places. A source
file or a directory gets a page that shows it. The navigation follows the sections of docs/README.md. docs/site has what
we change about the theme: its search, and the layout of code and tables.

The page with the options of each command is only on the site, since it repeats `--help`. The argument names a file with its
text, because the Python that builds the site cannot import votesync.
"""

import json
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

ROOT = Path(__file__).resolve().parents[1]
INDEX = Path("docs", "README.md")
COMMANDS_PAGE = "docs/reference/commands.md"
OPTIONS_PAGE = "docs/reference/command-options.md"
ASSETS = ROOT / "docs" / "site"
IMAGE_SUFFIXES = {".png", ".svg"}
SOURCE_PAGE_SETTINGS = "---\nhide: [navigation, toc]\nsearch:\n  exclude: true\n---\n"
# Code is matched first, so that nothing in it is taken for a link.
CODE_OR_LINK = re.compile(r'```.*?```|`[^`]*`|(?:(?<=\]\()|(?<=src="))(?!\w+:)(?P<path>[^)"\s#]+)', re.DOTALL)
HEADING = re.compile(r'<h[2-6] id="([^"]+)"')
LINK = re.compile(r'<a href="([^"]+)">(.*?)</a>', re.DOTALL)
FIRST_CELL = re.compile(r"<tr>\s*<td>(.*?)</td>")
SETTINGS = {
    "site_name": "votesync",
    "docs_dir": "pages",
    "use_directory_urls": False,
    "validation": {"invalid_links": True, "invalid_link_anchors": True},
    "extra_css": ["assets/layout.css"],
    "extra_javascript": ["assets/tables.js"],
    # It splits a query into the words that a page highlights. Short ones are left out: "in" would mark a part of "engine".
    "plugins": [{"search": {"separator": r"\s+(?:\w{1,3}\s+)*"}}],
    "theme": {
        "font": False,  # the default fonts come from another host
        "features": ["navigation.tabs", "navigation.footer", "content.code.copy", "search.highlight"],
        "palette": [
            {"media": "(prefers-color-scheme: light)", "scheme": "default"},
            {"media": "(prefers-color-scheme: dark)", "scheme": "slate"},
        ],
    },
    # Only what the pages also have in the repository, with the same anchors.
    "markdown_extensions": [
        "tables",
        "pymdownx.highlight",
        "pymdownx.superfences",
        {"toc": {"permalink": True, "slugify": {"kwds": {"case": "lower"}}}},
    ],
}


def find_page_suffix(target: Path) -> str:
    """Return what is added to the path of a file or a directory to get that of its page."""
    if target.is_dir():
        return "/README.md"
    return "" if target.suffix in {".md", *IMAGE_SUFFIXES} else ".md"


def render_page(target: Path, root: Path) -> str:
    """Return the Markdown that shows a page, a source file or a directory."""
    heading = f"{SOURCE_PAGE_SETTINGS}# `{target.relative_to(root).as_posix()}`\n\n"
    if (target / "README.md").is_file():
        return render_page(target / "README.md", root)
    if target.is_dir():
        names = sorted(path.name for path in target.glob("[!.]*") if path.is_file())
        return heading + "".join(f"- [`{name}`]({name})\n" for name in names)
    text = target.read_text("utf-8")
    if target.suffix == ".md":
        return text
    return f"{heading}``````{target.suffix.removeprefix('.') or 'text'}\n{text.rstrip()}\n``````\n"


def follow_links(text: str, page: Path, root: Path) -> tuple[str, list[Path]]:
    """Return the text of a page with the links of the site, and their targets. Exit if a target is missing."""
    targets = []

    def rewrite_link(match: re.Match[str]) -> str:
        if match["path"] is None:
            return match[0]
        target = (page.parent / match["path"]).resolve()
        if not target.exists() or not target.is_relative_to(root):
            sys.exit(f"{page.relative_to(root)} links to {match['path']}, which is not in the repository.")
        targets.append(target)
        return match["path"].rstrip("/") + find_page_suffix(target)

    return CODE_OR_LINK.sub(rewrite_link, text), targets


def write_pages(root: Path, directory: Path) -> None:
    """Write the README and all that its links lead to, directly or not, into a directory."""
    targets = [root / "README.md"]
    for target in targets:
        page = Path(f"{target}{find_page_suffix(target)}")
        copy = directory / page.relative_to(root)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if target.suffix in IMAGE_SUFFIXES:
            shutil.copyfile(target, copy)
            continue
        text = render_page(target, root)
        if target.is_dir() or target.suffix == ".md":
            text, linked = follow_links(text, page, root)
            targets += sorted(set(linked).difference(targets))
        copy.write_text(text, "utf-8")


def list_navigation(root: Path) -> list[dict[str, Any]]:
    """Return a tab for each section of the index. A page belongs to the first section that links to it."""
    tabs: list[dict[str, Any]] = [{"Start": ["README.md", INDEX.as_posix()]}]
    listed = set()
    for section in (root / INDEX).read_text("utf-8").split("\n## ")[1:]:
        entries = []
        for target in follow_links(section, root / INDEX, root)[1]:
            if target in listed:
                continue
            listed.add(target)
            page = target.relative_to(root).as_posix()
            entries.append(page)
            if page == COMMANDS_PAGE:
                entries.append(OPTIONS_PAGE)
        tabs.append({section.partition("\n")[0]: entries})
    return tabs


def collect_labels(pages: dict[str, str]) -> dict[str, set[str]]:
    """Return what each section of some HTML pages explains: the first cells of its tables, and the texts of the links to it."""
    labels = defaultdict(set)
    for page, html in pages.items():
        article = html.partition("<article")[2].partition("</article>")[0]
        parts = ["", *HEADING.split(article)]
        for anchor, section in zip(parts[::2], parts[1::2], strict=True):
            labels[f"{page}#{anchor}".rstrip("#")].update(FIRST_CELL.findall(section))
        for target, text in LINK.findall(article):
            labels[urljoin(page, target)].add(text)
    return labels


def replace_search(site: Path) -> None:
    """Put our search in the place of the theme's worker, whose ranking has no settings, and add labels to its index."""
    (worker,) = site.glob("assets/javascripts/workers/search.*.js")
    (site / "assets" / "search.js").replace(worker)
    index = json.loads((site / "search.json").read_text("utf-8"))
    pages = {item["location"].partition("#")[0] for item in index["items"]}
    labels = collect_labels({page: (site / page).read_text("utf-8") for page in pages})
    for item in index["items"]:
        item["labels"] = sorted(labels[item["location"]])
    (site / "search.json").write_text(json.dumps(index), "utf-8")


def main(options_page: Path) -> int:
    """Build the site, and return the exit code."""
    build = ROOT / "build" / "docs"
    if build.exists():
        shutil.rmtree(build)
    write_pages(ROOT, build / "pages")
    shutil.copyfile(options_page, build / "pages" / OPTIONS_PAGE)
    shutil.copytree(ASSETS, build / "pages" / "assets")
    (build / "mkdocs.yml").write_text(json.dumps({**SETTINGS, "nav": list_navigation(ROOT)}), "utf-8")
    code = subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=build, check=False).returncode
    if code == 0:
        replace_search(build / "site")
        print("To read the site, run: python3 -m http.server --bind 127.0.0.1 --directory build/docs/site")
    return code


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
