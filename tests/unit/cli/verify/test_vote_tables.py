"""`majority` and `one-writer` on logs of a few lines: with even numbers of nodes, with learners, and with lost lines."""

import json
from collections import Counter
from types import SimpleNamespace

import pytest

from node_runtime.protocol.config import MAX_NODES
from tests.support.verify_builders import file_of, good_rounds, report, verdicts, write_short_history
from votesync_cli.errors import EnvironmentFault
from votesync_cli.verify.log_order import is_earlier
from votesync_cli.verify.own_votes import select_own_votes
from votesync_cli.verify.rules_writers import check_writers
from votesync_cli.verify.vote_evidence import decode_event, load_votes

SIZE = len(file_of(good_rounds(1, 1)))
LOST = {"event": "lost", "node": 0}  # takes a number in the log of node 0, but is not in it


def event(name, node=0, **fields):
    return {"event": name, "node": node, "term": 1} | fields


def start(nodes, node=0, **fields):
    return event("start", node, nodes=nodes, last=0) | fields


def members(voters, learners=(), **fields):
    return event("members", round=1, voters=voters, learners=learners) | fields


def ballot(**fields):
    return event("ballot", round=2, digest="d", offset=0, size=SIZE, count=1) | fields


def votes(*nodes, **fields):
    return [event("vote", node, first=fields.get("round", 2), round=2, digest="d", ok=True) | fields for node in nodes]


def decided(*nodes, **fields):
    return event("decided", round=2, digest="d", votes=nodes) | fields


def encode_lines(events):
    counts = Counter()
    for moment, each in enumerate(events, 1):
        counts[each["node"]] += 1
        if each is not LOST:
            yield json.dumps({"ts": moment, "mono": moment, "line": counts[each["node"]]} | each).encode()


def load(*events):
    return load_votes(encode_lines(events))


