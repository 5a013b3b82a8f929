"""The command line from outside: exit codes, two sentences for an error, no traceback, output that can be piped."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.cli import python, votesync
from tests.support.rules import passes_without
from votesync_cli.cluster.engines.selection import project_lock
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.commands.app import COMMANDS
from votesync_cli.commands.options import parse_timeout
from votesync_cli.verify.promises import HISTORIES, JOURNALS, VOTES

MAIN = ("-m", "votesync_cli")


@pytest.mark.parametrize(
    ("words", "shown", "heavy"),
    [
        ([], COMMANDS, {"rich", "yaml", "jinja2", "docker", "asyncio"}),
        (["up"], ["Create and start"], {"pydantic", "docker", "urllib3"}),
    ],
)
def test_help_imports_nothing_heavy(words, shown, heavy):
    program = "import sys; from votesync_cli.commands.app import app; app(standalone_mode=False); print(*sys.modules)"
    *lines, loaded = python("-c", program, *words, "--help").stdout.splitlines()
    assert heavy.isdisjoint(loaded.split())
    assert all(any(text in line for line in lines) for text in shown)


def test_help_shows_arguments_as_they_are_typed(tmp_path):
    assert votesync(tmp_path, "send", "--help").stdout.startswith("Usage: votesync send [OPTIONS] [LINE]...\n")


def test_a_mistyped_command_gets_a_suggestion(tmp_path):
    assert "Did you mean 'votesync status'?" in votesync(tmp_path, "statsu", code=2).stderr
    assert "Did you mean '--nodes 5'?" in votesync(tmp_path, "up", "--node", "5", code=2).stderr
    unquoted = votesync(tmp_path, "up", "--node", "python", "my_node.py", "--nodes", "3", code=2).stderr
    assert 'in quotes: --node "python my_node.py"' in unquoted
    votesync(tmp_path, "--engine", "local", "up", "--node", "python my_node.py", "-N", "3", "--dry-run")


def test_a_mistyped_role_gets_a_suggestion(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1")
    assert "Did you mean leader?" in votesync(tmp_path, "--engine", "local", "kill", "laeder", code=2).stderr


CTRL_C = "import signal; signal.raise_signal(signal.SIGINT)"
CTRL_C_IN_FINALIZER = f"class A:\n def __del__(_): {CTRL_C}\nA()\nimport os; os.read(os.pipe()[0], 1)"
SLOW_START_OF_TIMER = """\
import threading
def start_and_join_once(timer):
    del threading.Timer.start
    timer.start()
    timer.join()
