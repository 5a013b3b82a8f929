"""`agreement` with even numbers of nodes, with learners, with journals that may have lost rounds, and with compacted ones."""

import hashlib
import io
from contextlib import closing

import pytest

from node_runtime.disk.checkpoint_files import FETCHED_DRAFT
from node_runtime.disk.journal import Journal
from node_runtime.protocol.checkpoint import Checkpoint, encode_head, seal
from node_runtime.protocol.messages import Member
from node_runtime.protocol.round_codec import encode_member_round
from tests.support.journal_builders import TAG, chain, write
from tests.support.portable_storage import PortableStorage
from tests.support.verify_builders import file_of, good_rounds, verdicts, write_output
from tests.support.vote_builders import load_logs, logs_of
from votesync_cli.verify.journal_evidence import NodeJournal
from votesync_cli.verify.rules_journal import FileFacts, JournalChecker, find_journal_dirs

ROWS = good_rounds(4, sessions=1)
ROUNDS = chain(ROWS)
SIZE = ROUNDS[0].end  # of each round
OTHER = [[(0, "0", 7, "x")]]


def judge(directory, data, **evidence):
    return verdicts(directory, data, journals=find_journal_dirs(directory), **evidence)["agreement"]


def describe(verdict):
    return f"{verdict.status}: {verdict.counterexample.what if verdict.counterexample else verdict.needs or verdict.detail}"


def read_decided(directory, data=b"", limit=10**6):
    """Return the decided file, and whether it is whole."""
    with write_output(directory, data).open("rb") as file:
        file.read()  # as the other rules have done
        decided = JournalChecker(file, find_journal_dirs(directory), FileFacts(0)).write_decided_file(io.BytesIO(), limit)
    return decided and (decided.file.getvalue(), decided.is_whole)


@pytest.mark.parametrize(
    ("voters", "learners", "result", "decided"),
    [
        ("yy", "", "PASS: 2 journals, decided up to round 3", 2),
        ("yn", "", "FAIL: line 4 was never decided: only 1 of 2 journals have round 3", 1),
        ("yyyn", "", "PASS", 2),
        ("yynn", "", "FAIL: line 4 was never decided: only 2 of 4", 1),
        ("yynn", "y", "FAIL: line 4 was never decided: only 2 of 4", 1),
        ("ynn", "yy", "FAIL: line 4 was never decided: only 1 of 3", 1),
        ("yyn", "nn", "PASS", 2),
        ("yyy-", "", "NOT CHECKED: the journal of node 3", 2),
        ("yyn-", "y", "NOT CHECKED: the complete journals of all nodes", 1),
        ("yynr", "", "NOT CHECKED", 1),
        ("ynnr", "", "FAIL: line 4 was never decided: only 1 of 4", 1),
        ("nrr", "", "FAIL: the file has", 1),
        ("on", "", "FAIL: line 5 is not what was decided: round 3", 1),
        ("ooo-", "", "FAIL: line 5 is not what was decided: round 3 in the journal of node 0", None),
        ("oon-", "o", "NOT CHECKED", 1),
        ("ooy-", "", "NOT CHECKED", 1),
        ("ooR-", "", "NOT CHECKED", None),
        ("oou-", "", "NOT CHECKED", None),
        ("yyyt", "", "PASS", 2),
        ("ttyy", "", "NOT CHECKED", 1),
        ("oooop-", "", "FAIL: line 5 is not what was decided: round 3 in the journal of node 0", None),
    ],
)
def test_only_more_than_half_of_the_voters_decide_the_last_round(tmp_path, voters, learners, result, decided):
    """A node has that round (y), lacks it (n), has another one (o), or its journal is missing (-).

    A journal that has replaced a lost one lacks it (r) or has the other (R). So does one whose end is unknown (u).
    A leader of another term has proposed the same messages (t) or the other ones (p).
    """
    kinds = voters + learners
    members = tuple(Member(node, bytes([node]) * 16, voter=node < len(voters)) for node in range(len(kinds)))
    start = [ROUNDS[0], encode_member_round(ROUNDS[0], 1, members)]
    ends = {"y": chain(ROWS[1:2], start[1])} | dict.fromkeys("oRu", chain(OTHER, start[1]))
    ends |= {"t": chain(ROWS[1:2], start[1], term=2), "p": chain(OTHER, start[1], term=2)}
    for node, kind in enumerate(kinds):
        if kind != "-":
            place = write(tmp_path, node, start + ends.get(kind, []), 2, nodes=1 if kind in "rR" else len(kinds))
        if kind == "u":
            (place / "promised").unlink()
    assert describe(judge(tmp_path, file_of(ROWS[:2]))).startswith(result)
    assert read_decided(tmp_path)[0] == file_of(ROWS[:decided] if decided else ROWS[:1] + OTHER)


