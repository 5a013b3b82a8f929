"""Stored runs and projects whose file was changed afterwards, and the words in which everything quotes their verdict."""

import json
from datetime import UTC, datetime

import pytest

from tests.support.cli import votesync
from tests.support.files import find_files
from tests.support.rules import list_failed_rules
from tests.support.verify_builders import closed_round, file_of, good_rounds, write_histories, write_output
from votesync_cli.evidence.runs import store
from votesync_cli.verify.promises import RULES

ROUNDS = good_rounds(10)
FILE = file_of(ROUNDS)


@pytest.fixture
def run(tmp_path):
    """The directory of a recorded run with histories."""
    directory = tmp_path / "2026-11-24T00-00-00Z"
    (directory / "history").mkdir(parents=True)
    write_histories(directory / "history", ROUNDS)
    write_output(directory, FILE)
    at = datetime(2026, 11, 24, tzinfo=UTC)
    store.write_run(store.Run(directory, "lab", "local", 3, 3, at, kept=at, ended=at, size=len(FILE), messages=30))
    return directory


def verify(run, *words, code):
    return votesync(run.parent, "verify", "--run", str(run), *words, code=code).stdout


def test_garbage_after_the_recorded_bytes_fails(run):
    write_output(run, FILE + b"Container 0 \nMensagem: client 0 time: 1 - message: forged\ngarbage\n")
    assert "Line 73: not a message and not a separator" in verify(run, code=1)


def test_a_round_after_the_recorded_bytes_is_reported_as_not_checked(run):
    forged = closed_round((0, "0", 1, "forged"))
    write_output(run, FILE + forged)
    assert "the evidence does not cover the lines after them." in verify(run, code=0)
    assert json.loads(verify(run, "--json", code=0).splitlines()[-1])["unchecked_bytes"] == len(forged)


def test_a_recorded_file_that_has_become_shorter_fails_without_other_evidence(run):
    for history in find_files(run, "history/*"):
        history.unlink()
    write_output(run, file_of(ROUNDS[:-1]))
    assert "shorter than it was when the run was recorded" in verify(run, code=1)


def test_a_file_that_was_deleted_from_a_run_fails(run):
    (run / "output.txt").unlink()
    assert list_failed_rules(verify(run, code=1)) == ["complete", "no-loss"]


def test_a_deleted_file_of_a_project_fails_only_if_messages_were_acknowledged(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "3")
    assert "There is no" in votesync(tmp_path, "--engine", "local", "verify", code=3).stdout
    (tmp_path / "shared_data" / "history").mkdir(parents=True, exist_ok=True)
    write_histories(tmp_path / "shared_data" / "history", ROUNDS)
    out = votesync(tmp_path, "--engine", "local", "verify", code=1).stdout
    assert "output.txt does not exist." in out
    assert "no-loss" in list_failed_rules(out)
    assert RULES["no-loss"].failure in votesync(tmp_path, "--engine", "local", "report").stdout


def test_the_report_and_the_json_say_what_verify_says(run):
    (run / "history" / "client_2.jsonl").unlink()
    sentence = json.loads(verify(run, "--json", code=0).splitlines()[-1])["sentence"]
    assert sentence == "PASS: 30 messages; 4 rules hold, 4 could be checked only in part, and 3 could not be checked."
    assert verify(run, code=0).endswith(f"\n{sentence}\n")
    report = " ".join(votesync(run.parent, "report", "--run", str(run)).stdout.split())
    assert sentence in report
    assert "Nothing was lost" not in report
