"""A copy of a project never changes the original, whatever its paths lead to."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from node_runtime.client.places import NoClusterError, locate
from tests.support.cli import votesync
from tests.support.memory_engine import MemoryEngine
from tests.support.posix import needs_symlinks
from tests.support.stopped_cluster import OUTPUT, file_with, has_run
from votesync_cli.cluster.engines.cluster_id import record_cluster_id
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.ownership import find_foreign_data, record_owner
from votesync_cli.cluster.project.state import ProjectState
from votesync_cli.errors import EnvironmentFault
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.hard_links import separate_hard_links
from votesync_cli.operations.survey import diagnose_project

pytestmark = needs_symlinks

JOURNAL = ".votesync/data/cluster_sync_2"
CHANGING = ["up", "up --fresh", "down -v", "recover --yes", "start 0", "start clients", "replace 1", "generate"]


def read(directory):
    return read_project(GlobalOptions(file=directory / "compose.yml"))


def run(directory, line, code=0):
    return votesync(directory, *line.split(), "--engine", "local", code=code)


def state_of(directory):
    return diagnose_project(MemoryEngine(), read(directory), thorough=True).state


@pytest.fixture
def lab(tmp_path):
    """A project whose three nodes have written three messages, and were removed."""
    directory = tmp_path / "lab"
    directory.mkdir()
    run(directory, "generate --nodes 3 --clients 1")
    has_run(read(directory))
    record_cluster_id(read(directory))
    return directory


def link(directory, part):
    """Move a part of a project to another place, and leave an absolute link."""
    (directory / part).symlink_to((directory / part).rename(directory.parent / "disk"))


def copy(directory, name="copy", **options):
    return shutil.copytree(directory, directory.with_name(name), symlinks=True, **options)


def read_files(directory):
    paths = [Path(top, name) for top, _, names in os.walk(directory, followlinks=True) for name in names]
    return {path: path.read_bytes() for path in paths}


def remove_records(directory):
    for record in list(directory.parent.rglob("*.votesync-owner")):
        record.unlink()


@pytest.mark.parametrize("kind", ["shared_data", ".votesync", "hard links"])
def test_every_command_that_changes_data_refuses_and_names_the_original(lab, kind):
    if kind != "hard links":
        link(lab, kind)
    other = copy(lab, copy_function=os.link if kind == "hard links" else shutil.copy2)
    before = read_files(lab)
    for line in (*CHANGING, "status"):
        assert f"belongs to the project in {lab}," in run(other, line, code=1).stderr, line
    run(other, "down", code=1 if kind == ".votesync" else 0)
    assert read_files(lab) == before


@pytest.mark.parametrize("line", ["kill all", "send hello", "fault hold", "access", "runs prune --keep 1 --yes"])
def test_no_command_reaches_the_original_s_services_and_runs_through_its_state(lab, line):
    link(lab, ".votesync")
    assert str(lab) in run(copy(lab), line, code=1).stderr


@pytest.mark.parametrize("part", ["shared_data", ".votesync"])
def test_the_advice_makes_a_project_of_its_own(lab, part):
    link(lab, part)
    other = copy(lab, "my copy")
    command = re.search("`(cp .*)`", run(other, "up", code=1).stderr)[1]
    subprocess.run(command, shell=True, check=True)
    assert state_of(other.with_name("my copy-own")) is ProjectState.STOPPED


@pytest.mark.parametrize("has_records", [True, False], ids=["recorded", "of 0.5.0"])
def test_a_new_project_that_links_into_another_is_refused(lab, has_records):
    other = lab.with_name("other")
    other.mkdir()
    (other / "shared_data").symlink_to(lab / "shared_data")
    if not has_records:
        remove_records(lab)
    assert str(lab) in run(other, "up", code=1).stderr
    assert not (other / "compose.yml").exists()


def test_an_absolute_path_in_the_compose_file_is_the_original_s_while_that_names_it(lab, tmp_path):
    (lab / "shared_data").rename(tmp_path / "disk")
    text = (lab / "compose.yml").read_text()
    (lab / "compose.yml").write_text(text.replace("./shared_data", str(tmp_path / "disk")))
    other = copy(lab)
    assert "name the copy in the compose file" in run(other, "up", code=1).stderr
    (lab / "compose.yml").write_text("services: [")
    assert state_of(other) is ProjectState.FOREIGN_DATA, "a typing mistake gives nothing away"
    (lab / "compose.yml").write_text(text)
    assert state_of(other) is ProjectState.STOPPED


@pytest.mark.parametrize("part", ["shared_data", ".votesync"])
def test_a_moved_project_takes_its_data_along_and_a_later_copy_does_not(lab, part):
    link(lab, part)
    moved = lab.rename(lab.with_name("moved"))
    assert state_of(moved) is ProjectState.STOPPED
    record_owner(read(moved))
    problem, _ = find_foreign_data(read(copy(moved, "lab")))
    assert f"belongs to the project in {moved}," in problem


def test_a_project_restored_in_its_place_has_the_data_and_the_one_moved_aside_does_not(lab):
    link(lab, "shared_data")
    old = lab.rename(lab.with_name("lab-old"))
    copy(old, "lab")
    assert (state_of(lab), state_of(old)) == (ProjectState.STOPPED, ProjectState.FOREIGN_DATA)


def test_a_project_is_the_same_through_a_link_to_its_directory(lab):
    lab.with_name("alias").symlink_to(lab)
    assert state_of(lab.with_name("alias")) is ProjectState.STOPPED


def test_a_record_that_cannot_be_written_stops_nothing(lab):
    (lab / "shared_data/.votesync-owner").unlink()
    (lab / "shared_data/.votesync-owner").mkdir()
    assert "might not notice whose data" in run(lab, "generate --nodes 3").stderr


def test_the_library_does_not_find_the_original_s_nodes_through_a_link(lab):
    link(lab, ".votesync")
    variables = {"ID": "0", "PORT": "1", "CLUSTER": "lab", "SHARED_DIR": f"{lab}/shared_data", "DATA_DIR": f"{lab}/{JOURNAL}"}
    state = lab / ".votesync/local/lab/state.json"
    state.parent.mkdir(parents=True)
    record = {"role": "node", "command": ["python", "-m", "node_runtime", "node"], "environment": variables}
    state.write_text(json.dumps({"records": {"cluster_sync_1": record}}))
    assert locate(lab).history == lab / "shared_data/history"
    with pytest.raises(NoClusterError, match="belongs to the project"):
        locate(copy(lab))


@pytest.mark.parametrize("part", ["shared_data", ".votesync", ".votesync/data", JOURNAL])
def test_a_link_to_a_disk_that_is_not_mounted_is_named_and_nothing_is_recovered(lab, tmp_path, part):
    link(lab, part)
    (tmp_path / "disk").rename(tmp_path / "away")
    for line in ("up", "recover --yes", "status"):
        assert f"{part} is a link to {tmp_path / 'disk'}" in run(lab, line, code=4).stderr, line
    assert not (tmp_path / "disk").exists()


@pytest.mark.parametrize(("part", "said"), [(".votesync", "The journals are gone"), (".votesync/data", "were kept")])
def test_down_says_what_became_of_linked_journals(lab, part, said):
    link(lab, part)
    output = run(lab, "down -v").stdout
    assert said in output
    assert (lab / JOURNAL).exists() == (said == "were kept") == ("nothing to remove" in output)


def test_journals_behind_a_link_are_recovered(lab):
    link(lab, ".votesync/data")
    for node in read(lab).nodes[:2]:
        shutil.rmtree(node.data_dir)
    run(lab, "recover --yes")
    assert state_of(lab) is ProjectState.STOPPED


# --- one directory for two projects in turn ---


def link_new_project(lab):
    other = lab.with_name("other")
    other.mkdir()
    (other / "shared_data").symlink_to(lab / "shared_data")
    return other


@pytest.mark.parametrize("is_outside", [True, False], ids=["outside of both", "inside the first"])
def test_down_with_volumes_releases_the_output_directory_to_the_next_project(lab, is_outside):
    if is_outside:
        link(lab, "shared_data")
    other = link_new_project(lab)
    assert "remove that cluster with `down -v`" in run(other, "up --fresh", code=1).stderr
    run(lab, "down -v")
    run(other, "generate --nodes 3")
    assert state_of(other) is ProjectState.FILE_ONLY, "only --fresh or recover touches the file"
    has_run(read(other))
    problem, _ = find_foreign_data(read(lab))
    assert f"belongs to the project in {other}," in problem
    run(other, "down -v")
    assert state_of(lab) is ProjectState.FILE_ONLY


@pytest.mark.parametrize("when", ["before", "before, after plain Compose", "after"])
def test_down_with_volumes_releases_nothing_to_a_copy(lab, when):
    link(lab, "shared_data")
    if "Compose" in when:
        (lab / ".votesync/cluster-id").unlink()
    if when == "after":
        run(lab, "down -v")
    other = copy(lab)
    run(lab, "down -v")
    for line in ("up", "up --fresh", "recover --yes"):
        said = run(other, line, code=1).stderr
        assert f"belongs to the project in {lab}," in said
        assert "that cluster" not in said, "it is gone"


def test_a_project_whose_journals_are_on_a_missing_disk_keeps_its_output_directory(lab, tmp_path):
    link(lab, ".votesync/data")
    (tmp_path / "disk").rename(tmp_path / "away")
    assert str(lab) in run(link_new_project(lab), "up --fresh", code=1).stderr


# --- hard links ---


def count_names(directory, *patterns):
    return {path.stat().st_nlink for pattern in patterns for path in directory.glob(pattern) if path.is_file()}


def test_the_original_separates_itself_from_a_hard_linked_copy_which_then_works(lab):
    other = copy(lab, copy_function=os.link)
    before = read_files(lab)
    separate_hard_links(MemoryEngine(), read(lab), ())
    assert count_names(lab, "shared_data/output.txt", "shared_data/.votesync/*/*", ".votesync/data/*/**/*") == {1}
    assert read_files(lab) == before
    assert state_of(other) is ProjectState.STOPPED


def test_a_backup_that_shares_files_with_an_earlier_one_leaves_that_alone(lab):
    (lab / "shared_data/output.txt").write_bytes(file_with(1))
    monday = copy(lab, "monday")
    tuesday = copy(monday, "tuesday", copy_function=os.link)
    before = read_files(monday)
    run(tuesday, "down -v")
    assert (tuesday / "shared_data/output.txt").read_bytes() == OUTPUT
    assert read_files(monday) == before


def test_the_files_of_running_nodes_are_not_replaced_and_the_survey_says_so(lab):
    project = read(lab)
    engine = MemoryEngine(project, project.nodes)
    engine.stop(project, "cluster_sync_3")
    copy(lab, copy_function=os.link)
    separate_hard_links(engine, project, engine.observe(project))
    assert count_names(lab, "shared_data/output.txt", f"{JOURNAL}/state") == {2}
    assert count_names(lab, ".votesync/data/cluster_sync_3/state") == {1}
    assert diagnose_project(engine, project).state is ProjectState.HARD_LINKED


def test_a_hard_link_through_which_somebody_reads_the_file_stays(lab, tmp_path):
    os.link(lab / "shared_data/output.txt", tmp_path / "published.txt")
    separate_hard_links(MemoryEngine(), read(lab), ())
    assert (tmp_path / "published.txt").samefile(lab / "shared_data/output.txt")


# --- a cluster that only Compose has run ---


def test_the_journals_say_how_many_nodes_a_cluster_of_plain_compose_has(lab):
    (lab / ".votesync/data/members").unlink()
    assert "warning" not in run(lab, "generate --nodes 3").stderr
    assert "The journals belong to a cluster of 3 nodes" in run(lab, "generate --nodes 2").stderr
    assert read(lab).settings["first"] == 3
    assert state_of(lab) is ProjectState.STOPPED
    assert "only a majority of them can change that" in run(lab, "generate --nodes 1").stderr


@pytest.mark.parametrize("part", ["shared_data", ".votesync", ".votesync/data"])
def test_a_fresh_start_and_a_removed_member_follow_a_link_to_another_disk(lab, part):
    link(lab, part)
    (lab / ".votesync/data/members").write_text("3\n")
    (lab / ".votesync/data/cluster_sync_4").mkdir()
    removal.retire_journal(read(lab), "cluster_sync_4", 3)
    removal.start_fresh(read(lab), removal.plan_fresh_start(read(lab)))
    assert os.listdir(lab / ".votesync/data") == [".votesync-owner"]
    assert not (lab / "shared_data/output.txt").exists()


def test_a_replaced_node_loses_its_journal_also_if_an_override_mounts_that(lab):
    (lab / JOURNAL).rename(lab / "disk")
    (lab / "compose.override.yml").write_text('services: {cluster_sync_2: {volumes: ["./disk:/data"]}}')
    with contextlib.chdir(lab):
        removal.retire_journal(read_project(GlobalOptions()), "cluster_sync_2", 1)
    assert not (lab / "disk").exists()
    assert list(lab.glob(".votesync/old-*/cluster_sync_2/journal"))


def test_a_fresh_start_is_undone_if_only_the_links_have_written(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "2", "--node", "python node.py")
    project = read(tmp_path)
    project.output.write_text("old")
    moves = removal.plan_fresh_start(project)
    removal.start_fresh(project, moves)
    project.service("links").data_dir.mkdir(parents=True, exist_ok=True)
    (project.service("links").data_dir / "host").write_text("new")
    assert removal.undo_fresh_start(project, moves)
    assert project.output.read_text() == "old"


@pytest.mark.skipif(not hasattr(os, "geteuid") or os.geteuid() != 0, reason="only root can create a directory of root's")
def test_a_shared_directory_that_docker_has_created_gets_no_warning_and_a_fresh_start_names_chown(monkeypatch, progress):
    node = "{build: ., volumes: [./shared_data:/shared]}"
    with tempfile.TemporaryDirectory() as name:  # another user cannot enter the parents of tmp_path
        directory = Path(name)
        os.chown(directory, 1234, 0)
        monkeypatch.chdir(directory)
        (directory / "compose.yml").write_text(f"services: {{a: {node}, b: {node}}}", "utf-8")
        (directory / "shared_data").mkdir(0o755)
        (directory / "shared_data/output.txt").write_bytes(OUTPUT)
        project = read(directory)
        assert removal.plan_fresh_start(project)
        os.setresuid(1234, 1234, 0)
        try:
            (directory / ".votesync").mkdir(exist_ok=True)
            record_owner(project)
            with pytest.raises(EnvironmentFault) as caught:
                removal.plan_fresh_start(project)
        finally:
            os.setresuid(0, 0, 0)
    assert progress == []
    assert f"`sudo chown -R 1234:{os.getgid()} shared_data`" in caught.value.hint


@pytest.mark.skipif(not hasattr(os, "geteuid") or os.geteuid() != 0, reason="only root can create a directory of root's")
@pytest.mark.parametrize(
    ("other_mount", "arguments"),
    [("./db:/db", "{} data data/a data/b shared_data"), ("./data/db:/db", "{} data data/a data/b shared_data")],
)
def test_one_chown_is_enough_for_a_fresh_start_and_doctor_names_the_same(monkeypatch, other_mount, arguments):
    node = (
        "{{build: ., volumes: [./shared_data:/shared, ./data/{}:/data], environment: {{ID: {}, PEERS: '{}', DATA_DIR: /data}}}}"
    )
    a, b = (node.format(name, number, "0=a:1,1=b:1") for number, name in enumerate("ab"))
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        os.chown(directory, 1234, 0)
        monkeypatch.chdir(directory)
        (directory / "compose.yml").write_text(
            f"services: {{a: {a}, b: {b}, db: {{image: db, volumes: [{other_mount}]}}}}", "utf-8"
        )
        for path in ("shared_data/output.txt", "data/a/state", "data/b/state", "data/db/table"):
            (directory / path).parent.mkdir(0o755, parents=True, exist_ok=True)
            (directory / path).write_bytes(OUTPUT)
        project = read(directory)
        votesync(directory, "doctor")  # imports what it needs, which the other user may be unable to read
        os.setresuid(1234, 1234, 0)
        try:
            with pytest.raises(EnvironmentFault) as caught:
                removal.plan_fresh_start(project)
            command = f"chown {arguments.format(f'1234:{os.getgid()}')}"
            assert f"`sudo {command}`" in caught.value.hint
            assert f'"sudo {command}"' in votesync(directory, "doctor", "--json", code=4).stdout
            os.setresuid(0, 0, 0)
            subprocess.run(command.split(), check=True)
            os.setresuid(1234, 1234, 0)
            removal.start_fresh(project, removal.plan_fresh_start(project))
            os.setresuid(0, 0, 0)
            os.chown(directory / ".votesync", 0, 0)
            (directory / ".votesync").chmod(0o700)
            os.setresuid(1234, 1234, 0)
            assert ' .votesync"' in votesync(directory, "doctor", "--json", code=4).stdout
        finally:
            os.setresuid(0, 0, 0)
        assert list(directory.glob("data/[ab]/state")) == []
