"""`no-loss`, `no-duplicate`, `no-invention`, `real-time`: the right rule detects each damage (promises 1, 2, 3 and 5)."""

import tracemalloc

import pytest

from tests.support.verify_builders import (
    HISTORY_RULES,
    Row,
    blocks,
    closed_round,
    failed_rules,
    file_of,
    good_rounds,
    history_lines,
    history_rules_passed,
    number_history,
    report,
    verdicts,
    write_histories,
    write_history,
)
from votesync_cli.support.jsonlines import MAX_LINE_BYTES
from votesync_cli.verify.readers.history import NEVER, read_histories
from votesync_cli.verify.verdict import Status

ROUNDS = good_rounds(40)
BLOCK = blocks((1, "1", 1029, "20"))


@pytest.mark.parametrize("rounds", [ROUNDS, [[(0, "a", 5 + n, f'täxt "{n}" \\ {n}')] for n in range(300)]])
def test_a_good_run_passes(tmp_path, rounds):
    assert history_rules_passed(verdicts(tmp_path, file_of(rounds), write_histories(tmp_path, rounds)))


def test_an_overlong_line_of_a_history_is_skipped_without_being_held_in_memory(tmp_path):
    histories = write_histories(tmp_path, ROUNDS)
    with (tmp_path / "zeros.jsonl").open("wb") as file:
        file.truncate(8 * MAX_LINE_BYTES)
    tracemalloc.start()
    try:
        assert history_rules_passed(verdicts(tmp_path, file_of(ROUNDS), [*histories, tmp_path / "zeros.jsonl"]))
        assert tracemalloc.get_traced_memory()[1] < 6 * MAX_LINE_BYTES
    finally:
        tracemalloc.stop()


def test_without_histories_the_rules_name_the_missing_evidence(tmp_path):
    rules = verdicts(tmp_path, file_of(ROUNDS))
    assert {rules[rule].status for rule in HISTORY_RULES} == {Status.NOT_CHECKED}
    assert "--history" in rules["no-loss"].needs


def test_numbers_of_a_program_without_a_history_are_ignored(tmp_path):
    """Any program may send to a node, and what it sends may be temperatures."""
    strange = closed_round((1, "probe", 900_000, "17"), (1, "probe", 900_001, "19"), (1, "probe", 900_002, "17"))
    data = file_of(ROUNDS) + strange
    rules = verdicts(tmp_path, data, write_histories(tmp_path, ROUNDS))
    assert (rules["session-order"].status, str(rules["session-order"].coverage)) == (Status.NOT_CHECKED, "3 of 4 sessions")
    assert not failed_rules(verdicts(tmp_path, data))


@pytest.mark.parametrize("texts", [["17", "19", "17"], ["paid", "sent", "done"]])
def test_a_program_with_a_history_may_send_anything_but_its_order_is_checked(tmp_path, texts):
    rounds = [[(0, "probe", 5, text)] for text in texts]
    rounds[2] = [(0, "probe", 6, texts[2])]
    histories = write_histories(tmp_path, rounds)
    verdict = verdicts(tmp_path, file_of(rounds), histories)["session-order"]
    assert (verdict.status, verdict.detail) == (Status.PASS, "1 session in the same order as in the histories")
    swapped = verdicts(tmp_path, file_of([rounds[0], rounds[2], rounds[1]]), histories)["session-order"]
    assert swapped.counterexample.what == "session probe: line 7 has message 2 after message 3"
    assert [place.line for place in swapped.counterexample.places] == [4, 7]


def test_a_swap_shows_the_previous_block_in_an_earlier_chunk(tmp_path):
    rounds = [[(0, "a", 1, "1")], *[[(1, "b", 2, str(n))] for n in range(1, 2000)], [(0, "a", 3, "2")]]
    rules = verdicts(tmp_path, file_of([rounds[-1], *rounds[1:-1], rounds[0]]), write_histories(tmp_path, rounds))
    assert [place.line for place in rules["session-order"].counterexample.places] == [1, 2000 * 3 + 1]


def with_block(new: bytes) -> bytes:
    """The file with something else in the place of BLOCK."""
    assert file_of(ROUNDS).count(BLOCK) == 1
    return file_of(ROUNDS).replace(BLOCK, new)


