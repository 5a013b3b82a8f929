"""The self-test: a rule detects every damage, and undetected damage is reported."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.journal_builders import chain, write
from tests.support.verify_builders import closed_round, file_of, good_rounds, write_histories, write_output
from tests.support.vote_builders import NODES, load_logs, logs_of
from votesync_cli.cluster.project.node_kinds import BUILT_IN, HAND_WRITTEN, LINKED
from votesync_cli.result import CommandResult
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.rules.self_test import DAMAGES, HISTORY_DAMAGES, DamageTrial, TrialDamage, self_test, trial_table
from votesync_cli.verify.verdict import Status
from votesync_cli.views.page import render_page_text as text_of

ROUNDS = good_rounds(20, sessions=NODES)


def tried(directory: Path, data: bytes, evidence: Evidence) -> CommandResult:
    path = write_output(directory, data)
    result = self_test(path, evidence)
    assert isinstance(result, CommandResult)
    assert path.read_bytes() == data
    return result


def test_with_all_evidence_every_damage_is_caught(tmp_path):
    evidence = Evidence(read_histories(write_histories(tmp_path, ROUNDS)), votes=load_logs(logs_of(ROUNDS)))
    result = tried(tmp_path, file_of(ROUNDS), evidence)
    assert [trial["damage"] for trial in result.rows[:-1]] == [damage.name for damage in (*DAMAGES, *HISTORY_DAMAGES)]
    assert not [trial for trial in result.rows if not trial["caught"] or trial["missed"]]
    assert result.exit_code == 0
    assert f"{len(result.rows)} of {len(result.rows)} kinds of damage detected" in text_of(result.page)


@pytest.mark.parametrize("rule", [*RULES, None])
def test_it_fails_if_any_one_rule_is_switched_off(tmp_path, rule):
    def check_without_rule(*arguments):
        report = check(*arguments)
        verdicts = [replace(one, status=Status.PASS) if one.rule == rule else one for one in report.verdicts]
        return replace(report, verdicts=tuple(verdicts))

    path = write_output(tmp_path, file_of(ROUNDS))
    journals = [write(tmp_path, node, chain(ROUNDS), len(ROUNDS)) for node in range(NODES)]
    histories = read_histories(write_histories(tmp_path, ROUNDS))
    evidence = Evidence(histories, load_logs(logs_of(ROUNDS)), journals, copies={0: path, 1: path})
    result = self_test(path, evidence, check=check_without_rule)
    assert result.exit_code == (0 if rule is None else 1)
    assert all(rule in trial["possible"] for trial in result.rows if trial["missed"])


def test_a_damage_cannot_name_a_rule_that_does_not_exist():
    with pytest.raises(ValueError, match="original-time"):
        TrialDamage("an ack is early", ("original-time",), lambda data, pair: data)


def test_with_only_the_file_it_shows_which_damage_needs_more_evidence(tmp_path):
    result = tried(tmp_path, file_of(ROUNDS), Evidence())
    uncaught = [trial["damage"] for trial in result.rows if not trial["caught"]]
    assert {"a message is removed", "a node id is altered", "a round is split in two"} <= set(uncaught)
    assert "two messages of a round are swapped" not in uncaught
    assert result.exit_code == 0


def test_a_file_with_violations_gets_a_normal_report(tmp_path):
    result = self_test(write_output(tmp_path, file_of(ROUNDS)[:-1]), Evidence())
    assert [verdict.rule for verdict in result.failed] == ["complete"]


def test_a_file_without_a_pair_of_blocks_is_inconclusive(tmp_path):
    assert tried(tmp_path, closed_round((0, "a", 5, "1")), Evidence()).exit_code == 3


def test_rounds_of_one_block_are_enough(tmp_path):
    rounds = [[row] for rows in ROUNDS for row in rows]
    evidence = Evidence(read_histories(write_histories(tmp_path, rounds)), votes=load_logs(logs_of(rounds)))
    result = tried(tmp_path, file_of(rounds), evidence)
    assert len(result.rows) == len(DAMAGES) + len(HISTORY_DAMAGES) + 1 - 4, "four of them need two blocks in a round"
    assert not [trial for trial in result.rows if not trial["caught"] or trial["missed"]]


def test_undetected_damage_fails_the_self_test():
    result = trial_table("output.txt", [DamageTrial("a message is removed", possible=("no-loss",), caught=("framing",))])
    assert (result.exit_code, result.rows[0]["missed"]) == (1, True)


@pytest.mark.parametrize(
    ("kind", "has_histories", "checks_node_ids"),
    [
        pytest.param(BUILT_IN, True, True, id="built-in nodes"),
        pytest.param(BUILT_IN, False, False, id="no history says which node got a message"),
        pytest.param(LINKED, True, False, id="linked nodes may pass a message on"),
        pytest.param(HAND_WRITTEN, True, False, id="hand-written nodes may pass a message on"),
        pytest.param(HAND_WRITTEN, False, False, id="hand-written nodes without histories"),
    ],
)
@pytest.mark.parametrize("is_batched", [True, False], ids=["rounds of several messages", "rounds of one message"])
def test_nothing_is_missed_that_a_kind_of_node_is_allowed_to_do(tmp_path, kind, has_histories, checks_node_ids, is_batched):
    """An altered node id is a damage only if a history names the node that got the message, and that node has to write it."""
    rounds = ROUNDS[:4] if is_batched else [[block] for round_ in ROUNDS[:4] for block in round_]
    histories = read_histories(write_histories(tmp_path, rounds)) if has_histories else None
    result = tried(tmp_path, file_of(rounds), Evidence(histories, node_kind=kind))
    assert [trial["damage"] for trial in result.rows if trial["missed"]] == []
    (altered,) = (trial for trial in result.rows if trial["damage"] == "a node id is altered")
    assert bool(altered["possible"]) is checks_node_ids
