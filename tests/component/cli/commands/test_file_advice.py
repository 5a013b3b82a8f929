"""The advice on VOTESYNC_OUTPUT: which files it offers, that following it leads to a project, and where the value is from."""

import json
import os
import re
from dataclasses import replace

import pytest
import yaml

from tests.support.cli import votesync
from tests.support.verify_builders import file_of, good_rounds
from votesync_cli.cluster.engines.context import read_project, read_project_or_empty
from votesync_cli.errors import UsageError
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.global_options import GlobalOptions

OPTIONS = GlobalOptions()
AS_ROOT = pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="only root can give a file to another user")


@pytest.fixture(autouse=True)
def in_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("VOTESYNC_OUTPUT", raising=False)


def write_project(directory, volumes, files=()):
    node = {"build": ".", "volumes": volumes}
    (directory / "compose.yml").write_text(yaml.safe_dump({"services": {"a": node, "b": node}}), "utf-8")
    for name in files:
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_bytes(b"# one\n")


def read_refusal():
    with pytest.raises(UsageError) as caught:
        read_project(OPTIONS)
    return caught.value.hint


def verify(directory, code):
    """Return the result, which is on stdout, or with exit code 2 the refusal."""
    done = votesync(directory, "verify", "--engine", "local", code=code)
    return done.stderr if code == 2 else done.stdout


def list_lines(text):
    return re.findall(r"(?m)^ +(VOTESYNC_OUTPUT=.*)$", text)


@pytest.mark.parametrize(
    ("volumes", "declared", "file", "lacks"),
    [
        pytest.param([], "", "data/visits.log", "mount, line", id="no mount"),
        pytest.param([], "data/visits.log", "data/visits.log", "mount", id="no mount, after the README's line"),
        pytest.param([], "a $b.txt", "a $b.txt", "mount", id="a file beside the compose file"),
        pytest.param(["book:/shared"], "", "data/visits.log", "mount, line", id="a named volume"),
        pytest.param(["./data:/shared:ro"], "data/log", "data/log", "mount", id="a read-only mount"),
        pytest.param(["./data:/data:ro"], "", "visits/visits.log", "mount, line", id="data is for input"),
        pytest.param(["../outside:/data"], "", "data/visits.log", "mount, line", id="a mount outside of the project"),
        pytest.param([".:/app"], "", "visits.log", "line", id="the whole project"),
        pytest.param([".:/app", "./dados:/out"], "", "dados/visits.log", "line", id="a directory for data"),
        pytest.param(["./dados:/out"], "data/visits.log", "dados/visits.log", "line", id="the README's line does not fit"),
    ],
)
def test_the_steps_of_a_refusal_lead_to_nodes_that_write_the_declared_file(tmp_path, volumes, declared, file, lacks):
    write_project(tmp_path, volumes)
    env_lines = [f"VOTESYNC_OUTPUT='{declared}'"] if declared else []
    (tmp_path / ".env").write_text("\n".join(env_lines), "utf-8")
    hint = read_refusal()
    mounts = [yaml.safe_load(line)["volumes"][0] for line in re.findall(r"(?m)^ +volumes: .*$", hint)]
    assert (len(mounts), len(list_lines(hint))) == ("mount" in lacks, "line" in lacks)
    write_project(tmp_path, volumes + mounts)
    (tmp_path / ".env").write_text("\n".join(env_lines + list_lines(hint)), "utf-8")
    project = read_project(OPTIONS)
    assert project.declared_name == file
    written = json.loads(re.search(r'open\((".*?"), "a"\)', hint)[1])
    assert [node.host_path(written) for node in project.nodes] == [tmp_path / file] * 2


@pytest.mark.parametrize("name", ["Dockerfile", "notes.txt", "data/input.csv"])
def test_a_file_is_not_offered_for_being_new(tmp_path, name):
    write_project(tmp_path, [".:/app", "./data:/data"], [name])
    os.utime(tmp_path / "compose.yml", (1, 1))
    assert list_lines(read_refusal()) == ["VOTESYNC_OUTPUT=data/visits.log"]


def test_verify_does_not_offer_a_new_file_either(tmp_path):
    write_project(tmp_path, [".:/app"], ["shared_data/notes.txt", "requirements.txt"])
    refusal = votesync(tmp_path, "verify", "--engine", "local", code=3).stdout
    assert list_lines(refusal) == ["VOTESYNC_OUTPUT=shared_data/visits.log"]


@pytest.mark.parametrize("name", ["Dockerfile", ".env", "node.py", "compose.yml"])
def test_a_part_of_the_project_is_not_offered_for_being_mounted_on_its_own(tmp_path, name):
    write_project(tmp_path, [f"./{name}:/app/{name}"])
    (tmp_path / name).touch()
    assert list_lines(read_refusal()) == ["VOTESYNC_OUTPUT=data/visits.log"]


