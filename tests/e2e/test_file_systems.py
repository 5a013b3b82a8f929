"""A user without privileges runs a cluster in the kinds of folders that students have.

Root imitates those folders with bindfs and bind mounts, and strace makes single system calls fail.
"""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.e2e.docker.docker_cluster import wipe
from tests.support.cli import ROOT, install_script
from tests.support.local_projects import sweep
from tests.support.waiting import LIMIT
from votesync_cli.support.system import is_root

USER = 54321
DOCKER_SOCKET = Path("/var/run/docker.sock")

# Like NFS, bindfs always keeps a deleted file under a hidden name while it is open.
NFS = ()
WINDOWS_DRIVE = ("--chmod-deny", "--chown-deny", "--chgrp-deny", "--xattr-none", "--force-user=root", "--perms=a+rwx")
OPTIONAL_CALLS = "/^([fl]?ch(mod|own)(at)?|(sym)?link(at)?|utimensat|fallocate|f?statfs|[fl]?(set|list)xattr)$"

SESSION = """
trap 'votesync down' EXIT
votesync up --nodes 2 --clients 1 --messages 3 --timeout 120 --engine {engine}
votesync wait
votesync send 'a line of my own'
votesync tail --no-follow | grep 'a line of my own'
votesync verify
exec 3< "$(ls .votesync/data/cluster_sync_1/journal/* | head -n 1)"  # some other program still reads a journal
votesync down -v | grep 'The journals are gone'
trap - EXIT
votesync verify --run latest
"""


class Machine:
    """The folders of one test. `disk` has the project `name`, and `folder` is where the test mounts it."""

    def __init__(self, top, cleanup):
        self.name = f"vst{os.getpid()}-folders"
        self.disk = top / "Documents"
        self.folder = top / "documents"
        self._cleanup = cleanup
        self._environment = {**os.environ, "PATH": install_script(top), "HOME": str(top), "TMPDIR": str(top)}
        for directory in (top, self.disk, self.folder, self.disk / self.name):
            directory.mkdir(exist_ok=True)
            os.chown(directory, USER, USER)

    def mount(self, *command):
        done = subprocess.run([*command, self.disk, self.folder], capture_output=True, text=True, check=False)
        require(done.returncode == 0, f"the right to mount: {done.stderr}")
        self._cleanup.callback(subprocess.run, ["umount", "--lazy", self.folder], check=True)

    def run(self, parent, script, *, refused="", error="EPERM", code=0):
        """Run a shell script in the project as the user, while the system calls in `refused` fail."""
        command = [*switch_user(), "bash", "-exo", "pipefail", "-c", script]
        if refused:
            injection = [f"--trace={refused}", f"--inject={refused}:error={error}"]
            command = ["strace", "-fqq", "--seccomp-bpf", "-o", os.devnull, *injection, *command]
            # The calls fail in /tmp too, where projects reserve their ports. With its own network, this one needs none.
            command = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *command]
        options = {"cwd": parent / self.name, "env": self._environment, "timeout": 2 * LIMIT}
        done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
        assert done.returncode == code, done.stdout + done.stderr
        assert "warning" not in done.stderr, done.stderr
        return done


def switch_user():
    """Return the words that run a command as the user, who is a member of Docker's group."""
    group = DOCKER_SOCKET.stat().st_gid if DOCKER_SOCKET.exists() else USER
    words = ["setpriv", f"--reuid={USER}", f"--regid={USER}", f"--groups={group}"]
    directories = [ROOT, *ROOT.parents, *Path(sys.executable).resolve().parents]
    if not all(directory.stat().st_mode & 0o001 for directory in directories):  # the code is in a private directory
        words += ["--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"]
    return words


def require(is_available, what):
    """Skip a test that cannot run here. In continuous integration, which provides everything, fail it."""
    if not is_available:
        give_up = pytest.fail if os.environ.get("VOTESYNC_REQUIRE_DOCKER") else pytest.skip
        give_up(f"this test needs {what}")


@pytest.fixture
def machine():
    programs = ("bindfs", "ip", "setpriv", "strace")
    require(is_root() and all(map(shutil.which, programs)), f"root and {programs}")
    with contextlib.ExitStack() as cleanup:
        top = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))  # only root can enter pytest's directories
        cleanup.callback(sweep, top)
        yield Machine(top, cleanup)


@pytest.fixture(params=["local", "docker"])
def engine(request, machine):
    if request.param == "docker":
        request.getfixturevalue("base_image")
    yield request.param
    if request.param == "docker":
        wipe(machine.name)


def test_a_cluster_runs_on_a_windows_drive(machine, engine):
    machine.mount("bindfs", *WINDOWS_DRIVE)
    machine.run(machine.folder, SESSION.format(engine=engine))


@pytest.mark.parametrize("error", ["EPERM", pytest.param("EOPNOTSUPP", marks=pytest.mark.long)])
def test_a_cluster_runs_on_nfs_without_any_optional_call(machine, error):
    machine.mount("bindfs", *NFS)
    script = SESSION.format(engine="local") + "votesync recover --yes --engine local"
    machine.run(machine.folder, script, refused=OPTIONAL_CALLS, error=error)


@pytest.mark.parametrize(
    ("name", "calls", "error"),
    [
        ("flock", "flock", "ENOLCK"),
        ("pwrite", "pwrite64", "EOPNOTSUPP"),
        ("ftruncate", "ftruncate", "EPERM"),
        ("fsync", "fsync,fdatasync", "EINVAL"),
        ("rename", "/^rename", "EPERM"),
        ("unlink", "/^unlink", "EPERM"),
    ],
)
def test_a_needed_call_that_is_refused_is_named(machine, name, calls, error):
    script = "votesync up --engine local --nodes 1 --clients 0; votesync kill all"  # strace would wait for a running node
    said = machine.run(machine.disk, script, refused=calls, error=error, code=4).stderr
    assert f"({name}), which the file system of {machine.disk}" in said
    assert "Move the project to a local disk" in said


def list_processes(machine, parent, engine):
    lines = machine.run(parent, f"votesync ps --json --engine {engine}").stdout.splitlines()
    return [json.loads(line)["pid"] for line in lines]


def test_a_folder_with_two_spellings_has_one_cluster(machine, engine):
    machine.mount("mount", "--bind")
    machine.run(machine.disk, f"votesync up --nodes 2 --clients 0 --timeout 120 --engine {engine}")
    processes = list_processes(machine, machine.disk, engine)
    machine.run(machine.folder, "votesync up; votesync send hello; votesync tail --no-follow | grep hello; votesync verify")
    assert list_processes(machine, machine.folder, engine) == processes, "nothing was recreated"
    assert "removed 2 services" in machine.run(machine.folder, "votesync restart 1; votesync down").stdout
    assert list_processes(machine, machine.disk, engine) == []


def test_under_another_spelling_down_finds_processes_whose_record_is_lost(machine):
    machine.mount("mount", "--bind")
    machine.run(machine.disk, "votesync up --nodes 1 --clients 0 --engine local; until rm -rf .votesync/local; do :; done")
    assert "removed 1 service" in machine.run(machine.folder, "votesync down").stdout