threading.Timer.start = start_and_join_once
"""


@pytest.mark.parametrize(
    ("module", "program"),
    [
        ("typer", CTRL_C),
        ("typer", f"class A:\n def __set_name__(*_): {CTRL_C}\nclass B: a = A()"),
        ("yaml", CTRL_C_IN_FINALIZER),
        ("yaml", SLOW_START_OF_TIMER + CTRL_C_IN_FINALIZER),
    ],
    ids=["in an import", "turned into another error", "in a finalizer", "in a finalizer on a busy machine"],
)
def test_ctrl_c_during_startup_is_quiet(tmp_path, module, program):
    (tmp_path / f"{module}.py").write_text(program)
    assert python(*MAIN, "ps", code=130, cwd=tmp_path).stderr == ""


@pytest.mark.parametrize(
    "words",
    [
        ["no-such-verb"],
        ["up", "--no-such-option"],
        ["up", "--nodes", "many"],
        ["kill"],
        ["ps", "--engine", "podman"],
        ["--engine", "podman", "ps"],
        ["ps", "-p", "Not A Project"],
        ["generate", "--nodes", "0"],
        ["chaos", "--dry-run", "--nodes", "0"],
        ["generate", "--writer", "all"],
        ["status"],
        ["status", "--timeout", "nan"],
        ["send", "--timeout", "-1", "x"],
        ["wait", "--timeout", "-1"],
        ["wait", "-f", "nothing.yml"],
        ["send", "--session", "no good", "x"],
    ],
)
def test_usage_errors_exit_with_2_and_a_reason(tmp_path, words):
    done = votesync(tmp_path, *words, code=2)
    assert done.stdout == ""
    assert len(done.stderr.strip()) > 20
    assert list(tmp_path.iterdir()) == []


def test_bench_names_an_invalid_option_and_suggests_up_without_nodes(tmp_path):
    assert "--in-flight" in votesync(tmp_path, "bench", "--in-flight", "0", code=2).stderr
    votesync(tmp_path, "generate")
    assert "votesync up" in votesync(tmp_path, "bench", code=1).stderr


def test_an_error_has_a_problem_and_a_solution(tmp_path):
    lines = votesync(tmp_path, "status", code=2).stderr.splitlines()
    assert len(lines) == 2
    assert lines[0].startswith("votesync: There is no ")
    assert "votesync up" in lines[1]


def test_generate_writes_what_plain_compose_needs_and_suggests_the_next_command(tmp_path):
    done = votesync(tmp_path, "generate", "--nodes", "3")
    assert "Next: votesync up" in done.stdout
    made = {path.relative_to(tmp_path).as_posix() for path in tmp_path.rglob("*") if path.is_dir()}
    assert {"shared_data", ".votesync/data/cluster_sync_3", ".votesync/image/node_runtime"} <= made
    assert (tmp_path / ".votesync" / "image" / "Dockerfile").is_file()
    assert {path.stat().st_uid for path in tmp_path.rglob("*")} == {os.getuid()}


def test_generate_is_repeatable(tmp_path):
    votesync(tmp_path, "generate")
    first = (tmp_path / "compose.yml").read_bytes()
    again = json.loads(votesync(tmp_path, "generate", "--json").stdout)
    assert again["written"] is False
    assert (tmp_path / "compose.yml").read_bytes() == first


@pytest.mark.parametrize("edit", [b"# mine\n", None])
def test_generate_never_overwrites_a_foreign_file(tmp_path, edit):
    file = tmp_path / "compose.yml"
    if edit is None:
        file.write_bytes(b"services: {web: {image: nginx}}\n")
    else:
        votesync(tmp_path, "generate")
        file.write_bytes(file.read_bytes() + edit)
    before = file.read_bytes()
    refused = votesync(tmp_path, "generate", "--nodes", "7", code=2)
    assert "--force" in refused.stderr
    assert file.read_bytes() == before
    votesync(tmp_path, "generate", "--nodes", "7", "--force")
    assert file.read_bytes() != before
    assert (tmp_path / "compose.yml.old").read_bytes() == before


@pytest.mark.parametrize("name", ["compose.yaml", "docker-compose.yml", "a link"])
def test_the_compose_file_that_is_there_is_the_one_that_is_edited(tmp_path, name):
    votesync(tmp_path, "generate", "--nodes", "2")
    file = tmp_path / "compose.yml"
    if name == "a link":
        (tmp_path / "elsewhere").mkdir()
        file = file.rename(tmp_path / "elsewhere" / "votes.yml")
        (tmp_path / "compose.yml").symlink_to(file)
    else:
        file = file.rename(tmp_path / name)
    before = sorted(tmp_path.rglob("*.y*ml"))
    votesync(tmp_path, "generate", "--nodes", "3")
    assert "cluster_sync_3" in file.read_text("utf-8")
    assert sorted(tmp_path.rglob("*.y*ml")) == before
    assert not list((tmp_path / "elsewhere").glob("[!v]*")), "directories are where the link is, as for docker compose"


def test_overrides_and_variables_decide_what_runs(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1", "--clients", "1")
    (tmp_path / "compose.override.yml").write_text(
        "services:\n  client_1: {environment: {MESSAGES: '${HOW_MANY:-1}', MESAGES: 1}}\n"
    )
    (tmp_path / ".env").write_text("HOW_MANY=many\n")
    refused = votesync(tmp_path, "up", "--dry-run", "--engine", "local", code=2).stderr
    assert "compose.override.yml:2: client_1: MESSAGES cannot be 'many'" in refused
    (tmp_path / ".env").write_text("HOW_MANY=7\n")
    assert "compose.override.yml:2: client_1: the variable MESAGES" in votesync(tmp_path, "generate").stderr


def test_a_dry_run_changes_nothing(tmp_path):
    done = votesync(tmp_path, "up", "--engine", "local", "--nodes", "2", "--dry-run")
    assert done.stdout.splitlines()[1].split()[:2] == ["create", "cluster_sync_1"]
    assert list(tmp_path.iterdir()) == []
    rows = [
        json.loads(line) for line in votesync(tmp_path, "--json", "up", "--engine", "local", "--dry-run").stdout.splitlines()
    ]
    assert len(rows) == 10
    assert {row["kind"] for row in rows} == {"create"}


def test_up_asks_before_it_replaces_an_edited_file(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "3")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text().replace('MESSAGES: "50"', 'MESSAGES: "9"'))
    before = file.read_bytes()
    refused = votesync(tmp_path, "up", "--engine", "local", "--nodes", "5", "--dry-run", code=2)
    assert "--nodes would replace" in refused.stderr
    assert "--force" in refused.stderr
    votesync(tmp_path, "up", "--engine", "local", "--nodes", "3", "--dry-run")
    votesync(tmp_path, "up", "--engine", "local", "--dry-run")
    assert file.read_bytes() == before


def test_a_foreign_output_stops_up_before_anything_starts(tmp_path):
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data" / "output.txt").write_text("my thesis\n")
    done = votesync(tmp_path, "up", "--engine", "local", "--nodes", "1", code=1)
    assert "output.txt was not written by this cluster" in done.stderr
    assert "--fresh" in done.stderr
    assert (tmp_path / "shared_data" / "output.txt").read_text() == "my thesis\n"
    assert not (tmp_path / ".votesync").exists()


def test_text_may_begin_with_a_dash(tmp_path):
    done = votesync(tmp_path, "send", "- milk", "-> done", "--node", "-1", "---", code=2)
    assert "No such option" not in done.stderr
    assert "compose.yml" in done.stderr, "there is none"


def test_habits_of_compose_users_work_or_get_a_hint(tmp_path):
    assert "cluster_sync_3" in votesync(tmp_path, "up", "-d", "-N", "3", "--engine", "local", "--dry-run").stdout
    assert "Did you mean '--nodes'?" in votesync(tmp_path, "up", "-n", "3", code=2).stderr


@pytest.fixture
def subdirectory(tmp_path):
    """An empty directory, two levels below a project of two nodes."""
    votesync(tmp_path, "generate", "--nodes", "2", "--engine", "local")
    (tmp_path / "a" / "b").mkdir(parents=True)
    return tmp_path / "a" / "b"


def count_planned_nodes(directory, *words):
    return votesync(directory, "up", "--engine", "local", "--dry-run", *words).stdout.count("cluster_sync_")


def test_a_subdirectory_belongs_to_the_project_above(subdirectory):
    assert count_planned_nodes(subdirectory) == 2
    assert "above this directory" in votesync(subdirectory, "down", "-v", "--engine", "local", code=2).stderr
    assert list(subdirectory.iterdir()) == []


def test_the_shared_directory_with_its_marker_files_is_no_project_of_its_own(subdirectory, tmp_path):
    (tmp_path / "shared_data" / ".votesync").mkdir(exist_ok=True)
    assert count_planned_nodes(tmp_path / "shared_data") == 2


def test_settings_in_a_subdirectory_describe_a_project_of_its_own(subdirectory, tmp_path):
    above = (tmp_path / "compose.yml").read_text()
    assert count_planned_nodes(subdirectory, "--messages", "3") == 5
    assert str(tmp_path) in votesync(subdirectory, "generate", "--nodes", "3", "--engine", "local").stderr
    assert count_planned_nodes(subdirectory) == 3
    assert (tmp_path / "compose.yml").read_text() == above


@pytest.mark.parametrize("name", ["compose.yaml", "shared_data"])
def test_the_search_ends_at_the_files_of_anything_else(subdirectory, name):
    (subdirectory.parent / name).touch()
    assert count_planned_nodes(subdirectory) == 5


def test_an_invalid_file_is_reported_with_its_line(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "2")
    file = tmp_path / "compose.yml"
    text = file.read_text().replace('PORT: "5001"', "PORT: none")
    file.write_text(text)
    line = next(number for number, part in enumerate(text.splitlines(), 1) if "PORT: none" in part)
    done = votesync(tmp_path, "up", "--engine", "local", code=2)
    assert f"compose.yml:{line}: cluster_sync_2: PORT cannot be 'none'." in done.stderr


@pytest.mark.parametrize("text", [None, "services: [", "services: {web: {image: nginx}}"])
def test_down_and_ps_work_with_a_damaged_compose_file(tmp_path, text):
    if text is not None:
        (tmp_path / "compose.yml").write_text(text)
    for _ in range(2):
        assert "nothing to remove" in votesync(tmp_path, "down", "--engine", "local").stdout
    assert votesync(tmp_path, "ps", "--engine", "local", "--json").stdout == ""


def test_verify_reads_standard_input_too(tmp_path):
    text = "Container 2 \nMensagem: client 2 time: 368186 - message: 3\n" + "#" * 56 + "\n"
    assert passes_without(HISTORIES, VOTES, JOURNALS) in python(*MAIN, "verify", "-", cwd=tmp_path, input=text).stdout
    votesync(tmp_path, "verify", "-", code=3)
    assert "which a pipe does not allow" in python(*MAIN, "verify", "-", "--self-test", code=2, cwd=tmp_path, input=text).stderr
    assert "There is no nowhere" in python(*MAIN, "verify", "-", "--votes", "nowhere", code=4, cwd=tmp_path, input=text).stderr


def test_a_closed_pipe_is_not_an_error(tmp_path):
    source, sink = os.pipe()
    os.close(source)
    with open(sink, "wb") as closed:
        assert python(*MAIN, "--engine", "local", "up", "--dry-run", cwd=tmp_path, stdout=closed).stderr == ""


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a disk that is always full")
@pytest.mark.parametrize("words", [["--engine", "local", "up", "--dry-run"], ["up", "--help"]])
def test_a_full_disk_behind_stdout_is_reported_in_a_sentence(tmp_path, words):
    with open("/dev/full", "wb") as full:
        assert python(*MAIN, *words, code=4, cwd=tmp_path, stdout=full).stderr.count("\n") == 2


def test_an_internal_error_saves_its_traceback_to_a_file(tmp_path):
    program = (
        "import sys; sys.argv[1:] = ['ps']; import votesync_cli.commands.ps as m;"
        "m.list_services = lambda common: 1 / 0;"
        "from votesync_cli.commands.app import main; main()"
    )
    done = python("-c", program, code=1, cwd=tmp_path, env={"TMPDIR": str(tmp_path)})
    assert "ZeroDivisionError" in done.stderr
    (kept,) = tmp_path.glob("votesync-crash-*.txt")
    assert "Traceback" in kept.read_text()
    assert kept.name in done.stderr


def test_doctor_shows_what_is_installed(tmp_path):
    rows = {row["name"]: row for row in map(json.loads, votesync(tmp_path, "doctor", "--json").stdout.splitlines())}
    assert {"python", "platform", "venv", "docker", "compose", "directory", "disk", "ports", "compose file"} == rows.keys()
    assert rows["python"]["ok"]
    assert all(row["mend"] for row in rows.values() if not row["ok"])


def test_doctor_fails_with_4_if_docker_is_required_but_missing(tmp_path):
    nowhere = f"unix://{tmp_path}/no.sock"
    done = votesync(tmp_path, "doctor", "--engine", "docker", "--json", code=4, DOCKER_HOST=nowhere)
    rows = {row["name"]: row for row in map(json.loads, done.stdout.splitlines())}
    assert not rows["docker"]["ok"]
    assert votesync(tmp_path, "doctor", code=0, DOCKER_HOST=nowhere).stdout


def test_auto_falls_back_to_the_local_engine_with_a_message(tmp_path):
    done = votesync(tmp_path, "up", "--dry-run", DOCKER_HOST=f"unix://{tmp_path}/no.sock")
    assert "Using the local engine" in done.stderr
    assert "on the local engine" in done.stdout
    refused = votesync(tmp_path, "up", "--engine", "docker", "--dry-run", code=4, DOCKER_HOST=f"unix://{tmp_path}/no.sock")
    assert len(refused.stderr.strip().splitlines()) == 2


@pytest.mark.skipif(shutil.which("docker-compose") is None, reason="docker-compose 1.29 is not installed")
@pytest.mark.parametrize("nodes", ["1", "5"])
def test_plain_docker_compose_accepts_the_file(tmp_path, nodes):
    votesync(tmp_path, "generate", "--nodes", nodes, "--publish", "15000", "--faults")
    done = subprocess.run(
        ["docker-compose", "-f", "compose.yml", "config", "--services"], cwd=tmp_path, capture_output=True, check=True
    )
    assert len(done.stdout.split()) == 2 * int(nodes)


def test_force_replaces_an_unreadable_file(tmp_path):
    votesync(tmp_path, "generate")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text() + "x: [\n")
    votesync(tmp_path, "up", "--engine", "local", "--nodes", "2", "--dry-run", code=2)
    done = votesync(tmp_path, "up", "--engine", "local", "--nodes", "2", "--dry-run", "--force")
    assert "4 changes" in done.stdout


def test_force_replaces_a_binary_file_and_keeps_a_copy(tmp_path):
    file, junk = tmp_path / "compose.yml", b"\xff\xfe\0junk"
    file.write_bytes(junk)
    assert "--force" in votesync(tmp_path, "generate", code=2).stderr
    votesync(tmp_path, "generate", "--force")
    assert file.read_bytes().startswith(b"# Written by votesync")
    assert (tmp_path / "compose.yml.old").read_bytes() == junk


def test_up_reports_ignored_keys_of_an_edited_file(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text() + "networks: {other: {}}\n")
    assert "votesync ignores `networks`." in votesync(tmp_path, "up", "--engine", "local", "--dry-run").stderr


def test_a_concurrent_up_of_a_project_fails_immediately_and_names_the_other(tmp_path):
    with project_lock(ComposeProject("twice", tmp_path, tmp_path / "compose.yml", ())):
        done = votesync(tmp_path, "-p", "twice", "up", "--nodes", "1", "--engine", "local", code=4)
    assert f"starting or removing project twice (process {os.getpid()})" in done.stderr
    assert not list((tmp_path / ".votesync").glob("up-*")), "the lock leaves nothing behind"


def test_a_compose_file_that_notepad_saved_unchanged_is_still_ours(tmp_path):
    votesync(tmp_path, "generate")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text("utf-8"), "utf-8-sig", newline="\r\n")
    assert "Rewrote" in votesync(tmp_path, "generate", "--nodes", "3").stderr


def test_a_timeout_may_have_a_unit():
    assert [parse_timeout(text) for text in ("90", "1m30s", "500ms", "0s", "1e2")] == [90, 90, 0.5, 0, 100]


def test_without_the_docker_sdk_the_local_engine_is_used(tmp_path):
    (tmp_path / "docker.py").write_text("raise ImportError(name='docker')")
    done = python(*MAIN, "up", "--dry-run", cwd=tmp_path)
    assert "local engine, since docker is not available: The Python package docker is not installed." in done.stderr


def test_a_directory_whose_name_is_too_long_for_a_project_gets_a_way_out(tmp_path):
    (directory := tmp_path / ("x" * 244)).mkdir()
    assert "shorter one with -p NAME" in votesync(directory, "up", "--engine", "local", "-N", "1", code=4).stderr
    assert list(directory.iterdir()) == []
