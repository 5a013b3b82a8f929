"""The local engine under the installations that people have: old backports, deleted environments, other locales."""

import os
import shutil
import subprocess
import sys
import sysconfig
import venv

import pytest

from tests.support.cli import ROOT, python
from tests.support.waiting import LIMIT

UP = ("-m", "votesync_cli", "up", "--engine", "local", "--nodes", "1", "--clients", "0")
ASCII_LOCALE = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}


class Installation:
    """A virtual environment with votesync in its site-packages, and the dependencies of this one."""

    def __init__(self, directory):
        venv.create(directory, symlinks=True)
        self.directory = directory
        self.site = directory / "lib" / f"python{sys.version_info.major}.{sys.version_info.minor}" / "site-packages"
        for name in ("votesync", "votesync_cli", "node_runtime"):
            shutil.copytree(ROOT / name, self.site / name)
        shutil.copytree(ROOT / "templates", self.site / "votesync_cli" / "templates")
        (self.site / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")

    def run(self, directory, *words):
        environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
        command = [self.directory / "bin" / "python", *words]
        done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=LIMIT)
        assert done.returncode == 0, done.stderr


@pytest.fixture
def installation(tmp_path):
    return Installation(tmp_path / "venv")


def test_an_installed_backport_does_not_replace_the_standard_library(make_cluster, installation):
    (installation.site / "dataclasses.py").write_text("raise ImportError('the backport was imported')\n")
    cluster = make_cluster("backport", 1)
    installation.run(cluster.directory, *UP)
    installation.run(cluster.directory, "-c", "import votesync; votesync.open('compose.yml').append('hello')")
    assert b"hello" in cluster.data()


@pytest.mark.parametrize("removed", ["environment", pytest.param("package", marks=pytest.mark.long)])
def test_a_node_starts_again_after_its_votesync_was_removed(make_cluster, installation, removed):
    cluster = make_cluster("removed", 1)
    installation.run(cluster.directory, *UP)
    cluster.cli("kill", "0")
    shutil.rmtree(installation.directory if removed == "environment" else installation.site)
    assert cluster.cli("start", "0").stdout == "Started node 0\n"
    cluster.cli("send", "hello")
    assert b"hello" in cluster.data()


def test_a_path_with_an_accent_is_the_same_in_every_locale(make_cluster):
    cluster = make_cluster("Área/lab", 1)
    python(*UP, cwd=cluster.directory, env=ASCII_LOCALE)
    assert cluster.rows("up")[0]["operations"] == []
    cluster.cli("restart", "0")
    python("-c", "import votesync; votesync.open().append('hello')", cwd=cluster.directory, env=ASCII_LOCALE)
    assert b"hello" in cluster.data()


def test_a_program_does_not_get_the_cluster_of_a_directory_above(make_cluster):
    cluster = make_cluster("above", 1)
    cluster.up("--clients", "0")
    (cluster.directory / "below").mkdir()
    program = "import votesync\ntry: votesync.open('below')\nexcept votesync.NoClusterError: print('none')"
    assert python("-c", program, cwd=cluster.directory).stdout == "none\n"
