"""docs/guides/tour.md is correct: its commands print what it shows, and its links and lessons exist."""

import os
import re

import pytest

from tests.e2e.local.tour import TOUR, blocks, form, replay, retold

if os.environ.get("UPDATE_TOUR"):
    TOUR.write_text(retold(TOUR.read_text("utf-8")), "utf-8")
PAGE = TOUR.read_text("utf-8")
SHOWN = "N ROLE NUMBERS"


def test_every_lesson_has_its_parts():
    lessons = re.split(r"(?m)^## (?=\d+\. )", PAGE)[1:]
    assert [int(lesson.split(".")[0]) for lesson in lessons] == list(range(1, 11))
    for lesson in lessons:
        title = lesson.splitlines()[0]
        assert re.search(r"(?m)^\*You will see .*\*$", lesson), f"{title}: what will be seen"
        assert any(block.shown for block in blocks(lesson)), f"{title}: commands and what they print"
        assert "**Try:**" in lesson, f"{title}: one thing to try"
    assert PAGE.count("```sh") == len(blocks(PAGE))
    assert PAGE.count("```text") == sum(block.shown is not None for block in blocks(PAGE)), "each output is below its commands"


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("   0  leader      12       0        8     1726    0      0", SHOWN),
        ("22:13:20.006  2 nodes after 1.25ms", "CLOCK N nodes after TIME"),
        ("│ 7    │ 4 of 5: majority │ node 0 │ 03:14:13.566123 │ 3 │", "│ N │ N of N: majority │ node N │ CLOCK │ N │"),
        ("node 0 leads term 1 with the votes of 0, 1 and 4 after 7.95 milliseconds", None),
    ],
)
def test_the_form_of_a_line_hides_what_differs(one, other):
    (line,) = form(one)
    assert other is None or line.strip() == other
    assert not re.search(r"\d", line)


def test_the_form_of_a_line_keeps_what_must_not_differ():
    assert form("order  PASS  3 blocks") != form("order  FAIL  3 blocks")
    assert form("node 1 leads") != form("node 1 follows")
    assert form("a\nb\n") != form("b\na\n")
    assert form("a 1\na 2\n") == form("a 3\n"), "lines alike in a row count once"


def test_the_tour_tells_the_scenarios_of_the_demo_in_their_words():
    assert retold(PAGE) == PAGE, "UPDATE_TOUR=1 writes them into the page"


def test_the_tour_prints_what_the_page_shows(tmp_path):
    replay(TOUR, tmp_path)
