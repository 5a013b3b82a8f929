"""Which evidence a check uses, when its verdict is stored, and what follows it for the user's nodes."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from node_runtime.protocol.votelog import encode
from tests.support.journal_builders import chain, make_logs, write
from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import DATA, change_service, client_state, make_files, name_paths, node_state, sketch_project
from tests.support.stored_verdicts import store_failure
from tests.support.verify_builders import file_of, good_rounds, history_lines, write_history
from tests.support.vote_builders import number_lines
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.cluster.project.services import BUILT_IN, Build
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.reading import checking
from votesync_cli.evidence.reading.evidence import NO_OVERRIDES, EvidenceOverrides, RunEvidence
from votesync_cli.evidence.reading.following import read_file_stamp
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.logs import ClusterLogs, LogFiles
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.evidence.runs.verdicts import read_verdict
from votesync_cli.operations import run_outcome
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.verification import CheckOptions, check_run
from votesync_cli.output.advice import ProjectFlags, advise_for

pytestmark = pytest.mark.smoke

ROUNDS = good_rounds(2, sessions=2)
CONTENT = file_of(ROUNDS)
FINISHED = client_state(0, "exited", exit_code=0)
STOPPED = node_state(0, "exited", exit_code=0)
CRASHED = node_state(0, "exited", exit_code=1)
JUNK = b"junk\n"
GIVEN_UP_ROUNDS = [ROUNDS[0], [(0, "0", 7, "x")]]  # a recovery has replaced the second one


def find_evidence(directory, source="project", data=CONTENT, kind=BUILT_IN, services=(), **fields):
    """Return the evidence of a `project`, of its recorded `run`, or of an `archive`, with this content in its file."""
    node_count = sum(each.role == "node" for each in services) or 2  # a node without a service would be missing
    project = sketch_project(directory, node_count, kind, clients=1)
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
    return replace(
        evidence, node_kind=kind, run=run, services=services, file_stamps=[read_file_stamp(project.output)], **fields
    )


def write_logs(directory, rounds):
    (directory / "votes.log").write_bytes(b"".join(encode(*log) for log in number_lines(make_logs(rounds)).values()))
    return LogFiles([directory / "votes.log"])


def make_standalone(project):
    """Return the project as `generate --standalone` makes it: with the source of the built-in node, which may be edited."""
    return change_service(replace(project, settings={"standalone": True}), 0, build=Build(project.directory))


def check_with_result(evidence, **fields):
    options = CheckOptions(**fields)
    return run_outcome.conclude_run(check_run(evidence, options), options.request)


# --- the stored verdict ---


@pytest.mark.parametrize(
    ("source", "overrides", "stored"),
    [
        pytest.param("project", NO_OVERRIDES, "PASS", id="the project"),
        pytest.param("run", EvidenceOverrides(votes="other"), None, id="a run with --votes from elsewhere"),
        pytest.param("archive", NO_OVERRIDES, None, id="somebody's archive"),
    ],
)
def test_a_verdict_is_stored_only_with_the_user_s_own_run_and_its_own_evidence(tmp_path, source, overrides, stored):
    """Other evidence says nothing certain about the run, and an archive is unpacked only for the check."""
    evidence = find_evidence(tmp_path, source, overrides=overrides)
    assert check_with_result(evidence).verdict == "PASS"
    assert read_verdict(evidence.run.path).to_json().get("verdict") == stored


def test_a_check_that_only_reads_stores_nothing(tmp_path):
    evidence = find_evidence(tmp_path, "run")
    check_with_result(evidence, request=Request(is_read_only=True))
    assert read_verdict(evidence.run.path).conclusion is None


def test_a_stored_failure_fails_a_run_that_has_no_file(tmp_path):
    evidence = find_evidence(tmp_path, "run", None)
    store_failure(evidence.run.path, "no-loss", "lost")
    assert check_with_result(evidence).verdict == "FAIL"


@pytest.mark.parametrize(
    ("source", "typed", "names"),
    [
        pytest.param("project", None, {".", DATA}, id="the project"),
        pytest.param("run", "link/compose.yml", {"link", "."}, id="a run, with --file through a symbolic link"),
        pytest.param("archive", None, set(), id="an archive"),
    ],
)
def test_a_stored_verdict_leaves_out_the_directories_of_this_machine(tmp_path, source, typed, names):
    """The verdict is packed with the run and given to others, who should not learn the user's paths."""
    with advise_for(ProjectFlags(file=typed and tmp_path / typed)):
        assert set(name_paths(tmp_path, run_outcome.list_private_directories(find_evidence(tmp_path, source)))) == names


