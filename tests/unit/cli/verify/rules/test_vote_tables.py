"""`majority` and `one-writer` on logs of a few lines: with even numbers of nodes, with learners, and with lost lines.

An event is of node 0, which leads term 1, unless it says otherwise. The leader's ballot is its own vote.
"""

import json
from collections import Counter
from types import SimpleNamespace

import pytest

from node_runtime.protocol.config import MAX_NODES
from tests.support.verify_builders import file_of, good_rounds, report, verdicts, write_short_history
from votesync_cli.errors import EnvironmentFault
from votesync_cli.verify.readers.own_votes import select_own_votes
from votesync_cli.verify.readers.vote_evidence import decode_event, load_votes, nodes_in_bit_set
from votesync_cli.verify.rules.writers import check_writers

SIZE = len(file_of(good_rounds(1, 1)))
LOST = {"event": "lost", "node": 0}  # takes a number in the log of node 0, but is not in it


def event(name, node=0, **fields):
    return {"event": name, "node": node, "term": 1} | fields


def start(nodes, node=0, **fields):
    """Start a node of a cluster of this size. `last` is the last round in its journal."""
    return event("start", node, nodes=nodes, last=0) | fields


def members(voters, learners=(), **fields):
    return event("members", round=1, voters=voters, learners=learners) | fields


def ballot(**fields):
    return event("ballot", round=2, digest="d", offset=0, size=SIZE, count=1) | fields


def votes(*nodes, **fields):
    return [event("vote", node, first=fields.get("round", 2), round=2, digest="d", ok=True) | fields for node in nodes]


def decided(*nodes, **fields):
    """Decide round 2 with the votes of these nodes."""
    return event("decided", round=2, digest="d", votes=nodes) | fields


def encode_lines(events):
    counts = Counter()
    for moment, each in enumerate(events, 1):
        counts[each["node"]] += 1
        if each is not LOST:
            yield json.dumps({"ts": moment, "mono": moment, "line": counts[each["node"]]} | each).encode()


def load(*events):
    return load_votes(encode_lines(events))


def check_majority(directory, events):
    """Check a file whose only round is that of `ballot()`."""
    return verdicts(directory, file_of(good_rounds(1, 1)), votes=load(*events))["majority"]


@pytest.mark.parametrize(
    ("events", "count"),
    [
        pytest.param([start(1), ballot()], "1 of 1", id="a single node"),
        pytest.param([start(2), ballot(), *votes(1)], "2 of 2", id="both of two nodes"),
        pytest.param([start(4), ballot(), decided(0, 1, 3)], "3 of 4", id="three of four nodes"),
        pytest.param(
            [members([0, 1, 2], learners=[3, 4]), ballot(), decided(0, 1)], "2 of 3", id="two learners are not needed"
        ),
        pytest.param([start(2), ballot(), *votes(1, first=2, round=3)], "2 of 2", id="one vote covers several rounds"),
        pytest.param(
            [members([0, 1]), ballot(), *votes(1, first=2, round=3, term=2)], "2 of 2", id="the vote goes to the next leader"
        ),
        pytest.param([start(4), *votes(1, 2, 3, round=1)], "3 of 4", id="the log of the leader is lost"),
        pytest.param([start(4), start(1, last=1), ballot()], "1 of 1", id="a node restarts in a cluster that has shrunk"),
        pytest.param(
            [members([0], term=2), members([0, 1], node=1), ballot(term=2)],
            "1 of 1",
            id="a later leader has replaced the list of members",
        ),
    ],
)
def test_a_round_passes_with_the_votes_of_more_than_half_of_the_voters(tmp_path, events, count):
    """A vote for several rounds counts for each of them, even in a later term, unless a later leader has replaced the round.

    The voters are the members at the time of the round, without the learners.
    """
    verdict = check_majority(tmp_path, events)
    assert verdict.status == "PASS"
    assert verdict.detail == f"1 round with at least {count} votes"


