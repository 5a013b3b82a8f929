"""People who stored something with a released version: today's version reads all of it, and their nodes go on with it."""

import json
import shutil
import tarfile

import pytest

from tests.released.replay import HERE, unpack
from tests.released.versions import COMMITS, select_releases
from tests.support.cli import votesync
from tests.support.files import find_files
from tests.support.rules import PASSES_ALL

RUNS = ["1274c96/run", "1274c96/chaos-run", "549f58a/copies-run", "1274c96/turns", "549f58a/members", "549f58a/foreign"]
RUNS += ["229abfe/compacted-run", "229abfe/defaults-run"]
RUNS += ["ee370d4/compacted-run", "ee370d4/defaults-run", "ee370d4/recovered-run", "ee370d4/foreign"]
RUNS += ["c070be3/compacted-run", "c070be3/defaults-run", "c070be3/recovered-run", "c070be3/foreign", "c070be3/secured"]
RUNS += ["1bf6994/compacted-run", "1bf6994/defaults-run", "1bf6994/recovered-run", "1bf6994/foreign", "1bf6994/secured"]
RUNS += ["ea60145/compacted-run", "ea60145/defaults-run", "ea60145/recovered-run", "ea60145/foreign", "ea60145/secured"]
RUNS += ["ea60145/text-logs-run"]
RUNS += ["5b816d0/compacted-run", "5b816d0/defaults-run", "5b816d0/recovered-run", "5b816d0/foreign", "5b816d0/secured"]
RUNS += ["5b816d0/text-logs-run", "5b816d0/standalone-run"]
RUNS += ["b59a5d6/compacted-run", "b59a5d6/defaults-run", "b59a5d6/recovered-run", "b59a5d6/foreign", "b59a5d6/secured"]
RUNS += ["b59a5d6/text-logs-run", "b59a5d6/standalone-run"]
RUNS += ["adc70a9/compacted-run", "adc70a9/defaults-run", "adc70a9/recovered-run", "adc70a9/foreign", "adc70a9/secured"]
RUNS += ["adc70a9/hand-written-run", "adc70a9/text-logs-run", "adc70a9/standalone-run"]
RUNS += ["4193494/compacted-run", "4193494/defaults-run", "4193494/recovered-run", "4193494/foreign", "4193494/secured"]
RUNS += ["4193494/hand-written-run", "4193494/text-logs-run", "4193494/standalone-run"]
RUNS += ["f3243ea/compacted-run", "f3243ea/defaults-run", "f3243ea/recovered-run", "f3243ea/foreign", "f3243ea/secured"]
RUNS += ["f3243ea/hand-written-run", "f3243ea/failed-client-run", "f3243ea/text-logs-run", "f3243ea/standalone-run"]
RUNS += ["f8e57ff/compacted-run", "f8e57ff/defaults-run", "f8e57ff/recovered-run", "f8e57ff/foreign", "f8e57ff/secured"]
RUNS += ["f8e57ff/hand-written-run", "f8e57ff/failed-client-run", "f8e57ff/text-logs-run", "f8e57ff/standalone-run"]
RUNS += ["edd60bc/compacted-run", "edd60bc/defaults-run", "edd60bc/recovered-run", "edd60bc/foreign", "edd60bc/secured"]
RUNS += ["edd60bc/hand-written-run", "edd60bc/failed-client-run", "edd60bc/text-logs-run", "edd60bc/standalone-run"]
RUNS += ["f29388f/compacted-run", "f29388f/defaults-run", "f29388f/recovered-run", "f29388f/foreign", "f29388f/secured"]
RUNS += ["f29388f/hand-written-run", "f29388f/failed-client-run", "f29388f/text-logs-run", "f29388f/standalone-run"]
RUNS += ["5e5c6ee/compacted-run", "5e5c6ee/defaults-run", "5e5c6ee/recovered-run", "5e5c6ee/foreign", "5e5c6ee/secured"]
RUNS += ["bd30f9c/compacted-run", "bd30f9c/defaults-run", "bd30f9c/recovered-run", "bd30f9c/foreign", "bd30f9c/secured"]
RUNS += ["689299e/compacted-run", "689299e/defaults-run", "689299e/recovered-run", "689299e/foreign", "689299e/secured"]
RUNS += ["f4cb647/compacted-run", "f4cb647/defaults-run", "f4cb647/recovered-run", "f4cb647/foreign", "f4cb647/secured"]
RUNS += ["eeb9791/compacted-run", "eeb9791/defaults-run", "eeb9791/recovered-run", "eeb9791/foreign", "eeb9791/secured"]
RUNS += ["f968fd1/compacted-run", "f968fd1/defaults-run", "f968fd1/recovered-run", "f968fd1/foreign", "f968fd1/secured"]
RUNS += ["63b1f7f/compacted-run", "63b1f7f/defaults-run", "63b1f7f/recovered-run", "63b1f7f/foreign", "63b1f7f/secured"]
RUNS += ["5e5c6ee/hand-written-run", "5e5c6ee/failed-client-run", "5e5c6ee/text-logs-run", "5e5c6ee/standalone-run"]
RUNS += ["bd30f9c/hand-written-run", "bd30f9c/failed-client-run", "bd30f9c/text-logs-run", "bd30f9c/standalone-run"]
RUNS += ["689299e/hand-written-run", "689299e/failed-client-run", "689299e/text-logs-run", "689299e/standalone-run"]
RUNS += ["f4cb647/hand-written-run", "f4cb647/failed-client-run", "f4cb647/text-logs-run", "f4cb647/standalone-run"]
RUNS += ["eeb9791/hand-written-run", "eeb9791/failed-client-run", "eeb9791/text-logs-run", "eeb9791/standalone-run"]
RUNS += ["f968fd1/hand-written-run", "f968fd1/failed-client-run", "f968fd1/text-logs-run", "f968fd1/standalone-run"]
RUNS += ["63b1f7f/hand-written-run", "63b1f7f/failed-client-run", "63b1f7f/text-logs-run", "63b1f7f/standalone-run"]
NEED_HISTORIES = ("session-order", "no-loss", "no-duplicate", "real-time")
KILLED = ["1274c96/killed", "549f58a/copies", "229abfe/compacted", "ee370d4/compacted", "c070be3/compacted"]  # all at once
KILLED += ["1bf6994/compacted", "ea60145/compacted", "5b816d0/compacted", "b59a5d6/compacted", "adc70a9/compacted"]
KILLED += ["4193494/compacted", "f3243ea/compacted", "f8e57ff/compacted", "edd60bc/compacted", "f29388f/compacted"]
KILLED += ["5e5c6ee/compacted"]
KILLED += ["bd30f9c/compacted"]
KILLED += ["689299e/compacted"]
KILLED += ["f4cb647/compacted"]
KILLED += ["eeb9791/compacted"]
KILLED += ["f968fd1/compacted"]
KILLED += ["63b1f7f/compacted"]
REMOVED = ["1274c96/turns", "549f58a/members", "229abfe/defaults", "ee370d4/defaults", "c070be3/defaults"]  # with `down`
REMOVED += ["ee370d4/recovered", "c070be3/recovered", "1bf6994/defaults", "ea60145/defaults", "ea60145/recovered"]
REMOVED += ["5b816d0/defaults", "5b816d0/recovered", "5b816d0/text-logs"]
REMOVED += ["b59a5d6/defaults", "b59a5d6/recovered", "b59a5d6/text-logs"]
REMOVED += ["adc70a9/defaults", "adc70a9/recovered", "adc70a9/text-logs"]
REMOVED += ["4193494/defaults", "4193494/recovered", "4193494/text-logs"]
REMOVED += ["f3243ea/defaults", "f3243ea/recovered", "f3243ea/text-logs"]
REMOVED += ["f8e57ff/defaults", "f8e57ff/recovered", "f8e57ff/text-logs"]
REMOVED += ["edd60bc/defaults", "edd60bc/recovered", "edd60bc/text-logs"]
REMOVED += ["f29388f/defaults", "f29388f/recovered", "f29388f/text-logs"]
REMOVED += ["5e5c6ee/defaults", "5e5c6ee/recovered", "5e5c6ee/text-logs"]
REMOVED += ["bd30f9c/defaults", "bd30f9c/recovered", "bd30f9c/text-logs"]
REMOVED += ["689299e/defaults", "689299e/recovered", "689299e/text-logs"]
REMOVED += ["f4cb647/defaults", "f4cb647/recovered", "f4cb647/text-logs"]
REMOVED += ["eeb9791/defaults", "eeb9791/recovered", "eeb9791/text-logs"]
REMOVED += ["f968fd1/defaults", "f968fd1/recovered", "f968fd1/text-logs"]
REMOVED += ["63b1f7f/defaults", "63b1f7f/recovered", "63b1f7f/text-logs"]
# These were removed too, and are tested for every change.
QUICK = ["1bf6994/recovered", "ea60145/text-logs", "5b816d0/standalone", "b59a5d6/standalone", "adc70a9/standalone"]
QUICK += ["4193494/standalone", "f3243ea/standalone", "f8e57ff/standalone", "edd60bc/standalone", "f29388f/standalone"]
QUICK += ["5e5c6ee/standalone"]
QUICK += ["bd30f9c/standalone"]
QUICK += ["689299e/standalone"]
QUICK += ["f4cb647/standalone"]
QUICK += ["eeb9791/standalone"]
QUICK += ["f968fd1/standalone"]
QUICK += ["63b1f7f/standalone"]
TOO_OLD = {f"{commit}/standalone" for commit in COMMITS.values() if commit not in select_releases("0.15.0").values()}


