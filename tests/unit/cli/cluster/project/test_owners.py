"""Whose data a path leads to. Nothing that belongs to another project is moved or deleted."""

import json
import os
import shutil

import pytest

from tests.support.sketches import DATA, FILE, change_service, list_files, make_files, sketch_project
from votesync_cli.cluster.project import ownership
from votesync_cli.cluster.project.services import Mount
from votesync_cli.errors import CheckFailed

JOURNAL = f"{DATA}/cluster_sync_1"
RECORD = ".votesync-owner"
NODE = {
    "image": "node",
    "environment": {"ID": 0, "PORT": 5000, "PEERS": "0=cluster_sync_1:6000", "DATA_DIR": "/data"},
    "volumes": ["./shared_data:/shared", f"./{JOURNAL}:/data"],
}
COMPOSE = "compose.yml=" + json.dumps({"services": {"cluster_sync_1": NODE}})


def find_foreign(directory):
    return ownership.find_foreign_data(sketch_project(directory, 1))


def record_start(directory, original):
    make_files(directory, ".votesync/cluster-id=" + json.dumps({"directory": str(original)}))


@pytest.mark.parametrize("evidence", ["owner", "start"])
@pytest.mark.parametrize(
    "part",
    ["shared_data", FILE, "shared_data/history", "shared_data/.votesync", ".votesync", DATA, JOURNAL, f"{JOURNAL}/journal"],
)
def test_a_copy_with_a_link_leads_to_the_data_of_its_original(tmp_path, part, evidence):
    lab = tmp_path / "lab"
    make_files(lab, COMPOSE, FILE, f"{JOURNAL}/journal/1.log", "shared_data/history/", "shared_data/.votesync/", "../copy-own/")
    (lab / part).symlink_to((lab / part).rename(tmp_path / "disk"))
    if evidence == "owner":
        ownership.record_owner(sketch_project(lab, 1))
    else:
        record_start(lab, lab)
    copy = shutil.copytree(lab, tmp_path / "copy", symlinks=True)
    foreign = find_foreign(copy)
    assert (foreign.path, foreign.owner, find_foreign(lab)) == (copy / part, lab, None)
    assert foreign.explanation.endswith("file." if part == FILE else "directory.")
    assert foreign.next_step.endswith(f"that cluster, run `cp -RLp {copy} {copy}-own-own`, and use the new directory.")
    lab.rename(tmp_path / "moved")
    assert find_foreign(copy) is None


@pytest.mark.parametrize(
    ("name", "is_foreign"),
    [
        (f"{JOURNAL}/state", True),
        (f"{JOURNAL}/journal/1.log", True),
        (f"{JOURNAL}/{RECORD}", False),
        ("shared_data/notes", False),
    ],
)
def test_a_hard_link_matters_if_a_service_changes_the_file_in_place(tmp_path, name, is_foreign):
    make_files(tmp_path / "lab", COMPOSE, name)
    record_start(tmp_path / "lab", tmp_path / "lab")
    copy = shutil.copytree(tmp_path / "lab", tmp_path / "copy", copy_function=os.link)
    assert (find_foreign(copy) is not None) is is_foreign


@pytest.mark.parametrize(
    ("of_owner", "of_other", "advice"),
    [
        ([], [], None),
        ([f"{JOURNAL}/state"], [], (True, True)),
        ([".votesync/engine-lab"], [], (True, True)),
        ([f"{DATA}>unmounted"], [], (True, True)),
        (["compose.yml=["], [], (True, False)),
        ([], [f"{JOURNAL}/state"], (False, False)),
        ([".votesync/runs/"], [".votesync/runs>../lab/.votesync/runs"], (False, False)),
    ],
)
def test_a_project_without_a_cluster_has_released_its_file_to_all_but_its_copies(tmp_path, of_owner, of_other, advice):
    """`advice` is whether to stop the owner's cluster, and whether the two projects can take turns."""
    make_files(tmp_path / "lab", COMPOSE, FILE, *of_owner)
    make_files(tmp_path / "other", "shared_data>../lab/shared_data", *of_other)
    record_start(tmp_path / "other", tmp_path / "elsewhere")
    foreign = find_foreign(tmp_path / "other")
    assert (foreign and ("stop or pause" in foreign.next_step, "in turn" in foreign.next_step)) == advice
    ownership.record_owner(sketch_project(tmp_path / "other", 1))
    assert find_foreign(tmp_path / "other") is None