@pytest.mark.parametrize(
    ("events", "result"),
    [
        ([start(1), ballot()], "PASS 1 round with at least 1 of 1 votes"),
        ([start(2), ballot(), decided(0)], "FAIL the round in lines 1 to 3 is round 2, which got only 1 of 2 votes"),
        ([start(2), ballot(), *votes(1)], "PASS 1 round with at least 2 of 2 votes"),
        ([start(2), ballot(), *votes(1, ok=False)], "NOT CHECKED the complete logs of all nodes (for the round at line 1)"),
        ([start(4), ballot(), decided(0, 1)], "FAIL"),
        ([start(4), ballot(), decided(0, 1, 3)], "PASS 1 round with at least 3 of 4 votes"),
        ([start(6), ballot(), decided(0, 1, 2)], "FAIL"),
        ([ballot(), decided(0, 1)], "NOT CHECKED logs with the nodes' `start` events"),
        ([start(1, joins=True), ballot()], "NOT CHECKED"),
        # Learners neither count as votes nor raise the majority.
        ([members([0, 1, 2], [3, 4]), ballot(), decided(0, 1)], "PASS 1 round with at least 2 of 3 votes"),
        ([members([0, 1, 2], [3, 4]), ballot(), *votes(3, 4)], "NOT CHECKED"),
        ([members([0, 1, 2, 3], [4]), ballot(), *votes(1, 4)], "NOT CHECKED"),
        ([members([0, 1, 2, 3], [4]), ballot(), decided(0, 1)], "FAIL"),
        ([members([0, 1, 2, 3], [4]), *votes(1, 2, 4)], "NOT CHECKED"),
        ([members([0, 1, 2, 3], [4]), *votes(1, 2, 4, first=1)], "NOT CHECKED"),
        # Which list of members counts.
        ([start(2), members([0], round=3), ballot(), decided(0)], "FAIL"),
        ([members([0]), members([0, 1], term=2), ballot(term=2)], "NOT CHECKED"),
        ([members([0], term=2), members([0, 1], node=1), ballot(term=2)], "PASS"),
        ([start(4), start(1, last=5), ballot(), decided(0)], "FAIL"),
        ([start(2, last=5), start(1, last=6), ballot()], "NOT CHECKED"),
        # Each round that the logs lack may have removed a voter.
        ([start(4), ballot(round=3), decided(0, 1, round=3)], "NOT CHECKED"),
        ([start(5), ballot(round=3), decided(0, 1, round=3)], "FAIL"),
        ([members([0, 1, 2, 3]), ballot(round=3), decided(0, 1, round=3)], "NOT CHECKED"),
        ([start(1), members([0, 1, 2, 3]), ballot(term=2), decided(0, term=2)], "NOT CHECKED"),
        # A vote for round 3 includes round 2, unless another leader may have replaced that.
        ([start(2), ballot(), *votes(1, first=2, round=3)], "PASS"),
        ([members([0, 1]), ballot(), *votes(1, first=2, round=3, term=2)], "PASS"),
        ([start(2), ballot(term=2), *votes(1, first=2, round=3)], "NOT CHECKED"),
        ([start(2), ballot(), ballot(term=2, size=1), *votes(1, first=2, round=3, term=2)], "NOT CHECKED"),
        ([start(2), ballot(), ballot(term=2, size=1), *votes(1, first=2, round=3)], "PASS"),
        # No log has the ballot.
        ([start(4), *votes(1, 2, 3, round=1)], "PASS 1 round with at least 3 of 4 votes"),
        ([start(4), *votes(1, 2), *votes(3, digest="other")], "NOT CHECKED"),
        ([start(2), *votes(0, first=2, round=3), *votes(1, first=2, round=4, digest="e")], "PASS"),
        ([start(2), *votes(0, first=2, round=3), *votes(1, first=2, round=4, digest="e", term=2)], "NOT CHECKED"),
        ([start(2), *votes(1, 1, first=1)], "NOT CHECKED"),
        ([start(1), ballot(offset=SIZE)], "NOT CHECKED"),
        ([start(1), *votes(0), ballot(round=3, size=1)], "NOT CHECKED"),
        (votes(0, 1), "NOT CHECKED"),
        ([members([0, 1]), *votes(0, first=2, round=3), *votes(1, first=2, round=4, digest="e")], "PASS"),
        # A vote for one round needs no term.
        ([start(2), ballot(), *votes(1, term=None)], "PASS"),
        # A node that restarts tells the size of the cluster from its last round on.
        ([start(4), start(1, last=1), ballot()], "PASS 1 round with at least 1 of 1 votes"),
        ([start(0), ballot()], "NOT CHECKED logs with the nodes' `start` events"),
        # Rounds before a list of members do not stand for those that the logs lack after it.
        (
            [ballot(offset=SIZE), decided(0), members([0, 1, 2, 3], round=3), ballot(round=5), decided(0, 1, round=5)],
            "NOT CHECKED",
        ),
        ([start(1), members([0, 1, 2, 3], round=2), ballot(), decided(0, 1)], "FAIL"),
    ],
)
def test_the_majority_of_one_round(tmp_path, events, result):
    checked = report(tmp_path, file_of(good_rounds(1, 1)), votes=load(*events))
    (verdict,) = (each for each in checked.verdicts if each.rule == "majority")
    text = verdict.counterexample.what if verdict.counterexample else verdict.needs or verdict.detail
    assert f"{verdict.status} {text}".startswith(result)
    assert bool(checked.last_round) == (verdict.status == "PASS")


def test_votes_without_a_ballot_prove_only_one_round(tmp_path):
    checked = report(tmp_path, file_of(good_rounds(3, 1)), votes=load(start(1), *votes(0)))
    assert any(each.needs.endswith("(for the rounds at lines 4, 7)") for each in checked.unchecked)


def grant(index=1, **fields):
    """Grant ten bytes: five to node 1, and five to node 2."""
    offset = 10 * (index - 1)
    turns = [[1, 1, offset, offset + 5], [2, 1, offset + 5, offset + 10]]
    return event("grant", round=index, attempt=0, turn=0, more=0, turns=turns) | fields


def turn(node, *turns, **fields):
    return event("turn", node, round=1, attempt=0, turns=turns) | fields


OWN = ballot(round=1)
SECOND_TURN_AGAIN = grant(attempt=1, turn=1, turns=[[2, 1, 5, 10]])