def mark_first_and_last_as_smoke(names):
    """`make test` opens something of the oldest and of the newest release, and leaves the others to `make test-rest`."""
    return [pytest.param(name, marks=pytest.mark.smoke if name in (names[0], names[-1]) else ()) for name in names]


def test_each_recorded_release_is_in_the_lists():
    for commits in COMMITS.values(), *([name.partition("/")[0] for name in names] for names in (RUNS, KILLED, REMOVED)):
        assert set(commits) == {path.parent.name for path in find_files(HERE, "*/*run.tar.gz")}


@pytest.mark.parametrize("release", select_releases("0.9.0").values())
def test_a_stored_hand_written_project_goes_on(release, tmp_path):
    directory = unpack(f"{release}/hand-written", tmp_path)
    before = _file(directory)
    client = directory / "client.py"  # it sends one message a second
    client.write_text(client.read_text("utf-8").replace("MESSAGES = 20", "MESSAGES = 2"), "utf-8")
    try:
        votesync(directory, "up", "--engine", "local", "--timeout", "180")
        votesync(directory, "send", "written by today's version")
        if release != "adc70a9":  # its example leaves the clients to Compose
            votesync(directory, "wait", "--timeout", "180")
        votesync(directory, "verify")
        assert _file(directory).startswith(before)
        assert b"written by today's version" in _file(directory)
    finally:
        votesync(directory, "down", "--no-keep", code=None)


