"""What the commands say about a student's mistakes on the local engine, and that their advice works when it is pasted."""

import re
import shlex

import pytest

from tests.support.mistakes import MAIN, MISTAKES, check_commands, copy_small_assignment, insert_line

LOCAL = "--engine", "local"


@pytest.mark.parametrize("name", MISTAKES)
def test_the_first_command_names_the_service_and_shows_its_error(make_cluster, name):
    check_commands(make_cluster("mistake", 2), MISTAKES[name], *LOCAL)


def paste_commands(cluster, text):
    for command in re.findall(r"`votesync (.*?)`", " ".join(text.split())):
        cluster.cli(*shlex.split(command))
    cluster.cli("wait")


def test_the_advice_runs_an_edit_and_repeats_a_fresh_start(make_cluster):
    cluster = make_cluster("advice", 2)
    copy_small_assignment(cluster.directory)
    node = cluster.directory / "node.py"
    cluster.cli("up", *LOCAL)
    cluster.cli("wait")
    insert_line(node, MAIN, 'print("the edit")')
    said = cluster.cli("up").stdout
    assert "up to date" not in said
    assert re.findall("`votesync (.*?)`", said) == ["up --fresh"]
    paste_commands(cluster, said)
    assert cluster.cli("tail", "--no-follow").stdout.count("the edit") == 2
    assert cluster.data().count(b"Mensagem") == 4

    source = node.read_bytes()
    node.write_bytes(b"typo(")
    advice = cluster.cli("up", "--fresh", *LOCAL, code=1).stderr.splitlines()[-1]
    node.write_bytes(source)
    paste_commands(cluster, advice)
    assert cluster.data().count(b"Mensagem") == 4