@pytest.mark.parametrize(
    ("damaged", "rules"),
    [
        (b"", {"no-loss"}),
        (BLOCK * 2, {"no-duplicate"}),
        (BLOCK.replace(b"message: 20", b"message: 21x"), {"no-invention", "no-loss"}),
        (BLOCK.replace(b"message: 20", b"message: 020"), {"no-invention", "no-loss"}),
        (BLOCK.replace(b"time: 1029", b"time: 1028"), {"no-invention", "no-loss"}),
        (BLOCK.replace(b"time: 1029", b"time: 01029"), {"no-invention", "no-loss"}),
        (BLOCK.replace(b"Container 1", b"Container 2"), {"no-invention"}),
        (BLOCK[:-10] + b"\n", {"no-loss"}),
    ],
)
def test_each_damage_is_caught(tmp_path, damaged, rules):
    by_rule = verdicts(tmp_path, with_block(damaged), write_histories(tmp_path, ROUNDS))
    assert failed_rules(by_rule) == rules
    for rule in rules:
        shown = by_rule[rule].counterexample
        assert shown.places
    for rule in rules & set(HISTORY_RULES):
        assert by_rule[rule].violations == 1


@pytest.mark.parametrize("position", [30, 40])
def test_a_distant_duplicate_shows_both_lines(tmp_path, position):
    """Also after the end of the history: whoever continues the session does not read the same microsecond from a clock."""
    rounds = [[(node, name, 1_790_000_000_000_001 + 2 * time, text) for node, name, time, text in rows] for rows in ROUNDS]
    data = file_of([*rounds[:position], [rounds[19][1]], *rounds[position:]])
    shown = verdicts(tmp_path, data, write_histories(tmp_path, rounds))["no-duplicate"].counterexample
    assert [place.line for place in shown.places] == [7 * 19 + 3, 7 * position + 1]
    assert shown.places[0].text == shown.places[1].text


def test_two_messages_with_the_same_time_and_text_are_not_duplicates(tmp_path):
    rounds: list[list[Row]] = [[(0, "a", 5, "same"), (0, "a", 5, "same")]] * 3
    path = write_histories(tmp_path, rounds)
    assert not failed_rules(verdicts(tmp_path, file_of(rounds), path))
    continued = verdicts(tmp_path, file_of(rounds) + closed_round((0, "a", 5, "same")), path)
    assert (failed_rules(continued), str(continued["no-duplicate"].coverage)) == (set(), "6 of 7 messages")
    assert failed_rules(verdicts(tmp_path, file_of(rounds[:2]), path)) == {"no-loss"}


def test_invariant_37_a_message_with_an_unknown_outcome_may_be_in_the_file(tmp_path):
    lines = history_lines(ROUNDS, "1")
    last = [line for line in lines if line["event"] == "ok"][-1]
    lines.remove(last)
    lines.insert(-1, {"event": "unknown", "session": "1", "seq": last["seq"], "mono": 10**9})
    path = write_history(tmp_path / "h.jsonl", lines)
    others = write_histories(tmp_path, [[row for row in rows if row[1] != "1"] for rows in ROUNDS])
    data = file_of(ROUNDS)
    assert not failed_rules(verdicts(tmp_path, data, [path, *others]))
    assert not failed_rules(verdicts(tmp_path, data.replace(blocks(ROUNDS[-1][1]), b""), [path, *others]))


def test_invariant_37_a_permanently_rejected_message_must_not_be_in_the_file(tmp_path):
    lines = history_lines(ROUNDS, "1")
    last = [line for line in lines if line["event"] == "ok"][-1]
    lines[lines.index(last)] = {"event": "fail", "session": "1", "seq": last["seq"], "code": "bad_text", "mono": 10**9}
    rules = verdicts(tmp_path, file_of(ROUNDS), [write_history(tmp_path / "h.jsonl", lines)])
    assert failed_rules(rules) == {"no-invention"}


def test_a_message_resent_through_another_node_is_not_an_invention(tmp_path):
    data = with_block(blocks((2, "1", 1029, "20")))
    lines = history_lines(ROUNDS, "1")
    lines.insert(-1, {"event": "resend", "session": "1", "from": 19, "to": 20, "node": 2, "mono": 5})
    assert not failed_rules(verdicts(tmp_path, data, [write_history(tmp_path / "h.jsonl", lines)]))
    lines[-2]["to"] = 19
    assert failed_rules(verdicts(tmp_path, data, [write_history(tmp_path / "h.jsonl", lines)])) == {"no-invention"}


