"""What `verify` and `tail` say about a project of the user's that keeps no histories."""

import json
import os
import time
from dataclasses import replace

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import NODE, ROUNDS, TRACEBACK, open_nodes, start_project
from tests.support.verify_builders import file_of, history_lines
from votesync_cli.cluster.engines import node_status
from votesync_cli.cluster.engines.base import ContainerFacts, LogLine
from votesync_cli.cluster.engines.idle_clients import idle_clients_hint, idle_clients_line
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.runs import recorder
from votesync_cli.evidence.runs.activity import Activity, observe_activity
from votesync_cli.views.tail import run_news

COMPOSE = "services:\n" + NODE.format(0) + NODE.format(1) + "  client0: {image: a, x-votesync: {role: client}}\n"
WITHOUT_PEERS = COMPOSE.replace(", PEERS: 'a,b'", "")
DEAD_THREAD = ["Exception in thread Thread-1 (serve):", *TRACEBACK]
LOST_CONNECTION = [*DEAD_THREAD[:-1], "ConnectionResetError: [Errno 104]"]


@pytest.fixture
def lab(tmp_path, monkeypatch):
    return start_project(tmp_path, monkeypatch, COMPOSE)


def write(lab, *numbers, age=0):
    lab.project.output.write_bytes(file_of([[(0, "0", 100, str(number))] for number in numbers]))
    os.utime(lab.project.output, (time.time() - age,) * 2)


def print_sections(lab, count):
    start = time.time() - 100
    lab.printed["node0"] = [line for n in range(count) for line in (f"ENTER {start + n:.6f}", f"LEAVE {start + n + 0.5:.6f}")]


def list_notes(lab, code=3):
    return json.loads(votesync(lab.project.directory, "verify", "--json", code=code).stdout.splitlines()[-1])["notes"]


def test_a_dead_thread_is_named_at_once(lab):
    write(lab, 1, 2)
    lab.printed["node1"] = [*DEAD_THREAD, *["heartbeat"] * 20]
    said = lab.run("verify", code=3)
    assert "An uncaught error ended a thread or a task of node 1." in said
    assert "Node 1 printed NameError" in said
    assert "node1 | Traceback" in said


def test_an_error_that_is_also_the_last_line_is_quoted_once(lab):
    write(lab, 1, 2, age=500)
    lab.printed["node1"] = DEAD_THREAD
    assert lab.run("verify", code=3).count("node1 | NameError") == 1


def test_it_is_not_named_if_histories_show_that_all_was_answered(lab):
    lab.write(ROUNDS)
    lab.printed["node1"] = DEAD_THREAD
    assert "NameError" not in lab.run("verify", code=3)


def test_a_thread_that_has_only_lost_its_connection_is_not_named(lab):
    write(lab, 1, 2)
    lab.printed["node1"] = LOST_CONNECTION
    assert "node1" not in lab.run("verify", code=3)


def test_a_file_that_has_stopped_growing_is_named_with_the_last_lines_also_after_down(lab):
    lab.printed = {"node0": ["round 3", "I wait for node 1", ""], "client0": ["sent 3"]}
    write(lab, 1, 2)
    assert "not grown" not in lab.run("verify", code=3)
    write(lab, 1, 2, age=500)
    running = lab.run("verify", code=3)
    assert "output.txt has not grown for" in running
    recorder.finish_run(lab, lab.project)
    lab.services.clear()
    removed = lab.run("verify", code=3)
    assert "When the run was recorded, output.txt had not grown for" in removed
    for said in running, removed:
        assert "node0 running I wait for node 1 node1 running - client0 running sent 3" in said
        assert "still running" not in said


@pytest.mark.parametrize("command", ["verify", "report"])
@pytest.mark.parametrize(("has_waiting_message", "word"), [(False, "INCONCLUSIVE"), (True, "FAIL")])
def test_a_recorded_run_still_shows_its_hang(lab, command, has_waiting_message, word):
    if has_waiting_message:
        lab.write(ROUNDS[:2], answered=2)
        os.utime(lab.project.output, (time.time() - 90,) * 2)
    else:
        write(lab, 1, 2, age=90)
    lab.remove_all()
    code = 1 if has_waiting_message else 3
    lab.run("verify", "--run", "latest", code=code)
    lab.run(command, "--run", "latest", code=code if command == "verify" else 0)
    assert f"verdict {word}, by verify" in lab.run("runs", "show")


