"""At every ordinary exit, each post and queued log record is written, or one line on stderr counts it."""

import subprocess
import sys
import textwrap

import pytest

import votesync
from tests.support.ports import free_port
from tests.support.waiting import LIMIT
from votesync_cli import Cluster

COUNT = 200

# Each defines `work(then)`, which hands over COUNT messages and calls `then` without waiting for them.
WRITERS = {
    "post": """
def work(then):
    log = votesync.open(WHERE)
    for text in TEXTS:
        log.post(text)
    then()
""",
    "post in with": """
def work(then):
    with votesync.open(WHERE, timeout=TIMEOUT) as log:
        for text in TEXTS:
            log.post(text)
        then()
""",
    "async post": """
async def post(then):
    log = votesync.open_async(WHERE)
    for text in TEXTS:
        log.post(text)
    then()
def work(then):
    asyncio.run(post(then))
""",
    "async post in with": """
async def post(then):
    async with votesync.open_async(WHERE, timeout=TIMEOUT) as log:
        for text in TEXTS:
            log.post(text)
        then()
def work(then):
    asyncio.run(post(then))
""",
    "record": """
logger = logging.Logger("program")
def work(then):
    logger.addHandler(votesync.LogHandler(WHERE, timeout=0))
    for text in TEXTS:
        logger.warning(text)
    then()
""",
}

ENDINGS = {
    "return": "work(int)",
    "sys.exit": "work(sys.exit)",
    "exception": "work(lambda: 1 / 0)",
    "ctrl-c": "work(lambda: signal.raise_signal(signal.SIGINT))",
    "sigterm": "signal.signal(signal.SIGTERM, lambda *_: sys.exit())\nwork(lambda: signal.raise_signal(signal.SIGTERM))",
    "thread": "work_after_main()",
    "daemon thread": "done = threading.Event()\n"
    "threading.Thread(target=work, args=[done.set], daemon=True).start()\ndone.wait()",
    "atexit": "atexit.register(work, int)",
    "atexit after the hooks": "atexit.register(work, int)\nvotesync.Log",
    "atexit in own fork": "atexit.register(lambda: child or work(int))\nvotesync.Log\nchild = os.fork()\n"
    "if child:\n    os.waitpid(child, 0)",
    "fork": "multiprocessing.get_context('fork').Process(target=work, args=[int]).start()",
    "thread in fork": "multiprocessing.get_context('fork').Process(target=work_after_main).start()",
    "thread in forkserver": "child = multiprocessing.get_context('forkserver').Process(target=work_after_main)\n"
    "child.start()\nchild.join()",
    "thread in spawn": "multiprocessing.get_context('spawn').Process(target=work_after_main).start()",
    "process pool": "with futures.ProcessPoolExecutor(1) as pool:\n    pool.submit(work, int)",
    "own fork": "child = os.fork()\nif not child:\n    work(sys.exit)\nos.waitpid(child, 0)",
}

CASES = [(writer, ending) for writer in WRITERS for ending in ENDINGS]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, directory=tmp_path_factory.mktemp("log") / "endings") as cluster:
        yield cluster


def run(directory, definitions, main, where, timeout=LIMIT):
    """Run a program, and return votesync's lines on its stderr."""
    program = f"""
import asyncio, atexit, logging, multiprocessing, os, signal, sys, threading, votesync
from concurrent import futures
signal.signal(signal.SIGINT, signal.default_int_handler)
WHERE, TIMEOUT = {where!r}, {timeout}
TEXTS = [f"{directory.name} {{number}}" for number in range({COUNT})]
def work_after_main():
    threading.Thread(target=lambda: [threading.main_thread().join(), work(int)]).start()
{definitions}
if __name__ == "__main__":
{textwrap.indent(main, "    ")}
"""
    (directory / "main.py").write_text(program)
    done = subprocess.run([sys.executable, directory / "main.py"], timeout=LIMIT, capture_output=True, text=True, check=False)
    assert "Exception ignored" not in done.stderr
    assert "never retrieved" not in done.stderr
    print(done.stderr[-2000:])
    return [line for line in done.stderr.splitlines() if line.startswith("votesync: ")]


def written_by(directory, cluster):
    entries = votesync.open(cluster.directory).read()
    return [int(entry.text.split()[1]) for entry in entries if entry.text.startswith(f"{directory.name} ")]


@pytest.mark.parametrize(("writer", "ending"), CASES)
def test_invariant_118_all_messages_are_written(cluster, tmp_path, writer, ending):
    assert run(tmp_path, WRITERS[writer], ENDINGS[ending], str(cluster.directory)) == []
    assert written_by(tmp_path, cluster) == list(range(COUNT))


@pytest.mark.parametrize(("writer", "ending"), CASES)
def test_invariant_118_without_a_cluster_one_line_counts_them(tmp_path, writer, ending):
    shorten = "import node_runtime.client.background as background\nbackground.EXIT_TIMEOUT_S = 0.05\n"
    (line,) = run(tmp_path, shorten + WRITERS[writer], ENDINGS[ending], f"127.0.0.1:{free_port()}", timeout=0.2)
    assert line.startswith(f"votesync: {COUNT} {'log records' if writer == 'record' else 'posted messages'} may be lost: ")


def test_tasks_and_generators_may_append_while_asyncio_run_ends(cluster, tmp_path):
    definitions = """
async def task():
    try:
        await asyncio.Event().wait()
    finally:
        await log.append(TEXTS[1])
        await log.append(TEXTS[2])
async def generate():
    try:
        yield
    finally:
        await log.append(TEXTS[3])
        await log.append(TEXTS[4])
        log.post(TEXTS[5])
async def main():
    global log, kept
    log = votesync.open_async(WHERE)
    kept = asyncio.create_task(task()), generate()
    await anext(kept[1])
    await log.append(TEXTS[0])
"""
    assert run(tmp_path, definitions, "asyncio.run(main())", str(cluster.directory)) == []
    assert written_by(tmp_path, cluster) == list(range(6))


def test_posts_in_a_loop_that_is_stopped_for_good_are_written(cluster, tmp_path):
    main = "asyncio.new_event_loop().run_until_complete(post(int))"
    assert run(tmp_path, WRITERS["async post"], main, str(cluster.directory)) == []
    assert written_by(tmp_path, cluster) == list(range(COUNT))


@pytest.mark.parametrize("writer", ["post", "async post", "record"])
def test_sigterm_ends_a_program_at_once_although_messages_wait(tmp_path, writer):
    main = "work(lambda: [signal.raise_signal(signal.SIGTERM), print('votesync: survived', file=sys.stderr)])"
    assert run(tmp_path, WRITERS[writer], main, f"127.0.0.1:{free_port()}") == []


def test_a_worker_that_joins_all_its_threads_ends_once_its_posts_are_written(cluster, tmp_path):
    definitions = f"""{WRITERS["post"]}
def join_threads():
    for thread in threading.enumerate():
        if thread is not threading.main_thread() and not thread.daemon:
            thread.join()
"""
    main = "multiprocessing.get_context('fork').Process(target=work, args=[join_threads]).start()"
    assert run(tmp_path, definitions, main, str(cluster.directory)) == []
    assert written_by(tmp_path, cluster) == list(range(COUNT))