@pytest.mark.parametrize(
    ("lengths", "lost", "is_whole", "status"),
    [
        ([2, 2], "", True, "FAIL"),
        ([2, 3], "", False, "FAIL"),
        ([2], "", False, "NOT CHECKED"),
        ([2, 2], "promised", False, "NOT CHECKED"),
        ([2, 2], "state", False, "NOT CHECKED"),
    ],
)
def test_the_end_of_the_log_is_known_only_from_whole_journals_of_all_voters(tmp_path, lengths, lost, is_whole, status):
    for node, length in enumerate(lengths):
        place = write(tmp_path, node, ROUNDS[:length], 2, nodes=2)
        if lost:
            (place / lost).unlink()
    assert read_decided(tmp_path, limit=2 * SIZE) == (file_of(ROWS[:2]), is_whole)
    assert read_decided(tmp_path, limit=2 * SIZE - 1) is None
    assert judge(tmp_path, file_of(ROWS)).status == status


def test_without_state_files_the_nodes_that_have_rounds_are_the_voters(tmp_path):
    for node, rounds in enumerate([ROUNDS, []]):
        (write(tmp_path, node, rounds, 0) / "state").unlink()
    assert judge(tmp_path, file_of(ROWS)).status == "PASS"


def test_the_first_round_that_two_nodes_decided_differently_is_named(tmp_path):
    write(tmp_path, 0, ROUNDS, 4, nodes=2)
    write(tmp_path, 1, [ROUNDS[0], *chain(OTHER * 2, ROUNDS[0])], 3, nodes=2)
    assert describe(judge(tmp_path, file_of(ROWS))) == "FAIL: nodes 0 and 1 decided different contents for round 2"


def open_journal(directory, node=0, nodes=1):
    place = str(directory / f"cluster_sync_{node + 1}")
    return closing(Journal.open(PortableStorage(), place, TAG, node, 65536, lambda *_: None, range(nodes)))


def install_base(journal, base, sessions=b""):
    content = encode_head(base, TAG) + sessions
    files = journal.checkpoints
    files.write_draft(FETCHED_DRAFT, 0, content + seal(hashlib.sha256(content)))
    journal.install_checkpoint(files.read_and_verify(f"{files.directory}/{FETCHED_DRAFT}"))


def write_compacted(directory, node=0, nodes=1, decided=4, sessions=b""):
    """Write a journal that has only the hashes of rounds 1 and 2."""
    base = Checkpoint(None, (), b"")
    for index in 0, 1:
        base = base.followed_by(ROUNDS[index], [], hashlib.sha256(file_of([ROWS[index]])).digest())
    with open_journal(directory, node, nodes) as journal:
        install_base(journal, base, sessions)
        journal.append(2, ROUNDS[2:], decided, 0)


