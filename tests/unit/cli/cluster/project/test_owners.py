"""Whose data a path leads to. Nothing that belongs to another project is moved or deleted."""

import json
import os
import shutil

import pytest

from tests.support.sketches import DATA, FILE, change_service, list_files, make_files, sketch_project
from votesync_cli.cluster.project import ownership
from votesync_cli.cluster.project.project_files import relative_to_cwd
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


@pytest.mark.parametrize("evidence", ["the record of the owner", "the directory of the last start"])
@pytest.mark.parametrize(
    "part",
    ["shared_data", FILE, "shared_data/history", "shared_data/.votesync", ".votesync", DATA, JOURNAL, f"{JOURNAL}/journal"],
)
def test_a_copy_with_a_link_leads_to_the_data_of_its_original(tmp_path, part, evidence):
    """The original keeps one `part` on another disk, behind a symbolic link. The `evidence` tells whose that part is."""
    lab = tmp_path / "lab"
    make_files(lab, COMPOSE, FILE, f"{JOURNAL}/journal/1.log", "shared_data/history/", "shared_data/.votesync/", "../copy-own/")
    (lab / part).symlink_to((lab / part).rename(tmp_path / "disk"))
    if evidence == "the record of the owner":
        ownership.record_owner(sketch_project(lab, 1))
    else:
        record_start(lab, lab)
    copy = shutil.copytree(lab, tmp_path / "copy", symlinks=True)
    problem, solution = find_foreign(copy)
    assert problem.startswith(f"{relative_to_cwd(copy / part)} belongs to the project in {lab},")
    assert find_foreign(lab) is None
    assert solution.endswith(f"that cluster, run `cp -RLp {copy} {copy}-own-own`, and use the new directory.")
    lab.rename(tmp_path / "moved")
    assert find_foreign(copy) is None


@pytest.mark.parametrize(
    ("name", "is_foreign"),
    [
        pytest.param(f"{JOURNAL}/state", True, id="a state file"),
        pytest.param(f"{JOURNAL}/journal/1.log", True, id="a segment of a journal"),
        pytest.param(f"{JOURNAL}/{RECORD}", False, id="the record of the owner, which is only ever replaced"),
        pytest.param("shared_data/notes", False, id="the user's notes"),
    ],
)
def test_a_hard_link_matters_if_a_service_changes_the_file_in_place(tmp_path, name, is_foreign):
    """A write in place changes the file of both projects, whereas replacing a file ends the link."""
    make_files(tmp_path / "lab", COMPOSE, name)
    record_start(tmp_path / "lab", tmp_path / "lab")
    copy = shutil.copytree(tmp_path / "lab", tmp_path / "copy", copy_function=os.link)
    assert (find_foreign(copy) is not None) is is_foreign


def link_to_file_of_lab(directory, of_lab=(), of_other=()):
    """Make two projects with these further files. Return the directory of `other`, which links to the file of `lab`."""
    make_files(directory / "lab", COMPOSE, FILE, *of_lab)
    make_files(directory / "other", "shared_data>../lab/shared_data", *of_other)
    record_start(directory / "other", directory / "elsewhere")
    return directory / "other"


def test_a_project_without_a_cluster_has_released_its_file(tmp_path):
    assert find_foreign(link_to_file_of_lab(tmp_path)) is None


@pytest.mark.parametrize(
    "entry",
    [
        pytest.param(f"{JOURNAL}/state", id="it has a journal"),
        pytest.param(".votesync/engine-lab", id="it has services"),
        pytest.param(f"{DATA}>unmounted", id="its journals are on a disk that is not mounted"),
        pytest.param("compose.yml=[", id="its compose file is invalid"),
    ],
)
def test_a_project_that_may_have_a_cluster_keeps_its_file(tmp_path, entry):
    assert "stop or pause" in find_foreign(link_to_file_of_lab(tmp_path, of_lab=[entry]))[1]


def test_a_released_file_is_still_foreign_to_a_copy_that_has_journals(tmp_path):
    problem, _ = find_foreign(link_to_file_of_lab(tmp_path, of_other=[f"{JOURNAL}/state"]))
    assert f"belongs to the project in {tmp_path / 'lab'}," in problem


def test_a_file_belongs_to_the_project_that_was_last_recorded_as_its_owner(tmp_path):
    other = link_to_file_of_lab(tmp_path, of_lab=[f"{JOURNAL}/state"])
    ownership.record_owner(sketch_project(other, 1))
    assert find_foreign(other) is None


@pytest.mark.parametrize(
    "require",
    [
        pytest.param(ownership.require_own_data, id="a command that changes the data"),
        pytest.param(ownership.require_own_state, id="a command that changes only .votesync"),
    ],
)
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
    assert "name the copy in the compose file" in ownership.find_foreign_data(other)[1]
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


@pytest.mark.parametrize(
    "content",
    [
        pytest.param(b"", id="emptied"),
        pytest.param(b"\xff", id="not UTF-8"),
        pytest.param(b"[]", id="other JSON"),
        pytest.param(b'{"directory": 1}', id="a number as the directory"),
        pytest.param(b'{"directory": "x", "files": []}', id="no compose file"),
    ],
)
def test_a_damaged_record_counts_as_none_and_is_written_again(tmp_path, content):
    lab = tmp_path / "lab"
    make_files(tmp_path, f"lab/{COMPOSE}", "disk/", "lab/shared_data>disk", "copy/shared_data>disk")
    record_start(tmp_path / "copy", lab)
    (tmp_path / "disk" / RECORD).write_bytes(content)
    problem, _ = find_foreign(tmp_path / "copy")
    assert f"belongs to the project in {lab}," in problem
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
    problem, _ = ownership.find_foreign_data(other)
    assert f"belongs to the project in {tmp_path / 'lab'}," in problem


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
