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
from votesync_cli.verify.readers.journal_evidence import NodeJournal
from votesync_cli.verify.rules.journal import JournalChecker, KnownFile, find_journal_dirs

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
        decided = JournalChecker(file, find_journal_dirs(directory), KnownFile(0)).write_decided_file(io.BytesIO(), limit)
    return decided and (decided.file.getvalue(), decided.is_whole)


def write_last_round(directory, voters, learners=""):
    """Write a journal for each word, which says what it has in the place of round 3, the second and last round of the file.

    A journal `has` that round, `lacks` it, has an `other` one, or is `missing`. A `new` one has replaced a lost journal, and
    lacks it. A `reproposed` round has the same messages in a later term.
    """
    words = voters.split() + learners.split()
    members = tuple(Member(node, bytes([node]) * 16, voter=node < len(voters.split())) for node in range(len(words)))
    start = [ROUNDS[0], encode_member_round(ROUNDS[0], 1, members)]
    ends = {
        "has": chain(ROWS[1:2], start[1]),
        "other": chain(OTHER, start[1]),
        "reproposed": chain(ROWS[1:2], start[1], term=2),
        "lacks": [],
        "new": [],
    }
    for node, word in enumerate(words):
        if word != "missing":
            write(directory, node, start + ends[word], decided=2, nodes=1 if word == "new" else len(words))


@pytest.mark.parametrize(
    ("voters", "learners", "result"),
    [
        pytest.param("has has", "", "PASS: 2 journals, decided up to round 3", id="both of two"),
        pytest.param("has lacks", "", "FAIL: line 4 was never decided: only 1 of 2 journals have round 3", id="one of two"),
        pytest.param("has has has lacks", "", "PASS", id="three of four"),
        pytest.param("has has lacks lacks", "", "FAIL: line 4 was never decided: only 2 of 4", id="two of four"),
        pytest.param("has has lacks lacks", "has", "FAIL: line 4 was never decided: only 2 of 4", id="a learner does not help"),
        pytest.param("has has lacks", "lacks lacks", "PASS", id="learners are not needed"),
        pytest.param(
            "has has lacks missing", "has", "NOT CHECKED: the complete journals", id="the missing journal would decide"
        ),
        pytest.param("has has lacks new", "", "NOT CHECKED", id="a replaced journal may have had the round"),
        pytest.param("has lacks lacks new", "", "FAIL: line 4 was never decided", id="too few even with a replaced journal"),
        pytest.param(
            "other other other missing", "", "FAIL: line 5 is not what was decided", id="a majority has another round"
        ),
        pytest.param("other other lacks missing", "other", "NOT CHECKED", id="half and a learner have another round"),
        pytest.param("reproposed reproposed has has", "", "NOT CHECKED", id="the votes of two terms do not add up"),
    ],
)
def test_the_last_round_of_the_file_has_to_be_in_the_journals_of_a_majority(tmp_path, voters, learners, result):
    """A round may be written only after more than half of the voters have stored it in the same term.

    A missing or replaced journal may have had it, so the rule is not checked if that journal would make the difference.
    In the file, that round begins at line 4, and the text of its message is in line 5.
    """
    write_last_round(tmp_path, voters, learners)
    assert describe(judge(tmp_path, file_of(ROWS[:2]))).startswith(result)


@pytest.mark.parametrize(
    ("voters", "learners", "rows"),
    [
        pytest.param("has has has missing", "", ROWS[:2], id="three of four"),
        pytest.param("has has lacks lacks", "has", ROWS[:1], id="two of four and a learner"),
        pytest.param("other other other missing", "", ROWS[:1] + OTHER, id="a majority has another round"),
    ],
)
def test_the_decided_file_ends_with_the_last_round_that_a_majority_has(tmp_path, voters, learners, rows):
    write_last_round(tmp_path, voters, learners)
    content, _ = read_decided(tmp_path)
    assert content == file_of(rows)