@pytest.mark.parametrize(
    ("events", "count"),
    [
        pytest.param([start(2), ballot(), decided(0)], "1 of 2", id="one of two nodes"),
        pytest.param([start(4), ballot(), decided(0, 1)], "2 of 4", id="two of four nodes"),
        pytest.param(
            [members([0, 1, 2, 3], learners=[4]), ballot(), decided(0, 1)], "2 of 4", id="two of four beside a learner"
        ),
        pytest.param([start(2), members([0], round=3), ballot(), decided(0)], "1 of 2", id="the cluster shrinks only later"),
        pytest.param(
            [start(5), ballot(round=3), decided(0, 1, round=3)],
            "2 of 4",
            id="too few even if a lost round has removed one of five",
        ),
    ],
)
def test_a_round_fails_if_the_leader_decided_it_with_half_of_the_votes(tmp_path, events, count):
    """A `decided` line lists the votes that the leader has counted, so lost lines cannot excuse too few of them.

    But a round that no log shows may have removed one voter, so the votes are held against the smallest cluster that is
    possible.
    """
    verdict = check_majority(tmp_path, events)
    assert verdict.status == "FAIL"
    assert f"got only {count} votes" in verdict.counterexample.what


@pytest.mark.parametrize(
    "events",
    [
        pytest.param([start(2), ballot(), *votes(1, ok=False)], id="the only logged vote is a refusal"),
        pytest.param([ballot(), decided(0, 1)], id="no log tells the size of the cluster"),
        pytest.param([start(1, joins=True), ballot()], id="only a joining node tells the size"),
        pytest.param([members([0, 1, 2, 3], learners=[4]), ballot(), *votes(1, 4)], id="the third vote is a learner's"),
        pytest.param([members([0, 1, 2, 3], learners=[4]), *votes(1, 2, 4)], id="no ballot, and the third vote is a learner's"),
        pytest.param([start(4), ballot(round=3), decided(0, 1, round=3)], id="a lost round may have removed one of four"),
        pytest.param([start(2), ballot(term=2), *votes(1, first=2, round=3)], id="the vote went to an earlier leader"),
        pytest.param(
            [start(2), ballot(), ballot(term=2, size=1), *votes(1, first=2, round=3, term=2)],
            id="the vote went to a leader that replaced the round",
        ),
        pytest.param([start(4), *votes(1, 2), *votes(3, digest="other")], id="the third vote is for another content"),
        pytest.param([start(2), *votes(1, 1, first=1)], id="one node has voted twice"),
    ],
)
def test_a_round_is_not_checked_if_the_logs_prove_neither_a_majority_nor_a_wrong_decision(tmp_path, events):
    """Logs may lack lines, so too few votes prove a violation only in a `decided` line, and only for a known number of voters.

    A majority is proved only by different voters that have accepted the same proposal.
    """
    assert check_majority(tmp_path, events).status == "NOT CHECKED"


def test_votes_without_a_ballot_prove_only_one_round(tmp_path):
    checked = report(tmp_path, file_of(good_rounds(3, 1)), votes=load(start(1), *votes(0)))
    assert any(each.needs.endswith("(for the rounds at lines 4, 7)") for each in checked.unchecked)


def grant(index=1, **fields):
    """Grant ten bytes: five to node 1, and five to node 2."""
    offset = 10 * (index - 1)
    turns = [[1, 1, offset, offset + 5], [2, 1, offset + 5, offset + 10]]
    return event("grant", round=index, attempt=0, turn=0, more=0, turns=turns) | fields


def turn(node, *turns, **fields):
    """Let a node write turns. Each is its number, its first byte and its end."""
    return event("turn", node, round=1, attempt=0, turns=turns) | fields


ROUND_STARTS = [0, 10, 20, 30]
SECOND_TURN_AGAIN = grant(attempt=1, turn=1, turns=[[2, 1, 5, 10]])


