"""`one-writer`, from the ENTER and LEAVE lines in the recorded run of nodes of the user's."""

import json
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.cli import votesync
from tests.support.verify_builders import file_of, good_rounds, write_output
from votesync_cli.evidence.runs import store
from votesync_cli.sections.markers import find_markers, is_marker_without_time
from votesync_cli.sections.reader import (
    CriticalSection,
    SectionFollower,
    explain_unusable_sections,
    find_overlaps,
    read_sections,
)
from votesync_cli.verify.rules.rule_result import RuleResult, Violations
from votesync_cli.verify.rules.sections import choose_result
from votesync_cli.verify.verdict import Coverage

NOW = 1_800_000_000
RISING = " ".join(f"0,{number}" for number in range(100, 140))
IN_TURN = [(0, 1), (4, 5)], [(2, 3), (6, 7)]


def print_sections(sections):
    return "".join(f"ENTER {NOW + start:.3f}\nI write.\nLEAVE {NOW + end:.3f}\n" for start, end in sections)


def verify(directory, outputs, engine="local", code=0, first_time=NOW * 10**6, history=()):
    """Check a run with four messages in which each node has printed this. Return the row of the rule, and the text."""
    run = directory / "run"
    for name in store.VOTES, store.CLIENTS:
        (run / name).mkdir(parents=True)
    (run / store.CLIENTS / "links.log").touch()
    for node, output in enumerate(outputs):
        (run / store.VOTES / f"cluster_sync_{node + 1}.log").write_text(output, "utf-8")
    rounds = good_rounds(2, sessions=2)
    shift = first_time - rounds[0][0][2]
    write_output(run, file_of([[(node, name, time + shift, text) for node, name, time, text in rows] for rows in rounds]))
    if history:
        (run / store.HISTORY).mkdir()
        (run / store.HISTORY / "client_0.jsonl").write_text("".join(json.dumps(event) + "\n" for event in history), "utf-8")
    at = datetime(2026, 11, 24, tzinfo=UTC)
    store.write_run(store.Run(run, "lab", engine, 2, 2, at, kept=at, ended=at))
    words = "verify", "--run", "run", "--messages", "4"
    rows = map(json.loads, votesync(directory, *words, "--json", code=code).stdout.splitlines())
    text = " ".join(votesync(directory, *words, code=code).stdout.split())
    return next(row for row in rows if row.get("rule") == "one-writer"), text


def test_sections_that_follow_each_other_pass(tmp_path):
    row, text = verify(tmp_path, map(print_sections, IN_TURN))
    assert (row["status"], row["coverage"]) == ("PASS", {"checked": 4, "total": 4, "unit": "message"})
    assert "only one had the permission at a time" in text
    assert "journals" not in text


def test_overlapping_sections_fail_and_are_quoted(tmp_path):
    row, text = verify(tmp_path, map(print_sections, ([(0, 2), (4, 6)], [(1, 3), (5, 7)])), code=1)
    assert (row["status"], row["violations"]) == ("FAIL", 2)
    assert "node 1 entered the critical section while node 0 was in it (the first of 2)" in text
    quoted = [(place["source"], place["text"]) for place in row["counterexample"]["places"]]
    assert quoted == [
        ("node 0", "ENTER 1800000000.000"),
        ("node 1", "ENTER 1800000001.000"),
        ("node 0", "LEAVE 1800000002.000"),
        ("node 1", "LEAVE 1800000003.000"),
    ]


OVERLAPPING = [(0, 2), (4, 6)], [(1, 3), (5, 7)]


def test_overlaps_before_the_first_message_do_not_fail(tmp_path):
    row, text = verify(tmp_path, map(print_sections, OVERLAPPING), first_time=(NOW + 8) * 10**6)
    assert row["status"] == "NOT CHECKED"
    assert "while node 0 was in it, but it cannot be told whether that concerns this file: that was before its first" in text


