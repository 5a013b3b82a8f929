"""Runs a command of `node_runtime` with the garbage collector off, and tells a test what the process holds."""

import gc
import importlib
import json
import socket
import sys
import threading
import types
from collections import Counter

from node_runtime.__main__ import main
from tests.support.cycles import find_cycles
from tests.support.ports import free_port
from tests.support.waiting import LIMIT, until

_MODULES = {"node": "daemon", "links": "relay.service", "supervise": "supervisor.service"}


class MemoryProbe:
    """The test's end. Put `wrapper` in front of `python -m node_runtime COMMAND`."""

    def __init__(self, loop="asyncio"):
        self._port = free_port()
        self.wrapper = [sys.executable, "-m", __name__, str(self._port), loop]

    def count_objects(self, *names):
        """Count the live instances of these classes and generators. Fail if the process has left a cycle."""
        with socket.create_connection(("127.0.0.1", self._port), LIMIT) as link, link.makefile("rb") as stream:
            cycles, counts = json.load(stream)
        assert not cycles, "\n".join(cycles)
        return sum(counts.get(name, 0) for name in names)

    def wait_until_freed(self, *names, remaining=0):
        """Wait until reference counting alone has freed these objects."""
        until(lambda: self.count_objects(*names) <= remaining, f"at most {remaining} of {names} remain")


def _count_by_name():
    return Counter((item if type(item) is types.GeneratorType else type(item)).__qualname__ for item in gc.get_objects())


def _answer_probes(listener):
    while True:
        with listener.accept()[0] as link:
            counts = _count_by_name()  # first, so that whatever is missing here has been searched for cycles
            link.sendall(json.dumps([find_cycles(), counts]).encode())


def _run_probed(port, loop, _python, _option, _package, *command):
    if loop == "uvloop":
        importlib.import_module("uvloop")
    else:
        sys.modules["uvloop"] = None
    importlib.import_module(f"node_runtime.{_MODULES[command[0]]}")
    gc.collect()
    gc.freeze()
    gc.freeze = lambda: None  # the daemon would hide all that it has built so far
    gc.disable()
    sys.setswitchinterval(LIMIT)  # no other thread may run while the probe holds all objects
    listener = socket.create_server(("127.0.0.1", int(port)))
    threading.Thread(target=_answer_probes, args=[listener], daemon=True).start()
    return main(list(command))


if __name__ == "__main__":
    sys.exit(_run_probed(*sys.argv[1:]))
