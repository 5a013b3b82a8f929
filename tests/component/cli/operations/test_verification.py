"""Which evidence a check uses, when its verdict is stored, and what follows it for the user's nodes."""

import contextlib
from dataclasses import replace
from types import SimpleNamespace

import pytest

from node_runtime.protocol.votelog import encode
from tests.support.journal_builders import chain, make_logs, write
from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import DATA, change_service, client_state, make_files, name_paths, node_state, sketch_project
from tests.support.verify_builders import file_of, good_rounds, history_lines, write_history
from tests.support.vote_builders import number_lines
from votesync_cli.advice import ProjectFlags, advise_for
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.cluster.project.services import BUILT_IN, Build
from votesync_cli.errors import EnvironmentFault, Inconclusive
from votesync_cli.evidence.reading import checking
from votesync_cli.evidence.reading.evidence import NO_OVERRIDES, EvidenceOverrides, RunEvidence
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.logs import ClusterLogs, LogFiles
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.evidence.runs.verdicts import RunVerdict, make_failure_row, read_verdict, write_verdict
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations import run_outcome, verification
from votesync_cli.operations.stale_copy import HostsFile
from votesync_cli.operations.verification import CheckOptions, check_run, record_verdict, verify_run

pytestmark = pytest.mark.smoke

ROUNDS = good_rounds(2, sessions=2)
CONTENT = file_of(ROUNDS)
FAILURE = RunVerdict([make_failure_row("no-loss", "lost", "grade"), {"verdict": "FAIL"}])
FINISHED = client_state(0, "exited", exit_code=0)
STOPPED = node_state(0, "exited", exit_code=0)


@pytest.fixture(autouse=True)
def _use_the_given_evidence(monkeypatch):
    monkeypatch.setattr(checking, "ROUND_END_WAIT_SECONDS", -1)
    monkeypatch.setattr(verification, "find_newer_evidence", lambda *_: None)


def find_evidence(directory, source="project", data=CONTENT, kind=BUILT_IN, services=(), **fields):
    """Return the evidence of a `project`, of its recorded `run`, or of an `archive`, with this content in its file."""
    project = sketch_project(directory, 2, kind, clients=1)
    run = store.Run(
        directory / "unpacked" if source == "archive" else project.paths.runs / "run", "lab", "local", 2, 1, store.now()
    )
    make_files(directory, "shared_data/history/")
    run.path.mkdir(parents=True, exist_ok=True)
    if data is not None:
        project.output.write_bytes(data)
    engine = MemoryEngine()
    engine.services = dict(enumerate(services))
    place = {"project": project, "logs": ClusterLogs(engine, project)} if source == "project" else {"directory": run.path}
    evidence = RunEvidence("lab", project.output, len(data or b""), project.shared_dir / "history", None, NO_OVERRIDES, **place)
    return replace(evidence, node_kind=kind, run=run, services=services, **fields)


def verify(monkeypatch, evidence, hosts=None, is_about_run=False, **options):
    monkeypatch.setattr(verification, "open_run_evidence", lambda *_: contextlib.nullcontext(evidence))
    monkeypatch.setattr(verification, "check_hosts_file", lambda *_: hosts or HostsFile())
    return verify_run(GlobalOptions(), evidence.project, options=CheckOptions(**options), is_about_run=is_about_run)


