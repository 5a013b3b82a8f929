"""SIGTERM and SIGHUP end a program as they would without the library, but only after its messages are written or reported."""

import contextlib
import os
import signal
import subprocess
import sys
import textwrap

import pytest

import votesync
from node_runtime.client.writer import WINDOW
from tests.support.ports import free_port
from tests.support.waiting import LIMIT
from votesync_cli import Cluster

COUNT = 2 * WINDOW  # more than a connection carries at a time

PRELUDE = f"""
import asyncio, ctypes, logging, multiprocessing, os, signal, sys, threading, time, votesync
from node_runtime.client import background
background.EXIT_TIMEOUT_S = float(os.environ["EXIT_TIMEOUT_S"])
signal.signal(signal.SIGHUP, signal.SIG_DFL)  # `nohup` may have started the tests
TEXTS = [f"{{os.environ['NAME']}} {{number}}" for number in range({COUNT})]
logging.getLogger("asyncio").disabled = True  # its debug mode warns of slow steps
logger = logging.Logger("program")
def record(texts=TEXTS):
    if not logger.handlers:
        logger.addHandler(votesync.LogHandler())
    for text in texts:
        logger.warning(text)
def post(texts=TEXTS):
    log = votesync.open(timeout=None)
    for text in texts:
        log.post(text)
async def post_async():
    log = votesync.open_async(timeout=None)
    for text in TEXTS:
        log.post(text)
def ready():
    print("ready", flush=True)
def hang_in_c():
    mutex = ctypes.create_string_buffer(128)
    for _ in range(2):
        ctypes.CDLL(None).pthread_mutex_lock(mutex)
def end_by_default(number, _):
    signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)
"""

# Each hands over COUNT messages, says that it is ready for the signal, and never ends.
WAITING = {
    "records": "record(); ready(); threading.Event().wait()",
    "posts": "post(); ready(); threading.Event().wait()",
    "async posts": """
async def main():
    await post_async()
    ready()
    await asyncio.Event().wait()
asyncio.run(main())
""",
    "async posts in a blocked loop": """
async def main():
    await post_async()
    await asyncio.sleep(0)
    ready()
    hang_in_c()
asyncio.run(main(), debug=True)
""",
    "async posts in a stopped loop": "asyncio.new_event_loop().run_until_complete(post_async()); ready(); hang_in_c()",
    "only a thread uses the library": "threading.Thread(target=lambda: [record(), ready(), threading.Event().wait()]).start()",
    "the main thread is in C code": "record(); ready(); hang_in_c()",
    "the program is busy": "record(); ready()\nwhile True: pass",
    "the program has removed its handler": """
signal.signal(signal.SIGTERM, print)
record()
signal.signal(signal.SIGTERM, signal.SIG_DFL)
ready()
threading.Event().wait()
""",
    "a handler sends the signal again": "record(); signal.signal(signal.SIGTERM, end_by_default); ready()\nwhile True: pass",
}

SELF_SENT = {
    "os.kill": "record(); os.kill(os.getpid(), signal.SIGTERM)",
    "os.killpg": "os.setpgid(0, 0); record(); os.killpg(0, signal.SIGTERM)",
    "raise_signal": "post(); signal.raise_signal(signal.SIGTERM)",
    "an earlier handler": "signal.signal(signal.SIGTERM, end_by_default); record(); os.kill(os.getpid(), signal.SIGTERM)",
    "in an event loop": """
async def main():
    await post_async()
    os.kill(os.getpid(), signal.SIGTERM)
    print("survived", flush=True)
asyncio.run(main())
""",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, engine="local", directory=tmp_path_factory.mktemp("log") / "signals") as cluster:
        yield cluster