def test_sessions_without_a_history_are_reported_but_not_checked(tmp_path):
    paths = write_histories(tmp_path, ROUNDS)[:2]
    rules = verdicts(tmp_path, file_of(ROUNDS), paths)
    assert rules["no-invention"].status is Status.NOT_CHECKED
    assert "session 2" in rules["no-invention"].needs
    for rule in HISTORY_RULES:
        assert (rules[rule].status, str(rules[rule].coverage)) == (Status.NOT_CHECKED, "80 of 120 messages")
    assert rules["no-loss"].summary.startswith("checked for only 80 of 120 messages; 80 acknowledged messages from 2 sessions")


@pytest.mark.parametrize("position", [0, 20, 40])
@pytest.mark.parametrize("exclusive", [False, True])
def test_an_extra_block_of_a_session_is_invented_only_if_nobody_else_uses_its_name(tmp_path, position, exclusive):
    """`send --session` continues a session, and a client of the text protocol writes under any name at any time."""
    own = [[rows[1]] for rows in ROUNDS]
    lines = history_lines(own, "1")
    path = write_history(tmp_path / "h.jsonl", [lines[0] | {"exclusive": exclusive}, *lines[1:]])
    rules = verdicts(tmp_path, file_of([*own[:position], [(1, "1", 5, "21")], *own[position:]]), [path])
    if exclusive:
        assert failed_rules(rules) == {"no-invention"}
        assert rules["no-invention"].counterexample.places[0].line == 3 * position + 1
    else:
        assert (failed_rules(rules), str(rules["no-invention"].coverage)) == (set(), "40 of 41 messages")


def test_a_missing_resend_line_is_noticed_by_the_line_numbers(tmp_path):
    lines = history_lines(ROUNDS, "1")
    lines.insert(40, {"event": "resend", "session": "1", "from": 20, "to": 20, "node": 2, "mono": 1910})
    thinned = [line for line in number_history(lines) if line["event"] != "resend"]
    assert not failed_rules(
        verdicts(tmp_path, with_block(blocks((2, "1", 1029, "20"))), [write_history(tmp_path / "h.jsonl", thinned)])
    )


def test_a_history_that_its_client_has_trimmed_covers_the_rest(tmp_path):
    own = [[rows[1]] for rows in ROUNDS]
    lines = number_history(history_lines(own, "1"))
    path = write_history(tmp_path / "h.jsonl", [lines[0] | {"from": 31, "batch_from": 1}, *lines[61:]])
    assert str(verdicts(tmp_path, file_of(own), [path])["real-time"].coverage) == "10 of 40 messages"
    assert failed_rules(verdicts(tmp_path, file_of(own[:35] + own[36:]), [path])) == {"no-loss"}
    assert failed_rules(verdicts(tmp_path, file_of(own[1:]), [path])) == {"no-loss"}


def test_parts_of_a_history_count_once_in_any_order(tmp_path):
    own = [[rows[1]] for rows in ROUNDS]
    lines = number_history(history_lines(own, "1"))
    path = write_history(tmp_path / "h.jsonl", [*lines[50:], *lines[:9], *lines])
    rules = verdicts(tmp_path, file_of(own), [path])
    assert history_rules_passed(rules)
    assert rules["no-loss"].detail == "40 acknowledged messages from 1 session"


def test_newer_blocks_of_a_running_client_are_not_checked(tmp_path):
    path = write_history(tmp_path / "h.jsonl", history_lines(ROUNDS[:20], "1")[:-1])
    rules = verdicts(tmp_path, file_of([[row for row in rows if row[1] == "1"] for rows in ROUNDS]), [path])
    assert not failed_rules(rules)
    assert rules["no-invention"].status is Status.NOT_CHECKED


def test_promise_5_shows_both_blocks(tmp_path):
    data = closed_round(*ROUNDS[1]) + closed_round(*ROUNDS[0]) + file_of(ROUNDS[2:])
    rules = verdicts(tmp_path, data, write_histories(tmp_path, ROUNDS))
    assert {"session-order", "real-time"} <= failed_rules(rules)
    shown = rules["real-time"].counterexample
    assert [place.line for place in shown.places] == [1, 8]