@pytest.mark.parametrize(
    ("source", "saves", "stored", "overrides", "is_saved"),
    [
        ("project", "always", "", NO_OVERRIDES, True),
        ("run", "never", "FAIL", NO_OVERRIDES, False),
        ("run", "if it differs", "FAIL", NO_OVERRIDES, True),
        ("run", "if it differs", "PASS", NO_OVERRIDES, False),
        ("run", "if it differs", "", NO_OVERRIDES, False),
        ("run", "always", "FAIL", EvidenceOverrides(votes="other"), False),
        ("archive", "always", "FAIL", NO_OVERRIDES, False),
    ],
)
def test_a_verdict_is_stored_only_if_it_rests_on_the_run_s_own_evidence(tmp_path, source, saves, stored, overrides, is_saved):
    evidence = find_evidence(tmp_path, source, overrides=overrides)
    write_verdict(evidence.run.path, RunVerdict([{"verdict": stored}]))
    assert record_verdict(evidence, "verify", [{"verdict": "PASS"}], CheckOptions(saves=saves)).word == "PASS"
    assert bool(read_verdict(evidence.run.path).by) is is_saved
    assert bool(record_verdict(replace(evidence, run=None), "verify", [{"verdict": "PASS"}]).word) == (source != "project")


@pytest.mark.parametrize(
    ("source", "data", "stored", "result"),
    [
        ("run", CONTENT, FAILURE, (1, False)),
        ("run", None, FAILURE, (1, False)),
        ("project", CONTENT, FAILURE, (0, True)),
        ("project", b"junk\n", FAILURE, (1, False)),
        ("project", CONTENT, RunVerdict(), (0, False)),
    ],
    ids=["run", "run without a file", "file", "wrong file", "no failure"],
)
def test_a_stored_failure_fails_the_run_and_is_mentioned_for_the_file(tmp_path, monkeypatch, source, data, stored, result):
    evidence = find_evidence(tmp_path, source, data)
    write_verdict(evidence.run.path, stored)
    report = verify(monkeypatch, evidence, is_about_run=source == "run")
    assert (report.exit_code, "is still FAIL" in "".join(report.notes)) == result
    assert (report.size, report.outcome, report.caveat) == (len(data or b""), "", "")
    assert data or (report.blocks, report.rounds, report.sessions) == (0, 0, 0)


@pytest.mark.parametrize(("source", "messages", "fails"), [("project", None, True), ("run", 4, True), ("run", None, False)])
def test_a_missing_file_fails_unless_the_run_was_recorded_without_it(tmp_path, source, messages, fails):
    evidence = find_evidence(tmp_path, source, None)
    write_history(evidence.history / "0.jsonl", history_lines(ROUNDS, "0"))
    with contextlib.nullcontext() if fails else pytest.raises(Inconclusive, match="has no output"):
        assert check_run(replace(evidence, run=replace(evidence.run, size=9, messages=messages))).report.exit_code == 1


@pytest.mark.parametrize(("first", "second"), [(b"junk\n", CONTENT), (CONTENT, b"junk\n")], ids=["failed", "passed"])
def test_only_a_failed_check_is_repeated_on_a_file_that_has_changed(tmp_path, monkeypatch, first, second):
    monkeypatch.setattr(verification, "find_newer_evidence", lambda *_: find_evidence(tmp_path, data=second))
    assert check_run(find_evidence(tmp_path, data=first)).run_verdict.word == "PASS"


@pytest.mark.parametrize(
    ("more", "is_unconfirmed", "is_named", "is_stale"),
    [(0, False, False, False), (0, True, False, True), (1, False, False, True), (1, False, True, False)],
)
def test_a_copy_of_a_swarm_s_file_may_be_stale(tmp_path, monkeypatch, capsys, more, is_unconfirmed, is_named, is_stale):
    evidence = find_evidence(tmp_path)
    report = verify(
        monkeypatch, evidence, HostsFile(evidence.size + more, is_unconfirmed), target=evidence.file if is_named else None
    )
    assert (report.may_be_stale, bool(capsys.readouterr().err)) == (is_stale, is_stale and bool(more))


@pytest.mark.parametrize(
    ("source", "is_named", "can_advise", "fails"),
    [("project", True, True, True), ("project", False, False, True), ("run", False, True, True), ("run", True, False, False)],
)
def test_only_a_named_copy_may_have_other_line_ends(tmp_path, source, is_named, can_advise, fails):
    evidence = find_evidence(tmp_path, source, CONTENT.replace(b"\n", b"\r\n"))
    checked = check_run(evidence, CheckOptions(evidence.file if is_named else None, can_advise=can_advise))
    assert (bool(checked.report.failed), "For advice" in "".join(checked.report.notes)) == (fails, fails and not can_advise)
    assert ("only its text is checked" in "".join(checked.report.notes)) != fails
    assert (checked.evidence.is_project, checked.evidence.is_running) == (source == "project" and can_advise, source == "run")