@pytest.fixture
def start(tmp_path):
    """Starts a program that writes to `where`, or else to a port where nothing listens."""
    with contextlib.ExitStack() as stack:

        def start(main, where=None):
            path = tmp_path / "main.py"
            path.write_text(f"{PRELUDE}\nif __name__ == '__main__':\n{textwrap.indent(main, '    ')}")
            variables = {"VOTESYNC": str(where or f"127.0.0.1:{free_port()}"), "NAME": tmp_path.name}
            variables["EXIT_TIMEOUT_S"] = str(LIMIT if where else 2)
            pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
            process = stack.enter_context(
                subprocess.Popen([sys.executable, path], env=os.environ | variables, text=True, **pipes)
            )
            stack.callback(process.kill)
            return process

        yield start


@pytest.fixture
def written(cluster, tmp_path):
    """Returns the numbers of this test's messages in the file."""

    def read(cluster=cluster):
        texts = [entry.text for entry in votesync.open(cluster.directory).read()]
        return [int(text.split()[1]) for text in texts if text.startswith(f"{tmp_path.name} ")]

    return read


def stop(process, number=signal.SIGTERM):
    assert process.stdout.readline() == "ready\n"
    process.send_signal(number)


def await_end(process):
    """Return the exit status, the output, and the lines of stderr other than warnings of a delay."""
    output, errors = process.communicate(timeout=LIMIT)
    return process.returncode, output, [line for line in errors.splitlines() if "wait for the cluster:" not in line]


@pytest.mark.parametrize("program", WAITING)
def test_invariant_118_sigterm_ends_a_program_after_its_messages_are_written(start, cluster, written, program):
    process = start(WAITING[program], cluster.directory)
    stop(process)
    assert await_end(process) == (-signal.SIGTERM, "", [])
    assert written() == list(range(COUNT))


@pytest.mark.parametrize("program", WAITING)
def test_invariant_118_without_a_cluster_sigterm_ends_a_program_after_one_line(start, program):
    process = start(WAITING[program])
    stop(process)
    status, _, (line,) = await_end(process)
    assert status == -signal.SIGTERM
    assert line.startswith(f"votesync: {COUNT} {'posted messages' if 'posts' in program else 'log records'} may be lost: ")


@pytest.mark.parametrize("program", SELF_SENT)
def test_invariant_118_a_program_that_signals_itself_writes_its_messages_and_does_not_run_on(start, cluster, written, program):
    process = start(f"{SELF_SENT[program]}\nprint('survived', flush=True)", cluster.directory)
    assert await_end(process) == (-signal.SIGTERM, "", [])
    assert written() == list(range(COUNT))


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP], ids=["SIGTERM", "SIGHUP"])
def test_a_second_signal_does_not_cut_the_wait_short(start, cluster, written, number):
    main = """
from votesync.exit_hooks import exit_hooks
record()
ready()
while not exit_hooks.have_run:
    time.sleep(0.01)
ready()
threading.Event().wait()
"""
    cluster.pause("all")
    try:
        process = start(main, cluster.directory)
        stop(process, number)
        stop(process)
    finally:
        cluster.unpause("all")
    assert await_end(process) == (-number, "", [])
    assert written() == list(range(COUNT))


@pytest.mark.parametrize("program", ["records", "async posts"])
def test_messages_are_written_over_tls(start, written, tmp_path, program):
    with Cluster(1, engine="local", tls=True, directory=tmp_path / "secured") as secured:
        process = start(WAITING[program], secured.directory)
        stop(process)
        assert await_end(process) == (-signal.SIGTERM, "", [])
        assert written(secured) == list(range(COUNT))


def test_every_record_whose_call_has_returned_is_written_although_the_program_keeps_logging(start, cluster, written):
    main = """
record(TEXTS[:1])
ready()
counter = os.open(__file__ + ".count", os.O_WRONLY | os.O_CREAT)
for number in range(1, 10**9):
    record([f"{os.environ['NAME']} {number}"])
    os.pwrite(counter, b"%d" % number, 0)
"""
    process = start(main, cluster.directory)
    stop(process)
    assert await_end(process) == (-signal.SIGTERM, "", [])
    with open(f"{process.args[1]}.count") as counter:
        returned = int(counter.read() or 0) + 1
    assert written()[:returned] == list(range(returned))


