"""Whenever `up` refuses its data, the commands that it prints lead to a running cluster with every message."""

import re
import shutil

import pytest

from tests.support import recovery_project
from tests.support.waiting import until

COMMAND = re.compile(r"`votesync ((?:up|recover|replace|stop)\b[^`]*)`")
MAX_STEPS = 4

project = recovery_project.project


def advised_commands(output):
    """Return the commands that an output suggests for continuing with the data."""
    printed = dict.fromkeys(COMMAND.findall(re.sub(r" --engine \w+", "", " ".join(output.split()))))
    commands = [command.split() for command in printed if command != "up" and "--fresh" not in command]
    return [words for words in commands if words != ["recover"]] or commands  # `recover` is the last resort


def follow_advice(project, words, steps=MAX_STEPS):
    """Run a command, then those that it suggests, and so on."""
    assert steps, "the advice goes in circles"
    done = project.up(*words[1:], code=None) if words[0] == "up" else project.cli(*words, code=None)
    commands = advised_commands(done.stdout + done.stderr)
    assert commands or done.returncode == 0, done.stderr
    for command in commands:
        follow_advice(project, command, steps - 1)


def restore(project, *nodes):
    for node in nodes:
        shutil.rmtree(project.data(node))
        shutil.copytree(project.directory.parent / "backup" / project.data(node).name, project.data(node))


def remove(project, nodes, name=""):
    for node in nodes:
        path = project.data(node) / name
        shutil.rmtree(path) if path.is_dir() else path.unlink()


def flip(path, text):
    data = bytearray(path.read_bytes())
    data[data.index(text)] ^= 1
    path.write_bytes(data)


def damage_two_journals(project):
    for node in (0, 1):
        flip(project.data(node) / "journal" / "00000001.log", b"Mensagem")


def damage_state(project):
    state = project.data(1) / "state"
    state.write_bytes(b"x" * state.stat().st_size)


def restore_state(project):
    shutil.copy(project.directory.parent / "backup" / project.data(1).name / "state", project.data(1))


def lose_journals_and_markers(project):
    remove(project, range(3))
    shutil.rmtree(project.directory / "shared_data" / ".votesync")


def restore_replaced_journal(project):
    project.up()
    project.cli("replace", "1")
    project.cli("down", "--no-keep")
    restore(project, 1)


def restore_after_recovery(project):
    restore(project, 0, 1, 2)
    project.cli("recover", "--yes")
    restore(project, 0, 1, 2)


def ask_for_too_few_nodes(project):
    project.up("--nodes", "5")
    project.cli("down", "--no-keep")
    return "--nodes", "2"


def restore_compose_file_of_fewer_nodes(project):
    compose = project.directory / "compose.yml"
    old = compose.read_bytes()
    project.up("--nodes", "4")
    project.cli("down", "--no-keep")
    compose.write_bytes(old)


def copy_journal_of_another_node(project):
    remove(project, [1])
    shutil.copytree(project.data(0), project.data(1), ignore=shutil.ignore_patterns("*.sock"))


MISTAKES = {
    "older journals, copies": lambda project: restore(project, 0, 1, 2),
    "older journals": lambda project: restore(project, 0, 1, 2),
    "one journal gone": lambda project: remove(project, [1]),
    "two journals gone": lambda project: remove(project, [0, 1]),
    "all journals and markers gone": lose_journals_and_markers,
    "two journals damaged": damage_two_journals,
    "one state file gone": lambda project: remove(project, [1], "state"),
    "two state files gone, copies": lambda project: remove(project, [0, 1], "state"),
    "state file damaged": damage_state,
    "state file older": restore_state,
    "segments gone": lambda project: remove(project, [1], "journal"),
    "journal from before a replacement": restore_replaced_journal,
    "journals from before a recovery": restore_after_recovery,
    "too few nodes for a majority": ask_for_too_few_nodes,
    "journals of another number of nodes": restore_compose_file_of_fewer_nodes,
    "journal of another node": copy_journal_of_another_node,
}


def write_twice(project, *options):
    """Write three messages, back up the journals, and write three more in a later term. Return the messages."""
    for phase in ("old", "new"):
        project.up("--nodes", "3", "--clients", "0", *options)
        for number in range(3):
            project.cli("send", f"{phase} {number}")
        messages = project.cli("file", "--messages").stdout
        project.cli("down", "--no-keep")
        if phase == "old":
            shutil.copytree(
                project.data(0).parent, project.directory.parent / "backup", ignore=shutil.ignore_patterns("*.sock")
            )
    assert len(messages.splitlines()) == 6
    return messages


def check_continues(project, messages):
    project.up()
    project.cli("send", "later")
    assert project.cli("file", "--messages").stdout == f"{messages}later\n"


SHORT_CASE, *LONG_CASES = [("local", name) for name in MISTAKES]
LONG_CASES += [("docker", "older journals, copies"), ("docker", "older journals")]
CASES = [SHORT_CASE, *(pytest.param(*case, marks=pytest.mark.long) for case in LONG_CASES)]


@pytest.mark.parametrize(("project", "mistake"), CASES, indirect=["project"])
def test_invariant_116_the_advice_of_a_refusal_leads_to_a_cluster_with_all_messages(project, mistake):
    messages = write_twice(project, *(["--copies"] if "copies" in mistake else []))
    options = MISTAKES[mistake](project) or ()
    commands = advised_commands(project.up(*options, code=1).stderr)
    assert commands
    for command in commands:
        follow_advice(project, command)
    check_continues(project, messages)


@pytest.mark.long
def test_journals_that_another_project_uses_are_continued_after_its_removal(project):
    messages = write_twice(project)
    try:
        project.up("-p", "other")
        assert "`votesync down -p other" in " ".join(project.up(code=1).stderr.split())
    finally:
        project.cli("down", "-p", "other")
    check_continues(project, messages)


@pytest.mark.long
def test_a_lost_record_of_the_number_of_nodes_is_rebuilt_from_the_journals(project):
    messages = write_twice(project)
    record = project.data(0).parent / "members"
    record.unlink()
    assert "Adding node 3 to the members" in project.up("--nodes", "4").stderr
    assert record.read_text() == "4 3\n"
    check_continues(project, messages)


@pytest.mark.long
def test_a_changed_file_is_rebuilt_after_it_was_moved_away(project):
    messages = write_twice(project)
    project.up()
    until(lambda: all(row.get("synced", 0) >= 6 for row in project.rows("status")), "the first lines are fsynced")
    project.cli("send", "last")  # with this round, the journals record how much of the file is fsynced
    project.cli("down", "--no-keep")
    flip(project.output, b"old 0")
    assert "move the file away" in " ".join(project.up(code=1).stderr.split())
    project.output.rename(project.directory / "changed.txt")
    check_continues(project, f"{messages}last\n")


@pytest.mark.long
def test_invariant_115_status_and_up_name_the_bytes_that_a_repair_has_kept(project):
    messages = write_twice(project, "--copies")
    copy = project.directory / "shared_data" / "node_1" / "output.txt"
    flip(copy, b"old 0")
    project.up()
    until(lambda: b"old 0" in copy.read_bytes(), "the copy is repaired")
    (kept,) = copy.parent.glob("output-kept-*")
    assert b"nld 0" in kept.read_bytes()
    assert kept.name in project.cli("status").stdout
    assert kept.name in project.up().stderr
    check_continues(project, messages)