@pytest.mark.parametrize(
    ("nodes", "lost", "status"),
    [
        pytest.param([0, 1], [], "FAIL", id="both journals are whole"),
        pytest.param([0], [], "NOT CHECKED", id="a journal is missing"),
        pytest.param([0, 1], ["promised"], "NOT CHECKED", id="the records of where the journals end are lost"),
        pytest.param([0, 1], ["state"], "NOT CHECKED", id="the records of the voters are lost"),
    ],
)
def test_only_whole_journals_of_both_voters_prove_that_a_file_is_too_long(tmp_path, nodes, lost, status):
    """Otherwise the last rounds of the file may be in a journal, or in a part of one, that the check does not have."""
    for node in nodes:
        place = write(tmp_path, node, ROUNDS[:2], decided=2, nodes=2)
        for name in lost:
            (place / name).unlink()
    assert judge(tmp_path, file_of(ROWS)).status == status


def test_no_decided_file_is_made_above_the_limit_of_its_size(tmp_path):
    write(tmp_path, 0, ROUNDS[:2], decided=2, nodes=1)
    assert read_decided(tmp_path, limit=2 * SIZE) == (file_of(ROWS[:2]), True)
    assert read_decided(tmp_path, limit=2 * SIZE - 1) is None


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
        pytest.param(
            0,
            4 * SIZE,
            f"PASS: 1 journal, decided up to round 4 (byte {4 * SIZE}); rounds up to 2 checked against checkpoint",
            id="an intact file",
        ),
        pytest.param(1, 4 * SIZE, "FAIL: lines 1 to 3 do not match their hash", id="an edit in the first compacted round"),
        pytest.param(2, 2 * SIZE, "FAIL: lines 4 to 6 do not match their hash", id="an edit in the last compacted round"),
        pytest.param(3, 4 * SIZE, "FAIL: line 8 is not what was decided: round 3", id="an edit after the checkpoint"),
        pytest.param(
            0,
            SIZE + 1,
            "FAIL: the file has 4 lines, and is shorter than what node 0 has fsynced",
            id="a file that ends before the checkpoint",
        ),
    ],
)
def test_a_compacted_journal_covers_the_whole_file(tmp_path, changed, size, result):
    """The checkpoint has hashes of the deleted rounds, so an edit there is still found, but only as a range of lines."""
    write_compacted(tmp_path, decided=3)
    data = file_of(ROWS).replace(b"message: %d" % changed, b"message: x")[:size]
    assert describe(judge(tmp_path, data)).startswith(result)


def test_the_rounds_that_a_file_lacks_are_counted_after_a_checkpoint(tmp_path):
    write_compacted(tmp_path)
    verdict = judge(tmp_path, file_of(ROWS[:3]), is_project=True)
    assert str(verdict.coverage) == "3 of 4 rounds"
    assert "votesync up" in verdict.needs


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


def change_second_frame(directory, change, *, is_promised=True):
    """Write a journal of two frames, and read it after `change(content, offset of the second frame)`."""
    segment = directory / "cluster_sync_1/journal/00000001.log"
    promised = directory / "cluster_sync_1/promised"
    with open_journal(directory) as journal:
        journal.append(0, ROUNDS[:1], 1, 0)
        first = segment.read_bytes()
        first_promise = promised.read_bytes()
        journal.append(1, ROUNDS[1:2], 1, 0)
    data = segment.read_bytes()
    segment.write_bytes(change(data, next(index for index, byte in enumerate(first) if byte != data[index])))
    if not is_promised:
        promised.write_bytes(first_promise)
    return read_journal(directory)


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda data, second: data[:second], id="a copy ends between two frames"),
        pytest.param(lambda data, second: data[: second + 2], id="a copy ends in the head of a frame"),
        pytest.param(lambda data, _: data[: data.rindex(b"message")], id="a copy ends in a message"),
        pytest.param(lambda data, second: data[:second] + bytes(999), id="a copy was made before the frame was written"),
    ],
)
def test_a_journal_that_ends_early_is_incomplete_but_not_damaged(tmp_path, change):
    """A copy of a running node's journal can end anywhere, which is no fault of that node."""
    journal = change_second_frame(tmp_path, change)
    assert len(journal) == 1
    assert not journal.is_complete
    assert journal.damage == ""


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda data, _: flip(data, data.rindex(b"message")), id="a bit of a message has flipped"),
        pytest.param(lambda data, second: flip(data, second + 11), id="a bit of the length has flipped"),
        pytest.param(lambda data, second: data[:second] + b"x" * 999, id="the frame was overwritten"),
    ],
)
def test_a_journal_is_damaged_if_a_promised_frame_has_changed(tmp_path, change):
    """The node has recorded that this frame was stored, so an unfinished write cannot explain other bytes there."""
    journal = change_second_frame(tmp_path, change)
    assert len(journal) == 1
    assert journal.damage


