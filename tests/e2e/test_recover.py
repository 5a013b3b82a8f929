"""`votesync recover` continues the file of a cluster whose majority is gone (docs/guides/backup.md)."""

import itertools
import os
import shutil

import pytest

from tests.support import recovery_project
from tests.support.cli import python
from votesync_cli.support import system

project = recovery_project.project

long = pytest.mark.long


def lose_majority_ahead_of_survivor(project, *options):
    """Node 2 has ten messages; the other two decide ten more, and are lost."""
    project.start(*options)
    project.cli("stop", "2")
    project.send_more()
    project.lose(0, 1)


@pytest.mark.parametrize("project", ["local", pytest.param("docker", marks=long)], indirect=True)
def test_invariants_110_and_112_the_file_is_continued_from_one_journal(project):
    lose_majority_ahead_of_survivor(project)
    before = project.output.read_bytes()
    assert "votesync recover" in project.up(code=1).stderr

    (preview,) = project.rows("recover")
    assert (preview["furthest"], preview["size"], preview["lost_acks"], preview["recovered"]) == (2, len(before), 0, False)
    assert preview["from_file"] >= 10
    assert [node["can_vote"] for node in preview["nodes"]] == [False, False, True]
    assert not project.data(0).exists()

    state = (project.data(2) / "state").read_bytes()
    (done,) = project.rows("recover", "--yes")
    assert (project.directory / done["old"] / "cluster_sync_3" / "state").read_bytes() == state
    assert "still has a majority" in project.cli("recover", "--yes", code=1).stderr

    project.up()
    project.cli("wait")
    assert project.output.read_bytes().startswith(before)
    assert project.texts() == list(range(1, 31))
    verdicts = project.verdicts()
    assert {rule for rule, status in verdicts.items() if status != "PASS"} <= {"majority", "one-writer"}
    assert "FAIL" not in verdicts.values()
    assert "node 0 is healthy" in project.cli("recover", "--yes", code=1).stderr


@long
def test_acknowledged_messages_that_are_lost_are_named_and_sent_again(project):
    lose_majority_ahead_of_survivor(project, "--copies", "--tls")
    key = (project.directory / ".votesync/tls/node_0/key.pem").read_bytes()
    (done,) = project.rows("recover", "--yes")
    assert done["lost_acks"] == 10
    assert (project.directory / ".votesync/tls/node_0/key.pem").read_bytes() != key
    project.up()
    project.cli("wait")
    assert project.texts() == list(range(1, 21))
    assert "lost 10 acknowledged messages" in " ".join(project.cli("verify").stdout.split())
    project.cli("replace", "1")
    project.cli("down")
    assert "was recovered at byte" in project.cli("verify", "--run", "latest").stdout


@long
def test_invariant_111_old_members_that_come_back_do_not_start(project):
    lose_majority_ahead_of_survivor(project)
    old_environment = dict(project.project.nodes[0].environment)
    project.cli("recover", "--yes")
    before = project.output.read_bytes()
    lost = project.directory.parent / "lost-0"

    directories = {"DATA_DIR": str(lost), "SHARED_DIR": str(project.output.parent), "BIND": "127.0.0.1"}
    assert "not the same voter" in python("-m", "node_runtime", "node", env=old_environment | directories, code=1).stderr

    shutil.rmtree(project.data(0))
    lost.rename(project.data(0))
    assert "votesync recover" in project.up(code=1).stderr
    assert "votesync replace 0" in project.cli("recover", code=1).stderr
    assert project.output.read_bytes() == before


@long
def test_a_cluster_that_has_grown_is_recovered_twice_at_its_present_size(project):
    project.start()
    project.up("--nodes", "4")
    for generation in (1, 2):
        project.lose(0, 1)
        project.cli("recover", "--yes")
        project.up()
        project.cli("wait")
        assert [row["generation"] for row in project.rows("status")] == [generation] * 4
        for lost in project.directory.parent.glob("lost-*"):
            shutil.rmtree(lost)
    assert project.texts() == list(range(1, 31))
    assert "FAIL" not in project.verdicts().values()


@long
def test_an_edited_compose_file_has_to_name_the_generation(project):
    project.start()
    compose = project.directory / "compose.yml"
    compose.write_text(compose.read_text() + "# mine\n")
    project.lose(0, 1)
    assert 'GENERATION: "1"' in project.cli("recover", "--yes").stdout
    assert 'GENERATION: "1"' in project.up(code=1).stderr
    compose.write_text(compose.read_text().replace("&node-environment\n", '&node-environment\n  GENERATION: "1"\n'))
    project.up()


@long
def test_invariant_112_a_recovery_is_finished_after_an_interruption_at_any_step(project, tmp_path, monkeypatch):
    lose_majority_ahead_of_survivor(project, "--copies", "--tls")
    project.cli("down", "--no-keep")
    copy = project.directory / "shared_data/node_2/output.txt"
    expected = copy.read_bytes()
    copy.write_bytes(expected + b"Container 0 \nMensa")
    original = tmp_path / "original"
    project.directory.rename(original)
    sync_path = system.sync_path

    def interrupt_after(count):
        def sync(path):
            if next(calls) == count:
                raise KeyboardInterrupt
            sync_path(path)

        calls = itertools.count()
        monkeypatch.setattr(system, "sync_path", sync)

    for count in itertools.count():
        shutil.rmtree(project.directory, ignore_errors=True)
        shutil.copytree(original, project.directory, symlinks=True, copy_function=link_or_copy)
        interrupt_after(count)
        is_finished = project.cli("recover", "--yes", code=None).returncode == 0
        monkeypatch.setattr(system, "sync_path", sync_path)
        if (project.directory / ".votesync/recovery/plan.json").exists():
            assert "was interrupted" in project.up(code=1).stderr
        project.cli("recover", "--yes", code=None)
        assert "3 of its 3 nodes have intact journals" in project.cli("recover", code=1).stderr, count
        assert [path.read_bytes() for path in project.directory.glob("shared_data/*/output.txt")] == [expected] * 3, count
        for kept in ("shared_data/node_2/output-*.txt", ".votesync/old-*-0/cluster_sync_3/state", ".votesync/old-*/history/*"):
            assert len(list(project.directory.glob(kept))) == 1, (count, kept)
        if is_finished:
            break
    assert count > 20
    project.up()


def link_or_copy(source, target):
    """Link the large segments, which a recovery only reads."""
    (os.link if source.endswith(".log") else shutil.copy2)(source, target)