@pytest.mark.parametrize(
    ("journal_rounds", "logged", "status"),
    [(2, "given up", "NOT CHECKED"), (1, "given up", "FAIL"), (0, "given up", "FAIL"), (2, "own", "PASS")],
)
def test_votes_of_a_history_that_was_given_up_are_left_out_if_the_journals_cover_the_file(
    tmp_path, journal_rounds, logged, status
):
    logs = write_logs(tmp_path, ROUNDS if logged == "own" else [ROUNDS[0], [(0, "0", 7, "x")]])
    for node in range(2) if journal_rounds else ():
        write(tmp_path / DATA, node, chain(ROUNDS[:journal_rounds]), journal_rounds)
    report = check_run(find_evidence(tmp_path, logs=logs, lost_vote_notes=["Lost."])).report
    verdict = next(each for each in report.verdicts if each.rule == "majority")
    assert (verdict.status, verdict.is_partly_checked) == (status, status == "NOT CHECKED")
    assert [note[:17] for note in report.notes] == ["Left out: 1 round", "Lost."] * (status == "NOT CHECKED")


@pytest.mark.parametrize(
    ("source", "kind", "data", "notes"),
    [
        ("project", BUILT_IN, b"junk\n", ["Problem.", "Source.", "Lost."]),
        ("project", EDITED, b"", ["Problem.", checking.NO_VOTE_EVENTS]),
        ("run", EDITED, b"", ["Problem.", "Source."]),
    ],
)
def test_missing_votes_are_explained_only_for_nodes_that_log_them(tmp_path, source, kind, data, notes):
    evidence = find_evidence(tmp_path, source, data, kind, problems=["Problem."], notes=["Source."], lost_vote_notes=["Lost."])
    assert [note for note in check_run(evidence).report.notes if "Mutual exclusion" not in note] == notes


def test_logs_that_cannot_be_read_are_a_note_for_a_project_and_an_error_for_a_run(tmp_path):
    (tmp_path / "log").write_text('{"ts":1,"node":0,"event":"start","version":999}\n')
    logs = LogFiles([tmp_path / "log"])
    assert checking.read_for_checker(find_evidence(tmp_path, logs=logs)).notes[0].sentence.startswith("No vote logs:")
    with pytest.raises(EnvironmentFault):
        checking.read_for_checker(find_evidence(tmp_path, "run", logs=logs))


@pytest.mark.parametrize(("state", "keep_logs", "reads"), [("running", False, 3), ("running", True, 2), ("exited", True, 1)])
def test_the_logs_of_running_nodes_are_read_until_they_cover_the_file(tmp_path, monkeypatch, state, keep_logs, reads):
    monkeypatch.setattr(checking, "ROUND_END_WAIT_SECONDS", 3600)
    monkeypatch.setattr(checking, "POLL_INTERVAL", 0)
    positions = iter(range(1, 9))
    monkeypatch.setattr(
        MemoryEngine,
        "raw_log",
        lambda *_: [encode({"ts": 1, "node": 0, "event": "written", "round": 1, "position": next(positions)})],
    )
    evidence = find_evidence(tmp_path, data=b"ab", services=[node_state(0, state)])
    assert checking.read_for_checker(evidence, keep_logs=keep_logs).is_running == (state == "running")
    assert b'"position":%d' % reads in b"".join(evidence.logs.lines_by_node())