@pytest.mark.parametrize(
    ("changed", "size", "result"),
    [
        (0, 4 * SIZE, f"PASS: 1 journal, decided up to round 4 (byte {4 * SIZE}); rounds up to 2 checked against checkpoint"),
        (1, 4 * SIZE, f"FAIL: bytes 0 to {SIZE} do not match their hash"),
        (2, 2 * SIZE, f"FAIL: bytes {SIZE} to {2 * SIZE} do not match their hash"),
        (3, 4 * SIZE, "FAIL: line 8 is not what was decided: round 3"),
        (4, 4 * SIZE, "FAIL: line 11 is not what was decided: round 4"),
        (0, SIZE + 1, f"FAIL: the file has {SIZE + 1} bytes, but node 0 has fsynced {2 * SIZE}"),
    ],
)
def test_a_compacted_journal_covers_the_whole_file(tmp_path, changed, size, result):
    write_compacted(tmp_path, decided=3)
    data = file_of(ROWS).replace(b"message: %d" % changed, b"message: x")[:size]
    assert describe(judge(tmp_path, data)).startswith(result)
    assert read_decided(tmp_path, data) == (data[:SIZE] + file_of(ROWS[1:]), True)


@pytest.mark.parametrize(("count", "is_project"), [(2, False), (3, True)])
def test_the_rounds_that_a_file_lacks_are_counted_after_a_checkpoint(tmp_path, count, is_project):
    write_compacted(tmp_path)
    verdict = judge(tmp_path, file_of(ROWS[:count]), is_project=is_project)
    assert (str(verdict.coverage.on_terminal), "votesync up" in verdict.needs) == (f"{count} of 4 rounds", is_project)


def test_a_journal_that_is_less_compacted_is_compared_too(tmp_path):
    write_compacted(tmp_path, nodes=2)
    write(tmp_path, 1, ROUNDS, 1, nodes=2)
    assert judge(tmp_path, file_of(ROWS)).status == "PASS"
    assert judge(tmp_path, file_of(ROWS).replace(b"message: 1", b"message: x")).violations == 2


def test_checkpoints_of_one_round_have_to_be_equal_and_readable(tmp_path):
    write_compacted(tmp_path, 0, 2)
    write_compacted(tmp_path, 1, 2, sessions=b"other")
    assert describe(judge(tmp_path, file_of(ROWS))) == "FAIL: nodes 0 and 1 have different checkpoints of round 2"
    (base,) = tmp_path.glob("cluster_sync_1/journal/*.base")
    base.write_bytes(b"damaged")
    verdict = judge(tmp_path, file_of(ROWS), is_project=True)
    assert describe(verdict) == f"FAIL: the journal of node 0 is damaged: the checkpoint {base} is unreadable"
    assert "replace 0`" in verdict.counterexample.hint
    assert read_journal(tmp_path).gap == "it begins with a checkpoint that cannot be read"


def read_journal(directory):
    with write_output(directory, b"").open("rb") as file:
        journal = NodeJournal(file.fileno(), directory / "cluster_sync_1")
        journal.read()
    return journal


def flip(data, index):
    return data[:index] + bytes([data[index] ^ 1]) + data[index + 1 :]


@pytest.mark.parametrize(
    ("change", "is_promised", "state"),
    [
        pytest.param(lambda data, _: data, True, (2, True, False, False), id="intact"),
        pytest.param(lambda data, second: data[:second], True, (1, False, False, True), id="cut between frames"),
        pytest.param(lambda data, second: data[: second + 2], True, (1, False, False, True), id="cut in a head"),
        pytest.param(lambda data, _: data[: data.rindex(b"message")], True, (1, False, False, True), id="cut in a frame"),
        pytest.param(lambda data, second: data[:second] + bytes(999), True, (1, False, False, True), id="zeroed"),
        pytest.param(lambda data, _: flip(data, data.rindex(b"message")), True, (1, False, True, True), id="last changed"),
        pytest.param(lambda data, second: flip(data, second + 11), True, (1, False, True, True), id="length changed"),
        pytest.param(lambda data, _: flip(data, data.rindex(b"message")), False, (1, True, False, False), id="torn"),
        pytest.param(lambda data, _: flip(data, data.index(b"message")), None, (0, False, True, False), id="first changed"),
        pytest.param(lambda data, _: data[:10], True, (0, False, False, True), id="cut in the header"),
        pytest.param(lambda data, second: data[:second] + b"x" * 999, True, (1, False, True, True), id="overwritten"),
        pytest.param(
            lambda data, _: flip(data, data.rindex(b"message")) + b"x", True, (1, False, True, True), id="changed before junk"
        ),
    ],
)
def test_a_damaged_journal_is_told_from_a_short_one(tmp_path, change, is_promised, state):
    """`state` is its length, and whether it is complete, is damaged, and has a gap. `is_promised` is about its second frame."""
    segment, promised = tmp_path / "cluster_sync_1/journal/00000001.log", tmp_path / "cluster_sync_1/promised"
    with open_journal(tmp_path) as journal:
        journal.append(0, ROUNDS[:1], 1, 0)
        first, promise = segment.read_bytes(), promised.read_bytes()
        journal.append(1, ROUNDS[1:2], 1, 0)
    data = segment.read_bytes()
    segment.write_bytes(change(data, next(index for index, byte in enumerate(first) if byte != data[index])))
    if is_promised is None:
        promised.unlink()
    elif not is_promised:
        promised.write_bytes(promise)
    journal = read_journal(tmp_path)
    assert (len(journal), journal.is_complete, bool(journal.damage), bool(journal.gap)) == state


