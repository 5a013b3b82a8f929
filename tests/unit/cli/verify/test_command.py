"""`votesync verify` from the outside: exit codes, what is printed, and which evidence it finds by itself."""

import gzip
import json
import lzma
import re
import tarfile
from datetime import UTC, datetime
from pathlib import Path

import pytest

from node_runtime.protocol.votelog import encode
from tests.support.cli import ROOT, votesync
from tests.support.rules import LISTED_RULES, list_failed_rules, passes_without
from tests.support.verify_builders import closed_round, file_of, good_rounds, write_histories, write_output
from tests.support.vote_builders import NODES, logs_of
from votesync_cli.evidence.runs import store
from votesync_cli.verify.promises import HISTORIES, JOURNALS, PROMISES, RULES, VOTES

ROUNDS = good_rounds(10, sessions=NODES)


def run(directory: Path, *arguments: object, code: int | None = 0):
    return votesync(directory, "verify", *map(str, arguments), code=code)


def test_exit_code_0_if_all_rules_hold(tmp_path):
    out = run(tmp_path, write_output(tmp_path, file_of(ROUNDS))).stdout
    assert out.endswith(f"\nPASS: 50 messages{passes_without(HISTORIES, VOTES, JOURNALS)} was checked.\n")


def test_exit_code_1_for_a_violation(tmp_path):
    out = run(tmp_path, write_output(tmp_path, closed_round((0, "a", 9, "1"), (0, "a", 5, "2"))), code=1).stdout
    assert "order" in list_failed_rules(out)
    assert "Line 3 comes after line 1 in the same round, but has a smaller time." in out


def test_the_docs_explain_every_rule_in_the_words_of_the_output():
    docs = (ROOT / "docs/reference/promises.md").read_text("utf-8")
    assert re.findall(r"(?m)^\d+\. \*\*(.*?)\*\*", docs) == list(PROMISES.values())
    for name, rule in RULES.items():
        assert f"| `{name}` | {list(PROMISES).index(rule.promise) + 1} | {rule.checks} |" in docs


def test_exit_code_2_for_an_invalid_option(tmp_path):
    run(tmp_path, write_output(tmp_path, b""), "--nonsense", code=2)


def test_exit_code_3_for_an_empty_file(tmp_path):
    out = run(tmp_path, write_output(tmp_path, b""), code=3).stdout
    assert out.startswith("INCONCLUSIVE: the file is empty, so there is nothing to check.\nTo check the whole run, run ")


def test_exit_code_4_for_an_unreadable_file(tmp_path):
    for name in (str(tmp_path / "none.txt"), str(tmp_path)):
        done = run(tmp_path, name, code=4)
        assert (done.stdout, name in done.stderr) == ("", True)
    assert "nowhere" in run(tmp_path, write_output(tmp_path, b""), "--history", "nowhere", code=4).stderr


def test_the_default_is_the_projects_file(tmp_path):
    (tmp_path / "shared_data").mkdir()
    write_output(tmp_path / "shared_data", file_of(ROUNDS))
    run(tmp_path)


def test_histories_next_to_the_file_are_found(tmp_path):
    (tmp_path / "history").mkdir()
    write_histories(tmp_path / "history", ROUNDS)
    out = run(tmp_path, write_output(tmp_path, file_of(ROUNDS))).stdout
    assert passes_without(VOTES, JOURNALS) in out


def test_events_that_cannot_be_used_are_counted(tmp_path):
    log = [{name: value for name, value in event.items() if name != "offset"} for event in logs_of(ROUNDS)[0]]
    (tmp_path / "votes.log").write_bytes(b"".join(map(encode, log)))
    out = run(tmp_path, write_output(tmp_path, file_of(ROUNDS)), "--votes", "votes.log").stdout
    assert "Left out: 10 events of the vote logs with a missing or invalid field: `offset` of `ballot`." in out


def test_votes_are_read_from_a_file_or_a_directory(tmp_path):
    (tmp_path / "logs").mkdir()
    for node, log in logs_of(ROUNDS).items():
        (tmp_path / "logs" / f"cluster_sync_{node + 1}.log").write_bytes(b"".join(map(encode, log)))
    together = tmp_path / "all.txt"
    together.write_bytes(b"".join(path.read_bytes() for path in sorted((tmp_path / "logs").iterdir())))
    for place in (tmp_path / "logs", together):
        out = run(tmp_path, write_output(tmp_path, file_of(ROUNDS)), "--votes", str(place)).stdout
        assert passes_without(HISTORIES, JOURNALS) in out


def test_json_lines(tmp_path):
    out = run(tmp_path, write_output(tmp_path, file_of(ROUNDS)), "--json").stdout
    lines = [json.loads(line) for line in out.splitlines()]
    assert len(lines) == len(LISTED_RULES) + 1
    assert lines[-1]["verdict"] == "PASS"
    assert lines[-1]["blocks"] == 50