@pytest.mark.parametrize(
    ("source", "is_named", "names"),
    [("project", False, ["cluster_sync_1", "cluster_sync_2"]), ("run", False, ["recorded"]), ("project", True, ["named"])],
)
def test_which_journals_are_evidence(tmp_path, source, is_named, names):
    make_files(tmp_path, f"{DATA}/cluster_sync_1/journal/", ".votesync/runs/run/journals/recorded/journal/", "named/journal/")
    evidence = checking.read_for_checker(
        find_evidence(tmp_path, source, overrides=EvidenceOverrides(journals=tmp_path / "named" if is_named else None))
    )
    assert ([path.name for path in evidence.journals], evidence.is_project) == (names, len(names) == 2)


@pytest.mark.parametrize(
    ("services", "hint", "sentence", "failed_clients"),
    [
        ([node_state(0), FINISHED], "The clients have finished", "No mistake found: 1 client finished", 0),
        (
            [
                node_state(0, started_at=5),
                node_state(1, started_at=7),
                replace(FINISHED, ended_at=6, started_at=1),
                client_state(1, "exited", exit_code=0, ended_at=5),
            ],
            "The clients have finished",
            "1 client finished",
            0,
        ),
        (
            [node_state(0), FINISHED, client_state(1)],
            "The nodes are still running",
            ": client_2 is still running.",
            0,
        ),
        ([FINISHED, node_state(0, "exited", exit_code=1), node_state(1)], "A node has ended", ": cluster_sync_1 crashed.", 0),
        (
            [client_state(0, "exited", exit_code=1), node_state(1, "exited", exit_code=1)],
            "A node has ended",
            ": cluster_sync_2, client_1 crashed.",
            1,
        ),
        ([STOPPED, client_state(0, "exited", exit_code=143)], "A node has ended", ": client_1 was stopped.", 0),
        ([], "", "No mistake found: 4 messages", 0),
    ],
)
def test_the_states_of_the_services_decide_whether_a_run_has_finished(
    tmp_path, monkeypatch, services, hint, sentence, failed_clients
):
    evidence = find_evidence(tmp_path, kind=EDITED, services=services)
    assert checking.read_for_checker(evidence).unfinished_hint.partition(",")[0] == hint
    report = verify(monkeypatch, evidence)
    assert sentence in report.outcome_sentence
    assert report.failed_clients == failed_clients


@pytest.mark.parametrize(
    ("kind", "is_standalone", "services", "data", "can_advise", "advice"),
    [
        (EDITED, False, [], b"", True, "up --fresh"),
        (EDITED, False, [], b"", False, ""),
        (BUILT_IN, False, [node_state(0)], b"", True, ""),
        (BUILT_IN, True, [], b"", True, ""),
        (BUILT_IN, True, [node_state(0)], b"junk\n", True, "votesync down"),
        (BUILT_IN, True, [node_state(0), client_state(0)], b"", True, "votesync wait"),
        (BUILT_IN, True, [node_state(0)], b"", True, "start clients"),
    ],
)
def test_code_that_has_written_nothing_gets_advice_if_it_is_the_user_s(
    tmp_path, monkeypatch, kind, is_standalone, services, data, can_advise, advice
):
    monkeypatch.setattr(run_outcome, "describe_untested_code", lambda *_: "Untested.")
    monkeypatch.setattr(run_outcome, "describe_older_lines", lambda *_: "Older.")
    evidence = find_evidence(tmp_path, "project", data, kind, services)
    project = change_service(replace(evidence.project, settings={"standalone": is_standalone}), 0, build=Build(tmp_path))
    report = verify(monkeypatch, replace(evidence, project=project), can_advise=can_advise)
    assert advice in report.caveat if advice else report.caveat == "Untested."
    assert (report.older_lines, "--fresh" in report.next_step) == ("", kind is EDITED and can_advise)