@pytest.mark.parametrize(
    ("name", "content", "result"),
    [
        ("00000002.log", b"\0", "PASS"),
        ("00000003.log", b"\0", "NOT CHECKED: the complete journal of node 0 (the rounds after round 4"),
        ("00000002.log", b"x", "FAIL: the journal of node 0 is damaged: the header"),
    ],
)
def test_only_one_empty_segment_may_follow_the_end(tmp_path, name, content, result):
    place = write(tmp_path, 0, ROUNDS, 4, nodes=1)
    (place / "journal" / name).write_bytes(content * 100)
    assert describe(judge(place, file_of(ROWS))).startswith(result)
    assert read_journal(tmp_path).is_complete == (result == "PASS")


def test_a_journal_that_cannot_be_opened_proves_nothing(tmp_path):
    (tmp_path / "a/journal/00000001.log").mkdir(parents=True)
    (tmp_path / "other").mkdir()
    verdict = judge(tmp_path, file_of(ROWS))
    assert (verdict.status, str(verdict.coverage), read_decided(tmp_path)) == ("NOT CHECKED", "0 of 1 journal", None)
    assert verdict.needs.startswith("the complete journal of a (")


@pytest.mark.parametrize(("kept", "voters"), [(1, set()), (2, {0})])
def test_replaced_rounds_take_their_members_and_their_differences_with_them(tmp_path, kept, voters):
    old = [ROUNDS[0], encode_member_round(ROUNDS[0], 1, (Member(0, bytes(16), True), Member(1, bytes(16), False)))]
    new = chain([ROWS[1], *OTHER], old[kept - 1])
    with write_output(tmp_path, file_of(ROWS)).open("rb") as file:
        journal = NodeJournal(file.fileno(), tmp_path)
        journal.apply_frame(0, [*old, *chain(OTHER, old[1])], 1)
        journal.apply_frame(kept, new, 0)
    assert (journal.voters(1), journal.voters(2), journal.decided) == (set(), voters, 1)
    assert [journal.digest(index) for index in range(len(journal) + 1)] == [b"", *(each.digest for each in old[:kept] + new)]
    assert (journal.end(0), journal.end(1), journal.end(len(journal))) == (0, SIZE, new[1].end)
    assert journal.first_difference(len(journal))[1] == b"Mensagem: client 0 time: 7 - message: x"
    assert journal.first_difference(2) == (SIZE, b"")


def test_a_journal_that_is_being_repaired_may_have_lost_votes(tmp_path):
    with open_journal(tmp_path) as journal:
        journal.append(0, ROUNDS, 4, 0)
        journal.save_state(type(journal.state)(1, recovering=True))
    assert not read_journal(tmp_path).has_all_votes