@pytest.mark.parametrize(
    ("events", "covered", "violation"),
    [
        ([grant(), turn(1, [0, 0, 5]), turn(2, [1, 5, 10])], 1, ""),
        ([grant(), turn(0, [0, 0, 10])], 1, ""),
        ([grant(), turn(1, [0, 0, 10])], 1, "belongs to node 2"),
        ([grant(), turn(1, [0, 1, 5])], 1, "at byte 1 instead of byte 0"),
        ([grant(more=1), turn(1, [0, 0, 4])], 1, "up to byte 4"),
        ([grant(), turn(2, [1, 5, 11])], 1, "up to byte 11"),
        ([grant(more=1), turn(2, [1, 5, 11])], 1, ""),
        ([grant(more=1), turn(3, [2, 10, 11])], 1, ""),
        ([grant(), SECOND_TURN_AGAIN, turn(1, [0, 0, 5], attempt=1), turn(0, [0, 0, 5], attempt=1)], 1, "by nodes 1 and 0"),
        ([SECOND_TURN_AGAIN, turn(1, [1, 5, 10], attempt=1)], 1, "belongs to node 2"),
        ([SECOND_TURN_AGAIN, turn(1, [0, 0, 5], attempt=1)], 0, ""),
        ([grant(turn=1), turn(1, [0, 0, 5])], 1, "never granted"),
        ([grant(), grant(3), turn(1, [0, 10, 15], round=2)], 2, "never granted"),
        ([grant(), LOST, grant(3), turn(1, [0, 10, 15], round=2)], 2, ""),
        ([grant(), grant(3, term=2), turn(1, [0, 10, 15], round=2)], 2, ""),
        ([grant(), grant(2, term=2), grant(4, term=2), turn(1, [0, 20, 25], round=3, term=2)], 2, "never granted"),
        ([grant(), turn(1, [0, 10, 15], round=2), turn(2, [0, 0, 5])], 1, "belongs to node 1"),
        ([grant(), grant(2, node=1)], 2, "both led term 1"),
        ([OWN, ballot(node=1)], 0, "both led term 1"),
        ([grant(), grant()], 1, "granted twice"),
        ([grant(), grant(ts=1, mono=1, line=1)], 1, ""),
        ([grant(2), grant()], 2, "after a later grant"),
        ([grant(2), LOST, grant()], 1, ""),
        ([grant(2), start(3, last=2), grant()], 2, ""),
        ([start(3), LOST, grant(2), grant()], 2, "after a later grant"),
        ([grant(2, line=None), grant(line=None)], 2, ""),
        ([OWN, grant(), grant(2)], 2, "before round 1 was written"),
        ([OWN, grant(), event("written", round=0), grant(2)], 2, "before round 1 was written"),
        ([OWN, grant(), event("written", round=1), grant(2)], 2, ""),
        ([OWN, grant(), event("repair"), grant(2)], 2, ""),
        ([OWN, grant(), grant(2, term=2)], 2, ""),
        ([OWN, grant(term=2), grant(2, term=2)], 2, ""),
        ([OWN, grant(), SECOND_TURN_AGAIN], 1, ""),
        ([grant(), grant(2), turn(1, [0, 10, 15], round=2), turn(1, [0, 0, 5])], 2, "round 1 under an old grant"),
        ([event("stop", term=2), event("stop")], 0, "went back from term 2 to term 1"),
        ([event("repair", start=10, end=30, changed=True)], 2, ""),
        ([event("repair", start=10, end=30), grant(4)], 0, ""),
        ([grant(2), event("stop"), event("stop", ts=2, mono=2, line=2), grant(line=3)], 2, "after a later grant"),
        ([grant(2), grant(4), turn(1, [0, 20, 25], round=3)], 1, "never granted"),
        ([grant(turn=1, line=None), turn(1, [0, 0, 5])], 0, ""),
        ([grant(3), LOST, grant(turns=[[1, 1, 0, 10]])], 1, ""),
        ([event("repair", start=0, end=30, changed=True), event("repair", start=10, end=20, changed=True)], 3, ""),
    ],
)
def test_the_writers_of_three_rounds(events, covered, violation):
    result = check_writers(load(*events), [0, 10, 20, 30])
    assert (str(result.coverage), result.findings.count) == (f"{covered} of 3 rounds", bool(violation))
    assert violation in result.findings.description
    assert all((place.source, place.line) == ("vote log", 0) for place in result.findings.places)
    assert (result.needs == "logs with grants") == all(each["event"] != "grant" for each in events)


def test_every_wrong_turn_is_counted():
    assert check_writers(load(grant(), turn(3, [0, 0, 5], [1, 5, 10])), [0, 10]).findings.count == 2