@pytest.mark.parametrize(
    ("events", "violation"),
    [
        pytest.param([grant(), turn(1, [0, 0, 10])], "belongs to node 2", id="a node writes another's turn too"),
        pytest.param([grant(), turn(1, [0, 1, 5])], "at byte 1 instead of byte 0", id="a node writes at a wrong offset"),
        pytest.param([grant(), turn(1, [0, 0, 4])], "up to byte 4", id="a node writes too little"),
        pytest.param([grant(), turn(2, [1, 5, 11])], "up to byte 11", id="a node writes too much"),
        pytest.param(
            [grant(), turn(1, [0, 0, 5]), turn(0, [0, 0, 5])],
            "by nodes 1 and 0",
            id="the owner and the leader both write a turn",
        ),
        pytest.param(
            [SECOND_TURN_AGAIN, turn(1, [1, 5, 10], attempt=1)],
            "belongs to node 2",
            id="a node takes a turn that was granted again",
        ),
        pytest.param([grant(), grant(3), turn(1, [0, 10, 15], round=2)], "never granted", id="a node writes without a grant"),
        pytest.param([grant(), grant(2, node=1)], "both led term 1", id="two leaders grant in one term"),
        pytest.param([ballot(round=1), ballot(node=1)], "both led term 1", id="two leaders propose in one term"),
        pytest.param([grant(), grant()], "granted twice", id="the leader repeats a grant"),
        pytest.param([grant(2), grant()], "after a later grant", id="the leader grants round 1 after round 2"),
        pytest.param(
            [ballot(round=1), grant(), grant(2)], "before round 1 was written", id="the leader does not wait for the writers"
        ),
        pytest.param(
            [grant(), grant(2), turn(1, [0, 10, 15], round=2), turn(1, [0, 0, 5])],
            "round 1 under an old grant",
            id="a node goes back to an old grant",
        ),
        pytest.param([event("stop", term=2), event("stop")], "went back from term 2 to term 1", id="a node forgets its term"),
    ],
)
def test_one_writer_fails_if_a_grant_or_a_write_is_out_of_turn(events, violation):
    """One node writes at a time because the only leader of a term grants a round only after the one before is written.

    A grant divides the round into turns, and either the owner of a turn or the leader writes exactly its bytes.
    """
    findings = check_writers(load(*events), ROUND_STARTS).findings
    assert findings.count == 1
    assert violation in findings.first.what


@pytest.mark.parametrize(
    "events",
    [
        pytest.param([grant(), turn(1, [0, 0, 5]), turn(2, [1, 5, 10])], id="each node writes its turn"),
        pytest.param([grant(), turn(0, [0, 0, 10])], id="the leader writes for absent nodes"),
        pytest.param([grant(more=1), turn(3, [2, 10, 11])], id="the grant lists only its first turns"),
        pytest.param([grant(), LOST, grant(3), turn(1, [0, 10, 15], round=2)], id="a lost line may be the grant"),
        pytest.param([grant(), grant(ts=1, mono=1, line=1)], id="a line of the log is read twice"),
        pytest.param([grant(2), start(3, last=2), grant()], id="a restarted leader grants an earlier round"),
        pytest.param([grant(2), LOST, grant()], id="a lost line may be a restart"),
        pytest.param([ballot(round=1), grant(), event("written", round=1), grant(2)], id="the leader waits for the writers"),
        pytest.param([ballot(round=1), grant(), event("repair"), grant(2)], id="the leader finds the round in the file"),
        pytest.param([ballot(round=1), grant(), grant(2, term=2)], id="a new term ends the old grant"),
        pytest.param([ballot(round=1), grant(), SECOND_TURN_AGAIN], id="the leader grants a late turn again"),
    ],
)
def test_one_writer_accepts_every_log_that_correct_nodes_can_leave(events):
    assert check_writers(load(*events), ROUND_STARTS).findings.count == 0


@pytest.mark.parametrize(
    ("events", "coverage"),
    [
        pytest.param([grant(), grant(2)], "2 of 3 rounds", id="two rounds were granted"),
        pytest.param([event("repair", start=10, end=30, changed=True)], "2 of 3 rounds", id="a repair rewrote two rounds"),
        pytest.param([event("repair", start=10, end=30)], "0 of 3 rounds", id="a repair only compared them"),
        pytest.param([grant(2), LOST, grant()], "1 of 3 rounds", id="a lost line leaves round 1 in doubt"),
    ],
)
def test_one_writer_covers_only_the_rounds_whose_writer_the_logs_show(events, coverage):
    """A round is written under a grant or by a repair, so one of the two has to be in the logs.

    A grant that is out of order after a lost line may or may not be a violation, so its round does not count.
    """
    assert str(check_writers(load(*events), ROUND_STARTS).coverage) == coverage