@pytest.mark.parametrize(
    ("sections", "violations"),
    [
        pytest.param(([(0, 2), (4, 5)], [(1, 3), (6, 7)]), 1, id="a section for each message"),
        pytest.param(([(0, 2), (4, 5), (8, 10)], [(1, 3), (6, 7), (9, 11)]), 1, id="in the last sections"),
        pytest.param(([(0, 2), (4, 5), (8, 9)], [(1, 3), (6, 7), (10, 11)]), 0, id="before a corrected run"),
        pytest.param(([(0, 2), (4, 5), (8, 9)], [(1, 3), (6, 7)]), 0, id="before a run with several messages in a section"),
    ],
)
def test_without_a_unix_time_the_content_of_the_file_says_which_overlaps_count(tmp_path, sections, violations):
    row, text = verify(tmp_path, map(print_sections, sections), code=1 if violations else 0, first_time=368186)
    assert (row["status"], row.get("violations", 0)) == ("FAIL" if violations else "NOT CHECKED", violations)
    assert ("cannot be told whether that concerns this file: neither a client's history" in text) == (not violations)


def test_a_history_that_has_outlived_a_file_does_not_bring_back_its_overlaps(tmp_path):
    begin = {"event": "begin", "session": "0", "from": 1, "to": 2, "boot": "b", "mono": 10**6, "ts": NOW - 1.0}
    invoke = {"event": "invoke", "session": "0", "seq": 1, "time": 368186, "text": "1", "node": 0, "mono": 10**6}
    sections = [(0, 2), (4, 5), (8, 9)], [(1, 3), (6, 7), (10, 11)]
    history = [begin, invoke, invoke | {"mono": 6 * 10**6}]
    row, _ = verify(tmp_path, map(print_sections, sections), first_time=368186, history=history)
    assert row["status"] == "NOT CHECKED"


@pytest.mark.parametrize("unit", [1, 10**3, 10**6])
def test_only_the_overlaps_since_the_first_message_count(tmp_path, unit):
    row, _ = verify(tmp_path, map(print_sections, OVERLAPPING), code=1, first_time=(NOW + 4) * unit)
    assert (row["status"], row["violations"]) == ("FAIL", 1)


@pytest.mark.parametrize("first_time", [368186, (NOW - 3600) * 10**6], ids=["random", "late clock"])
def test_a_history_says_when_the_first_message_was_sent(tmp_path, first_time):
    history = [
        {"event": "begin", "session": "0", "from": 1, "to": 2, "boot": "b", "mono": 10**6, "ts": NOW - 1.0},
        {"event": "invoke", "session": "0", "seq": 1, "time": first_time, "text": "1", "node": 0, "mono": 6 * 10**6},
    ]
    row, _ = verify(tmp_path, map(print_sections, OVERLAPPING), code=1, first_time=first_time, history=history)
    assert (row["status"], row["violations"]) == ("FAIL", 1)


def test_a_node_that_was_stopped_in_its_section_holds_nothing_afterwards(tmp_path):
    row, _ = verify(tmp_path, [f"ENTER {NOW - 1}.5\n" + print_sections([(4, 5), (6, 7)]), print_sections([(0, 1), (2, 3)])])
    assert row["status"] == "PASS"


def test_fewer_sections_than_messages_do_not_pass(tmp_path):
    row, text = verify(tmp_path, [print_sections(sections[1:]) for sections in IN_TURN])
    assert row["status"] == "NOT CHECKED"
    assert "(2 sections). That covers only 2 of 4 messages." in text


@pytest.mark.parametrize(
    ("outputs", "reason", "code"),
    [
        (["ENTER\nLEAVE\n"] * 2, "ENTER and LEAVE have no Unix time", 0),
        ([print_sections(IN_TURN[0] + IN_TURN[1]), ""], "only one node at all printed ENTER", 0),
        ([print_sections([(0, 0), (2, 2)]), print_sections([(1, 1), (3, 3)])], "ENTER and LEAVE have the same time", 3),
    ],
)
def test_sections_that_cannot_overlap_prove_nothing(tmp_path, outputs, reason, code):
    row, text = verify(tmp_path, outputs, code=code)
    assert (row["status"], row["coverage"]["checked"]) == ("NOT CHECKED", 0)
    assert f"The ENTER and LEAVE lines were not checked: {reason}" in text


def test_nodes_that_print_no_sections_get_only_the_answer(tmp_path):
    row, text = verify(tmp_path, ["hello\n", ""])
    assert (row["status"], row["coverage"]["checked"]) == ("NOT CHECKED", 0)
    assert "One writer at a time? not tested" in text
    assert "was not checked" not in text