def test_a_write_that_a_crash_tore_before_it_was_promised_leaves_a_complete_journal(tmp_path):
    journal = change_second_frame(tmp_path, lambda data, _: flip(data, data.rindex(b"message")), is_promised=False)
    assert journal.is_complete
    assert journal.damage == ""


@pytest.mark.parametrize(
    ("name", "content", "result"),
    [
        pytest.param("00000002.log", b"\0", "PASS", id="the node has prepared its next segment"),
        pytest.param(
            "00000003.log",
            b"\0",
            "NOT CHECKED: the complete journal of node 0 (the rounds after round 4",
            id="a segment in between was deleted",
        ),
        pytest.param(
            "00000002.log", b"x", "FAIL: the journal of node 0 is damaged: the header", id="the next segment was overwritten"
        ),
    ],
)
def test_only_one_empty_segment_may_follow_the_end(tmp_path, name, content, result):
    """A node may have begun its next segment, but any later one shows that a segment with rounds may be missing."""
    place = write(tmp_path, 0, ROUNDS, 4, nodes=1)
    (place / "journal" / name).write_bytes(content * 100)
    assert describe(judge(place, file_of(ROWS))).startswith(result)


def test_a_journal_that_cannot_be_opened_proves_nothing(tmp_path):
    (tmp_path / "a/journal/00000001.log").mkdir(parents=True)
    (tmp_path / "other").mkdir()
    verdict = judge(tmp_path, file_of(ROWS))
    assert verdict.status == "NOT CHECKED"
    assert str(verdict.coverage) == "0 of 1 journal"
    assert read_decided(tmp_path) is None
    assert verdict.needs.startswith("the complete journal of a (")


@pytest.mark.parametrize(
    ("kept", "voters"),
    [
        pytest.param(1, set(), id="a new leader replaces the change of members"),
        pytest.param(2, {0}, id="a new leader keeps the change of members"),
    ],
)
def test_a_list_of_members_counts_only_while_its_round_is_in_the_journal(tmp_path, kept, voters):
    old = [ROUNDS[0], change_voters(ROUNDS[0], 1)]
    with write_output(tmp_path, file_of(ROWS)).open("rb") as file:
        journal = NodeJournal(file.fileno(), tmp_path)
        journal.apply_frame(0, old, 1)
        journal.apply_frame(kept, chain(ROWS[1:], old[kept - 1]), 0)
    assert journal.voters(2) == voters


def test_a_journal_that_is_being_repaired_may_have_lost_votes(tmp_path):
    with open_journal(tmp_path) as journal:
        journal.append(0, ROUNDS, 4, 0)
        journal.save_state(type(journal.state)(1, recovering=True))
    assert not read_journal(tmp_path).has_all_votes


@pytest.mark.parametrize(
    ("logged", "is_original", "status"),
    [
        pytest.param(2, True, "FAIL", id="the project's file was cut"),
        pytest.param(2, False, "NOT CHECKED", id="the user checks an earlier copy"),
        pytest.param(1, True, "NOT CHECKED", id="the nodes stopped before they wrote more"),
        pytest.param(0, True, "NOT CHECKED", id="the vote logs are gone"),
    ],
)
def test_only_the_original_file_has_to_have_all_that_was_logged_as_written(tmp_path, logged, is_original, status):
    """The file has one round of four, and the vote logs report `logged` rounds as written."""
    write(tmp_path, 0, ROUNDS, 4, nodes=1)
    votes = load_logs(logs_of(ROWS[:logged])) if logged else None
    verdict = judge(tmp_path, file_of(ROWS[:1]), votes=votes, is_original=is_original, is_project=True)
    assert verdict.status == status
    assert "votesync up" in (verdict.needs or verdict.counterexample.hint)


def test_a_list_of_members_takes_the_place_of_a_lost_state_file(tmp_path):
    change = encode_member_round(ROUNDS[0], 1, (Member(0, bytes(16), True),))
    (write(tmp_path, 0, [ROUNDS[0], change], 2) / "state").unlink()
    assert read_decided(tmp_path)[1]
    assert judge(tmp_path, file_of(ROWS)).status == "FAIL"


