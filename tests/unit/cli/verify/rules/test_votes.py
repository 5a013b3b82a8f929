"""`majority` and `one-writer`, against the votes of five nodes."""

from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.votelog import Event, encode
from tests.support.verify_builders import Row, file_of, good_rounds, verdicts
from tests.support.vote_builders import NODES, Logs, drop_events, events, load_logs, logs_of, number_lines, start
from votesync_cli.verify.readers.vote_evidence import VoteIndex, load_votes
from votesync_cli.verify.rules.writers import check_writers
from votesync_cli.verify.verdict import Status, Verdict

ROUNDS: list[list[Row]] = good_rounds(12, sessions=NODES)
MIDDLE = 6


def judged(tmp_path: Path, logs: Logs, data: bytes | None = None) -> dict[str, Verdict]:
    return verdicts(tmp_path, file_of(ROUNDS) if data is None else data, votes=load_logs(logs))


def test_a_run_without_faults_passes(tmp_path):
    rules = judged(tmp_path, logs_of(ROUNDS))
    assert (rules["majority"].status, rules["one-writer"].status) == (Status.PASS, Status.PASS)
    assert "12 rounds" in rules["majority"].detail
    assert "60 turns" in rules["one-writer"].detail


def test_logs_with_a_compose_prefix_are_read():
    lines = [b"cluster_sync_1  | " + encode(event) for event in logs_of(ROUNDS)[0]]
    assert load_votes([*lines, b"not an event\n", b"{torn"]).event_count == len(lines)


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=3), lambda each: st.lists(each, max_size=4)
)
OTHER_EVENTS = [
    {"event": "members", "round": 1, "term": 1, "voters": [0, 1]},
    {"event": "repair", "changed": True, "start": 0, "end": 9},
    {"event": "repaired", "part": "file", "start": 0, "end": 9},
    {"event": "kept", "file": "a", "start": 0, "end": 9},
]


@given(st.data())
def test_an_event_with_any_value_in_any_field_is_used_or_counted(data):
    log = [*logs_of(ROUNDS[:1])[0], *logs_of(ROUNDS[:1])[1], *({"node": 0, "ts": 1.0} | each for each in OTHER_EVENTS)]
    event = data.draw(st.sampled_from(log))
    name = data.draw(st.sampled_from(sorted({*event} - {"event", "node", "ts"})))
    del event[name]
    event |= data.draw(st.dictionaries(st.just(name), JSON))
    index = VoteIndex()
    for each in log:
        index.add(each)
    assert index.event_count + index.unusable.total() == len(log)
    assert index.unusable.total() <= 1


def test_a_bug_of_a_handler_is_not_taken_for_an_invalid_event():
    index = VoteIndex()
    index.written_size = None
    with pytest.raises(TypeError):
        index.add(events(logs_of(ROUNDS), "written", 1)[0])


# --- majority ---


def _without_votes(logs: Logs, index: int, nodes: tuple[int, ...]) -> None:
    drop_events(logs, *[event for event in events(logs, "vote", index) if event["node"] in nodes])
    for event in events(logs, "decided", index):
        event["votes"] = {node: us for node, us in event["votes"].items() if int(node) not in nodes}


def test_invariant_18_two_of_five_votes_are_no_majority(tmp_path):
    logs = logs_of(ROUNDS)
    _without_votes(logs, MIDDLE, (2, 3, 4))
    verdict = judged(tmp_path, logs)["majority"]
    assert verdict.status is Status.FAIL
    line = 11 * (MIDDLE - 1) + 1
    assert verdict.counterexample.places[0].line == line
    assert f"lines {line} to {line + 10}" in verdict.counterexample.what
    assert "only 2 of 5 votes (nodes: 0, 1)" in verdict.counterexample.what
    assert [vote["event"] for vote in verdict.counterexample.votes][:2] == ["ballot", "votes"]


def test_three_of_five_votes_are_a_majority(tmp_path):
    logs = logs_of(ROUNDS)
    _without_votes(logs, MIDDLE, (3, 4))
    assert judged(tmp_path, logs)["majority"].status is Status.PASS


