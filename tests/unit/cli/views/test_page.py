"""The output of each command on 60, 80 and 120 columns, and with `--plain`."""

import re
from collections import Counter

import pytest

from tests.support import snapshots
from tests.support.result_builders import sample_results
from votesync_cli.evidence.votelog.text import format_list, spell_out_symbols
from votesync_cli.result import PagePart, Quote, Table
from votesync_cli.views.page import MAX_BAR_WIDTH, page_in_words, render_page_text

RESULTS = sample_results()
SIGNS = re.compile(r"[^\x20-\x7e]|[@#*]{2,}| {2,}|\t")


@pytest.mark.parametrize("command", RESULTS)
def test_the_output_matches_its_snapshot(command):
    snapshots.assert_view_matches(command, lambda width: render_page_text(RESULTS[command].page, width))


@pytest.mark.parametrize("command", RESULTS)
def test_the_plain_output_matches_its_snapshot(command):
    quoted = {line for part in RESULTS[command].page if isinstance(part, Quote) for _, line in part.lines}
    lines = list(page_in_words(RESULTS[command].page))
    assert not [line for line in lines if SIGNS.search(line) and line.partition(": ")[2] not in quoted], (
        "a sign that reads badly"
    )
    assert all(lines), "no empty line: each is a fact"
    snapshots.assert_matches(f"{command}_plain", "\n".join(lines) + "\n")


@pytest.mark.parametrize("command", RESULTS)
@pytest.mark.parametrize("width", [60, 80, 120])
def test_no_word_is_lost(command, width):
    def letters(shown):
        return Counter(re.sub(r"[^a-z0-9]", "", shown.lower()))

    page = RESULTS[command].page
    headings = "".join(name for part in page if isinstance(part, Table) for name in part.columns)
    assert letters(render_page_text(page)) - letters(render_page_text(page, width)) <= letters(headings), (
        "only the name of an empty column goes"
    )


def test_bars_use_the_available_width():
    table = Table(("n",), (("1",), ("2",)), frozenset({"n"}), (1.0, 0.5))
    assert [render_page_text([table], width).count("█") for width in (200, 13)] == [MAX_BAR_WIDTH + MAX_BAR_WIDTH // 2, 10 + 5]


def test_bars_come_after_the_numbers():
    table = Table(("took", ""), (("1 s", "to write"),), frozenset({"took"}), (1.0,))
    assert render_page_text([table], 30).splitlines() == ["TOOK", " 1 s  ██████████████  to write"]


def test_empty_quotes_and_rows_print_nothing():
    empty: list[PagePart] = [Quote(()), Table(("a", "b"), (("-", ""),))]
    assert render_page_text(empty, 60).splitlines() == ["A  B", "-"]
    assert list(page_in_words(empty)) == [""]


def test_a_pipe_gets_unwrapped_lines():
    table = Table(("name", "n"), (("a", "1"), ("b" * 300, "1000")), frozenset({"n"}))
    assert render_page_text([table, "c " * 300]).splitlines()[2:] == ["b" * 300 + "  1000", "c " * 300]


@pytest.mark.parametrize(
    ("written", "read"),
    [
        ("after 1.25ms, 310µs or 10 s", "after 1.25 milliseconds, 310 microseconds or 10 seconds"),
        ("1 s", "1 second"),
        ("80ms±20ms", "80 milliseconds plus or minus 20 milliseconds"),
        ("1→0→3 and more…", "1 then 0 then 3 and more and more"),
        ("cut 1 -> 3", "cut 1 to 3"),
        ("cut 1 <-> 3", "cut 1 and 3"),
        ("3.5 rounds/s, 1.2 MB/s", "3.5 rounds a second, 1.2 megabytes a second"),
        ("201 kB", "201 kilobytes"),
        ("2 #3: round 12", "2 number 3: round 12"),
        ("skew 3 +2s", "skew 3 +2s"),
        ("session 3s:12, file a/sub/s", "session 3s:12, file a/sub/s"),
        ("/tmp/x/send", "/tmp/x/send"),
    ],
)
def test_symbols_become_speakable_words(written, read):
    assert spell_out_symbols(written) == read


@pytest.mark.parametrize(
    ("nodes", "phrase"),
    [
        ([], "none"),
        ([3], "3"),
        ([0, 1, 2, 3, 4], "0, 1, 2, 3 and 4"),
        (range(15), "0 to 14"),
        ([0, 1, *range(3, 9)], "0, 1 and 3 to 8"),
    ],
)
def test_a_list_of_many_nodes_is_shortened(nodes, phrase):
    assert format_list(nodes) == phrase


def test_a_table_that_is_too_wide_in_chinese_loses_no_text():
    table = Table(("student", "result"), (("王" * 20, "PASS"),))
    assert render_page_text([table], 40).split() == ["STUDENT", "王" * 20, "RESULT", "PASS"]