def test_a_damaged_journal_excuses_no_wrong_file(tmp_path):
    segment = write(tmp_path, 0, ROUNDS, 4, nodes=2) / "journal/00000001.log"
    segment.write_bytes(flip(segment.read_bytes(), 20))
    write(tmp_path, 1, ROUNDS, 4, nodes=2)
    verdict = judge(tmp_path, b"x")
    assert verdict.violations == 2
    assert verdict.damaged == ""
    assert verdict.counterexample.places[1].text == "Container 0 "


def test_a_later_list_of_members_does_not_decide_an_earlier_round(tmp_path):
    write(tmp_path, 0, [ROUNDS[0], encode_member_round(ROUNDS[0], 1, (Member(0, bytes(16), True),))], 0, nodes=2)
    assert read_decided(tmp_path) == (b"", False)


@pytest.mark.parametrize(
    ("synced", "result"),
    [
        pytest.param((1, 1), "NOT CHECKED", id="both nodes have fsynced only the round that the file has"),
        pytest.param(
            (1, 2),
            "FAIL: the file has 3 lines, and is shorter than what node 1 has fsynced",
            id="one node has fsynced a second round",
        ),
    ],
)
def test_a_shared_file_has_to_have_what_any_node_has_fsynced(tmp_path, synced, result):
    """Fsynced bytes survive a crash, so their absence is a loss. Other decided rounds may not have been written yet."""
    for node, count in enumerate(synced):
        write(tmp_path, node, ROUNDS, 4, count, nodes=2)
    assert describe(judge(tmp_path, file_of(ROWS[:1]))).startswith(result)


def test_a_copy_has_to_have_only_what_its_own_node_has_fsynced(tmp_path):
    journal = write(tmp_path, 1, ROUNDS, 4, 4, nodes=2)
    (tmp_path / "other").touch()
    rules = verdicts(
        tmp_path, b"", journals=[journal], copies={0: tmp_path / "output.txt", 1: tmp_path / "other"}, is_project=True
    )
    assert rules["agreement"].status == "NOT CHECKED"
    assert rules["copies"].violations == 1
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
        checkers = [JournalChecker(file, journals, KnownFile(0)) for journals in ([], find_journal_dirs(tmp_path))]
        assert [each.log_end for each in checkers] == [0, SIZE]
        assert not checkers[1].write_decided_file(io.BytesIO(), SIZE).is_compacted


def test_a_line_that_shifts_the_rest_of_the_file_is_one_violation(tmp_path):
    write(tmp_path, 0, ROUNDS, 4, nodes=1)
    assert judge(tmp_path, b"junk\n" + file_of(ROWS)).violations == 1


@pytest.mark.parametrize("change", ["compacted", "emptied"])
def test_no_decided_file_is_made_from_a_journal_that_has_changed_meanwhile(tmp_path, change):
    place = write(tmp_path, 0, ROUNDS, 4, nodes=1)
    with write_output(tmp_path, b"").open("rb") as file:
        checker = JournalChecker(file, [place], KnownFile(0))
        place.rename(tmp_path / "old")
        write_compacted(tmp_path) if change == "compacted" else write(tmp_path, 0, [], 0, nodes=1)
        assert checker.write_decided_file(io.BytesIO(), 10**6) is None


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
    assert len(journal) == 0
    assert journal.damage == ""


def test_a_round_that_differs_from_the_journal_that_was_read_first_is_compared_with_the_file(tmp_path):
    write_last_round(tmp_path, "has other has")
    with write_output(tmp_path, file_of(ROWS[:2])).open("rb") as file:
        journals = JournalChecker(file, find_journal_dirs(tmp_path), KnownFile(0)).journals
    assert [list(journal.matches_file) for journal in journals] == [[1, 1, 1], [1, 1, 0], [1, 1, 1]]
    assert [journal.voters(3) for journal in journals] == [{0, 1, 2}] * 3


def test_a_round_that_the_file_lacks_is_located_in_every_journal(tmp_path):
    write_last_round(tmp_path, "other other")
    with write_output(tmp_path, file_of(ROWS[:2])).open("rb") as file:
        first, second = JournalChecker(file, find_journal_dirs(tmp_path), KnownFile(0)).journals
    assert second.first_difference(3) == first.first_difference(3)
    assert second.first_difference(3)[1] != b""
