"""`agreement`: the journals of all nodes compared with each other and with the file."""

import os
import stat
from pathlib import Path

import pytest

from node_runtime.protocol.messages import Member, Round
from node_runtime.protocol.round_codec import encode_member_round
from tests.support.files import find_files
from tests.support.journal_builders import chain, write
from tests.support.verify_builders import closed_round, file_of, good_rounds, report, verdicts, write_output
from tests.support.vote_builders import load_logs, logs_of
from votesync_cli.result import CommandResult
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.rules.journal import find_journal_dirs
from votesync_cli.verify.rules.self_test import self_test
from votesync_cli.verify.verdict import Status, Verdict

ROUNDS = good_rounds(10)


def judged(directory: Path, data: bytes) -> Verdict:
    return verdicts(directory, data, journals=find_journal_dirs(directory))["agreement"]


def five(directory: Path, decided: int = 10, synced: int = 0) -> list[Round]:
    rounds = chain(ROUNDS)
    for node in range(5):
        write(directory, node, rounds, decided, synced)
    return rounds


def test_equal_journals_and_their_rendering_pass(tmp_path):
    five(tmp_path)
    verdict = judged(tmp_path, file_of(ROUNDS))
    assert verdict.status is Status.PASS
    assert "5 journals, decided up to round 10" in verdict.detail


@pytest.mark.parametrize("size", [0, 1, 100, 300, 500])
def test_a_file_that_lacks_decided_rounds_passes_only_while_the_nodes_run(tmp_path, size):
    rounds = five(tmp_path, decided=9)
    verdict = judged(tmp_path, file_of(ROUNDS)[:size])
    assert verdict.status is Status.NOT_CHECKED
    assert str(verdict.coverage) == f"{sum(each.end <= size for each in rounds)} of 10 rounds"
    assert (
        verdicts(tmp_path, file_of(ROUNDS)[:size], journals=find_journal_dirs(tmp_path), is_running=True)["agreement"].status
        == "PASS"
    )


def test_a_last_round_that_was_decided_and_written_must_be_in_the_file(tmp_path):
    five(tmp_path, decided=9)
    evidence = {"journals": find_journal_dirs(tmp_path), "votes": load_logs(logs_of(ROUNDS)), "is_original": True}
    assert "than what was written" in verdicts(tmp_path, file_of(ROUNDS[:-1]), **evidence)["agreement"].counterexample.what


def test_the_file_must_contain_what_is_known_to_be_fsynced(tmp_path):
    rounds = five(tmp_path, synced=8)
    assert judged(tmp_path, file_of(ROUNDS)[: rounds[7].end]).status is Status.NOT_CHECKED
    assert judged(tmp_path, file_of(ROUNDS)[: rounds[7].end - 1]).status is Status.FAIL


def test_a_copy_must_contain_what_its_own_node_has_fsynced(tmp_path):
    rounds = chain(ROUNDS)
    for node in range(3):
        write(tmp_path, node, rounds, 10, synced=5 if node == 2 else 10, nodes=3)
    copies = {node: tmp_path / f"{node}.txt" for node in range(3)}
    for node, path in copies.items():
        path.write_bytes(file_of(ROUNDS[:5] if node == 2 else ROUNDS))
    evidence = Evidence(journals=find_journal_dirs(tmp_path), copies=copies, is_running=True)

    def status():
        return next(verdict.status for verdict in check(copies[2], evidence).verdicts if verdict.rule == "agreement")

    assert status() is Status.PASS
    copies[2].write_bytes(file_of(ROUNDS[:4]))
    assert status() is Status.FAIL


@pytest.mark.parametrize(("is_running", "status"), [(False, Status.FAIL), (True, Status.NOT_CHECKED)])
def test_every_copy_must_contain_what_its_node_has_fsynced(tmp_path, is_running, status):
    five(tmp_path, synced=5)
    copies = {node: tmp_path / f"{node}.txt" for node in range(5)}
    for node, path in copies.items():
        path.write_bytes(file_of(ROUNDS[:5] if node else ROUNDS))
    evidence = Evidence(journals=find_journal_dirs(tmp_path), copies=copies, is_running=is_running)
    assert check(copies[0], evidence).verdicts[-1].status is Status.PASS
    copies[3].write_bytes(b"")
    verdict = check(copies[0], evidence).verdicts[-1]
    assert (verdict.rule, verdict.status) == ("copies", status)
    assert "node 3" in (verdict.needs or verdict.counterexample.what)


def test_the_self_test_of_a_growing_file_does_without_the_journals_that_are_ahead(tmp_path):
    rounds = five(tmp_path, synced=10)
    path = write_output(tmp_path, file_of(ROUNDS))
    evidence = Evidence(journals=find_journal_dirs(tmp_path))
    assert isinstance(self_test(path, evidence, rounds[5].end), CommandResult)
    path.write_bytes(file_of(ROUNDS)[:-1])
    assert self_test(path, evidence).failed


def test_invariant_23_the_hint_may_be_behind_what_was_decided(tmp_path):
    five(tmp_path, decided=2)
    assert judged(tmp_path, file_of(ROUNDS)).status is Status.PASS
    assert judged(tmp_path, file_of(ROUNDS).replace(b"time: 1018", b"time: 1017")).status is Status.FAIL, "and is checked"


def test_a_changed_byte_is_shown_with_its_line(tmp_path):
    five(tmp_path)
    data = bytearray(file_of(ROUNDS))
    at = data.index(b"time: 1013")
    data[at + 9 : at + 10] = b"4"
    verdict = judged(tmp_path, bytes(data))
    assert verdict.status is Status.FAIL
    line = data[:at].count(b"\n") + 1
    assert [place.line for place in verdict.counterexample.places] == [line, line]
    assert "time: 1014" in verdict.counterexample.places[0].text
    assert "time: 1013" in verdict.counterexample.places[1].text