@pytest.mark.parametrize("files", [[], ["book.txt"]], ids=["before the first start", "an existing file"])
def test_a_file_that_the_nodes_mount_on_its_own_is_offered_before_the_steps(tmp_path, files):
    write_project(tmp_path, ["./book.txt:/book.txt"], files)
    assert list_lines(read_refusal()) == ["VOTESYNC_OUTPUT=book.txt", "VOTESYNC_OUTPUT=data/visits.log"]


@AS_ROOT
@pytest.mark.parametrize(("name", "code"), [("shared_data/a saida.txt", 3), ("dados/ana's $HOME.txt", 2)])
def test_a_file_of_a_containers_user_is_offered_with_a_line_that_is_accepted(tmp_path, name, code):
    write_project(tmp_path, [f"./{name.partition('/')[0]}:/out"], [name])
    os.chown(tmp_path / name, 4321, 4321)
    (line,) = list_lines(verify(tmp_path, code))
    (tmp_path / ".env").write_text(line, "utf-8")
    assert "1 line in a format of your own" in verify(tmp_path, 3)


@AS_ROOT
def test_a_database_is_offered_without_its_companions(tmp_path):
    names = ["data/v.db", "data/v.db-wal", "data/v.db-shm"]
    write_project(tmp_path, ["./data:/data"], names)
    for name in names:
        os.chown(tmp_path / name, 4321, 4321)
    assert list_lines(read_refusal()) == ["VOTESYNC_OUTPUT=data/v.db"]


def test_a_file_with_messages_beside_the_usual_one_is_offered(tmp_path):
    write_project(tmp_path, ["./shared_data:/out"], ["shared_data/notes.txt"])
    (tmp_path / "shared_data" / "saida.txt").write_bytes(file_of(good_rounds(1)))
    refusal = votesync(tmp_path, "verify", "--engine", "local", code=3).stdout
    assert list_lines(refusal) == ["VOTESYNC_OUTPUT=shared_data/saida.txt"]


@pytest.mark.parametrize(
    ("volumes", "value", "code"),
    [
        pytest.param([], "data/visits.log", 2, id="no service can write it"),
        pytest.param([".:/app"], "../visits.log", 2, id="it is outside"),
        pytest.param([".:/app"], "data/visits.log", 3, id="it is missing"),
        pytest.param(["./data:/data"], "", 2, id="an empty value hides the line"),
    ],
)
def test_an_error_says_that_the_value_is_from_the_shell(tmp_path, monkeypatch, volumes, value, code):
    write_project(tmp_path, volumes)
    (tmp_path / ".env").write_text(f"VOTESYNC_OUTPUT={value}\n", "utf-8")
    assert "shell" not in verify(tmp_path, code).replace(str(tmp_path), "")
    monkeypatch.setenv("VOTESYNC_OUTPUT", value)
    assert "shell's" in verify(tmp_path, code)


def test_an_empty_file_is_said_to_be_named_by_the_shell(tmp_path, monkeypatch):
    write_project(tmp_path, [".:/app"])
    (tmp_path / "visits.log").touch()
    monkeypatch.setenv("VOTESYNC_OUTPUT", "visits.log")
    assert "shell's" in votesync(tmp_path, "verify", "--engine", "local", code=3).stdout


def start_with_variable(monkeypatch):
    with monkeypatch.context() as shell:
        shell.setenv("VOTESYNC_OUTPUT", "data/book.txt")
        project = read_project(OPTIONS)
        recorder.ensure_open_run(project, "docker")
    return store.current_run(project)


@pytest.mark.parametrize("volumes", [["./data:/data"], ["./data:/data", "./shared_data:/shared"]])
def test_down_knows_the_file_that_was_declared_for_up_alone(tmp_path, monkeypatch, volumes):
    write_project(tmp_path, volumes)
    start_with_variable(monkeypatch)
    project = read_project_or_empty(OPTIONS, for_removal=True)
    assert ([node.name for node in project.nodes], project.declared_name) == (["a", "b"], "data/book.txt")


def test_other_commands_use_that_file_until_the_run_has_ended(tmp_path, monkeypatch):
    write_project(tmp_path, ["./data:/data"])
    run = start_with_variable(monkeypatch)
    assert read_project(OPTIONS).declared_name == "data/book.txt"
    store.write_run(replace(run, ended=store.now()))
    assert "The services here have" in read_refusal()


def test_that_file_takes_precedence_over_the_usual_one_until_the_run_has_ended(tmp_path, monkeypatch):
    write_project(tmp_path, ["./data:/data", "./shared_data:/shared"])
    run = start_with_variable(monkeypatch)
    assert read_project(OPTIONS).output == tmp_path / "data/book.txt"
    store.write_run(replace(run, ended=store.now()))
    assert read_project(OPTIONS).output == tmp_path / "shared_data/output.txt"


def test_a_declaration_takes_precedence_over_the_file_of_the_open_run(tmp_path, monkeypatch):
    write_project(tmp_path, ["./data:/data"])
    start_with_variable(monkeypatch)
    (tmp_path / ".env").write_text("VOTESYNC_OUTPUT=data/other.txt\n", "utf-8")
    assert read_project_or_empty(OPTIONS, for_removal=True).declared_name == "data/other.txt"
