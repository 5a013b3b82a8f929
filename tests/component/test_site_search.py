"""The search of the manual's site puts the page that explains a query first."""

import json
import shutil
import subprocess

import pytest

from docs.make_site import ASSETS, collect_labels

# Stands in for the theme: it sends the index and then a query to the worker.
THEME = """
globalThis.self = { postMessage: ({ data }) => data && console.log(JSON.stringify(data.items)) };
require(process.argv[1]);
const { items, input } = JSON.parse(require("fs").readFileSync(0));
self.onmessage({ data: { type: 0, data: { items } } });
self.onmessage({ data: { type: 2, data: { input } } });
"""
SECTIONS = [
    {"location": "CHANGELOG.html", "title": "Changes", "text": "The outcome is not-finished.", "labels": []},
    {"location": "outcomes.html", "title": "Results", "text": "The outcome is not-finished.", "labels": []},
    {"location": "clients.html", "title": "Clients", "text": "They have not finished after ten seconds.", "labels": []},
    {"location": "tour.html", "title": "Tour", "text": "Add --seconds here.", "labels": []},
    {"location": "options.html", "title": "Options", "text": "--seconds limits the wait.", "labels": ["--seconds"]},
    {"location": "errors.html", "title": "Errors", "text": "<p>A <code>port</code> is in use.</p>", "labels": []},
    {"location": "repairs.html", "title": "Repairs", "text": "A checkpoint is damaged.", "labels": []},
]


def search(query):
    if not shutil.which("node"):
        pytest.skip("the search needs Node.js")
    request = json.dumps({"items": SECTIONS, "input": query})
    return json.loads(subprocess.check_output(["node", "-e", THEME, ASSETS / "search.js"], input=request, encoding="utf-8"))


@pytest.mark.parametrize(
    ("query", "page"),
    [
        pytest.param("not-finished", "outcomes.html", id="an outcome that the changelog names too"),
        pytest.param("--seconds", "options.html", id="an option that another page only uses"),
        pytest.param("Port 5000 is already in use.", "errors.html", id="an error with words that the manual lacks"),
        pytest.param("checkp", "repairs.html", id="a word that is still being typed"),
        pytest.param("chekpoints", "repairs.html", id="a typo in a plural"),
        pytest.param("corrupted", "repairs.html", id="another word than the manual's"),
    ],
)
def test_the_first_result_is_the_page_that_explains_the_query(query, page):
    assert SECTIONS[search(query)[0]["id"]]["location"] == page


@pytest.mark.parametrize("query", ["", "kubernetes", "code"], ids=["an empty field", "an unknown word", "the name of a tag"])
def test_a_query_without_a_word_of_the_manual_finds_nothing(query):
    assert search(query) == []


def test_a_section_is_labelled_with_its_first_cells_and_the_links_to_it():
    pages = {
        "reference/options.html": '<article><h2 id="up">up</h2><tr><td>--fresh</td><td>off</td></tr></article>',
        "guides/a.html": '<a href="tour.html">Next</a><article><a href="../reference/options.html#up">start over</a></article>',
    }
    labels = collect_labels(pages)
    assert labels["reference/options.html#up"] == {"--fresh", "start over"}
    assert labels["guides/tour.html"] == set()
