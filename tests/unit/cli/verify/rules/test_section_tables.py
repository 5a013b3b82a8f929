"""What the critical sections that the user's nodes have printed show about a file of a few messages."""

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.short_files import (
    BLOCK,
    CUSTOM,
    FREE_FORM,
    MIXED_LINES,
    ROUND,
    describe_rule,
    record_attempts,
    write_messages,
)
from tests.support.verify_builders import (
    report,
    verdicts,
    write_output,
    write_short_history,
)
from tests.support.vote_builders import load_logs, logs_of
from votesync_cli.cluster.project.node_kinds import EDITED, WITHOUT_PEERS
from votesync_cli.sections.reader import CriticalSection, Marker, PrintedSections
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check


def test_mixed_lines_show_an_overlap_that_the_printed_sections_do_not(tmp_path):
    checked = report(tmp_path, ROUND + MIXED_LINES, sections=PrintedSections([CriticalSection(1, 2, 0)]), **CUSTOM)
    assert "Containers 0 and 1 wrote at the same time" in checked.failed[0].counterexample.what
    assert checked.notes[0].startswith("The writes overlapped")


@pytest.mark.parametrize(
    ("times", "kind", "result"),
    [
        pytest.param([(1, 2), (3, 4)], EDITED, "PASS: 2 critical sections", id="one node after the other"),
        pytest.param([(1, 2)], EDITED, "NOT CHECKED: checked for only 1 of 2", id="a node prints no section"),
        pytest.param([(1, 3), (2, 4)], EDITED, "FAIL", id="two nodes at once"),
        pytest.param([(1, 3), (2, 4)], WITHOUT_PEERS, "NOT CHECKED", id="two services at once that may not be nodes"),
        pytest.param([(1, 3), (2, 4), (5, 6), (7, 8)], EDITED, "NOT CHECKED", id="the overlap may precede both messages"),
        pytest.param([(1, 3), (2, 4), (5, 6)], EDITED, "FAIL", id="too few later sections for both messages"),
    ],
)
def test_one_writer_fails_if_the_nodes_sections_for_two_messages_overlap(tmp_path, times, kind, result):
    """Nodes keep their logs when the file is deleted, so an overlap may be from an earlier file.

    Each of the two rounds took a section, so an overlap counts only if it involves one of the last two.
    """
    sections = PrintedSections([CriticalSection(enter, leave, node) for node, (enter, leave) in enumerate(times)])
    checked = report(tmp_path, write_messages("a1 a2"), node_kind=kind, sections=sections)
    assert describe_rule(checked, "one-writer").startswith(result)


@pytest.mark.parametrize(
    ("attempts", "overlap", "status"),
    [
        pytest.param([(1, 1)], 10, "FAIL", id="an overlap as the message is sent"),
        pytest.param([(1, 1)], 9, "NOT CHECKED", id="an overlap before the message is sent"),
        pytest.param([(1, 1), (2, 1)], 15, "NOT CHECKED", id="the same text is sent again after the overlap"),
    ],
)
def test_an_overlap_counts_if_it_surely_follows_the_first_message(tmp_path, attempts, overlap, status):
    """Nodes keep their logs when the file is deleted, so an earlier overlap may be from another file.

    The client sends at 10, 20 and so on, and the file has the message with the text 1. `overlap` is on the same clock.
    """
    moment = 2 * 10**15 + overlap
    sections = PrintedSections(
        [CriticalSection(moment + shift, moment + shift + 2, node) for node, shift in enumerate([-1, 0, 9])]
    )
    rules = verdicts(tmp_path, ROUND, record_attempts(tmp_path, *attempts, ts=2e9), sections=sections, **CUSTOM)
    assert rules["one-writer"].status == status


@pytest.mark.parametrize(
    ("data", "sent", "size"),
    [
        pytest.param(ROUND, "1", None, id="the client sent only one message"),
        pytest.param(ROUND + BLOCK, "", len(ROUND), id="the file has grown meanwhile"),
        pytest.param(ROUND + b"junk\n", "", None, id="a malformed line may be the message"),
    ],
)
def test_further_sections_suggest_no_loss_if_something_else_explains_them(tmp_path, data, sent, size):
    """The nodes have printed two sections, and the checked part of the file has one message."""
    sections = PrintedSections([CriticalSection(1, 2, 0), CriticalSection(3, 4, 1)])
    histories = read_histories([write_short_history(tmp_path, sent)]) if sent else None
    checked = check(write_output(tmp_path, data), Evidence(histories, sections=sections, **CUSTOM), size)
    assert checked.findings == ()


SECTION = CriticalSection(1, 2, 0)
AMBIGUOUS = [Marker(3, "ENTER", 1, 1, "RE", "REENTER 3")]


@pytest.mark.parametrize(
    ("data", "printed", "text"),
    [
        pytest.param(ROUND + BLOCK, PrintedSections([SECTION]), "covers only 1 of 2", id="a message has no section"),
        pytest.param(
            ROUND + BLOCK,
            PrintedSections([SECTION], ignored=AMBIGUOUS),
            "REENTER",
            id="an ignored line may be the missing section",
        ),
        pytest.param(ROUND, PrintedSections(obstacle="it is garbled"), "not checked: it is garbled.", id="unusable output"),
    ],
)
def test_a_note_says_how_far_mutual_exclusion_was_checked(tmp_path, data, printed, text):
    (note,) = report(tmp_path, data, sections=printed, **CUSTOM).notes
    assert text in note


def test_nodes_that_log_votes_are_not_asked_to_print_sections(tmp_path):
    assert not report(
        tmp_path, ROUND, sections=PrintedSections(obstacle="it is garbled"), votes=load_logs(logs_of([])), **CUSTOM
    ).notes


@pytest.mark.parametrize("data", [FREE_FORM + SEPARATOR, ROUND.replace(b"time: 1", b"time: 1.5")], ids=["no time", "decimals"])
def test_an_overlap_in_the_last_round_is_quoted_as_it_was_printed(tmp_path, data):
    markers = [
        Marker(moment, word, node, 1, "", f"{word} {moment}")
        for moment, word, node in [(1, "ENTER", 0), (2, "ENTER", 1), (3, "LEAVE", 0)]
    ]
    sections = PrintedSections([CriticalSection(1, 3, 0), CriticalSection(2, 2, 1, has_left=False)], markers)
    example = verdicts(tmp_path, data, [write_short_history(tmp_path, "1?")], sections=sections, **CUSTOM)[
        "one-writer"
    ].counterexample
    assert example.quote.lines == (("node 0", "ENTER 1"), ("node 1", "ENTER 2"), ("node 0", "LEAVE 3"))


@pytest.mark.parametrize(
    ("sent", "session"),
    [
        pytest.param("1 2", "a", id="the client sent a second message"),
        pytest.param("1?", "b", id="another client got no answer"),
    ],
)
def test_further_sections_suggest_a_loss_if_the_histories_do_not_rule_it_out(tmp_path, sent, session):
    """The nodes have printed two sections, and the file has only message 1 of client a."""
    sections = PrintedSections([SECTION, CriticalSection(3, 4, 1)])
    checked = report(tmp_path, ROUND, [write_short_history(tmp_path, sent, session)], sections=sections, **CUSTOM)
    assert [finding.text for finding in checked.findings] == ["messages may be missing"]
