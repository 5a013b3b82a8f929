"""README.md is correct: on a clean clone, its commands work in their order, and print what it shows."""

import os
import re
import shlex
import shutil
import subprocess

import pytest

from tests.e2e.local.tour import ROOT, Shell, form

PAGE = (ROOT / "README.md").read_text("utf-8")
BLOCK = re.compile(r"(?ms)^```(sh|console)\n(.*?)^```")
NOWHERE = "unix:///nowhere/docker.sock"


def clone(target):
    """What git has of this directory, with its changes."""
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=True, text=True).stdout
    for name in filter(None, listed.split("\0")):
        if (ROOT / name).is_file():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, target / name)


def commands():
    """Every command of the page, and what is shown below it."""
    pairs = []
    for kind, text in BLOCK.findall(PAGE):
        if kind == "sh":
            pairs += [(line, "") for line in text.splitlines()]
        else:
            pairs += [(line, shown) for line, _, shown in (part.partition("\n") for part in text.split("$ ")[1:])]
    return pairs


def test_no_page_or_example_installs_votesync_by_name():
    """It is not on PyPI, where somebody else may take the name."""
    files = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *(ROOT / "docs").rglob("*.md"), *(ROOT / "examples").rglob("*.py")]
    by_name = re.compile(r"(pipx?|uv tool) install( [\w-]+)* ['\"]?votesync\b")
    assert [file.name for file in files if by_name.search(file.read_text("utf-8"))] == []


@pytest.mark.long
@pytest.mark.parametrize("engine_name", ["docker", "local"])
def test_the_commands_of_the_readme_work_on_a_clean_clone(tmp_path, request, engine_name):
    project = f"vst{os.getpid()}-lab"  # clusters on Docker share their names with other users of this machine
    variable = f"DOCKER_HOST={NOWHERE}"
    if engine_name == "docker":
        variable = f"VOTESYNC_BASE_IMAGE={request.getfixturevalue('base_image')}"
    clone(tmp_path / "clone")
    shell = Shell(tmp_path)
    try:
        shell.run(f"cd {shlex.quote(str(tmp_path / 'clone'))}; export COMPOSE_PROJECT_NAME={project} {variable}")
        for command, shown in commands():
            watched = f"timeout --signal=INT 20 {command}" if command == "votesync tail" else f"{command}\necho ended with $?"
            seen = shell.run(watched)
            assert "ended with 0" in seen or command == "votesync tail", seen
            expected = shown.replace("lab:", f"{project}:").replace("docker engine", f"{engine_name} engine")
            missing = set(form(expected)) - {"…"} - set(form(seen))
            assert not missing, f"{command} printed:\n{seen}"
    finally:
        shell.run("votesync down -v")
        shell.close()