def _listed(logs: Logs, *lists: tuple[int, ...], term: int = 1) -> None:
    """The leader proposes these lists of members, from the middle on."""
    for index, voters in enumerate(lists, MIDDLE):
        logs[0].append(start(0) | {"event": "members", "term": term, "round": index, "voters": voters, "learners": []})


def test_invariant_18_after_nodes_were_removed_fewer_votes_are_enough(tmp_path):
    logs = logs_of(ROUNDS)
    _listed(logs, (0, 1, 2, 3), (0, 1, 2))
    _without_votes(logs, MIDDLE + 2, (2, 3, 4))
    verdict = judged(tmp_path, logs)["majority"]
    assert verdict.status is Status.PASS
    assert "a cluster of 3 to 5 nodes" in verdict.detail
    _without_votes(logs, MIDDLE - 1, (2, 3, 4))
    assert judged(tmp_path, logs)["majority"].status is Status.FAIL


def test_invariant_18_after_nodes_were_added_more_votes_are_needed(tmp_path):
    logs = logs_of(ROUNDS)
    for log in logs.values():
        log[0]["nodes"] = 3
    _listed(logs, (0, 1, 2, 3), (0, 1, 2, 3, 4))
    _without_votes(logs, MIDDLE + 2, (2, 3, 4))
    verdict = judged(tmp_path, logs)["majority"]
    assert "only 2 of 5 votes" in verdict.counterexample.what


def test_the_leaders_count_proves_votes_whose_log_lines_are_lost(tmp_path):
    logs = logs_of(ROUNDS)
    drop_events(logs, *events(logs, "vote", MIDDLE))
    assert judged(tmp_path, logs)["majority"].status is Status.PASS


def test_invariant_70_dropped_log_lines_do_not_count_as_missing_votes(tmp_path):
    logs = logs_of(ROUNDS)
    drop_events(logs, *events(logs, "decided", MIDDLE))
    for node in (2, 3, 4):
        drop_events(logs, *[event for event in logs[node] if event.get("round") == MIDDLE])
        at = next(at for at, event in enumerate(logs[node]) if event.get("round") == MIDDLE + 1)
        logs[node].insert(at, {**start(node), "event": "dropped", "term": 1, "count": 1, "last": MIDDLE})
    verdict = judged(tmp_path, logs)["majority"]
    assert verdict.status is not Status.FAIL
    assert str(verdict.coverage) == "11 of 12 rounds"


@given(st.lists(st.tuples(st.integers(1, 60), st.integers(0, 60)), min_size=NODES, max_size=NODES))
def test_what_was_removed_from_long_logs_is_not_checked_rather_than_wrong(gaps):
    logs = number_lines(logs_of(ROUNDS, term=3, leader=2))
    for (node, log), (first, length) in zip(logs.items(), gaps, strict=True):
        if gone := log[first : first + length]:
            last = max(event.get("round", 0) for event in gone)
            log[first : first + length] = [gone[-1] | {"event": "thinned", "count": len(gone), "last": last}]
        assert log[0] == start(node) | {"line": 1}
    with TemporaryDirectory() as directory:
        rules = judged(Path(directory), logs)
    assert Status.FAIL not in {rules["majority"].status, rules["one-writer"].status}, rules