@pytest.mark.parametrize(
    ("line", "latest", "expected"),
    [
        ({"line": 2}, {"line": 2}, True),
        ({"line": 3}, {"line": 2}, False),
        ({"line": 1}, {}, False),
        ({}, {"line": 1, "mono": 1}, True),
        ({"mono": "x"}, {}, True),
    ],
)
def test_a_line_that_goes_back_begins_another_part_of_a_log(line, latest, expected):
    assert is_earlier(line, latest) is expected


@pytest.mark.parametrize(
    ("line", "field"),
    [
        (members([]), "voters"),
        (members([0, MAX_NODES]), "voters"),
        (decided(-1), "votes"),
        (*votes(0, first=3), "first"),
        (*votes(0, first=1, round=65_537), "first"),
        (grant(turns=[]), "turns"),
        (event("kept", ts=2**35, file="a", start=0, end=1), "ts"),
    ],
)
def test_an_invalid_line_is_counted_and_not_used(line, field):
    index = load(line, event("stop", MAX_NODES))
    assert (index.event_count, index.unusable) == (0, {f"`{field}` of `{line['event']}`": 1})


@pytest.mark.parametrize(("sizes", "initial"), [([0], 0), ([MAX_NODES + 1], 0), ([MAX_NODES], MAX_NODES), ([4, 0, 2, 3], 2)])
def test_the_first_members_are_the_fewest_that_a_node_started_with(sizes, initial):
    assert load(*map(start, sizes)).initial_size == initial


def test_a_log_of_a_later_version_is_refused():
    with pytest.raises(EnvironmentFault, match="vote log of node 0"):
        load(start(3, version=999))


@pytest.mark.parametrize(
    ("fields", "is_event"),
    [({}, True), ({"event": "new"}, False), ({"event": "new", "line": 1}, True), ({"node": "a"}, False), ({"ts": "a"}, False)],
)
def test_what_counts_as_a_line_of_a_vote_log(fields, is_event):
    assert (decode_event(b"node | " + json.dumps(event("stop", ts=1, mono=1) | fields).encode()) is not None) is is_event


@pytest.mark.parametrize(
    ("events", "size"),
    [
        ([event("written", round=1), event("repair")], 0),
        ([event("written", round=1, position=9), event("repair", end=5)], 9),
        ([event("repair", end=9), event("written", round=1, position=5)], 9),
    ],
)
def test_the_written_size_never_shrinks(events, size):
    assert load(*events).written_size == size


@pytest.mark.parametrize(
    ("restarted", "fields", "voters"),
    [
        ([0, 1], {}, 0b1111),
        ([0, 1, 2], {}, 0b0111),
        ([0, 1, 2, 0], {}, 0b0001),
        ([0, 1, 2], {"last": 2}, 0b1111),
        ([0, 1, 2], {"recovering": True}, 0b1111),
        ([0, 1, 2], {"joins": True}, 0b1111),
        ([0, 1, 2], {"ts": 1}, 0b1111),
    ],
)
def test_a_new_cluster_begins_when_more_than_half_of_four_nodes_start_empty(restarted, fields, voters):
    index = load(*votes(0, 1, 2, 3), *(start(4, node, **fields) for node in restarted), *votes(0, 1, 2, 3))
    assert (index.votes, index.voters_at(2) is None) == ({(2, "d"): voters}, "joins" in fields)


def repaired(ts, start, end, node=0):
    return event("repaired", node, ts=ts, part="file", start=start, end=end)


@pytest.mark.parametrize(
    ("events", "repairs"),
    [
        ([repaired(0, 0, 5), repaired(0.25, 5, 9)], [(0, 9, "")]),
        ([repaired(1, 0, 5), repaired(1.5, 5, 9)], [(0, 5, ""), (5, 9, "")]),
        ([repaired(1, 0, 5), repaired(1.25, 4, 9)], [(0, 5, ""), (4, 9, "")]),
        ([repaired(1, 5, 9, node=1), repaired(1.25, 0, 5)], [(5, 9, ""), (0, 5, "")]),
        ([repaired(1, 2, 3), event("kept", ts=1, file="a", start=0, end=9), repaired(1.25, 4, 5)], [(2, 9, "a")]),
        ([repaired(1, 0, 5), event("kept", ts=1.25, file="a", start=5, end=9)], [(0, 9, "a")]),
        ([repaired(1, 0, 5) | {"part": "journal"}], []),
    ],
)
def test_the_parts_of_one_repair_are_joined(events, repairs):
    assert [(each.start, each.end, each.kept) for each in load(*events).list_file_repairs()] == repairs