def test_the_clocks_of_several_machines_are_not_compared(tmp_path):
    row, text = verify(tmp_path, map(print_sections, ([(0, 2), (4, 6)], [(1, 3), (5, 7)])), engine="swarm")
    assert row["status"] == "NOT CHECKED"
    assert "several machines" in text


def test_a_violation_counts_whether_the_votes_or_the_sections_show_it():
    passed = RuleResult("one-writer", "", Violations(), Coverage(2, 2, "round"))
    failed = RuleResult("one-writer", "", Violations(), Coverage(1, 2, "round"))
    failed.findings.add("two nodes lead term 1")
    overlapping = RuleResult("one-writer", "", Violations(), Coverage(4, 4, "message"))
    overlapping.findings.add("they met")
    in_turn = overlapping._replace(findings=Violations())
    assert choose_result(passed, overlapping) is overlapping
    assert choose_result(failed, in_turn) is failed
    assert choose_result(passed, in_turn._replace(coverage=Coverage(0, 4, "message"))) is passed


def test_two_streams_and_another_word_do_not_fail_a_correct_lock(tmp_path):
    outputs = []
    for sections in IN_TURN:
        stdout = [f"REQUEST_ENTER {NOW + start - 1.5}\nENTER {NOW + start}.0\n" for start, _ in sections]
        stderr = [f"LEAVE {NOW + end}.0\n" for _, end in sections]
        outputs.append("".join([stdout[0], stderr[0], stderr[1], stdout[1]]))
    row, _ = verify(tmp_path, outputs)
    assert (row["status"], row["detail"]) == ("PASS", "4 critical sections")


@pytest.mark.parametrize("words", [("GRANT_ENTER", "GOT_LEAVE"), ("SEEN_ENTER", "SEEN_LEAVE")])
def test_a_coordinator_that_logs_the_sections_of_others_is_in_none(words):
    holder = [f"ENTER {NOW + 1}", f"LEAVE {NOW + 2}"]
    assert read(holder, [f"{words[0]} {NOW}", f"{words[1]} {NOW + 3}"]) == [CriticalSection(10**6, 2 * 10**6, 0)]


@pytest.mark.parametrize("words", [("REQUEST_ENTER", "LEAVE"), ("TRYENTER", "LEAVE"), ("ENTER", "SENT_LEAVE")])
def test_an_overlap_of_a_longer_word_and_a_plain_one_is_only_quoted(words):
    printed = read_sections((node, [f"{words[0]} {NOW + node}", f"{words[1]} {NOW + node + 2}"]) for node in range(2))
    assert not find_overlaps(printed.sections)
    assert f"it cannot be told whether {max(words, key=len)} marks" in printed.obstacle


def test_a_pair_that_may_not_be_the_lock_is_as_doubtful_on_a_node_that_never_enters():
    heard = [f"RECV_ENTER {NOW}", f"RECV_LEAVE {NOW + 3}"]
    printed = read_sections(enumerate([[*heard, f"CS_ENTER {NOW + 1}", f"CS_LEAVE {NOW + 2}"], heard]))
    assert not find_overlaps(printed.sections)
    assert "it cannot be told" in printed.obstacle


def print_named(name, sections):
    return print_sections(sections).replace("ENTER", f"{name}ENTER").replace("LEAVE", f"{name}LEAVE")


@pytest.mark.parametrize(
    ("outputs", "quoted"),
    [
        pytest.param(
            [print_named("ASK_", [(-2, -1)]) + print_named("CS_", sections) for sections in IN_TURN],
            "node 0 printed `ASK_ENTER 1799999998.000`",
            id="two pairs",
        ),
        pytest.param(
            [print_sections(IN_TURN[0]), f"sent REPLYENTER {NOW}.500\n" + print_sections(IN_TURN[1])],
            "node 1 printed `sent REPLYENTER 1800000000.500`",
            id="another word, or a crash",
        ),
        pytest.param(
            [print_sections(IN_TURN[0]), print_sections([(2, 3)]) + print_named("FAST_", [(4.5, 7)])],
            "node 1 printed `FAST_ENTER 1800000004.500`",
            id="a message without a plain section",
        ),
        pytest.param(
            [print_sections([(0, 2.5), (4, 5)]), print_sections([(2, 3), (6, 7)]).replace(".000\nI", "\nI")],
            "node 1 printed `ENTER 1800000002`",
            id="too few digits",
        ),
    ],
)
def test_an_ambiguous_line_is_quoted_and_nothing_is_claimed(tmp_path, outputs, quoted):
    row, text = verify(tmp_path, outputs, code=3)
    assert row["status"] == "NOT CHECKED"
    assert f"The ENTER and LEAVE lines were not checked: {quoted}" in text
    assert "No two nodes" not in text