@pytest.mark.parametrize("numbered", [True, False])
@pytest.mark.parametrize("rotated_first", [True, False])
def test_a_recorded_copy_beside_a_rotated_log_counts_once(tmp_path, numbered, rotated_first):
    logs = number_lines(logs_of(ROUNDS)) if numbered else logs_of(ROUNDS)
    parts = [(log[: 2 * len(log) // 3], log[len(log) // 3 :])[:: -1 if rotated_first else 1] for log in logs.values()]
    book = load_votes(encode(event) for pair in parts for part in pair for event in part)
    rules = verdicts(tmp_path, file_of(ROUNDS), votes=book)
    assert (rules["majority"].status, rules["one-writer"].status) == (Status.PASS, Status.PASS)
    assert rules["one-writer"].detail == "12 grants, 60 turns written"


@pytest.mark.parametrize("numbered", [True, False])
def test_rounds_that_are_missing_from_all_logs_are_not_checked(tmp_path, numbered):
    logs = number_lines(logs_of(ROUNDS)) if numbered else logs_of(ROUNDS)
    book = load_votes(encode(event) for log in logs.values() for event in log if not 2 <= event.get("round", 0) <= 11)
    rules = verdicts(tmp_path, file_of(ROUNDS), votes=book)
    for rule in ("majority", "one-writer"):
        assert (rules[rule].status, str(rules[rule].coverage)) == (Status.NOT_CHECKED, "2 of 12 rounds")


@pytest.mark.parametrize("kind", ["grant", "written"])
def test_a_gap_in_the_line_numbers_explains_a_missing_line(tmp_path, kind):
    logs = number_lines(logs_of(ROUNDS))
    drop_events(logs, *events(logs, kind, MIDDLE))
    verdict = judged(tmp_path, logs)["one-writer"]
    assert (verdict.status, str(verdict.coverage)) == (Status.NOT_CHECKED, "11 of 12 rounds")


def test_few_votes_are_no_violation_if_a_change_of_members_may_be_missing(tmp_path):
    logs = logs_of(ROUNDS)
    for event in (event for log in logs.values() for event in log if event.get("round", 0) >= MIDDLE):
        event.update({name: event[name] + 3 for name in ("round", "first") if name in event})
    _without_votes(logs, MIDDLE + 3, (2, 3, 4))
    assert judged(tmp_path, logs)["majority"].status is Status.NOT_CHECKED


def test_votes_for_another_digest_do_not_count(tmp_path):
    logs = logs_of(ROUNDS)
    for event in events(logs, "vote", MIDDLE):
        event["digest"] = "0" * 16
    drop_events(logs, *events(logs, "decided", MIDDLE))
    assert str(judged(tmp_path, logs)["majority"].coverage) == "11 of 12 rounds"


def _proposed_twice() -> Logs:
    """The last round, which is decided without a line, follows a ballot of the same size that only its leader voted for."""
    logs, last = logs_of(ROUNDS, term=2), len(ROUNDS)
    drop_events(logs, *events(logs, "decided", last))
    for node in range(NODES):
        logs[node] = [event for event in logs[node] if event["event"] in ("start", "ballot", "vote", "decided")]
    stale = events(logs, "ballot", last)[0] | {"term": 1, "digest": "f" * 16, "round": last - 1}
    logs[1].insert(1, stale | {"node": 1})
    logs[0].append(start(0, last))
    for node in (2, 3, 4):
        logs[node].append(start(node) | {"event": "stop", "term": 2})
    return logs


@pytest.mark.parametrize("order", [list, reversed])
def test_of_two_ballots_for_one_place_the_one_with_the_votes_counts(tmp_path, order):
    logs = _proposed_twice()
    book = load_votes(encode(event) for node in order(range(NODES)) for event in logs[node])
    assert verdicts(tmp_path, file_of(ROUNDS), votes=book)["majority"].status is Status.PASS


def test_a_stale_ballot_is_not_taken_for_one_that_a_killed_leader_did_not_log(tmp_path):
    logs = _proposed_twice()
    drop_events(logs, *events(logs, "ballot", len(ROUNDS)))
    assert judged(tmp_path, logs)["majority"].status is Status.NOT_CHECKED


def test_a_vote_for_a_later_round_includes_the_earlier_ones(tmp_path):
    logs = logs_of(ROUNDS)
    drop_events(logs, *events(logs, "vote", MIDDLE), *events(logs, "decided", MIDDLE))
    for event in events(logs, "vote", MIDDLE + 1):
        event["first"] = MIDDLE
    assert judged(tmp_path, logs)["majority"].status is Status.PASS


def test_log_lines_lost_by_a_killed_node_do_not_count_as_missing_votes(tmp_path):
    logs = logs_of(ROUNDS, voters=(1, 2))
    drop_events(logs, *events(logs, "decided", MIDDLE))
    at = next(place for place, event in enumerate(logs[1]) if event.get("round") == MIDDLE)
    logs[1][at : at + 2] = [start(1, MIDDLE)]
    assert judged(tmp_path, logs)["majority"].status is Status.NOT_CHECKED


@pytest.mark.parametrize("first", [MIDDLE, MIDDLE - 1, MIDDLE - 3])
def test_the_votes_of_the_others_prove_the_rounds_whose_ballot_a_killed_leader_did_not_log(tmp_path, first):
    logs = logs_of(ROUNDS)
    at = logs[0].index(events(logs, "ballot", first)[0])
    logs[0][at:] = [start(0, MIDDLE)]
    for index in range(first, MIDDLE):
        drop_events(logs, *events(logs, "vote", index))
    for event in events(logs, "vote", MIDDLE):
        event["first"] = first
    for event in logs_of(ROUNDS, leader=1, term=2)[1]:
        if event.get("round", 0) > MIDDLE and event["event"] != "vote":
            logs[1].append(event)
    logs[1] = [event for event in logs[1] if event["term"] == 2 or event.get("round", 0) <= MIDDLE]
    assert judged(tmp_path, logs)["majority"].status is Status.PASS
    drop_events(logs, *[event for event in events(logs, "vote", MIDDLE) if event["node"] in (1, 2)])
    assert judged(tmp_path, logs)["majority"].coverage.checked == len(ROUNDS) - (MIDDLE - first + 1)


def test_rounds_older_than_the_logs_are_not_checked(tmp_path):
    logs = logs_of(ROUNDS)
    for log in logs.values():
        log[:] = [event for event in log if event.get("round", MIDDLE) >= MIDDLE]
        log[0]["last"] = MIDDLE - 1
    verdict = judged(tmp_path, logs)["majority"]
    assert verdict.status is Status.NOT_CHECKED
    assert str(verdict.coverage) == "7 of 12 rounds"
    assert "lines 1, 12, 23 and 2 more" in verdict.needs


def test_logs_without_start_do_not_say_what_a_majority_is(tmp_path):
    logs = {node: log[1:] for node, log in logs_of(ROUNDS).items()}
    rules = judged(tmp_path, logs)
    assert rules["majority"].status is Status.NOT_CHECKED
    assert rules["one-writer"].status is Status.PASS


def test_the_votes_behind_an_open_end_are_those_of_its_own_round(tmp_path):
    shown = judged(tmp_path, logs_of(ROUNDS), file_of(ROUNDS)[:-100])["complete"].counterexample
    assert {vote["round"] for vote in shown.votes} == {len(ROUNDS)}


def test_a_forged_separator_is_detected(tmp_path):
    data = file_of(ROUNDS)
    at = data.index(b"Container 3", 3000)
    verdict = judged(tmp_path, logs_of(ROUNDS), data[:at] + SEPARATOR + data[at:])["majority"]
    assert verdict.status is Status.FAIL
    assert "bytes, but the one voted on at this offset has" in verdict.counterexample.what


def test_a_removed_round_is_detected(tmp_path):
    verdict = judged(tmp_path, logs_of(ROUNDS), file_of(ROUNDS[:3] + ROUNDS[4:]))["majority"]
    assert verdict.status is Status.FAIL


def test_a_round_with_two_decided_contents_fails(tmp_path):
    logs = logs_of(ROUNDS)
    (event,) = events(logs, "decided", MIDDLE)
    logs[1].append(event | {"node": 1, "term": 2, "digest": "f" * 16})
    assert judged(tmp_path, logs)["majority"].status is Status.FAIL


# --- one writer ---


def _line(logs: Logs, kind: str, node: int = 0) -> Event:
    """What a node logged about the round in the middle."""
    (event,) = [event for event in events(logs, kind, MIDDLE) if event["node"] == node]
    return event


def _put_before(logs: Logs, kind: str, node: int, event: Event) -> None:
    logs[node].insert(logs[node].index(_line(logs, kind, node)), event | {"node": node})


def _other_writer(logs: Logs) -> None:
    _put_before(logs, "turn", 2, _line(logs, "turn", 3))
    drop_events(logs, _line(logs, "turn", 3))


def _shift_turn(logs: Logs, node: int, start: int = 0, end: int = 0) -> None:
    (turn,) = _line(logs, "turn", node)["turns"]
    turn[1:] = turn[1] + start, turn[2] + end


@pytest.mark.parametrize(
    ("damage", "what"),
    [
        (_other_writer, "was written by node 2, but belongs to node 3"),
        (lambda logs: _put_before(logs, "written", 0, _line(logs, "turn", 3)), "was written by nodes"),
        (lambda logs: _shift_turn(logs, 3, start=1), "instead of byte"),
        (lambda logs: _shift_turn(logs, 3, end=-1), "but ends at byte"),
        (lambda logs: _shift_turn(logs, 4, end=1), "but ends at byte"),  # beyond the round
        (lambda logs: drop_events(logs, _line(logs, "grant")), "never granted"),
        (lambda logs: logs[4].insert(-1, _line(logs, "grant") | {"node": 4, "round": 99}), "both led term 1"),
        (lambda logs: _put_before(logs, "grant", 0, _line(logs, "grant")), "was granted twice"),
        (lambda logs: drop_events(logs, _line(logs, "written")), "before round 6 was written"),
        (
            lambda logs: logs[3].insert(-1, _line(logs, "turn", 3) | {"mono": logs[3][-1]["mono"]}),
            "although it knew of a newer one",
        ),
        (
            lambda logs: _put_before(logs, "turn", 3, _line(logs, "turn", 3) | {"event": "follow", "term": 2}),
            "back from term 2 to term 1",
        ),
    ],
)
def test_promise_6_each_violation_is_detected(tmp_path, damage, what):
    logs = logs_of(ROUNDS)
    damage(logs)
    verdict = judged(tmp_path, logs)["one-writer"]
    assert verdict.status is Status.FAIL
    assert what in verdict.counterexample.what


def test_a_superseded_writer_may_repeat_decided_bytes(tmp_path):
    """Node 3 stalls in its turn, the leader writes it and the rest, node 3 wakes up and writes what it was to write."""
    logs = logs_of(ROUNDS)
    (grant,) = events(logs, "grant", MIDDLE)
    again = grant | {"attempt": 1, "turn": 2, "turns": grant["turns"][2:], "reason": "timeout", "absent": [1, 2, 3, 4]}
    logs[0].insert(logs[0].index(grant) + 2, again)
    last = grant["turns"][-1][3]
    turn = {"event": "turn", "round": MIDDLE, "attempt": 1, "turns": [[2, grant["turns"][2][2], last]], "position": last}
    logs[0].insert(logs[0].index(again) + 1, grant | turn)
    rules = judged(tmp_path, logs)
    assert rules["one-writer"].status is Status.PASS


def test_grants_not_logged_by_a_killed_leader_do_not_count_as_missing(tmp_path):
    logs = logs_of(ROUNDS)
    at = logs[0].index(events(logs, "grant", len(ROUNDS))[0])
    del logs[0][at:]
    for after in ([], [start(0, len(ROUNDS)), start(0) | {"event": "follow", "term": 2, "leader": 1}]):
        logs[0] += after
        verdict = judged(tmp_path, logs)["one-writer"]
        assert verdict.status is Status.NOT_CHECKED
        assert str(verdict.coverage) == "11 of 12 rounds"


def test_a_recreated_cluster_starts_its_logs_over(tmp_path):
    old, new = logs_of(good_rounds(30, sessions=4)), logs_of(ROUNDS)
    later = {node: [event | {"ts": event["ts"] + 4e9} for event in log] for node, log in new.items()}
    rules = judged(tmp_path, {node: old[node] + later[node] for node in range(NODES)})
    assert (rules["majority"].status, rules["one-writer"].status) == (Status.PASS, Status.PASS)
    assert "12 grants" in rules["one-writer"].detail


@pytest.mark.parametrize("last", [0, 1])
def test_a_log_that_was_recorded_while_its_node_ran_on_is_not_told_twice(tmp_path, last):
    logs = number_lines(logs_of(ROUNDS))
    for log in logs.values():
        log[0] |= {"pid": 7, "last": last}
    rules = judged(tmp_path, {node: log[: len(log) // 2] + log for node, log in logs.items()})
    assert (rules["majority"].status, rules["one-writer"].status) == (Status.PASS, Status.PASS)


def test_a_new_journal_in_the_place_of_a_lost_one_is_no_new_cluster(tmp_path):
    logs = logs_of(ROUNDS)
    at = logs[4].index(events(logs, "vote", MIDDLE)[-1])
    begin = [start(4) | {"joins": True}, start(4) | {"event": "peer_up", "peer": 0}]
    caught_up = [event for event in logs[4][:at] if event["event"] == "vote"]
    logs[4][at:at] = [*begin, *caught_up]
    rules = judged(tmp_path, logs)
    assert (rules["majority"].status, rules["one-writer"].status) == (Status.PASS, Status.PASS)
    assert "12 rounds" in rules["majority"].detail


def _replaced_leader(*lists: tuple[int, ...]) -> Logs:
    """Node 4 leads with the votes of 0 and 1 and is replaced in the middle; its first log is not here."""
    before, logs = logs_of(ROUNDS, leader=4, voters=(0, 1)), logs_of(ROUNDS, term=2)
    for node in range(4):
        early = [event for event in before[node] if event.get("round", 0) < MIDDLE]
        logs[node] = [*early[:-1], *(event for event in logs[node][1:] if event.get("round", MIDDLE) >= MIDDLE)]
    logs[4] = [start(4) | {"joins": True}, *(event for event in logs[4][1:] if event.get("round", MIDDLE) >= MIDDLE)]
    _listed(logs, *lists, term=2)
    return logs


@pytest.mark.parametrize("lists", [((0, 1, 2, 3), (0, 1, 2, 3, 4)), ()])
def test_rounds_of_a_replaced_leader_whose_log_is_missing_are_not_proven(tmp_path, lists):
    """As in an archive, which has only the run behind the replacement."""
    rules = judged(tmp_path, _replaced_leader(*lists))
    assert (rules["majority"].status, rules["one-writer"].status) == (Status.NOT_CHECKED, Status.NOT_CHECKED)
    assert str(rules["majority"].coverage) == "7 of 12 rounds"


def test_what_follows_the_replacement_is_judged_though_the_first_log_is_missing(tmp_path):
    logs = _replaced_leader((0, 1, 2, 3), (0, 1, 2, 3, 4))
    _without_votes(logs, MIDDLE + 3, (2, 3, 4))
    assert judged(tmp_path, logs)["majority"].status is Status.FAIL


def test_rounds_of_one_leader_whose_log_begins_later_are_not_proven(tmp_path):
    """Node 0 led until the middle, and its log is complete; the beginnings of the others were rotated away."""
    first, logs = logs_of(ROUNDS), logs_of(ROUNDS, term=2, leader=1, voters=(0, 2, 3, 4))
    kept = [event for event in logs[0][1:] if event.get("round", MIDDLE + 3) >= MIDDLE + 3]
    logs[0] = [*(event for event in first[0][:-1] if event.get("round", 0) < MIDDLE), *kept]
    for node in range(1, NODES):
        logs[node] = [event for event in logs[node][1:] if event.get("round", MIDDLE + 3) >= MIDDLE + 3]
    verdict = judged(tmp_path, logs)["majority"]
    assert verdict.status is Status.NOT_CHECKED
    assert str(verdict.coverage) == "9 of 12 rounds"


@pytest.mark.parametrize("value", [None, "x", [], -1, {"a": 1}, True, 10**30, [[0, 1, 10**30]], [[0, 1, 2, 10**30]], {"-1": 1}])
@pytest.mark.parametrize("field", ["round", "digest", "offset", "size", "votes", "turns", "attempt", "first", "more"])
def test_hostile_fields_do_no_harm(field, value):
    logs = logs_of(ROUNDS[:2])
    book = load_votes(encode(event | ({field: value} if field in event else {})) for log in logs.values() for event in log)
    assert check_writers(book, [0, 10**9]).rule == "one-writer"


def test_concatenated_logs_are_valid(tmp_path):
    """The leader's log was read first: it has ballots of rounds whose grants only the writers' logs show."""
    logs = logs_of(ROUNDS)
    ahead = [event for index in (11, 12) for event in events(logs, "ballot", index)]
    at = logs[0].index(events(logs, "grant", 11)[0])
    logs[0][at:] = [event for event in ahead if event not in logs[0][:at]]
    rules = judged(tmp_path, logs)
    assert rules["one-writer"].status is Status.NOT_CHECKED
    assert str(rules["one-writer"].coverage) == "10 of 12 rounds"