@pytest.mark.parametrize("options", [(), ("--run", "latest")])
@pytest.mark.parametrize(("age_before", "age_after", "has_hung"), [(90, 0, True), (0, 90, False)])
def test_only_the_time_before_the_services_were_stopped_shows_a_hang(lab, options, age_before, age_after, has_hung):
    write(lab, 1, 2, age=age_before)
    observed = observe_activity(lab, lab.project)
    write(lab, 1, 2, 3, age=age_after)  # a stop frees a lock, and may take long
    recorder.finish_run(lab, lab.project, observed)
    lab.services.clear()
    assert ("had not grown for" in lab.run("verify", *options, code=3)) == has_hung


@pytest.mark.parametrize("written_rounds", [2, 3])
@pytest.mark.parametrize(("gives_up_in", "code"), [(0, 1), (-20, 3)])
def test_a_client_that_gives_up_only_because_it_is_stopped_had_waited(lab, gives_up_in, code, written_rounds):
    lab.write(ROUNDS[:written_rounds], answered=2, age=30)
    for history in (lab.project.shared_dir / "history").iterdir():
        with history.open("a", encoding="utf-8") as stream:
            print(json.dumps(history_lines(ROUNDS, history.stem[-1])[-1] | {"ts": time.time() + gives_up_in}), file=stream)
    recorder.finish_run(lab, lab.project, Activity(lab.observe(lab.project), time.time() - 10, quiet_seconds=8))
    assert ("FAIL: the run hung" in lab.run("verify", "--run", "latest", code=code)) == (code == 1)


def test_the_hang_of_a_recorded_run_says_nothing_about_a_newer_file(lab):
    write(lab, 1, 2, age=90)
    lab.remove_all()
    write(lab, 1, 2, 3, age=-60)
    assert "not grown" not in lab.run("verify", code=3)


def test_a_file_need_not_grow_after_the_clients_have_finished(lab):
    write(lab, 1, 2, age=500)
    lab.services["client0"] = replace(lab.services["client0"], state="exited", exit_code=0)
    assert "not grown" not in lab.run("verify", "--messages", "2")


@pytest.mark.parametrize(("sections", "is_named"), [(1, False), (2, False), (5, True)])
def test_more_sections_than_messages_are_named(lab, sections, is_named):
    write(lab, 1, 2)
    print_sections(lab, sections)
    assert any("critical sections, but the file has only 2 messages" in note for note in list_notes(lab)) == is_named


@pytest.mark.parametrize(("compose", "code", "answer"), [(COMPOSE, 1, "no"), (WITHOUT_PEERS, 3, "probably not")])
def test_an_overlap_fails_only_nodes_with_peers_also_after_down(tmp_path, monkeypatch, compose, code, answer):
    (tmp_path / "compose.yml").write_text(compose, "utf-8")
    (tmp_path / "shared_data").mkdir()
    lab = open_nodes(tmp_path, monkeypatch)
    write(lab, 1, 2)
    start = time.time() - 100
    lab.printed = {f"node{n}": [f"ENTER {start + n:.6f}", f"LEAVE {start + n + 1.5:.6f}"] for n in range(2)}
    running = lab.run("verify", code=code)
    lab.remove_all()
    for said in running, lab.run("verify", code=code), lab.run("verify", "--run", "latest", code=code):
        assert f"One writer at a time? {answer} " in said
        assert "node{0}1 entered the critical section while node{0}0 was in it".format(" " if code == 1 else "") in said


@pytest.mark.parametrize(("held", "code", "answer"), [(1.5, 1, "no"), (0.5, 3, "yes")])
def test_chaos_fails_only_if_critical_sections_overlap(tmp_path, monkeypatch, held, code, answer):
    """Nodes in memory have no client port and no load. So without a violation, the run as a whole is INCONCLUSIVE."""
    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    (tmp_path / "shared_data").mkdir()
    lab = open_nodes(tmp_path, monkeypatch)
    write(lab, 1, 2)
    start = time.time() - 100
    lab.printed = {f"node{n}": [f"ENTER {start + n:.6f}", f"LEAVE {start + n + held:.6f}"] for n in range(2)}
    said = lab.run("chaos", "--kinds", "pause", "--for", "1s", "--seed", "1", "--drain", "0.1s", code=code)
    assert f"One writer at a time? {answer} " in said


