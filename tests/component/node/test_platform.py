"""Reading standard input."""

import subprocess
import sys

# A signal for another thread does not interrupt the main thread's system call, like one that came just before the call.
READER = """
import signal, sys, threading
from node_runtime import platform

def interrupt_reader():
    while sys._current_frames()[threading.main_thread().ident].f_code.co_filename != platform.__file__:
        pass
    signal.pthread_kill(threading.get_ident(), signal.SIGINT)

signal.signal(signal.SIGINT, signal.default_int_handler)
threading.Thread(target=interrupt_reader).start()
try:
    platform.read_input(0, 100)
except KeyboardInterrupt:
    sys.exit(130)
"""


def test_ctrl_c_is_noticed_without_further_input_even_if_it_does_not_interrupt_the_read():
    with subprocess.Popen([sys.executable, "-c", READER], stdin=subprocess.PIPE) as process:
        assert process.wait(60) == 130
