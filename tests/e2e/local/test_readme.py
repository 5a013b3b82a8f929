"""README.md is correct: on a clean clone, its commands work in their order, and do what it says."""

import os
import re
import shlex

import pytest

from tests.e2e.local.tour import ROOT, Shell
from tests.support.checkout import clone
from tests.support.guides import is_shown, read_blocks, read_examples
from tests.support.rules import PASSES_ALL
from tests.support.waiting import LIMIT

PAGE = (ROOT / "README.md").read_text("utf-8")
BLOCK = re.compile(r"(?ms)^```(sh|python)\n(.*?)^```")
RESIZE, DELETE = (example for example in read_examples("tour.md") if example.heading == "Two more experiments")
NOWHERE = "unix:///nowhere/docker.sock"
# What the reader of a command without end waits for before pressing Ctrl-C.
AWAITED = {"votesync tail": "of 5: majority"}


def list_project_files(directory):
    """The files in a clone that decide what Compose starts there, and with which data."""
    return {path for pattern in ("*compose*", ".env", ".votesync", "shared_data/*") for path in directory.glob(pattern)}


def list_lines(block):
    return [line.partition("#")[0].strip() for line in block.splitlines() if line]


def commands():
    """Every command of the page, without its comment, and its program. `make test` would run this suite inside itself.

    The last experiments of the tour come before `down`, so that they run on Docker too.
    """
    lines = []
    for language, block in BLOCK.findall(PAGE):
        lines += list_lines(block) if language == "sh" else [f"python -c {shlex.quote(block)}"]
    *lines, down = (line for line in lines if line != "make test")
    return [*lines, *list_lines(RESIZE.code + DELETE.code), down]


def test_no_page_or_example_installs_votesync_by_name():
    """It is not on PyPI, where somebody else may take the name."""
    files = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *(ROOT / "docs").rglob("*.md"), *(ROOT / "examples").rglob("*.py")]
    by_name = re.compile(r"(pipx?|uv tool) install( [\w-]+)* ['\"]?votesync\b")
    assert [file.name for file in files if by_name.search(file.read_text("utf-8"))] == []


@pytest.mark.parametrize("engine_name", ["docker", "local"])
def test_the_commands_of_the_readme_work_on_a_clean_clone(tmp_path, request, engine_name):
    project = f"vst{os.getpid()}-lab"  # clusters on Docker share their names with other users of this machine
    variable = f"DOCKER_HOST={NOWHERE}"
    if engine_name == "docker":
        variable = f"VOTESYNC_BASE_IMAGE={request.getfixturevalue('base_image')}"
    clone(tmp_path / "clone")
    cloned = list_project_files(tmp_path / "clone")
    shell = Shell(tmp_path)
    try:
        shell.run(f"cd {shlex.quote(str(tmp_path / 'clone'))}; export COMPOSE_PROJECT_NAME={project} {variable}")
        shell.run("export PIP_COMPILE=no")  # Python compiles what it imports, which is a small part of the packages
        printed = {}
        installation = list_lines(read_blocks("installation.md")["Linux, macOS and WSL"]) if engine_name == "local" else []
        for command in installation + commands():
            if command == "votesync up --nodes 5":
                assert "There is no shared_data/output.txt" in shell.run("votesync verify"), "the demo has left nothing here"
            # `make demo` needs the most time, because it also installs the packages.
            printed[command] = shell.run(f"{command}\necho ended with $?", 5 * LIMIT, AWAITED.get(command))
            assert f"ended with {130 if command in AWAITED else 0}" in printed[command], printed[command]
        assert f"5 nodes and 5 clients on the {engine_name} engine" in printed["votesync up --nodes 5"]
        assert re.search(rf"3 nodes and \d clients on the {engine_name} engine", printed["votesync up --nodes 3"])
        assert "of 5: majority" in printed["votesync tail"]
        assert PASSES_ALL in printed["votesync verify"], printed["votesync verify"]
        assert "repair" in printed["votesync verify"].lower()
        output = "".join(printed[command].rpartition("ended with")[0] for command in list_lines(DELETE.code))
        # A busy machine adds lines.
        assert is_shown(output, DELETE.shown.replace("\n", "…")), output
        assert "Is it back?" in (tmp_path / "lab/shared_data/output.txt").read_text("utf-8")
        assert "paid 12.50" in (tmp_path / "lab/shared_data/output.txt").read_text("utf-8")
        assert "Hello, class" in (tmp_path / "clone/votesync-demo/shared_data/output.txt").read_text("utf-8")
        assert list_project_files(tmp_path / "clone") == cloned, "the section on Compose begins as in a new clone"
    finally:
        shell.run("votesync down -v")
        shell.close()