@pytest.mark.parametrize(
    ("change", "difference"),
    [
        (lambda text: text.replace("\n", "\r\n").encode(), "Windows line ends"),
        (lambda text: text.replace("\n", "\r\n").encode("utf-16"), "UTF-16 and Windows line ends"),
        (lambda text: text.encode("utf-8-sig"), "a byte order mark"),
        (lambda text: re.sub(r" +\n", "\n", text).encode(), "no trailing spaces"),
        (lambda text: text.rstrip("\n").encode(), "no newline at its end"),
        (lambda text: f"{text}\n\n".encode(), "empty lines at its end"),
        (lambda text: f"{text}   \n".encode(), "empty lines at its end"),
        (lambda text: f"{text}\n \t".encode(), "empty lines at its end"),
        (lambda text: text.replace("\n", "\r").encode(), "CR as its line ends"),
        (lambda text: text.replace("\n", " \n").encode(), "extra whitespace at the ends of lines"),
        (lambda text: "".join(f"{line:80}\n" for line in text.splitlines()).encode(), "extra whitespace at the ends of lines"),
        (lambda text: gzip.compress(text.encode()), "gzip compression"),
        (lambda text: gzip.compress(text.encode("utf-16")), "gzip compression and UTF-16"),
    ],
)
def test_a_copy_is_judged_by_what_it_says(tmp_path, change, difference):
    write_histories(tmp_path, ROUNDS)
    file = write_output(tmp_path, change(file_of(ROUNDS).decode()))
    out = run(tmp_path, file, "--history", str(tmp_path)).stdout
    assert f"This copy has {difference}; only its text is checked" in out
    assert passes_without(VOTES, JOURNALS) in out


def test_an_empty_line_inside_a_copy_is_a_violation_that_is_named(tmp_path):
    out = run(tmp_path, write_output(tmp_path, file_of(ROUNDS[:1]) + b"\n" + file_of(ROUNDS[1:])), code=1).stdout
    assert "Line 12: an empty line, which is not a message and not a separator." in out


def test_padding_that_is_the_same_in_every_line_leaves_the_spaces_of_a_message(tmp_path):
    rounds = [[(0, "a", 1, "ends with spaces  "), (0, "a", 2, "")]]
    write_histories(tmp_path, rounds)
    run(tmp_path, write_output(tmp_path, file_of(rounds).replace(b"\n", b" \n")), "--history", tmp_path)


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (gzip.compress(file_of(ROUNDS))[:-20], "is compressed with gzip, but damaged"),
        (lzma.compress(file_of(ROUNDS)), "is compressed with another program than gzip"),
        (gzip.compress(tarfile.TarInfo("output.txt").tobuf()), "is an archive"),
    ],
    ids=["cut", "xz", "tar"],
)
def test_a_compressed_copy_that_cannot_be_read_is_refused_with_the_cause(tmp_path, data, cause):
    assert cause in " ".join(run(tmp_path, write_output(tmp_path, data), code=2).stderr.split())


def test_a_copy_that_says_something_else_fails_all_the_same(tmp_path):
    text = closed_round((0, "a", 9, "1"), (0, "a", 5, "2")).replace(b"\n", b"\r\n")
    out = run(tmp_path, write_output(tmp_path, text), code=1).stdout
    assert "order" in list_failed_rules(out)


def test_self_test(tmp_path):
    out = run(tmp_path, write_output(tmp_path, file_of(ROUNDS)), "--self-test").stdout
    assert "MISSED" not in out


def test_a_history_that_is_named_for_a_recorded_run_counts_as_a_whole(tmp_path):
    """The run knows how much of its own histories the file covers, which says nothing about others of the same name."""
    (kept, other) = (tmp_path / name for name in ("2026-11-24T00-00-00Z", "other"))
    for place in (kept / "history", other):
        place.mkdir(parents=True)
        write_histories(place, ROUNDS)
    write_output(kept, file_of(ROUNDS[:-1]))
    at = datetime(2026, 11, 24, tzinfo=UTC)
    sizes = {path.name: 0 for path in other.iterdir()}
    store.write_run(store.Run(kept, "lab", "local", NODES, NODES, at, kept=at, ended=at, histories=sizes))
    run(tmp_path, "--run", str(kept))
    out = run(tmp_path, "--run", str(kept), "--history", str(other), code=1).stdout
    assert "no-loss" in list_failed_rules(out)


def test_strict_exits_with_3_unless_every_rule_is_fully_checked(tmp_path):
    file = write_output(tmp_path, file_of(ROUNDS))
    assert "--strict needs a full check of no-loss" in run(tmp_path, file, "--strict", code=3).stdout
    assert json.loads(run(tmp_path, file, "--strict", "--json", code=3).stdout.splitlines()[-1])["verdict"] == "INCONCLUSIVE"
    run(tmp_path, write_output(tmp_path, file_of(ROUNDS)[:-60]), "--strict", code=1)