# --- the reader ---


def read(*outputs):
    return read_sections(enumerate(outputs), -NOW * 10**6).sections


OTHER_LINES = st.one_of(
    st.text().filter(lambda line: "ENTER" not in line and "LEAVE" not in line),
    st.builds(
        "{} {}".format,
        st.sampled_from(["REQUEST_ENTER", "REQUEST_LEAVE", "REENTER", "PRE-ENTER", "ENTERED", "LEAVE_SENT", "enter"]),
        st.integers(NOW, NOW + 40),
    ),
    st.sampled_from(["ENTER", "LEAVE now", "Press ENTER 3 times"]),
)
# The pause before each section of a node, its length, and whether the node lives to print LEAVE.
TURNS = st.lists(st.tuples(st.integers(1, 4), st.integers(0, 4), st.booleans()), max_size=5)


def merge_streams(random, *streams):
    """Return the lines of all streams in any order that keeps the order of each."""
    picks = [iterator for stream in streams for iterator in [iter(stream)] * len(stream)]
    random.shuffle(picks)
    return list(map(next, picks))


@given(st.lists(st.tuples(TURNS, st.lists(OTHER_LINES)), min_size=2, max_size=3), st.randoms())
def test_the_verdict_is_the_same_for_every_interleaving_of_the_streams_and_with_any_other_lines(nodes, random):
    outputs = []
    expected = []
    for node, (turns, other_lines) in enumerate(nodes):
        streams = [], []
        end = 0
        for pause, length, has_left in [(1, 1, True), *turns]:
            start = end + pause
            end = start + length * has_left
            expected.append(CriticalSection(start * 10**6, end * 10**6, node, has_left))
            random.choice(streams).append(f"ENTER {NOW + start}.000000")
            if has_left:
                random.choice(streams).append(f"node {node}: LEAVE {NOW + end}.000000")
        outputs.append(merge_streams(random, *streams, other_lines))
    sections = read(*outputs)
    assert sections == sorted(expected)
    have_met = any(a.node != b.node and a.start < b.end and b.start < a.end for a in expected for b in expected)
    assert bool(find_overlaps(sections)) == have_met


@given(st.lists(st.tuples(st.integers(0, 1), st.integers(0, 1), st.integers(0, 1), st.booleans()), min_size=1), st.randoms())
def test_a_correct_lock_has_no_overlap_however_coarse_its_clock_is(turns, random):
    outputs = [], []
    now = NOW
    for node, pause, length, has_left in turns:
        outputs[node].append(f"ENTER {now + pause}")
        now += pause + length
        if has_left:
            outputs[node].append(f"LEAVE {now}")
    in_order = read(*outputs)
    assert find_overlaps(in_order) == []
    assert read(*(random.sample(lines, len(lines)) for lines in outputs)) == in_order


@pytest.mark.parametrize("time", ["1800000000.25", "1800000000250", "1800000000250000", "1800000000250000000"])
def test_times_may_be_in_seconds_or_smaller_units(time):
    assert read([f"I got the lockENTER {time}", f"[node 0] LEAVE: {time}\r"]) == [CriticalSection(250_000, 250_000, 0)]