def test_bytes_that_are_in_no_journal_are_detected(tmp_path):
    five(tmp_path)
    verdict = judged(tmp_path, file_of(ROUNDS) + closed_round((0, "0", 5, "11")))
    assert verdict.status is Status.FAIL
    assert verdict.counterexample.places[0].line == 7 * 10 + 1


def test_bytes_that_only_a_minority_has_are_detected(tmp_path):
    rounds = chain(ROUNDS)
    for node in range(5):
        write(tmp_path, node, rounds if node < 2 else rounds[:9], 9)
    assert judged(tmp_path, file_of(ROUNDS[:9])).status is Status.PASS
    assert judged(tmp_path, file_of(ROUNDS)).status is Status.FAIL


def _listed(rounds: list[Round], voters: int) -> list[Round]:
    """The same after `voters` of three nodes became members."""
    members = tuple(Member(node, bytes([node]) * 16, voter=node < voters) for node in range(3))
    change = encode_member_round(rounds[4], 1, members)
    return [*rounds[:5], change, *chain(ROUNDS[5:], after=change)]


@pytest.mark.parametrize("voters", [0, 1, 2, 3])
def test_only_members_make_a_majority(tmp_path, voters):
    """A cluster of one node is to grow to three; the first one has rounds that the others are still to get."""
    rounds = _listed(chain(ROUNDS), voters) if voters else chain(ROUNDS)
    nodes = 3 if voters else 1
    replicated = rounds[:6] if voters else []
    write(tmp_path, 0, rounds, 6, nodes=nodes)
    for node in (1, 2):
        write(tmp_path, node, replicated, 0, nodes=nodes)
    assert judged(tmp_path, file_of(ROUNDS)).status is (Status.PASS if voters < 2 else Status.FAIL)


def test_different_decisions_are_detected(tmp_path):
    rounds = chain(ROUNDS)
    other = chain([[(0, "0", 7, "x")]], after=rounds[4], term=2)
    for node in range(5):
        write(tmp_path, node, [*rounds[:5], *other] if node == 3 else rounds, 6)
    verdict = judged(tmp_path, file_of(ROUNDS[:6]))
    assert verdict.status is Status.FAIL
    assert "round 6" in verdict.counterexample.what
    assert "3" in verdict.counterexample.what


def test_replaced_rounds_are_ignored(tmp_path):
    rounds = chain(ROUNDS)
    for node in range(5):
        write(tmp_path, node, rounds, 10, cut=chain([[(0, "0", 7, "x")]] * 12) if node == 3 else ())
    assert judged(tmp_path, file_of(ROUNDS)).status is Status.PASS


def test_an_unreadable_journal_is_reported(tmp_path):
    five(tmp_path)
    (tmp_path / "cluster_sync_4" / "journal" / "00000001.log").write_bytes(b"\0" * 65536)
    verdict = judged(tmp_path, file_of(ROUNDS))
    assert verdict.status is Status.NOT_CHECKED
    assert "cluster_sync_4" in verdict.needs
    assert judged(tmp_path, file_of(ROUNDS).replace(b"time: 1018", b"time: 1017")).status is Status.FAIL


def _flip(directory: Path, node: int, offset: int) -> None:
    path = directory / f"cluster_sync_{node + 1}" / "journal" / "00000001.log"
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize(("nodes", "named"), [((1,), "journal of node 1"), ((1, 2, 3), "journals of node 1, node 2, node 3")])
def test_damaged_journals_are_named_and_the_file_is_not_blamed(tmp_path, nodes, named):
    five(tmp_path)
    for node in nodes:
        _flip(tmp_path, node, 500)
    of_copy = report(tmp_path, file_of(ROUNDS), journals=find_journal_dirs(tmp_path))
    assert "votesync" not in of_copy.failed[0].counterexample.hint, "a command would act on another cluster"
    result = report(tmp_path, file_of(ROUNDS), journals=find_journal_dirs(tmp_path), is_project=True)
    assert f"Damage in the {named} violates agreement; nothing is wrong with {result.file} itself" in result.sentence
    shown = result.failed[0].counterexample
    assert shown.what.endswith("00000001.log is unreadable from byte 64 on")
    assert "`votesync replace 1`" in shown.hint


def test_a_damaged_header_fails(tmp_path):
    five(tmp_path)
    _flip(tmp_path, 3, 20)
    assert "the journal of cluster_sync_4 is damaged: the header of" in judged(tmp_path, file_of(ROUNDS)).counterexample.what


def test_the_journal_of_a_node_that_is_behind_does_not_accuse_the_file(tmp_path):
    write(tmp_path, 4, chain(ROUNDS[:6]), 6)
    verdict = judged(tmp_path, file_of(ROUNDS))
    assert verdict.status is Status.NOT_CHECKED
    covered, total = (len(file_of(rounds).splitlines()) for rounds in (ROUNDS[:6], ROUNDS))
    assert str(verdict.coverage) == f"{covered} of {total} lines"


def test_journals_are_not_modified(tmp_path):
    five(tmp_path)
    files = [path for path in find_files(tmp_path, "**/*") if path.is_file()]
    for path in files:
        path.chmod(stat.S_IRUSR)
    before = [(path, path.read_bytes(), os.stat(path).st_mtime_ns) for path in files]
    assert judged(tmp_path, file_of(ROUNDS)).status is Status.PASS
    assert [(path, path.read_bytes(), os.stat(path).st_mtime_ns) for path in files] == before
