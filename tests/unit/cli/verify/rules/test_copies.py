"""The rule `copies`: of any two copies of the file, one is a prefix of the other."""

from pathlib import Path

import pytest

from tests.support.verify_builders import file_of, verdicts, write_output
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.rules.self_test import self_test
from votesync_cli.verify.verdict import Status, Verdict

ROUNDS = [[(0, "a", 1, "1"), (1, "b", 2, "1")], [(0, "a", 3, "2")]]


def judged(directory: Path, *copies: bytes) -> Verdict:
    paths = {node: directory / f"node_{node}.txt" for node in range(len(copies))}
    for path, data in zip(paths.values(), copies, strict=True):
        path.write_bytes(data)
    report = check(max(paths.values(), key=lambda path: path.stat().st_size), Evidence(copies=paths))
    return report.verdicts[-1]


def test_invariant_71_copies_that_are_prefixes_of_each_other_pass(tmp_path):
    data = file_of(ROUNDS)
    verdict = judged(tmp_path, data, data[:40], b"", data)
    assert (verdict.rule, verdict.status) == ("copies", Status.PASS)
    assert verdict.detail == "4 copies, behind: node 1, node 2"
    assert judged(tmp_path, data, data, data).detail == "3 copies of the same size"


@pytest.mark.parametrize("odd", [0, 2], ids=["the judged one", "another one"])
def test_invariant_71_the_first_line_that_differs_is_named_and_its_node(tmp_path, odd):
    data = file_of(ROUNDS)
    copies = [data] * 3
    at = data.index(b"Container 1") + len(b"Container ")
    copies[odd] = data[:at] + b"7" + data[at + 1 :]
    verdict = judged(tmp_path, *copies)
    assert (verdict.status, verdict.violations) == (Status.FAIL, 1)
    assert verdict.counterexample.what == f"the copy of node {odd} differs from the others at line 3"
    (place,) = verdict.counterexample.places
    assert (place.line, place.text, place.source) == (3, "Container 7 ", f"node {odd}")


def test_invariant_71_of_two_copies_nobody_knows_which_is_right(tmp_path):
    data = file_of(ROUNDS)
    verdict = judged(tmp_path, data, b"X" + data[1:])
    assert verdict.counterexample.what == "the copies of node 0, node 1 differ at line 1"


def test_the_rule_is_left_out_where_the_nodes_share_one_file(tmp_path):
    assert "copies" not in verdicts(tmp_path, file_of(ROUNDS))


def test_the_self_test_damages_a_copy(tmp_path):
    path = write_output(tmp_path, file_of(ROUNDS))
    result = self_test(path, Evidence(copies={0: path, 1: path, 2: path}))
    assert (result.rows[-1]["damage"], result.rows[-1]["caught"]) == ("a copy has a different byte", ("copies",))