# --- the file ---


@pytest.mark.parametrize("source", ["project", "run"])
def test_a_deleted_file_with_acknowledged_messages_fails(tmp_path, source):
    evidence = find_evidence(tmp_path, source, None)
    write_history(evidence.history / "0.jsonl", history_lines(ROUNDS, "0"))
    assert check_with_result(replace(evidence, run=replace(evidence.run, size=9, messages=4))).exit_code == 1


def test_a_run_that_was_recorded_without_its_file_does_not_fail(tmp_path):
    evidence = find_evidence(tmp_path, "run", None)
    write_history(evidence.history / "0.jsonl", history_lines(ROUNDS, "0"))
    report = check_with_result(replace(evidence, run=replace(evidence.run, size=9, messages=None)))
    assert report.verdict == "INCONCLUSIVE"
    assert report.notes == ("Run lab has no output.txt.",)


def test_a_failed_check_is_repeated_if_the_nodes_have_repaired_the_file_meanwhile(tmp_path):
    evidence = find_evidence(tmp_path, data=JUNK)
    write_history(evidence.history / "0.jsonl", history_lines(ROUNDS, "0"))
    evidence.file.write_bytes(CONTENT)
    assert check_run(evidence).report.blocks == 4


def test_what_was_written_after_the_file_was_measured_is_not_checked(tmp_path):
    evidence = find_evidence(tmp_path)
    evidence.file.write_bytes(CONTENT + JUNK)
    assert check_with_result(evidence).exit_code == 0


@pytest.mark.parametrize(
    ("source", "is_named", "exit_code"),
    [
        pytest.param("project", True, 1, id="the nodes' own file is named"),
        pytest.param("run", False, 1, id="the file of a recorded run"),
        pytest.param("run", True, 0, id="a copy is named"),
    ],
)
def test_only_a_named_copy_may_have_the_line_ends_of_windows(tmp_path, source, is_named, exit_code):
    """An editor or a transfer may have converted a copy. In the nodes' own file, such line ends are a damage."""
    evidence = find_evidence(tmp_path, source, CONTENT.replace(b"\n", b"\r\n"))
    assert check_with_result(evidence, target=evidence.file if is_named else None).exit_code == exit_code


# --- the vote logs ---


@pytest.mark.parametrize(
    ("journal_rounds", "status"),
    [
        pytest.param(2, "NOT CHECKED", id="the journals have both rounds"),
        pytest.param(1, "FAIL", id="the journals end before the replaced round"),
    ],
)
def test_votes_that_a_recovery_gave_up_are_left_out_only_if_the_journals_cover_the_file(tmp_path, journal_rounds, status):
    """Only the journals tell a round that was given up from one that the file should have.

    Where they end early, the vote logs may be the only evidence against the rest of the file, so they count.
    """
    for node in range(2):
        write(tmp_path / DATA, node, chain(ROUNDS[:journal_rounds]), journal_rounds)
    report = check_run(find_evidence(tmp_path, logs=write_logs(tmp_path, GIVEN_UP_ROUNDS))).report
    assert {each.rule: each.status for each in report.verdicts}["majority"] == status


def test_without_journals_votes_for_another_round_fail_the_file(tmp_path):
    report = check_run(find_evidence(tmp_path, logs=write_logs(tmp_path, GIVEN_UP_ROUNDS))).report
    assert "majority" in [each.rule for each in report.failed]


def test_votes_that_a_recovery_gave_up_are_left_out_if_the_journals_refute_the_end_of_the_file(tmp_path):
    write(tmp_path / DATA, 0, chain(ROUNDS[:1]), 1, nodes=1)
    evidence = find_evidence(tmp_path, logs=write_logs(tmp_path, GIVEN_UP_ROUNDS))
    report, *_ = checking.check_with_own_votes(evidence, checking.read_for_checker(evidence), None)
    assert [each.rule for each in report.failed] == ["agreement"]