@pytest.mark.parametrize(
    ("services", "is_recorded", "advice"),
    [
        ([node_state(0), client_state(0)], False, "wait"),
        ([STOPPED], False, "other"),
        ([node_state(0), FINISHED], False, ""),
        ([node_state(0, "exited", exit_code=1)], False, ""),
        ([node_state(0, "exited", exit_code=1), client_state(0)], True, "other"),
        ([node_state(0)], False, "other"),
    ],
)
def test_a_missing_file_gets_advice_unless_the_services_explain_it(tmp_path, services, is_recorded, advice):
    with pytest.raises(run_outcome.MissingFile) as caught:
        check_run(find_evidence(tmp_path, "project", None, EDITED, services, has_recorded_services=is_recorded))
    report = caught.value.report
    assert (bool(caught.value.hint), bool(report.next_step), "where a run stops" in report.next_step) == (
        bool(advice),
        bool(advice),
        advice == "wait",
    )
    assert (report.blocks, report.rounds, report.sessions, report.notes) == (0, 0, 0, ())


def test_older_lines_call_for_a_fresh_start(tmp_path, monkeypatch):
    monkeypatch.setattr(run_outcome, "describe_older_lines", lambda *_: "Older.")
    report = verify(monkeypatch, find_evidence(tmp_path, kind=EDITED))
    assert (report.older_lines, "--fresh" in report.next_step) == ("Older.", True)


@pytest.mark.parametrize(("is_given_up", "written", "unanswered"), [(True, 2, 0), (True, 1, 1), (False, 2, 1)])
def test_a_message_that_was_written_after_its_client_gave_up_keeps_nobody_waiting(tmp_path, is_given_up, written, unanswered):
    evidence = find_evidence(tmp_path, data=file_of(ROUNDS[:written]))
    *lines, _, done = history_lines(ROUNDS, "0")
    write_history(evidence.history / "0.jsonl", lines + [done] * is_given_up)
    assert check_run(evidence).report.unanswered == unanswered


def test_only_a_start_of_clients_lets_them_count_again(tmp_path):
    starts = [(1, Start(0, "")), (2, Start(0, "", starts_clients=True))]
    evidence = find_evidence(tmp_path, file_history=SimpleNamespace(locate_starts=lambda: starts, checked_runs=()))
    assert checking.read_for_checker(evidence).client_starts.list_between(0, 9) == [(2, False)]


def write_logs(directory, rounds):
    (directory / "votes.log").write_bytes(b"".join(encode(*log) for log in number_lines(make_logs(rounds)).values()))
    return LogFiles([directory / "votes.log"])


@pytest.mark.parametrize(
    ("kind", "data", "notes"),
    [
        (BUILT_IN, CONTENT, ("Source.", "Lost.")),
        (EDITED, CONTENT, ("Source.", "Lost.")),
        (BUILT_IN, CONTENT + b"junk\n", ("Source.",)),
    ],
    ids=["built in", "edited", "damaged"],
)
def test_lost_logs_explain_missing_votes_unless_the_file_is_damaged(tmp_path, kind, data, notes):
    evidence = find_evidence(
        tmp_path, "project", data, kind, logs=write_logs(tmp_path, ROUNDS[:1]), notes=["Source."], lost_vote_notes=["Lost."]
    )
    assert check_run(evidence).report.notes == notes


def test_votes_of_another_history_are_left_out_if_the_journals_refute_the_end_of_the_file(tmp_path):
    write(tmp_path / DATA, 0, chain(ROUNDS[:1]), 1, nodes=1)
    evidence = find_evidence(tmp_path, logs=write_logs(tmp_path, [ROUNDS[0], [(0, "0", 7, "x")]]))
    report, _ = checking.check_with_own_votes(evidence, checking.read_for_checker(evidence), None)
    assert [each.rule for each in report.failed] == ["agreement"]


def test_what_was_written_after_the_file_was_measured_is_not_checked(tmp_path):
    report = check_run(find_evidence(tmp_path, data=CONTENT + b"junk\n", size=len(CONTENT))).report
    assert (report.exit_code, report.size) == (0, len(CONTENT))