@pytest.mark.parametrize("name", mark_first_and_last_as_smoke(RUNS))
def test_a_recorded_run_is_verified_explained_drawn_and_reported(name, tmp_path):
    is_archive = name.endswith("run")
    directory, run = (tmp_path, str(HERE / f"{name}.tar.gz")) if is_archive else (unpack(name, tmp_path), "latest")
    code, reason = (1, "crash") if name.endswith("failed-client-run") else (0, "passed")
    lines = votesync(directory, "verify", "--run", run, "--json", code=code).stdout.splitlines()
    assert json.loads(lines[-1])["reason"] == reason
    today = _rules(lines)
    released = _verdict(name)
    if released.get("no-invention") == "NOT CHECKED":  # some blocks have no history, and PASS claimed too much for them
        released = {rule: then for rule, then in released.items() if rule not in NEED_HISTORIES}
    worse = {rule: (then, today.get(rule)) for rule, then in released.items() if then == "PASS" != today.get(rule)}
    assert not worse, f"the release said PASS where today's version does not: {worse}"
    votesync(directory, "explain", "1", "--run", run)
    votesync(directory, "timeline", "--html", "run.html", "--svg", "run.svg", "--run", run)
    votesync(directory, "report", "--html", "report.html", "--run", run)
    if name == "549f58a/foreign" or not name.endswith("/foreign"):  # custom nodes log no votes, and only that run had faults
        assert votesync(directory, "tail", "-n", "all", "--run", run).stdout