def test_an_empty_file_with_acknowledged_messages_is_a_loss(tmp_path):
    result = report(tmp_path, b"", write_histories(tmp_path, ROUNDS))
    assert result.exit_code == 1
    assert [verdict.rule for verdict in result.failed] == ["no-loss"]


def test_the_fast_and_the_careful_check_agree(tmp_path):
    """With two boots no run is proven in bulk; the results must be the same."""
    paths = write_histories(tmp_path, ROUNDS)
    data = with_block(blocks((1, "1", 1029, "21x"))).replace(blocks(ROUNDS[5][2]), b"")
    bulk = report(tmp_path, data, paths)
    begin = {"event": "begin", "session": "z", "from": 1, "to": 1, "boot": "c", "mono": 1}
    odd = write_history(tmp_path / "odd.jsonl", [begin])
    careful = report(tmp_path, data, [*paths, odd])
    assert [(v.rule, v.status, v.violations) for v in bulk.verdicts] == [
        (v.rule, v.status, v.violations) for v in careful.verdicts
    ]


def test_histories_may_have_torn_lines_and_escapes(tmp_path):
    path = write_history(tmp_path / "h.jsonl", history_lines([[(0, "a", 5, 'say "hi"')], [(0, "a", 6, "x")]], "a"))
    path.write_bytes(path.read_bytes() + b'{"event":"invoke","session":"a","se')
    history = read_histories([path]).sessions[b"a"]
    assert list(history.texts(0, 2)) == [b'say "hi"', b"x"]
    assert [history.was_acked(0), history.was_acked(1)] == [True, True]


def test_a_killed_client_continues_the_same_history(tmp_path):
    lines = history_lines(ROUNDS, "1")
    middle = len(lines) // 2
    again = {"event": "begin", "session": "1", "from": 1, "to": 40, "boot": "b", "mono": 1, "ts": 3.0}
    resend = {"event": "resend", "session": "1", "from": 19, "to": 20, "node": 1, "mono": 7}
    path = write_history(tmp_path / "h.jsonl", [*lines[:middle], again, resend, *lines[middle:]])
    assert history_rules_passed(
        verdicts(tmp_path, file_of([[row for row in rows if row[1] == "1"] for rows in ROUNDS]), [path])
    )


def test_numbers_used_by_another_program_are_not_checked(tmp_path):
    """A batch that begins behind a gap: the session was used by `send` meanwhile."""
    rounds: list[list[Row]] = [[(0, "a", 5 + n, str(n))] for n in range(1, 9)]
    lines = history_lines(rounds, "a")
    second = [line for line in lines if line.get("seq", 0) >= 6]
    again = lines[0] | {"from": 6, "to": 8}
    first = [line for line in lines if 0 < line.get("seq", 0) <= 3]
    path = write_history(tmp_path / "h.jsonl", [lines[0], *first, lines[-1], again, *second, lines[-1]])
    rules = verdicts(tmp_path, file_of(rounds), [path])
    assert not failed_rules(rules)
    assert str(rules["no-invention"].coverage) == "6 of 8 messages"


@pytest.mark.parametrize("value", [None, "x", [], -1, 10**30, 2**62, True, {"a": 1}])
@pytest.mark.parametrize("field", ["seq", "time", "text", "node", "mono", "from", "to", "boot", "session", "event"])
def test_hostile_fields_do_no_harm(tmp_path, field, value):
    lines = history_lines(ROUNDS[:3], "1")
    lines.insert(3, {"event": "resend", "session": "1", "from": 1, "to": 1, "node": 1, "mono": 5})
    for damaged in range(len(lines)):
        changed = [line | ({field: value} if place == damaged and field in line else {}) for place, line in enumerate(lines)]
        rules = verdicts(tmp_path, file_of(ROUNDS[:3]), [write_history(tmp_path / "h.jsonl", changed)])
        assert rules["framing"].status is Status.PASS


def test_an_acknowledgement_after_a_reboot_says_nothing_about_the_time(tmp_path):
    begin, invoke, ok, _ = history_lines(ROUNDS[:1], "1")
    path = write_history(tmp_path / "h.jsonl", [begin, invoke, begin | {"boot": "next"}, ok])
    assert list(read_histories([path]).sessions[b"1"].acked) == [NEVER - 1]
