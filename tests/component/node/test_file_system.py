"""Paths are compared by what they lead to, and the nodes' lock follows the file."""

import contextlib
import errno
import fcntl
import os
import subprocess
import sys

import pytest

from node_runtime.file_system import find_relative_path, ignore_refusal, is_inside, is_same_path
from node_runtime.output_lock import has_other_writer
from tests.support.cli import ROOT
from tests.support.waiting import until

needs_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has the lock on the file itself")

HOLD_LOCK = """
import sys
from node_runtime.output_lock import lock_output
print(lock_output(sys.argv[1], sys.argv[2], int(sys.argv[3])), flush=True)
sys.stdin.read()
"""


@pytest.fixture
def top(tmp_path):
    """`lab` and `copy` share only output.txt, and `alias` is a link to `lab`."""
    for name in ("lab", "copy"):
        (tmp_path / name).mkdir()
    (tmp_path / "lab/output.txt").touch()
    os.link(tmp_path / "lab/output.txt", tmp_path / "copy/output.txt")
    (tmp_path / "alias").symlink_to("lab")
    (tmp_path / "lab/out").symlink_to("../copy")
    (tmp_path / "loop").symlink_to("loop")
    return tmp_path


@pytest.mark.parametrize(
    ("first", "second", "is_same"),
    [
        ("lab", "alias", True),
        ("lab/output.txt", "copy/output.txt", True),
        ("lab/not/yet", "alias/not/yet", True),
        ("loop", "loop", True),
        ("lab", "copy", False),
        ("lab/missing", "copy/missing", False),
        ("lab/missing", "lab/other", False),
        ("lab\0", "lab", False),
    ],
)
def test_two_paths_are_the_same_if_they_lead_to_one_place(top, first, second, is_same):
    assert is_same_path(top / first, top / second) == is_same


def test_a_link_that_leaves_a_directory_has_a_relative_path_but_is_not_inside(top):
    assert find_relative_path(top / "alias/out/new", top / "lab") == "out/new"
    assert find_relative_path(top / "copy", top / "lab") is None
    assert not is_inside(top / "alias/out/new", top / "lab")
    assert is_inside(top / "alias/out/new", top / "copy")


@pytest.mark.parametrize("number", [errno.EPERM, errno.EOPNOTSUPP], ids=["forbidden", "not supported"])
def test_a_file_system_may_refuse_an_optional_call(number):
    with ignore_refusal():
        raise OSError(number, "refused")


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EIO])
def test_a_full_or_failing_disk_is_no_refusal(number):
    with pytest.raises(OSError, match="the disk"), ignore_refusal():
        raise OSError(number, "the disk")


@pytest.fixture
def lock(top):
    """Try to lock the output in a process that lasts until the end of the test."""
    with contextlib.ExitStack() as stack:

        def try_lock(directory, cluster, node):
            command = [sys.executable, "-c", HOLD_LOCK, top / directory, cluster, str(node)]
            process = stack.enter_context(subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            return {b"True\n": True, b"False\n": False}[process.stdout.readline()]

        yield try_lock


@needs_linux
@pytest.mark.parametrize(("cluster", "node"), [("lab", 63), ("other", 1)])
def test_invariant_119_the_lock_is_seen_through_a_hard_link(top, lock, cluster, node):
    assert lock("lab", "lab", 0)
    assert lock("lab", "lab", 63)
    assert not lock("copy", cluster, node)
    assert has_other_writer(str(top / "copy"), cluster, ())
    assert not has_other_writer(str(top / "lab"), "lab", {0, 63}), "a refused node holds no lock"


def test_invariant_119_a_lock_file_alone_keeps_a_node_out(top, lock):
    held = top / "lab/.votesync/output.txt.locks/0.lab"  # as a node of 0.6.0 holds it
    held.parent.mkdir(parents=True)
    with held.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        assert not lock("alias", "lab", 0)


@needs_linux
def test_the_lock_moves_to_a_file_that_replaces_the_output(top, lock):
    assert lock("lab", "lab", 0)
    (top / "output.txt").touch()
    (top / "lab/output.txt").unlink()
    os.link(top / "output.txt", top / "lab/output.txt")
    until(lambda: has_other_writer(str(top), "other", ()), "the new file is locked")
    assert lock("copy", "other", 0), "the old file is free"


@pytest.mark.parametrize("kind", [fcntl.LOCK_SH, fcntl.LOCK_EX])
def test_the_lock_of_another_program_stops_no_node(top, lock, kind):
    with (top / "lab/output.txt").open("r+") as file:
        fcntl.lockf(file, kind)
        assert lock("lab", "lab", 0)