def test_chaos_does_not_wait_for_a_status_that_the_nodes_never_gave(tmp_path, monkeypatch):
    def refuse(*_):
        raise CommandFailed("It answers in a protocol of its own.", "")

    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    (tmp_path / "shared_data").mkdir()
    lab = open_nodes(tmp_path, monkeypatch)
    lab.write(ROUNDS)  # only nodes whose clients have histories are asked
    monkeypatch.setattr(node_status, "_ask_for_status", refuse)
    monkeypatch.setattr(node_status, "_UNSEEN_START_SECONDS", 0)
    assert "did not recover" not in lab.run("chaos", "--kinds", "pause", "--for", "1s", "--drain", "5s", code=3)


def test_sections_that_are_printed_during_the_check_are_no_surplus(lab):
    write(lab, 1, 2)
    print_sections(lab, 3)
    read_logs = lab.logs

    def write_and_read_logs(*arguments, **options):
        write(lab, 1, 2, 3)
        return read_logs(*arguments, **options)

    lab.logs = write_and_read_logs
    said = lab.run("verify", code=3)
    assert "2 messages of one client" in said
    assert "overwritten" not in said


@pytest.mark.parametrize(
    ("numbers", "note"),
    [
        ((1, 2, 4), "The file lacks 1 message of client 0 (3)."),
        ((5,), "The only message of client 0 has the number 5."),
        ((1,), ""),
        ((100, 101), ""),
        ((100, 101, 103), "The file lacks 1 message of client 0 (102)."),
        ((31, 39, 7), ""),  # random numbers
        ((0, 1, 0, 1), ""),  # a second start
    ],
)
def test_a_gap_in_the_numbers_is_named_and_fails_no_rule(lab, numbers, note):
    write(lab, *numbers)
    gaps = [each[: len(note)] for each in list_notes(lab) if "If the client" in each]
    assert gaps == ([note] if note else [])


@pytest.mark.parametrize(
    ("numbers", "age", "printed", "exit_code", "code", "reason"),
    [
        ((1, 2), 0, [], None, 3, "still-running"),
        ((1, 2), 0, [], 137, 3, "killed"),
        ((1, 2), 0, TRACEBACK, 1, 1, "crash"),
        ((1, 2), 0, DEAD_THREAD, None, 3, "traceback"),
        ((1, 2), 500, [], None, 3, "done-or-hangs"),
        ((1, 2), 500, LOST_CONNECTION, None, 3, "done-or-hangs"),
        ((5,), 0, [], None, 3, "possible-loss"),
        ((1, 3), 0, TRACEBACK, 1, 1, "crash"),
    ],
)
def test_a_file_that_breaks_no_rule_does_not_hide_the_problems_of_the_run(lab, numbers, age, printed, exit_code, code, reason):
    write(lab, *numbers, age=age)
    lab.printed["node1"] = printed
    if exit_code is not None:
        lab.services["node1"] = replace(lab.services["node1"], state="exited", exit_code=exit_code)
    assert f'"reason": "{reason}"' in lab.run("verify", "--json", code=code)


def test_a_message_that_waited_in_an_earlier_run_is_no_doubt(lab):
    lab.write(ROUNDS[:2], answered=2, age=2000, is_done=True)
    lab.remove_all()
    assert "no answer" not in lab.run("verify", "--run", "latest", "--messages", "4")


def test_the_report_does_not_deny_messages_whose_times_are_unknown(lab):
    write(lab, 1, 2)
    lab.run("report")
    page = (lab.project.directory / "report.html").read_text("utf-8")
    assert "No vote log or history shows when a message was written." in page
    assert "No message was written" not in page


def test_a_failure_of_another_rule_does_not_hide_a_gap(lab):
    write(lab, 1, 3)
    with lab.project.output.open("ab") as file:
        file.write(b"#" * 56 + b"\n")
    assert lab.run("verify", code=1).count("lacks 1 message of client 0 (2)") == 1


@pytest.mark.parametrize("command", ["verify", "file"])
def test_send_is_not_advised_for_nodes_with_a_protocol_of_their_own(lab, command):
    said = lab.run(command, code=3)
    assert "votesync send" not in said
    assert "output.txt in the directory that is mounted at /shared" in said


def test_nor_do_wait_and_the_displays_advise_it(tmp_path, monkeypatch):
    (tmp_path / "compose.yml").write_text(COMPOSE.partition("  client0")[0], "utf-8")
    nodes = open_nodes(tmp_path, monkeypatch)
    assert "votesync send" not in nodes.run("wait", code=3)
    assert idle_clients_hint(nodes, nodes.project) == idle_clients_line(nodes, nodes.project) == "This cluster has no clients."


