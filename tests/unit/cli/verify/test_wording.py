"""What `verify` says when nothing fails: only what was checked, and every repair."""

import re
from dataclasses import replace

import pytest

from tests.support.verify_builders import file_of, good_rounds, report, write_histories
from tests.support.vote_builders import NODES, load_logs, logs_of
from votesync_cli.verify.promises import RULES
from votesync_cli.views.page import render_page_text

ROUNDS = good_rounds(10, sessions=NODES)
GOOD = file_of(ROUNDS)


def below_table(result):
    """Return the lines between the table and the result."""
    return render_page_text(result.details).partition("\n\n")[2].splitlines()


def test_a_pass_has_the_table_and_one_sentence(tmp_path):
    result = report(tmp_path, GOOD, write_histories(tmp_path, ROUNDS), votes=load_logs(logs_of(ROUNDS)))
    result = replace(result, last_round=12)
    assert below_table(result) == []
    assert below_table(result.add_remarks("A note.")) == ["A note."]


@pytest.mark.parametrize(("last_round", "end"), [(10, "in 10 rounds)."), (12, "in 10 rounds, not counting empty rounds).")])
def test_the_text_says_which_rounds_it_counts(tmp_path, last_round, end):
    assert replace(report(tmp_path, GOOD), last_round=last_round).sentence.endswith(end)


def test_a_sentence_says_how_far_it_was_checked(tmp_path):
    result = report(tmp_path, GOOD, write_histories(tmp_path, ROUNDS)[:3], votes=load_logs(logs_of(ROUNDS[:4])))
    lines = below_table(result)
    assert (
        "real-time checked for only 30 of 50 messages; one-writer, majority checked for only 4 of 10 rounds" in result.sentence
    )
    assert lines[0].startswith("A full check of no-loss, no-duplicate, no-invention, real-time needs the complete histories of")
    assert "(" not in lines[0], "nothing shows why they are missing"


def test_numbers_that_jump_are_pointed_out(tmp_path):
    assert "Session 0 goes from 1 to 3 at line 12." in below_table(report(tmp_path, file_of([ROUNDS[0], *ROUNDS[2:]])))


@pytest.mark.parametrize("histories", [0, 3, 5])
def test_each_rule_has_one_line_at_80_columns(tmp_path, histories):
    result = report(tmp_path, GOOD, write_histories(tmp_path, ROUNDS)[:histories])
    table = render_page_text(result.page, 80).partition("\n\n")[0]
    assert [line.split()[0] for line in table.splitlines()[1:]] == [verdict.rule for verdict in result.verdicts]
    assert max(len(text) for rule in RULES.values() for text in (rule.checks, rule.failure)) <= 52


def with_events(tmp_path, *events):
    logs = logs_of(ROUNDS)
    logs[1] += [{"node": 1, "term": 1, "mono": 10**12 + index, **event} for index, event in enumerate(events)]
    return report(tmp_path, GOOD, votes=load_logs(logs))


def repaired(ts, start, end, part="file"):
    return {"event": "repaired", "ts": ts, "part": part, "start": start, "end": end}


def test_a_repair_that_is_logged_in_parts_is_shown_once(tmp_path):
    kept = {"event": "kept", "ts": 2e9, "file": "output-kept-0-ab.txt", "start": 0, "end": 900}
    result = with_events(tmp_path, kept, repaired(2e9, 40, 900), repaired(2e9 + 0.1, 900, 1500), repaired(2e9, 1, 2, "journal"))
    sentence, where = below_table(result)[-2:]
    assert re.fullmatch(r"Node 1 found the file damaged at 2033-05-1\d [\d:]{8}, and repaired lines 2 to \d+\.", sentence)
    assert where == "  What it replaced is in output-kept-0-ab.txt."
    assert result.exit_code == 0


def test_every_repair_is_counted_and_in_the_json(tmp_path):
    result = with_events(tmp_path, *(repaired(2e9 + second / 10, 0, 900) for second in range(5)), repaired(1e300, 0, 1))
    assert "Not shown: 2 earlier repairs (see --json)." in below_table(result)
    assert list(result.to_json())[-1]["repairs"][0] == {"ts": 2e9, "node": 1, "start": 0, "end": 900, "kept": ""}
    assert len(result.repairs) == 5


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (GOOD, "PASS: 50 messages;"),
        (GOOD + b"x\n", "Line 111: not a message and not a separator"),
        (GOOD + b"Container 1 \n", "a line or a message (line 111)"),
        (GOOD.replace(b" time:", b" at", 1), "checked for only 49 of 50 messages"),
        (GOOD.replace(b" time:", b" at"), "needs a message with a valid time"),
    ],
    ids=["whole", "foreign line", "torn", "one without a time", "all without a time"],
)
def test_the_text_speaks_of_messages_and_lines(tmp_path, data, words):
    result = replace(report(tmp_path, data), file="output.txt")
    shown = render_page_text(result.page)
    assert words in shown
    assert not re.search("block|byte", shown)


@pytest.mark.parametrize(
    ("start", "end", "part"), [(0, 13, "line 1"), (13, len(GOOD), "lines 2 to 110"), (0, 9000, "bytes 0 to 9,000")]
)
def test_the_text_names_the_lines_of_a_repair_if_the_file_has_them(tmp_path, start, end, part):
    result = with_events(tmp_path, repaired(2e9, start, end))
    assert below_table(result)[-1].endswith(f"and repaired {part}.")


def test_the_text_counts_the_lines_that_the_evidence_covers(tmp_path):
    assert replace(report(tmp_path, GOOD), unchecked_bytes=9).sentence.startswith("The first 110 lines of")


@pytest.mark.parametrize(
    ("elected_at", "first", "count"),
    [
        pytest.param(2e9, 40, 1, id="the file was cut while all nodes were dead"),
        pytest.param(2e9, 10**6, 0, id="the last leader had not written these bytes"),
        pytest.param(-1.0, 40, 0, id="a frozen leader wrote them too, but later"),
    ],
)
def test_added_bytes_are_a_repair_only_if_they_had_been_written_before(tmp_path, elected_at, first, count):
    written = {"event": "written", "ts": 1e9, "round": 10, "position": len(GOOD)}
    elected = {"event": "leader", "ts": elected_at, "term": 2}
    added = {"event": "repair", "ts": 2e9, "term": 2, "start": 0, "end": first + 100, "changed": 100, "first": first}
    assert len(with_events(tmp_path, written, elected, added).repairs) == count
