"""Importing and using `votesync` changes nothing in the process, except for its own threads and `atexit`."""

import re

from tests.support.cli import ROOT
from tests.support.log_programs import run
from tests.support.ports import free_port
from votesync_cli import Cluster

# Calls `check` after each step, also while messages wait, and in forked processes.
USE = """
import asyncio, logging, multiprocessing, os

async def use_async(where):
    async with votesync.open_async(where, timeout=0.05 if where else None) as log:
        log.post("posted")
        check("an async post")

def use(where):
    handler = votesync.LogHandler(where, timeout=0.01)
    handler.handle(logging.makeLogRecord({"msg": "record"}))
    check("a record")
    log = votesync.open(where)
    log.post("posted").add_done_callback(id)
    check("a post")
    if where is None:
        log.append("appended")
        list(log.read())
    log.close()
    handler.close()
    asyncio.run(use_async(where))
    check("the end")

import votesync
from node_runtime.client import background
background.EXIT_TIMEOUT_S = 0.2
check("the import")
kept = votesync.open()
for where in (None, NOWHERE):
    if not os.fork():
        use(where)
        os._exit(0)
    assert os.wait()[1] == 0
use(None)
use(NOWHERE)
"""

LIST_MODULES = """
import sys
print(*(name for name in sys.modules if name.partition(".")[0] in sys.stdlib_module_names))
"""

# Prints each difference from the state before the import. The standard modules that the library needs are loaded by then.
CHECK = """
import gc, importlib, locale, logging, os, random, resource, signal, socket, sys, threading, warnings

def list_functions(owner):
    return {name: value for name, value in vars(owner).items() if callable(value)}

def describe():
    state = {(name, key): value for name, owner in owners.items() for key, value in list_functions(owner).items()}
    # `asyncio.run` handles SIGINT while it runs, and the C library reserves the signals above 31 for its threads.
    numbers = [number for number in range(1, 32) if number != signal.SIGINT]
    state["handlers"] = [signal.getsignal(number) for number in numbers]
    state["blocked signals"] = signal.pthread_sigmask(signal.SIG_BLOCK, [])
    if sys.platform == "linux":  # these also show what C code has installed
        with open("/proc/self/status") as status:
            masks = [int(line.split()[1], 16) for line in status if line.startswith(("SigIgn", "SigCgt"))]
        state["signal actions"] = [mask & 0x7FFFFFFF for mask in masks]
    state["imports"] = [*sys.meta_path, *sys.path_hooks, *sys.path]
    state["streams"] = [sys.stdin, sys.stdout, sys.stderr]
    state["environment"] = [dict(os.environ), os.getcwd(), locale.setlocale(locale.LC_ALL)]
    state["limits"] = [resource.getrlimit(resource.RLIMIT_NOFILE), sys.getrecursionlimit(), socket.getdefaulttimeout()]
    state["interpreter"] = [sys.gettrace(), sys.getprofile(), sys.getswitchinterval(), threading.stack_size()]
    state["collector"] = [gc.isenabled(), gc.get_threshold(), *gc.callbacks]
    state["logging"] = [logging.root.level, logging.root.manager.disable, *logging.root.handlers, *warnings.filters]
    state["random"] = random.getstate() if os.getpid() == pid else before["random"]  # Python seeds it again after a fork
    return state

def check(step):
    now = describe()
    for key in before:
        if now.get(key) != before[key]:
            print(f"{step} has changed {key}", flush=True)

owners = {name: importlib.import_module(name) for name in MODULES}
for name, module in [*owners.items()]:
    owners |= {f"{name}.{key}": value for key, value in vars(module).items() if isinstance(value, type)}
pid = os.getpid()
before = describe()
"""


def test_importing_and_using_the_library_changes_nothing_in_the_process(tmp_path):
    use = f"NOWHERE = '127.0.0.1:{free_port()}'\n{USE}"
    with Cluster(1, engine="local", directory=tmp_path / "state") as cluster:
        modules = run(f"check = id\n{use}{LIST_MODULES}", cluster.directory).split()
        assert {"os", "signal", "asyncio.tasks"} <= set(modules)
        assert run(f"MODULES = {modules}\n{CHECK}{use}", cluster.directory) == ""


def test_the_library_uses_no_private_name_of_asyncio_and_no_frames_of_other_threads():
    paths = [*ROOT.glob("votesync/*.py"), *ROOT.glob("node_runtime/client/*.py")]
    pattern = re.compile(r"\basyncio(?:\.\w+)*\._[a-z]\w*|\._log_(?:destroy_pending|traceback)|_current_frames|\bctypes\b")
    assert [name for path in paths for name in pattern.findall(path.read_text("utf-8"))] == []