@pytest.mark.parametrize(
    ("kind", "data", "logged_rounds", "notes"),
    [
        pytest.param(BUILT_IN, CONTENT, 1, ("A log is lost.",), id="the log of a built-in node lacks a round"),
        pytest.param(EDITED, CONTENT, 1, ("A log is lost.",), id="the log of a user's node lacks a round"),
        pytest.param(BUILT_IN, CONTENT, 2, (), id="the other logs have every round"),
        pytest.param(BUILT_IN, CONTENT + JUNK, 1, (), id="the file is damaged"),
    ],
)
def test_a_lost_log_is_mentioned_only_if_it_explains_missing_votes(tmp_path, kind, data, logged_rounds, notes):
    """In a damaged file, the damage itself may be why the logs do not cover a round."""
    logs = write_logs(tmp_path, ROUNDS[:logged_rounds])
    evidence = find_evidence(tmp_path, "project", data, kind, logs=logs, lost_vote_notes=["A log is lost."])
    assert check_run(evidence).report.notes == notes


def test_nodes_that_log_no_votes_get_no_note_on_a_lost_log(tmp_path):
    notes = check_run(find_evidence(tmp_path, kind=EDITED, lost_vote_notes=["A log is lost."])).report.notes
    assert "A log is lost." not in notes


def test_a_problem_with_the_evidence_is_in_the_report(tmp_path):
    assert "Docker is down." in check_run(find_evidence(tmp_path, problems=["Docker is down."])).report.notes


def test_logs_that_cannot_be_read_are_a_note_for_a_project_and_an_error_for_a_run(tmp_path):
    (tmp_path / "log").write_text('{"ts":1,"node":0,"event":"start","version":999}\n')
    logs = LogFiles([tmp_path / "log"])
    assert checking.read_for_checker(find_evidence(tmp_path, logs=logs)).notes[0].startswith("No vote logs:")
    with pytest.raises(EnvironmentFault):
        checking.read_for_checker(find_evidence(tmp_path, "run", logs=logs))


class LateLogEngine(MemoryEngine):
    """An engine whose node has logged one more byte of the file each time that its log is read."""

    position = 0

    def raw_log(self, *_):
        self.position += 1
        return [encode({"ts": 1, "node": 0, "event": "written", "round": 1, "position": self.position})]


@pytest.mark.parametrize(
    ("state", "covered_bytes"),
    [
        pytest.param("running", 2, id="a running node logs late"),
        pytest.param("exited", 1, id="the node has exited"),
    ],
)
def test_only_the_log_of_a_running_node_is_read_again_until_it_covers_the_file(tmp_path, state, covered_bytes):
    """A leader logs a round after it is written, so the log of a running node may be behind the file for a moment."""
    evidence = find_evidence(tmp_path, data=b"ab", services=[node_state(0, state)])
    engine = LateLogEngine()
    engine.services = {"cluster_sync_1": node_state(0, state)}
    evidence = replace(evidence, logs=ClusterLogs(engine, evidence.project))
    assert checking.read_for_checker(evidence, keep_logs=True).votes.written_size == covered_bytes


# --- the journals ---


@pytest.mark.parametrize(
    ("source", "option", "names"),
    [
        pytest.param("project", None, ["cluster_sync_1", "cluster_sync_2"], id="the project"),
        pytest.param("run", None, ["recorded"], id="--run"),
        pytest.param("project", "named", ["named"], id="--journals"),
    ],
)
def test_the_journals_are_those_that_the_user_has_asked_about(tmp_path, source, option, names):
    """The journals have to be of the same run as the file, so a recorded run uses its own, and --journals overrides both.

    A project lists the directory of every node, even one without a journal, so that the check reports it as missing.
    """
    make_files(tmp_path, f"{DATA}/cluster_sync_1/journal/", ".votesync/runs/run/journals/recorded/journal/", "named/journal/")
    evidence = find_evidence(tmp_path, source, overrides=EvidenceOverrides(journals=option and tmp_path / option))
    assert [path.name for path in checking.read_for_checker(evidence).journals] == names


def test_a_node_without_a_data_directory_has_no_journal(tmp_path):
    make_files(tmp_path, f"{DATA}/cluster_sync_1/journal/")
    evidence = find_evidence(tmp_path)
    evidence = replace(evidence, project=change_service(evidence.project, 1, volumes=()))
    assert checking.read_for_checker(evidence).journals == [tmp_path / DATA / "cluster_sync_1"]


