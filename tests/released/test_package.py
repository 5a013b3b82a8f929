"""People who install votesync: the packages are whole, newer than the ones before, and name the commit they were built from."""

import os
import subprocess
import sys
import tarfile
import tomllib
import zipfile

import pytest
from packaging.requirements import Requirement

from tests.released.replay import HERE
from tests.support.cli import votesync

ROOT = HERE.parent.parent


def run(*words, directory):
    environment = {name: value for name, value in os.environ.items() if name not in {"PYTHONPATH", "GIT_DIR"}}
    return subprocess.run(words, cwd=directory, env=environment, capture_output=True, text=True, check=True).stdout.strip()


def test_the_version_names_the_commit(tmp_path):
    version = votesync(tmp_path, "--version").stdout.split()
    assert version[0] == "votesync"
    assert tuple(map(int, version[1].split("."))) > (0, 3, 0), (
        "pip keeps the old code where the number is that of a released version"
    )
    if (ROOT / ".git").exists():
        assert version[2].strip("()").partition("-")[0] == run("git", "rev-parse", "--short=7", "HEAD", directory=ROOT)


def has_uvloop(requirements, environment):
    return any(each.name == "uvloop" and each.marker.evaluate(environment) for each in map(Requirement, requirements))


@pytest.mark.parametrize(
    ("platform", "has_wheel"),
    [
        ("cpython 3.15 linux x86_64", True),
        ("cpython 3.15 linux aarch64", True),
        ("cpython 3.15 darwin arm64", True),
        ("cpython 3.15 darwin x86_64", True),
        ("cpython 3.16 linux x86_64", False),
        ("cpython 3.15 linux armv7l", False),
        ("cpython 3.15 freebsd14 arm64", False),
        ("cpython 3.15 cygwin x86_64", False),
        ("cpython 3.15 win32 AMD64", False),
        ("pypy 3.15 linux x86_64", False),
    ],
)
def test_uvloop_is_installed_where_it_has_a_wheel_and_the_extra_adds_it_elsewhere(platform, has_wheel):
    names = "implementation_name", "python_version", "sys_platform", "platform_machine"
    environment = dict(zip(names, platform.split(), strict=True))
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    assert has_uvloop(project["dependencies"], environment) == has_wheel
    assert has_uvloop(project["optional-dependencies"]["fast"], environment) == ("win32" not in platform)


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="this is no checkout")
def test_packages_are_whole_and_know_their_commit(tmp_path):
    checkout, unpacked, target = tmp_path / "checkout", tmp_path / "unpacked", tmp_path / "target"
    run("git", "clone", "-q", "--shared", ROOT, checkout, directory=tmp_path)
    run(sys.executable, "-m", "hatchling", "build", "-t", "sdist", "-d", tmp_path, directory=checkout)
    (sdist,) = tmp_path.glob("*.tar.gz")
    with tarfile.open(sdist) as tar:
        tar.extractall(unpacked, filter="data")
    (source,) = unpacked.iterdir()
    tracked = {*run("git", "ls-files", directory=checkout).splitlines()}
    missing = {name for name in tracked if not (source / name).exists()}
    assert not missing, "`make check` and the tests need the whole source"
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", tmp_path, directory=source)
    (wheel,) = tmp_path.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(target)
    version = run(
        sys.executable, "-S", "-c", "from votesync_cli.support.version import full_version as v; print(v())", directory=target
    )
    assert run("git", "rev-parse", "--short=7", "HEAD", directory=checkout) in version
    assert {path.name for path in (ROOT / "templates").iterdir()} == {path.name for path in target.glob("*/templates/*")}