@pytest.mark.parametrize(
    ("time", "microseconds"),
    [
        pytest.param("1.800000001125E9", 1_125_000, id="Java"),
        pytest.param("1.80000001E9", 10_000_000, id="Java leaves out zeros"),
        pytest.param("1.800000001125E12", 1_125_000, id="Java, milliseconds"),
        pytest.param("1.8000000011250021e+09", 1_125_002, id="Go"),
        pytest.param("1.800000001125002e+18", 1_125_002, id="Go, nanoseconds"),
        pytest.param("1.800000001125e+9", 1_125_000, id="JavaScript"),
        pytest.param("1800000001125000000n", 1_125_000, id="JavaScript, BigInt"),
        pytest.param("\x1b[33m1800000001.125\x1b[39m", 1_125_000, id="Node.js on a terminal"),
        pytest.param("1800000001.125000", 1_125_000, id="C"),
        pytest.param("1800000001.125002003s", 1_125_002, id="Rust, Duration"),
        pytest.param("1800000001,5002", 1_000_000, id="a port after seconds"),
        pytest.param("1,800000001125E+09", 1_125_000, id="decimal comma and exponent"),
        pytest.param("1800000001,2", 1_000_000, id="a node after seconds"),
        pytest.param("1800000001125,5002", 1_125_000, id="a port after milliseconds"),
        pytest.param("1800000001,125,2", 1_000_000, id="a list"),
    ],
)
def test_a_time_counts_as_the_usual_languages_print_it(time, microseconds):
    """A number after a comma may be a port or a node, so one section does not prove it to be a fraction of a second."""
    assert read([f"ENTER {time}", f"LEAVE {time}"]) == [CriticalSection(microseconds, microseconds, 0)]


@pytest.mark.parametrize(
    ("first", "second", "overlaps"),
    [
        pytest.param("0,5002 1,5002", "1,5001 2,5001", 0, id="ports"),
        pytest.param(f"{RISING} 0,140 1,141", "1,101 1,102", 0, id="counters"),
        pytest.param("0,900 1,900 2,300 2,300", "1,200 2,200", 0, id="messages"),
        pytest.param(f"{RISING} 0,700 0,800 0,600 1,500", "1,200 1,300", 0, id="numbers that go back"),
        pytest.param("0,700 0,800 0,900 1,500", "1,200 1,300", 0, id="too few numbers"),
        pytest.param("0,5002 2,5002", "1,5001 3,5001", 1, id="ports and an overlap"),
        pytest.param(f"{RISING} 0,900 1,500", "1,200 1,300", 1, id="decimals"),
    ],
)
def test_only_a_clock_after_a_comma_shows_an_overlap_within_a_second(first, second, overlaps):
    """A port or a counter that is taken for decimals would show overlaps that never happened.

    So the numbers count only if they never go back, rise in too many sections for chance, and start over with a new second.
    """
    outputs = [
        [f"{('ENTER', 'LEAVE')[index % 2]} {NOW // 10}{time}" for index, time in enumerate(times.split())]
        for times in (first, second)
    ]
    assert len(find_overlaps(read(*outputs))) == overlaps


def test_a_time_with_a_decimal_comma_may_lack_its_last_zeros():
    sections = read([f"ENTER {NOW},125", f"LEAVE {NOW},2", f"ENTER {NOW},75", f"LEAVE {NOW},875"])
    assert sections == [CriticalSection(125_000, 200_000, 0), CriticalSection(750_000, 875_000, 0)]


@pytest.mark.parametrize(
    "line",
    [
        "ENTER 1.79882e+09",
        "ENTER 1.798824e+09",
        "ENTER 1.798823781123E999",
        "ENTER 1,798,823,781,123",
        "node 2: ENTER 2027-01-01T17:16:21.123Z",
        "CS_ENTER SystemTime { tv_sec: 1798823781, tv_nsec: 123 }",
    ],
)
def test_a_line_whose_time_is_rejected_is_quoted(line):
    assert f"no Unix time. A node printed `{line}`" in explain_unusable_sections(read([line]), ["Press ENTER to stop", line])


def test_a_rejected_leave_is_quoted_too():
    lines = [f"ENTER {NOW}", "LEAVE after 0.25 s"]
    assert "no LEAVE. A node printed `LEAVE after 0.25 s`" in explain_unusable_sections(read(lines, lines), lines)


def test_longer_words_are_markers_only_if_they_are_the_only_pair():
    asking = [f"REQUEST_ENTER {NOW + 2}"]
    assert read(asking) == []
    assert read([f"CS_ENTER {NOW + 1}", f"CS_LEAVE {NOW + 3}"], asking) == [CriticalSection(10**6, 3 * 10**6, 0)]


@pytest.mark.parametrize(
    ("enter", "leave"), [("->ENTER", "<-LEAVE"), ("GRANTED-ENTER", "RELEASE-LEAVE"), ("CS_ENTER", "LEAVE")]
)
def test_the_two_words_may_begin_differently(enter, leave):
    assert read([f"{enter} {NOW}", f"{leave} {NOW + 1}"]) == [CriticalSection(0, 10**6, 0)]