@pytest.mark.parametrize("method", ["fork", "forkserver", "spawn"])
@pytest.mark.parametrize("write", ["record", "post"])
def test_invariant_118_the_end_of_a_pool_loses_nothing(start, cluster, written, method, write):
    main = f"""
{write}(TEXTS[:8])
with multiprocessing.get_context("{method}").Pool(2) as pool:
    pool.map({write}, [TEXTS[first:first + 120] for first in range(8, {COUNT}, 120)])
"""
    assert await_end(start(main, cluster.directory)) == (0, "", [])
    assert sorted(written()) == list(range(COUNT))


def test_invariant_118_a_daemon_process_loses_nothing_when_its_parent_ends(start, cluster, written):
    main = """
context = multiprocessing.get_context("fork")
done = context.Event()
context.Process(target=lambda: [record(), done.set(), hang_in_c()], daemon=True).start()
done.wait()
"""
    assert await_end(start(main, cluster.directory)) == (0, "", [])
    assert written() == list(range(COUNT))


def test_a_child_that_is_terminated_at_once_ends_and_its_parent_goes_on(start):
    main = """
record()
for _ in range(20):
    child = multiprocessing.get_context("fork").Process(target=hang_in_c)
    child.start()
    child.terminate()
    child.join()
    assert child.exitcode == -signal.SIGTERM
"""
    assert await_end(start(main))[0] == 0


@pytest.mark.parametrize("action", ["lambda *_: print('handled')", "signal.SIG_IGN"])
@pytest.mark.parametrize("is_earlier", [True, False], ids=["before the first record", "while records wait"])
def test_the_program_keeps_its_own_action(start, action, is_earlier):
    steps = ["assert signal.signal(signal.SIGTERM, action) is signal.SIG_DFL", "record()"]
    main = f"""
action = {action}
{"; ".join(steps if is_earlier else reversed(steps))}
signal.raise_signal(signal.SIGTERM)
logger.handlers[0].flush()
assert signal.getsignal(signal.SIGTERM) is action
assert signal.getsignal(signal.SIGHUP) is signal.SIG_DFL
"""
    assert await_end(start(main))[:2] == (0, "handled\n" if "print" in action else "")


def test_a_handler_that_c_code_has_installed_stays(start):
    main = """
libc = ctypes.CDLL(None)
libc.signal(signal.SIGTERM, libc._exit)
record()
signal.raise_signal(signal.SIGTERM)
"""
    assert await_end(start(main))[0] == signal.SIGTERM


@pytest.mark.parametrize("then", ["sys.exit(0)", "signal.signal(signal.SIGTERM, print); threading.Event().wait()"])
def test_a_signal_that_has_come_decides_the_exit_status_whatever_the_program_does_next(start, cluster, written, then):
    main = f"record()\nctypes.PyDLL(None)['raise'](signal.SIGTERM)\n{then}"
    assert await_end(start(main, cluster.directory)) == (-signal.SIGTERM, "", [])
    assert written() == list(range(COUNT))


def test_a_program_without_waiting_messages_has_the_default_action_again(start, cluster):
    main = """
record(TEXTS[:1])
while any(map(ctypes.pythonapi.PyOS_getsig, [signal.SIGTERM, signal.SIGHUP])):
    time.sleep(0.01)
ready()
sum(range(10**15))  # no other thread can run meanwhile
"""
    process = start(main, cluster.directory)
    stop(process)
    assert await_end(process) == (-signal.SIGTERM, "", [])


def test_invariant_118_a_post_that_has_failed_earlier_is_reported_at_the_signal(start):
    main = """
log = votesync.open()
future = log.post("too late", timeout=0.01)
while not future.done():
    time.sleep(0.01)
ready()
threading.Event().wait()
"""
    process = start(main)
    stop(process)
    assert await_end(process) == (-signal.SIGTERM, "", ["votesync: 1 posted message may be lost: no node answers."])


def test_a_program_ends_although_nobody_reads_its_stderr(start):
    process = start("record(); ready(); sys.stderr.write('x' * 10**7)")
    stop(process)
    assert process.wait(LIMIT) == -signal.SIGTERM