@pytest.mark.parametrize(
    "name",
    [*mark_first_and_last_as_smoke(KILLED), *QUICK, *(pytest.param(name, marks=pytest.mark.long) for name in REMOVED)],
)
def test_a_stored_project_goes_on(name, tmp_path, tmp_path_factory):
    directory = unpack(name, tmp_path)
    before = _file(directory)
    if name in TOO_OLD:
        _follow_refusal_of_old_source(directory, tmp_path_factory.mktemp("empty"))
    try:
        votesync(directory, "up", "--engine", "local", "--timeout", "180")
        votesync(directory, "send", "written by today's version")
        votesync(directory, "wait", "--timeout", "180")
        votesync(directory, "verify")
        after = _file(directory)
        assert after.startswith(before), "the file that the release wrote has changed"
        assert b"written by today's version" in after[len(before) :]
    finally:
        votesync(directory, "down", "--no-keep", code=None)


def _follow_refusal_of_old_source(directory, empty):
    refusal = votesync(directory, "up", "--engine", "local", code=2).stderr
    assert "but this version needs 0.15.0 or later" in refusal
    assert "run `votesync generate --standalone` in an empty directory" in refusal
    votesync(directory, "verify")
    votesync(directory, "down")
    votesync(empty, "generate", "--standalone")
    shutil.rmtree(directory / "node_runtime")
    shutil.move(empty / "node_runtime", directory)


def test_a_recorded_run_still_names_its_failed_clients(tmp_path):
    words = "verify", "--run", str(HERE / "f3243ea/failed-client-run.tar.gz")
    result = json.loads(votesync(tmp_path, *words, "--json", code=1).stdout.splitlines()[-1])
    assert (result["reason"], result["failed_clients"]) == ("crash", 5)
    assert "This client gives up." in votesync(tmp_path, *words, code=1).stdout


def _verdict(name):
    """What the release itself said about each rule."""
    with tarfile.open(HERE / f"{name}.tar.gz") as tar:
        verdicts = {member.name: json.load(tar.extractfile(member)) for member in tar if member.name.endswith("/verdict.json")}
    return _rules(map(json.dumps, verdicts[max(verdicts)].get("verify", ())))


def _rules(lines):
    return {row["rule"]: row["status"] for row in map(json.loads, lines) if "rule" in row}


def _file(directory):
    """The shared file, or the longest copy."""
    return max((path.read_bytes() for path in directory.glob("shared_data/**/output.txt")), key=len)


def test_a_run_that_came_through_a_mac_gets_the_same_verdict(tmp_path):
    directory = unpack("1274c96/turns", tmp_path)
    for file in [*find_files(directory, "**/*.log"), *find_files(directory, "**/*.jsonl")]:
        file.with_name(f"._{file.name}").write_bytes(b"\0\5\x16\7\0\2\0\0Mac OS X\n")
    assert PASSES_ALL in votesync(directory, "verify", "--run", "latest").stdout