def test_the_events_of_a_counterexample_are_those_of_its_round():
    index = load(start(4), ballot(), ballot(), decided(0, 2), turn(1, [0, 0, 5]), turn(2, [0, 0, 5], round=2))
    _, counted, written = index.events_for_round(2)
    assert (counted["yes"], counted["of"], counted["decided"], written["node"]) == ([0, 2], 4, True, 2)


KNOWN, UNKNOWN = ballot(round=2, digest="aa"), ballot(round=3)


@pytest.mark.parametrize(
    ("events", "own", "other_rounds"),
    [
        ([UNKNOWN, KNOWN, UNKNOWN | {"node": 1}], [1, 2, 3], 0),
        ([UNKNOWN | {"node": 1}, UNKNOWN, KNOWN], [1, 2, 3], 0),
        ([UNKNOWN, LOST, KNOWN], [3], 1),
        ([UNKNOWN, start(3), KNOWN, event("stop")], [2, 3, 4], 1),
        ([UNKNOWN, KNOWN | {"mono": 0}], [2], 1),
        ([start(3), KNOWN, UNKNOWN, grant(1), grant(2), grant(3), ballot(), event("stop")], [1, 2, 4, 5], 2),
    ],
)
def test_a_log_is_the_project_s_up_to_its_last_round_that_a_journal_has(events, own, other_rounds):
    journals = [SimpleNamespace(digest=lambda _: b""), SimpleNamespace(digest=lambda _: b"\xaa")]
    selected = select_own_votes([b"text", *encode_lines(events)], journals)
    assert (sorted(json.loads(line)["ts"] for line in selected.lines), selected.other_rounds) == (own, other_rounds)


def test_other_text_and_a_repeated_line_are_no_events():
    (line,) = encode_lines([start(2)])
    assert load_votes([b"text", line, line]).event_count == 1


@pytest.mark.parametrize(
    ("later", "digests"),
    [
        ([], ["second"]),
        ([start(1), *votes(0, digest="third")], ["third"]),
        ([*votes(0, ts=1), start(1, ts=2)], ["second"]),
    ],
    ids=["two clusters", "three clusters", "the beginning is read again"],
)
def test_only_the_votes_of_the_newest_cluster_count(later, digests):
    assert [digest for _, digest in load(*votes(0), start(1), *votes(0, digest="second"), *later).votes] == digests


def test_a_round_that_was_proposed_again_has_the_number_with_which_it_was_decided(tmp_path):
    index = load(start(2), ballot(), ballot(round=3, term=2), decided(0, 1, round=3, term=2))
    assert report(tmp_path, file_of(good_rounds(1, 1)), votes=index).last_round == 3


def test_an_empty_file_lacks_a_round_and_no_logs(tmp_path):
    assert verdicts(tmp_path, b"", votes=load(start(2)))["majority"].needs == "at least one round"


def test_a_counterexample_has_the_votes_of_its_lines_in_the_file_once(tmp_path):
    data = file_of([[(0, "b", 2, "2"), (0, "b", 1, "1")]])
    rules = verdicts(tmp_path, data, [write_short_history(tmp_path, "1")], votes=load(ballot()))
    assert [[vote["event"] for vote in rules[rule].counterexample.votes] for rule in ("order", "no-loss")] == [
        ["ballot", "votes"],
        [],
    ]


@pytest.mark.parametrize(("end", "lines"), [(SIZE, (1, 3)), (0, None), (SIZE + 1, None)])
def test_a_repair_has_line_numbers_if_its_bytes_were_checked(tmp_path, end, lines):
    checked = report(tmp_path, file_of(good_rounds(1, 1)), votes=load(repaired(1, 0, end)))
    assert [each.lines for each in checked.repairs] == [lines]


def test_a_log_without_line_numbers_is_of_one_process_and_proves_no_wrong_order():
    lines = [json.dumps({"ts": 1} | each).encode() for each in (UNKNOWN, grant(2), grant(), KNOWN)]
    assert select_own_votes(lines, [SimpleNamespace(digest=lambda _: b"\xaa")]) == (lines, 0)
    result = check_writers(load_votes(lines), [0, 10, 20])
    assert (result.findings.count, str(result.coverage)) == (0, "1 of 2 rounds")