def test_every_wrong_turn_is_counted():
    assert check_writers(load(grant(), turn(3, [0, 0, 5], [1, 5, 10])), [0, 10]).findings.count == 2


@pytest.mark.parametrize(
    ("line", "field"),
    [
        pytest.param(members([]), "voters", id="a cluster without voters"),
        pytest.param(members([0, MAX_NODES]), "voters", id="a node id above the limit"),
        pytest.param(decided(-1), "votes", id="a negative node id"),
        pytest.param(*votes(0, first=3), "first", id="a vote for rounds 3 to 2"),
        pytest.param(*votes(0, first=1, round=65_537), "first", id="a vote for too many rounds"),
        pytest.param(grant(turns=[]), "turns", id="a grant without turns"),
        pytest.param(event("kept", ts=2**35, file="a", start=0, end=1), "ts", id="a time a thousand years ahead"),
    ],
)
def test_an_invalid_line_is_counted_and_not_used(line, field):
    """The user's nodes write their own vote logs, so a field may have a value that no correct node logs."""
    index = load(line)
    assert index.event_count == 0
    assert index.unusable == {f"`{field}` of `{line['event']}`": 1}


def test_a_line_of_a_node_that_no_cluster_can_have_is_ignored():
    index = load(event("stop", MAX_NODES))
    assert index.event_count == 0
    assert index.unusable == {}


def test_the_first_members_are_the_fewest_that_a_node_started_with():
    assert load(start(4), start(2), start(3)).initial_size == 2


def test_a_log_of_a_later_version_is_refused():
    with pytest.raises(EnvironmentFault, match="vote log of node 0"):
        load(start(3, version=999))


@pytest.mark.parametrize(
    ("fields", "is_event"),
    [
        pytest.param({}, True, id="a known event"),
        pytest.param({"event": "new"}, False, id="an event of the user's own"),
        pytest.param({"event": "new", "line": 1}, True, id="a numbered event of a later version"),
        pytest.param({"node": "a"}, False, id="a name in place of the node id"),
        pytest.param({"ts": "a"}, False, id="text in place of the time"),
    ],
)
def test_json_that_a_node_prints_is_an_event_only_if_it_has_the_fields_of_a_vote_log(fields, is_event):
    """A node of the user's may print JSON of its own, which must not be taken for evidence."""
    assert (decode_event(b"node | " + json.dumps(event("stop", ts=1, mono=1) | fields).encode()) is not None) is is_event


@pytest.mark.parametrize(
    ("events", "size"),
    [
        pytest.param([event("written", round=1, position=9), event("repair", end=5)], 9, id="a repair of an earlier part"),
        pytest.param(
            [event("repair", end=9), event("written", round=1, position=5)], 9, id="a late report of an earlier round"
        ),
    ],
)
def test_the_written_size_never_shrinks(events, size):
    assert load(*events).written_size == size


@pytest.mark.parametrize(
    ("restarted", "fields", "voters"),
    [
        pytest.param([0, 1], {}, [0, 1, 2, 3], id="only half start empty"),
        pytest.param([0, 1, 2], {}, [0, 1, 2], id="three start empty"),
        pytest.param([0, 1, 2], {"last": 2}, [0, 1, 2, 3], id="three restart with their journals"),
        pytest.param([0, 1, 2], {"recovering": True}, [0, 1, 2, 3], id="three are being repaired"),
        pytest.param([0, 1, 2], {"joins": True}, [0, 1, 2, 3], id="three join as replacements"),
    ],
)
def test_a_new_cluster_begins_when_more_than_half_of_four_nodes_start_empty(restarted, fields, voters):
    """The votes of a node that has not restarted then belong to the old cluster, and do not count."""
    index = load(*votes(0, 1, 2, 3), *(start(4, node, **fields) for node in restarted), *votes(0, 1, 2, 3))
    assert list(nodes_in_bit_set(index.votes[2, "d"])) == voters


def repaired(ts, start, end, node=0):
    return event("repaired", node, ts=ts, part="file", start=start, end=end)