@pytest.mark.parametrize(
    ("data", "is_remote", "can_advise", "has_advice"),
    [(b"", False, True, True), (None, False, True, True), (b"", True, True, False), (b"", False, False, False)],
)
def test_the_journals_explain_a_lost_file_but_restore_only_the_project_s_own(tmp_path, data, is_remote, can_advise, has_advice):
    write(tmp_path / DATA, 0, chain(ROUNDS), 2, 2, nodes=1)
    report = check_run(find_evidence(tmp_path, data=data, is_remote=is_remote), CheckOptions(can_advise=can_advise)).report
    assert (len(report.diagnoses), "votesync up" in report.advice) == (1, has_advice)


@pytest.mark.parametrize(("source", "is_said"), [("project", True), ("run", True), ("archive", False)])
def test_a_failure_mentions_the_edited_source_of_the_project(tmp_path, source, is_said):
    make_files(tmp_path, "node_runtime/node.py")
    evidence = find_evidence(tmp_path, source, b"junk\n")
    project = evidence.project and change_service(
        replace(evidence.project, settings={"standalone": True}), 0, build=Build(tmp_path)
    )
    report = check_run(replace(evidence, project=project, run=None if project else evidence.run)).report
    assert ("The source of the nodes was edited" in "".join(report.notes)) is is_said


@pytest.mark.parametrize(("is_named", "counts"), [(False, (1, 0)), (True, (0, 1))])
def test_messages_in_another_file_are_mentioned_once(tmp_path, is_named, counts):
    evidence = find_evidence(tmp_path, data=b"", kind=EDITED)
    evidence.file.with_name("other.txt").write_bytes(CONTENT)
    checked = check_run(evidence, CheckOptions(evidence.file if is_named else None))
    report = run_outcome.add_outcome(checked.report, evidence, checked.evidence)
    assert tuple(text.count("There are messages in") for text in ("".join(report.stall), report.next_step)) == counts


def test_a_crash_does_not_explain_a_missing_file_if_another_file_has_messages(tmp_path):
    evidence = find_evidence(tmp_path, "project", None, EDITED, [node_state(0, "exited", exit_code=1)])
    evidence.file.with_name("other.txt").write_bytes(CONTENT)
    write_verdict(evidence.run.path, FAILURE)
    with pytest.raises(run_outcome.MissingFile) as caught:
        check_run(evidence)
    assert "other.txt" in caught.value.hint


@pytest.mark.parametrize(
    ("source", "typed", "first", "names"),
    [("project", None, ["."], {".", DATA}), ("run", "link/compose.yml", ["link"], {"link", "."}), ("archive", None, [], set())],
)
def test_the_directories_that_a_stored_verdict_leaves_out(tmp_path, source, typed, first, names):
    with advise_for(ProjectFlags(file=typed and tmp_path / typed)):
        found = name_paths(tmp_path, verification.list_private_directories(find_evidence(tmp_path, source)))
    assert (found[:1], set(found)) == (first, names)


def test_the_logs_of_a_recorded_run_need_no_snapshot(tmp_path):
    evidence = find_evidence(tmp_path, "run", logs=write_logs(tmp_path, ROUNDS))
    assert checking.read_for_checker(evidence, keep_logs=True).votes.written_size == len(CONTENT)


def test_a_node_without_a_data_directory_has_no_journal(tmp_path):
    make_files(tmp_path, f"{DATA}/cluster_sync_1/journal/")
    evidence = find_evidence(tmp_path)
    evidence = replace(evidence, project=change_service(evidence.project, 1, volumes=()))
    assert checking.read_for_checker(evidence).journals == [tmp_path / DATA / "cluster_sync_1"]


def test_a_run_without_a_file_keeps_its_hint_although_a_node_has_crashed(tmp_path):
    with pytest.raises(run_outcome.MissingFile) as caught:
        check_run(find_evidence(tmp_path, "run", None, EDITED, [node_state(0, "exited", exit_code=1)]))
    assert ("runs show" in caught.value.hint, caught.value.report.outcome) == (True, "")