@pytest.mark.parametrize(
    ("fields", "options", "advises_up"),
    [
        pytest.param({"data": b""}, {}, True, id="the file was emptied"),
        pytest.param({"data": None}, {}, True, id="the file was deleted"),
        pytest.param({"data": b"", "is_remote": True}, {}, False, id="the copy of a swarm's file was emptied"),
        pytest.param({"data": b""}, {"request": Request(can_advise=False)}, False, id="another project's file was emptied"),
    ],
)
def test_the_journals_explain_a_lost_file_but_restore_only_the_project_s_own(tmp_path, fields, options, advises_up):
    """`up` restores the file of the current project, but not a copy that was fetched from a swarm."""
    write(tmp_path / DATA, 0, chain(ROUNDS), 2, 2, nodes=1)
    report = check_run(find_evidence(tmp_path, **fields), CheckOptions(**options)).report
    assert len(report.diagnoses) == 1
    assert ("votesync up" in report.advice) is advises_up


# --- the services ---

SERVICES = {
    "the client has finished": ([node_state(0), FINISHED], "The clients have finished", "the clients have finished"),
    "one client goes on": ([node_state(0), FINISHED, client_state(1)], "The nodes are still running", "client_2 is still"),
    "a node has crashed": ([FINISHED, CRASHED, node_state(1)], "A node has ended", ": cluster_sync_1 crashed."),
    "a node has crashed, and its demo client has given up": (
        [client_state(0, "exited", exit_code=1), CRASHED],
        "A node has",
        ": cluster_sync_1 crashed.",
    ),
    "all were stopped": ([STOPPED, client_state(0, "exited", exit_code=143)], "A node has ended", ": client_1 was stopped."),
}


@pytest.mark.parametrize(("services", "hint_for_open_round", "words"), SERVICES.values(), ids=SERVICES)
def test_the_states_of_the_services_decide_whether_a_run_has_finished(tmp_path, services, hint_for_open_round, words):
    evidence = find_evidence(tmp_path, kind=EDITED, services=services)
    assert checking.read_for_checker(evidence).unfinished_hint.startswith(hint_for_open_round)
    assert words in check_with_result(evidence).conclusion.sentence


def test_a_client_that_crashed_counts_as_failed_but_not_one_that_was_stopped(tmp_path):
    clients = [client_state(0, "exited", exit_code=1), client_state(1, "exited", exit_code=143)]
    assert check_with_result(find_evidence(tmp_path, kind=EDITED, services=clients)).failed_clients == 1


@pytest.mark.parametrize(
    ("is_given_up", "written_rounds", "unanswered"),
    [
        pytest.param(True, 2, 0, id="the client gave up, and the message was written"),
        pytest.param(True, 1, 1, id="the client gave up, and the message is missing"),
        pytest.param(False, 2, 0, id="the message was written, and the client was stopped while it waited"),
        pytest.param(False, 1, 1, id="the message is missing, and the client still waits"),
    ],
)
def test_a_message_is_unanswered_while_it_is_missing(tmp_path, is_given_up, written_rounds, unanswered):
    evidence = find_evidence(tmp_path, data=file_of(ROUNDS[:written_rounds]))
    *lines, _last_answer, done = history_lines(ROUNDS, "0")
    write_history(evidence.history / "0.jsonl", [*lines, done] if is_given_up else lines)
    assert check_run(evidence).report.unanswered == unanswered


def test_only_a_start_of_clients_lets_them_count_again(tmp_path):
    starts_by_line = [(1, Start(0, "")), (2, Start(0, "", starts_clients=True))]
    evidence = find_evidence(tmp_path, file_history=SimpleNamespace(locate_starts=lambda: starts_by_line, checked_runs=()))
    assert [line for line, _ in checking.read_for_checker(evidence).client_starts.list_between(0, 9)] == [2]


# --- the advice ---


def describe_new_nodes(evidence, services, can_advise=True):
    """Return the caveat for these services, whose nodes have been replaced and have written nothing since."""
    history = SimpleNamespace(list_idle_starts=lambda: [Start(0, "", keeps_nodes=False)])
    engine = MemoryEngine()
    engine.services = {each.service: each for each in services}
    later = replace(evidence, services=services, logs=ClusterLogs(engine, evidence.project), file_history=history)
    return run_outcome.describe_caveat(check_run(evidence).report, later, can_advise=can_advise)