@pytest.mark.parametrize("batch", [1, 2, 7, 200])
@pytest.mark.parametrize("name", ["", "CS_"])
def test_a_display_that_follows_the_lines_gets_the_sections_of_the_checker(name, batch):
    lines = []
    for second in range(NOW, NOW + 30):
        lines += [f"REQUEST_ENTER {second}.1", f"{name}ENTER {second}.200400", f"{name}LEAVE {second}20{second % 2}"]
    follower = SectionFollower(-NOW * 10**6)
    batches = ["\n".join(lines[start : start + batch]) for start in range(0, len(lines), batch)]
    followed = [section for text in batches for section in follower.add_markers(find_markers(0, text))]
    assert (len(followed), followed) == (30, read(lines))


def test_an_arrow_is_no_part_of_a_word():
    assert read([f"REQUEST_ENTER {NOW}", f"->ENTER {NOW + 1}", f"<-LEAVE {NOW + 2}"]) == [CriticalSection(10**6, 2 * 10**6, 0)]


@pytest.mark.parametrize("prefix", ["", "CS_"])
@pytest.mark.parametrize("other", ["sent REPLY", "-----"])
def test_a_marker_counts_right_after_the_text_of_another_thread(prefix, other):
    lines = [f"{prefix}ENTER {NOW}", f"{other}{prefix}LEAVE {NOW + 1}", other]
    lines += [f"{other}{prefix}ENTER {NOW + 5}", f"{prefix}LEAVE {NOW + 6}", f"REQUEST_ENTER {NOW + 3}", "got REQUEST"]
    assert read(lines) == [CriticalSection(0, 10**6, 0), CriticalSection(5 * 10**6, 6 * 10**6, 0)]


@given(st.lists(st.tuples(st.integers(0, 1), st.integers(0, 2), st.integers(0, 1)), min_size=1), st.randoms())
def test_one_lost_marker_gives_a_correct_lock_no_overlap(turns, random):
    outputs = [], []
    now = NOW
    for node, pause, length in turns:
        outputs[node].extend([f"ENTER {now + pause}.000000", f"LEAVE {now + pause + length}.000000"])
        now += pause + length
    for lines in filter(None, outputs):
        del lines[random.randrange(len(lines))]
    assert find_overlaps(read(*outputs)) == []


def test_a_node_that_died_in_its_section_holds_nothing_afterwards():
    died = read([f"ENTER {NOW}", f"ENTER {NOW + 5}LEAVE {NOW + 6}", f"LEAVE {NOW + 9}"])
    assert died == [CriticalSection(0, 0, 0, has_left=False, uncertainty=999_999), CriticalSection(5_000_000, 6_000_000, 0)]
    assert find_overlaps([*died, CriticalSection(1_000_000, 2_000_000, 1), CriticalSection(7_000_000, 8_000_000, 1)]) == []
    assert len(find_overlaps([*died, CriticalSection(-5, 1_000_000, 1)])) == 1


@given(st.integers(1, 10**6 - 2), st.sampled_from(["{}.{:06}", "{}{:06}", "{}{:06}000"]), st.integers(0, 30), st.booleans())
def test_output_that_is_cut_off_anywhere_shows_no_false_overlap(microseconds, form, length, is_restarted):
    cut_off = f"ENTER {form.format(NOW, microseconds)}"[:length]
    line = f"{cut_off}ENTER {NOW + 5}.5" if is_restarted else cut_off
    assert find_overlaps([*read([line]), CriticalSection(-5, microseconds, 1)]) == []


def test_a_marker_without_a_unix_time_is_recognized():
    lines = ["ENTER", "LEAVE 12.5", f"ENTER {NOW}", "ENTERING"]
    assert list(filter(is_marker_without_time, lines)) == ["ENTER", "LEAVE 12.5"]


@given(st.lists(st.tuples(st.integers(0, 30), st.integers(0, 5), st.integers(0, 2))))
def test_an_overlap_is_found_exactly_if_two_nodes_were_inside_at_once(rows):
    sections = [CriticalSection(start, start + length, node) for start, length, node in rows]
    is_there = any(a.node != b.node and a.start < b.end and b.start < a.end for a in sections for b in sections)
    assert bool(find_overlaps(sections)) == is_there
