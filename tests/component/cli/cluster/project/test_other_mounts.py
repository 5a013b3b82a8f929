"""Neither `up --fresh` nor `down -v` moves or deletes what another service mounts in a node's data directory."""

import pytest
import yaml

from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project import removal
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file

pytestmark = pytest.mark.smoke


def write_files(directory, *names):
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text("rows", "utf-8")


def read_hand_written(directory, data, other, **sections):
    services = {"other": {"image": "db", **other}}
    for node in range(2):
        environment = {"ID": node, "PORT": 5000, "PEERS": "0=n0:6000,1=n1:6000", "DATA_DIR": "/data"}
        volumes = ["./shared_data:/shared", f"./{data.format(id=node)}:/data"]
        services[f"n{node}"] = {"image": "node", "environment": environment, "volumes": volumes}
    (directory / "compose.yml").write_text(yaml.safe_dump({"services": services, **sections}), "utf-8")
    return read_project(GlobalOptions(file=directory / "compose.yml"))


def start_fresh(project):
    moves = removal.plan_fresh_start(project)
    removal.start_fresh(project, moves)
    return moves


@pytest.mark.parametrize("data", ["data0", "data{id}"], ids=["common", "own"])
@pytest.mark.parametrize(
    ("other", "sections"),
    [
        ({"volumes": ["./data0/a/db:/db"]}, {}),
        ({"volumes": ["./data0/a/db:/db"], "profiles": ["later"]}, {}),
        ({"volumes": ["./data0/a/db/table:/table:ro"], "x-votesync": {"role": "client"}}, {}),
        ({"volumes": [{"type": "bind", "source": "${UNSET:-data0}/a/db", "target": "/db"}]}, {}),
        ({"volumes": ["db:/db"]}, {"volumes": {"db": {"driver_opts": {"o": "bind", "device": "./data0/a/db"}}}}),
        ({"secrets": ["table"]}, {"secrets": {"table": {"file": "./data0/a/db/table"}}}),
    ],
)
def test_a_fresh_start_moves_all_but_what_another_service_mounts(tmp_path, capsys, data, other, sections):
    write_files(tmp_path, "data0/a/db/table", "data0/a/log", "data0/term")
    project = read_hand_written(tmp_path, data, other, **sections)
    moves = start_fresh(project)
    assert [path.name for path in (tmp_path / "data0").rglob("*") if path.is_file()] == ["table"]
    assert "another service mounts it: data0/a/db" in capsys.readouterr().err
    assert removal.undo_fresh_start(project, moves)
    assert sorted(path.name for path in (tmp_path / "data0").rglob("*") if path.is_file()) == ["log", "table", "term"]


@pytest.mark.parametrize(
    ("other", "is_moved"),
    [
        ({"volumes": ["./data0:/data"]}, False),
        ({"volumes": ["./data0:/data:ro"]}, True),
        ({"volumes": ["./data0:/data"], "x-votesync": {"role": "client"}}, True),
        ({"volumes": [".:/app", "./shared_data:/shared", "cache:/cache"]}, True),
        ({"volumes": ["./data0:/data"], "environment": ["DATA_DIR=/data"], "profiles": ["shell"]}, True),
    ],
)
def test_a_whole_data_directory_stays_if_another_service_mounts_it_as_its_own(tmp_path, capsys, other, is_moved):
    write_files(tmp_path, "data0/term")
    start_fresh(read_hand_written(tmp_path, "data{id}", other))
    assert (tmp_path / "data0/term").exists() != is_moved
    assert ("give it the same DATA_DIR" in capsys.readouterr().err) != is_moved


def test_a_link_that_another_service_mounts_stays(tmp_path):
    write_files(tmp_path, "disk/table", "data0/term")
    (tmp_path / "data0/db").symlink_to(tmp_path / "disk")
    start_fresh(read_hand_written(tmp_path, "data0", {"volumes": ["./data0/db:/db"]}))
    assert [path.name for path in (tmp_path / "data0").iterdir()] == ["db"]
    assert (tmp_path / "data0/db/table").exists()


@pytest.mark.parametrize("remove", [start_fresh, removal.remove_journals])
@pytest.mark.parametrize("mounted", ["cluster_sync_1", "cluster_sync_1/db"])
def test_the_journals_of_the_built_in_node_go_and_the_files_of_another_service_stay(tmp_path, monkeypatch, remove, mounted):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "compose.yml").write_text(draft_compose_file(GlobalOptions(), {"nodes": 1}, force=False).text, "utf-8")
    volumes = [f"./.votesync/data/{mounted}:/db", "./.votesync/data/cluster_sync_1/journal:/journal:ro"]
    override = {"services": {"db": {"image": "db", "volumes": volumes}}}
    (tmp_path / "compose.override.yml").write_text(yaml.safe_dump(override), "utf-8")
    data = tmp_path / ".votesync/data/cluster_sync_1"
    write_files(data, "state", "journal/1.log", "db/table")
    remove(read_project(GlobalOptions()))
    assert sorted(path.name for path in data.rglob("*")) == ["db", "table"]


@pytest.mark.parametrize("switch", [{"scale": 0}, {"profiles": ["later"]}])
def test_a_fresh_start_names_a_node_that_is_switched_off(tmp_path, capsys, switch):
    write_files(tmp_path, "data0/term", "data2/term")
    environment = {"ID": 2, "PEERS": "0=n0:6000", "DATA_DIR": "/data"}
    other = {"environment": environment, "volumes": ["./shared_data:/shared", "./data2:/data"], **switch}
    start_fresh(read_hand_written(tmp_path, "data{id}", other))
    assert "switched off was left as it is: other." in capsys.readouterr().err
    assert (tmp_path / "data2/term").exists()