@pytest.mark.parametrize(
    ("logged", "is_original", "status"),
    [(2, True, "FAIL"), (2, False, "NOT CHECKED"), (1, True, "NOT CHECKED"), (0, True, "NOT CHECKED")],
)
def test_only_the_original_file_has_to_have_all_that_was_logged_as_written(tmp_path, logged, is_original, status):
    write(tmp_path, 0, ROUNDS, 4, nodes=1)
    votes = load_logs(logs_of(ROWS[:logged])) if logged else None
    verdict = judge(tmp_path, file_of(ROWS[:1]), votes=votes, is_original=is_original, is_project=True)
    assert verdict.status == status
    assert "votesync up" in (verdict.needs or verdict.counterexample.hint)


def test_a_list_of_members_takes_the_place_of_a_lost_state_file(tmp_path):
    change = encode_member_round(ROUNDS[0], 1, (Member(0, bytes(16), True),))
    (write(tmp_path, 0, [ROUNDS[0], change], 2) / "state").unlink()
    assert (read_decided(tmp_path)[1], judge(tmp_path, file_of(ROWS)).status) == (True, "FAIL")


def test_a_damaged_journal_excuses_no_wrong_file(tmp_path):
    segment = write(tmp_path, 0, ROUNDS, 4, nodes=2) / "journal/00000001.log"
    segment.write_bytes(flip(segment.read_bytes(), 20))
    write(tmp_path, 1, ROUNDS, 4, nodes=2)
    verdict = judge(tmp_path, b"x")
    assert (verdict.violations, verdict.damaged) == (2, "")
    assert verdict.counterexample.places[1].text == "Container 0 "


def test_a_later_list_of_members_does_not_decide_an_earlier_round(tmp_path):
    write(tmp_path, 0, [ROUNDS[0], encode_member_round(ROUNDS[0], 1, (Member(0, bytes(16), True),))], 0, nodes=2)
    assert read_decided(tmp_path) == (b"", False)


@pytest.mark.parametrize(
    ("synced", "result"), [((1, 1), "NOT CHECKED"), ((1, 2), f"FAIL: the file has {SIZE} bytes, but node 1 has fsynced")]
)
def test_a_shared_file_has_to_have_what_any_node_has_fsynced(tmp_path, synced, result):
    for node, count in enumerate(synced):
        write(tmp_path, node, ROUNDS, 4, count, nodes=2)
    assert describe(judge(tmp_path, file_of(ROWS[:1]))).startswith(result)


def test_a_copy_has_to_have_only_what_its_own_node_has_fsynced(tmp_path):
    journal = write(tmp_path, 1, ROUNDS, 4, 4, nodes=2)
    (tmp_path / "other").touch()
    rules = verdicts(
        tmp_path, b"", journals=[journal], copies={0: tmp_path / "output.txt", 1: tmp_path / "other"}, is_project=True
    )
    assert (rules["agreement"].status, rules["copies"].violations) == ("NOT CHECKED", 1)
    assert rules["copies"].counterexample.hint == "`votesync up` restores it from the other nodes."


def test_an_empty_file_that_nobody_has_written_yet_is_not_too_short(tmp_path):
    write(tmp_path, 0, ROUNDS, 4, nodes=1)
    assert describe(judge(tmp_path, b"")).startswith("NOT CHECKED: the last decided rounds")


def change_voters(after, count):
    return encode_member_round(after, 1, tuple(Member(node, bytes([node]) * 16, True) for node in range(count)))


def test_each_round_is_decided_by_the_voters_of_its_time(tmp_path):
    first = change_voters(ROUNDS[0], 3)
    (second,) = chain(ROWS[1:2], first)
    for node in 0, 1:
        write(tmp_path, node, [ROUNDS[0], first, second, change_voters(second, 4)], 2, nodes=2)
    assert judge(tmp_path, file_of(ROWS[:2])).detail.startswith("2 journals, decided up to round 3 ")