@pytest.mark.parametrize(
    ("data", "clients", "advice"),
    [
        pytest.param(JUNK, [], "votesync down", id="the old code has written wrong lines"),
        pytest.param(CONTENT, [client_state(0)], "votesync wait", id="a client still runs"),
        pytest.param(CONTENT, [FINISHED], "start clients", id="the clients have finished"),
    ],
)
def test_a_standalone_project_is_told_how_to_test_its_edited_node(tmp_path, data, clients, advice):
    """The edited code has written nothing yet, so it needs new messages.

    Wrong lines of the old code would fail every later check, so the user then has to start over.
    """
    evidence = find_evidence(tmp_path, data=data)
    evidence = replace(evidence, project=make_standalone(evidence.project))
    assert advice in describe_new_nodes(evidence, [node_state(0), *clients])


@pytest.mark.parametrize("is_own", [True, False], ids=["an operator has upgraded", "another project's file"])
def test_nobody_is_told_to_test_code_that_is_not_of_their_project(tmp_path, is_own):
    evidence = find_evidence(tmp_path)
    if not is_own:
        evidence = replace(evidence, project=make_standalone(evidence.project))
    caveat = describe_new_nodes(evidence, [node_state(0)], can_advise=is_own)
    assert caveat == "The nodes that run now have written none of the file."


@pytest.mark.parametrize(
    ("source", "is_said"),
    [
        pytest.param("project", True, id="the project's file"),
        pytest.param("run", True, id="a recorded run of the project"),
        pytest.param("archive", False, id="somebody's packed run"),
    ],
)
def test_a_failure_mentions_the_edited_source_unless_the_run_is_from_an_archive(tmp_path, source, is_said):
    """An edit of the nodes' source may be the cause of the failure.

    A run does not record that source, so the one of the project around it is used, and an archive has no such project.
    """
    make_files(tmp_path, "node_runtime/node.py")
    evidence = find_evidence(tmp_path, source, JUNK)
    report = check_run(replace(evidence, project=evidence.project and make_standalone(evidence.project))).report
    assert ("The source of the nodes was edited" in "".join(report.notes)) is is_said


@pytest.mark.parametrize(
    ("services", "advice"),
    [
        pytest.param([node_state(0), client_state(0)], "votesync wait", id="the clients have just started"),
        pytest.param([STOPPED], "votesync up", id="the nodes were stopped"),
        pytest.param([node_state(0)], "votesync send", id="there is no client"),
    ],
)
def test_a_missing_file_gets_the_command_that_leads_to_a_message(tmp_path, services, advice):
    assert advice in check_with_result(find_evidence(tmp_path, "project", None, EDITED, services)).conclusion.next_step


def test_a_missing_file_gets_no_general_advice_if_a_crash_explains_it(tmp_path):
    conclusion = check_with_result(find_evidence(tmp_path, "project", None, EDITED, [CRASHED])).conclusion
    assert conclusion.reason == "crash"
    assert conclusion.next_step.startswith("Fix that first.")


def test_a_crash_does_not_explain_a_missing_file_if_another_file_has_messages(tmp_path):
    evidence = find_evidence(tmp_path, "project", None, EDITED, [CRASHED])
    evidence.file.with_name("other.txt").write_bytes(CONTENT)
    assert "other.txt" in "".join(check_with_result(evidence).stall)


@pytest.mark.parametrize(("services", "verdict", "reason"), [([CRASHED], "FAIL", "crash"), ([], "INCONCLUSIVE", "empty-file")])
def test_a_run_that_was_recorded_without_its_file_fails_only_for_a_crash(tmp_path, services, verdict, reason):
    report = check_with_result(find_evidence(tmp_path, "run", None, EDITED, services))
    assert (report.verdict, report.conclusion.reason) == (verdict, reason)


@pytest.mark.parametrize("is_named", [False, True], ids=["verify", "verify FILE"])
def test_messages_in_another_file_are_mentioned_once(tmp_path, is_named):
    evidence = find_evidence(tmp_path, data=b"", kind=EDITED)
    evidence.file.with_name("other.txt").write_bytes(CONTENT)
    report = check_with_result(evidence, target=evidence.file if is_named else None)
    assert "".join([*report.stall, report.conclusion.next_step]).count("There are messages in") == 1