@pytest.mark.parametrize("require", [ownership.require_own_data, ownership.require_own_state])
def test_one_foreign_part_is_enough_for_a_refusal(tmp_path, require):
    make_files(tmp_path, f"lab/{COMPOSE}", "lab/.votesync/runs/", "other/.votesync/")
    other = sketch_project(tmp_path / "other", 1)
    ownership.record_owner(other)
    require(other)
    make_files(tmp_path, "other/.votesync/runs>lab/.votesync/runs")
    with pytest.raises(CheckFailed, match="belongs to the project in"):
        require(other)


def test_a_path_outside_of_a_project_is_its_own_only_while_it_has_a_compose_file(tmp_path):
    make_files(tmp_path, "disk/output.txt", "lab/compose.yml=[")
    lab, other = (
        change_service(sketch_project(tmp_path / name, 1), 0, volumes=(Mount(tmp_path / "disk", "/shared"),))
        for name in ("lab", "other")
    )
    ownership.record_owner(lab)
    assert "name the copy in the compose file" in ownership.find_foreign_data(other).next_step
    lab.file.unlink()
    assert ownership.find_foreign_data(other) is None


def test_each_part_that_may_be_copied_alone_gets_a_record_which_is_written_once(tmp_path, capsys):
    project = sketch_project(tmp_path / "lab", 1, overrides=(tmp_path / "more.yml",))
    make_files(project.directory, f"{JOURNAL}/journal/")
    assert ownership.read_last_used_file(project) is None
    ownership.record_owner(project)
    assert list_files(project.directory) == {f".votesync/{RECORD}", f"{DATA}/{RECORD}"}
    record = project.state_dir / RECORD
    assert json.loads(record.read_text())["files"] == ["compose.yml", str(tmp_path / "more.yml")]
    os.link(record, tmp_path / "before")
    make_files(project.directory, f"shared_data/{RECORD}/")
    ownership.record_owner(project)
    assert record.samefile(tmp_path / "before")
    assert "might not notice whose data" in capsys.readouterr().err
    moved = project.directory.rename(tmp_path / "moved")
    assert ownership.read_last_used_file(sketch_project(moved)) == moved / "compose.yml"


@pytest.mark.parametrize("content", [b"", b"\xff", b"[]", b'{"directory": 1}', b'{"directory": "x", "files": []}'])
def test_a_damaged_record_counts_as_none_and_is_written_again(tmp_path, content):
    lab = tmp_path / "lab"
    make_files(tmp_path, f"lab/{COMPOSE}", "disk/", "lab/shared_data>disk", "copy/shared_data>disk")
    record_start(tmp_path / "copy", lab)
    (tmp_path / "disk" / RECORD).write_bytes(content)
    assert find_foreign(tmp_path / "copy").owner == lab
    ownership.record_owner(sketch_project(lab, 1))
    assert json.loads((tmp_path / "disk" / RECORD).read_text())["directory"] == str(lab)


def test_one_journal_of_two_keeps_the_file_from_nodes_without_data_directories(tmp_path):
    nodes = {
        f"n{node}": NODE
        | {
            "environment": NODE["environment"] | {"ID": node, "PEERS": "0=n0:6000,1=n1:6000"},
            "volumes": ["./shared_data:/shared", f"./n{node}:/data"],
        }
        for node in range(2)
    }
    make_files(
        tmp_path,
        f"lab/compose.yml={json.dumps({'services': nodes})}",
        f"lab/{FILE}",
        "lab/n1/term",
        "other/shared_data>lab/shared_data",
    )
    other = change_service(sketch_project(tmp_path / "other"), 1, volumes=())
    assert ownership.find_foreign_data(other).owner == tmp_path / "lab"


def test_the_histories_are_beside_the_file_wherever_that_is(tmp_path):
    project = change_service(sketch_project(tmp_path, 1), 0, volumes=(Mount(tmp_path / "disk", "/shared"),))
    assert tmp_path / "disk/history" in ownership.list_data_paths(project)


def test_a_directory_that_neither_project_has_yet_belongs_to_neither(tmp_path):
    make_files(tmp_path, f"lab/{COMPOSE}", "lab/shared_data>disk", "copy/shared_data>disk")
    record_start(tmp_path / "copy", tmp_path / "lab")
    assert find_foreign(tmp_path / "copy") is None


def test_a_project_below_another_with_an_invalid_compose_file_keeps_its_own_directory(tmp_path):
    make_files(tmp_path, "compose.yml=[", "disk/output.txt")
    project = change_service(sketch_project(tmp_path / "lab", 1), 0, volumes=(Mount(tmp_path / "disk", "/shared"),))
    assert ownership.find_foreign_data(project) is None