def test_the_longest_journal_knows_the_end_of_the_log_and_its_voters(tmp_path):
    write(tmp_path, 0, [], 0, nodes=2)
    write(tmp_path, 1, [ROUNDS[0], change_voters(ROUNDS[0], 3)], 2, nodes=2)
    assert describe(judge(tmp_path, file_of(ROWS[:1]))) == "NOT CHECKED: the journal of node 2"
    with (tmp_path / "output.txt").open("rb") as file:
        checkers = [JournalChecker(file, journals, FileFacts(0)) for journals in ([], find_journal_dirs(tmp_path))]
        assert [each.log_end for each in checkers] == [0, SIZE]
        assert not checkers[1].write_decided_file(io.BytesIO(), SIZE).is_compacted


def test_a_line_that_shifts_the_rest_of_the_file_is_one_violation(tmp_path):
    write(tmp_path, 0, ROUNDS, 4, nodes=1)
    assert judge(tmp_path, b"junk\n" + file_of(ROWS)).violations == 1


@pytest.mark.parametrize("change", ["compacted", "emptied"])
def test_no_decided_file_is_made_from_a_journal_that_has_changed_meanwhile(tmp_path, change):
    place = write(tmp_path, 0, ROUNDS, 4, nodes=1)
    with write_output(tmp_path, b"").open("rb") as file:
        checker = JournalChecker(file, [place], FileFacts(0))
        place.rename(tmp_path / "old")
        write_compacted(tmp_path) if change == "compacted" else write(tmp_path, 0, [], 0, nodes=1)
        assert checker.write_decided_file(io.BytesIO(), 10**6) is None


def test_a_difference_in_the_last_round_that_stays_is_remembered(tmp_path):
    with write_output(tmp_path, b"Cx").open("rb") as file:
        journal = NodeJournal(file.fileno(), tmp_path)
        journal.apply_frame(0, ROUNDS, 0)
        journal.apply_frame(1, [], 0)
    assert (journal.first_difference(1), journal.has_all_votes) == ((1, b"Container 0 "), False)


def test_a_checkpoint_keeps_the_voters_of_the_rounds_that_it_replaces(tmp_path):
    change = change_voters(ROUNDS[0], 4)
    (last,) = chain(ROWS[1:2], change)
    with open_journal(tmp_path) as journal:
        install_base(journal, Checkpoint(None, (), b"").followed_by(last, [change], hashlib.sha256(file_of(ROWS[:2])).digest()))
    assert describe(judge(tmp_path, file_of(ROWS[:2]))) == "NOT CHECKED: the journal of node 1, node 2, node 3"


def test_a_bad_header_of_a_segment_that_a_checkpoint_replaces_is_no_damage(tmp_path):
    with open_journal(tmp_path) as journal:
        journal.save_state(type(journal.state)(1))
        for _ in range(3):  # more than one segment
            journal.append(0, chain([[(0, "0", 7, "x" * 40_000)]]), 0, 0)
    write_compacted(tmp_path)
    (tmp_path / "cluster_sync_1/journal/00000001.log").write_bytes(b"x" * 100)
    assert judge(tmp_path, file_of(ROWS)).status == "PASS"


def test_a_journal_decides_no_round_that_it_lacks(tmp_path):
    write(tmp_path, 0, ROUNDS[:2], 4, nodes=1)
    assert describe(judge(tmp_path, file_of(ROWS[:2]))).startswith("PASS: 1 journal, decided up to round 2 ")


def test_a_majority_may_refute_the_very_first_round(tmp_path):
    for node in range(3):
        write(tmp_path, node, chain(OTHER), 0, nodes=4)
    assert describe(judge(tmp_path, file_of(ROWS[:1]))).startswith("FAIL: line 2 is not what was decided: round 1")


def test_a_bad_first_frame_that_was_never_promised_is_a_torn_write(tmp_path):
    place = write(tmp_path, 0, ROUNDS, 0, nodes=1)
    (place / "promised").unlink()
    segment = place / "journal/00000001.log"
    segment.write_bytes(segment.read_bytes().replace(b"message", b"MESSAGE"))
    journal = read_journal(tmp_path)
    assert (len(journal), journal.damage) == (0, "")