@pytest.mark.parametrize(
    ("events", "repairs"),
    [
        pytest.param([repaired(0, 0, 5), repaired(0.25, 5, 9)], [(0, 9, "")], id="the next bytes within a quarter of a second"),
        pytest.param(
            [repaired(1, 0, 5), repaired(1.5, 5, 9)], [(0, 5, ""), (5, 9, "")], id="the next bytes half a second later"
        ),
        pytest.param([repaired(1, 0, 5), repaired(1.25, 4, 9)], [(0, 5, ""), (4, 9, "")], id="a byte is repaired again"),
        pytest.param([repaired(1, 5, 9, node=1), repaired(1.25, 0, 5)], [(5, 9, ""), (0, 5, "")], id="two nodes repair"),
        pytest.param(
            [repaired(1, 0, 5), event("kept", ts=1.25, file="a", start=5, end=9)],
            [(0, 9, "a")],
            id="appended bytes are moved to another file",
        ),
        pytest.param([repaired(1, 0, 5) | {"part": "journal"}], [], id="a journal is repaired, and not the file"),
    ],
)
def test_the_parts_of_one_repair_are_joined(events, repairs):
    """A node logs one repair in parts that follow each other at once, in time and in the file.

    A repair is its first byte, its end, and the file that keeps the replaced bytes.
    """
    assert [(each.start, each.end, each.kept) for each in load(*events).list_file_repairs()] == repairs


def test_the_events_of_a_counterexample_are_those_of_its_round():
    index = load(start(4), ballot(), ballot(), decided(0, 2), turn(1, [0, 0, 5]), turn(2, [0, 0, 5], round=2))
    _, counted, written = index.events_for_round(2)
    assert counted["yes"] == [0, 2]
    assert counted["of"] == 4
    assert counted["decided"]
    assert written["node"] == 2


KNOWN, UNKNOWN = ballot(round=2, digest="aa"), ballot(round=3)


@pytest.mark.parametrize(
    ("events", "own", "other_rounds"),
    [
        pytest.param(
            [UNKNOWN, KNOWN, UNKNOWN | {"node": 1}], [1, 2, 3], 0, id="another node has a round that led to the known one"
        ),
        pytest.param([UNKNOWN, LOST, KNOWN], [3], 1, id="a lost line may hide a restart"),
        pytest.param([UNKNOWN, start(3), KNOWN, event("stop")], [2, 3, 4], 1, id="the log of a process before the restore"),
        pytest.param(
            [start(3), KNOWN, UNKNOWN, grant(1), grant(2), grant(3), ballot(), event("stop")],
            [1, 2, 4, 5],
            2,
            id="rounds that were written after the backup",
        ),
    ],
)
def test_a_log_is_the_project_s_up_to_its_last_round_that_a_journal_has(events, own, other_rounds):
    """A digest covers all earlier rounds, so what a process has logged before a known round is of the same history.

    After a restore, the journals have only the KNOWN round. `own` numbers the events that count, from 1.
    """
    journals = [SimpleNamespace(digest=lambda _: b""), SimpleNamespace(digest=lambda _: b"\xaa")]
    selected = select_own_votes([b"text", *encode_lines(events)], journals)
    assert sorted(json.loads(line)["ts"] for line in selected.lines) == own
    assert selected.other_rounds == other_rounds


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
    """A new cluster, as after `up --fresh`, uses the same round numbers again, so older votes are about another file."""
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


@pytest.mark.parametrize(
    ("end", "lines"),
    [
        pytest.param(SIZE, (1, 3), id="the whole round was repaired"),
        pytest.param(SIZE + 1, None, id="the repair ends after the checked part"),
    ],
)
def test_a_repair_has_line_numbers_if_its_bytes_were_checked(tmp_path, end, lines):
    checked = report(tmp_path, file_of(good_rounds(1, 1)), votes=load(repaired(1, 0, end)))
    assert [each.lines for each in checked.repairs] == [lines]


def test_a_log_without_line_numbers_is_of_one_process_and_proves_no_wrong_order():
    lines = [json.dumps({"ts": 1} | each).encode() for each in (UNKNOWN, grant(2), grant(), KNOWN)]
    assert select_own_votes(lines, [SimpleNamespace(digest=lambda _: b"\xaa")]) == (lines, 0)
    result = check_writers(load_votes(lines), [0, 10, 20])
    assert result.findings.count == 0
    assert str(result.coverage) == "1 of 2 rounds"
