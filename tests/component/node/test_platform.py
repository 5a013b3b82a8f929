"""Reading standard input, and the calls that some builds of Python lack."""

import subprocess
import sys

import pytest

from tests.support.cli import python

# A signal for another thread does not interrupt the main thread's system call, like one that came just before the call.
READER = """
import signal, sys, threading
from node_runtime import platform
from votesync_cli.support import system

def interrupt_reader():
    while sys._current_frames()[threading.main_thread().ident].f_code.co_filename != platform.__file__:
        pass
    signal.pthread_kill(threading.get_ident(), signal.SIGINT)

signal.signal(signal.SIGINT, signal.default_int_handler)
threading.Thread(target=interrupt_reader).start()
try:
    system.read_input(0, 100)
except KeyboardInterrupt:
    sys.exit(130)
"""


def test_ctrl_c_is_noticed_without_further_input_even_if_it_does_not_interrupt_the_read():
    with subprocess.Popen([sys.executable, "-c", READER], stdin=subprocess.PIPE) as process:
        assert process.wait(60) == 130


# As in a Python that was built with old headers. Its `file.seek` also rejects the numbers of SEEK_DATA and SEEK_HOLE.
WITH_OLD_HEADERS = """
import io, os, resource, socket, sys
vars(resource).pop("prlimit", None)
for module, names in (os, ["SEEK_DATA", "SEEK_HOLE"]), (socket, ["TCP_USER_TIMEOUT", "TCP_NOTSENT_LOWAT"]):
    for name in names:
        vars(module).pop(name, None)
from node_runtime import platform
from votesync_cli.support import system

class Reader(io.BufferedReader):
    def seek(self, offset, whence=0):
        assert whence < 3
        return super().seek(offset, whence)

MIB = 1 << 20
with open(sys.argv[1], "wb") as file:
    file.write(b"a" * MIB)
    file.seek(2 * MIB)
    file.write(b"b")
with Reader(io.FileIO(sys.argv[1])) as file:
    assert file.read(1) == b"a"
    assert platform.find_hole(file, 0) == MIB
    assert file.read(MIB) == b"a" * (MIB - 1) + bytes(1)
    assert platform.seek_data(file, MIB) == 2 * MIB
    assert file.read() == b"b"
    assert platform.seek_data(file, 3 * MIB) == 3 * MIB

with socket.socket() as sock:
    for name in "TCP_USER_TIMEOUT", "TCP_NOTSENT_LOWAT":
        sock.setsockopt(socket.IPPROTO_TCP, platform.find_tcp_option(name), 3000)
        assert sock.getsockopt(socket.IPPROTO_TCP, platform.find_tcp_option(name)) == 3000

_, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
system.limit_file_size(os.getpid(), 5 * MIB)
assert resource.getrlimit(resource.RLIMIT_FSIZE) == (5 * MIB, hard)
try:
    system.limit_file_size(2**31 - 1, 0)
except ProcessLookupError:
    print("all work")
"""


@pytest.mark.skipif(sys.platform != "linux", reason="these are calls of Linux")
def test_holes_socket_options_and_limits_work_in_a_python_without_their_names(tmp_path):
    done = python("-c", WITH_OLD_HEADERS, str(tmp_path / "sparse"))
    assert done.stdout == "all work\n", done.stderr