def test_send_is_advised_only_after_up(tmp_path, monkeypatch):
    votesync(tmp_path, "generate", "--nodes", "2")
    nodes = open_nodes(tmp_path, monkeypatch)
    assert nodes.run("verify", code=3).endswith("first message: votesync send hello")
    nodes.services.clear()
    assert nodes.run("verify", code=3).endswith("run `votesync up`, and then `votesync send hello`.")


def test_tail_does_not_call_removed_nodes_silent(lab):
    news = run_news.RunNews(lab, lab.project, shows_lines=True)
    lab.services.clear()
    assert news.take_texts(is_last=True, has_waiting_rounds=False) == []


@pytest.mark.parametrize("is_buffered", [True, False])
def test_tail_says_why_it_is_blank(lab, is_buffered):
    lab.change_all(container="0123456789ab", container_facts=ContainerFacts(is_python_buffered=is_buffered))
    assert "The nodes have printed nothing so far." in lab.run("tail", "--no-follow")
    write(lab, 1, 2)
    said = lab.run("tail", "--no-follow")
    assert "The nodes have printed nothing, although output.txt has grown." in said
    assert ("PYTHONUNBUFFERED=1" in said) == is_buffered
    assert "nothing" not in lab.run("tail", "--no-follow", "--event", "round")
    lab.printed["node1"] = ["ready"]
    assert "nothing" not in lab.run("tail", "--no-follow")


@pytest.mark.parametrize(
    ("is_buffered", "ages", "state", "named"),
    [
        (True, (60, 60), "running", "node0, node1"),
        (True, (60, 60), "exited", "node1"),
        (True, (0, 0), "running", ""),
        (True, (60, 0), "running", ""),  # node0 is idle
        (True, (0, 60), "exited", ""),  # node0 wrote last, and has ended
        (False, (60, 60), "running", ""),
    ],
)
def test_tail_names_the_python_nodes_if_all_are_silent_while_the_file_grows(lab, is_buffered, ages, state, named):
    lab.change_all(container="0123456789ab", container_facts=ContainerFacts(is_python_buffered=is_buffered))
    lab.services["node0"] = replace(lab.services["node0"], state=state)
    lab.project.output.touch()
    now = time.time()
    lines = [LogLine("node0", "cannot connect", now - ages[0]), LogLine("node1", "my turn", now - ages[1])]
    lab.logs = lambda _, names, since, **__: (each for each in lines if each.service in names and each.ts >= (since or 0))
    assert "PYTHONUNBUFFERED" not in lab.run("tail", "--no-follow")
    write(lab, 1, 2)
    os.utime(lab.project.output, (now, now))
    note = f"There are no new lines from {named}, although output.txt has grown. In a container, Python holds back"
    said = lab.run("tail", "--no-follow")
    assert (note in said, "PYTHONUNBUFFERED" in said) == (bool(named), bool(named))


def test_tail_announces_the_end_of_the_run_once_and_after_its_last_round(lab, monkeypatch):
    monkeypatch.setattr(run_news, "LOOK_SECONDS", 0)
    write(lab, 1, 2)
    lab.services["client0"] = replace(lab.services["client0"], state="exited", exit_code=0)
    news = run_news.RunNews(lab, lab.project, shows_lines=False)

    def take_texts(has_waiting_rounds):
        return [text for _ in range(3) for text in news.take_texts(False, has_waiting_rounds)]

    assert take_texts(True) == []
    assert take_texts(False) == ["The client has finished. To check the file: votesync verify"]
    assert take_texts(True) + take_texts(False) == []


@pytest.mark.parametrize(
    ("old", "new", "line"),
    [
        (b"#" * 56, b"#" * 40, "3 | " + "#" * 40),
        (b"Mensagem", b"Message", "2 | Message: client 0"),
        (b"Container", b"Node", "1 | Node 0"),
        (b"\n", b"\r\n", "3 | " + "#" * 56 + "\\r"),
        (b"0 \n", b"0\n", ""),
        (b"#\n", b"#\n\n", ""),
    ],
)
def test_tail_names_the_first_line_that_the_table_cannot_show(lab, old, new, line):
    write(lab, 1, 2)
    lab.project.output.write_bytes(lab.project.output.read_bytes().replace(old, new))
    said = lab.run("tail", "--no-follow", "--event", "round")
    assert said.count("The table cannot show line") == bool(line)
    assert line in said
