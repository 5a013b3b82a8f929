"""Every way to send has the same outcome at every ending: `Unknown` if a node may have the message, and else `NotWritten`."""

import asyncio
import contextlib
import json
import sys
from subprocess import PIPE

import pytest

import votesync
from tests.support.gateway_node import FakeNode
from tests.support.ports import free_port
from tests.support.waiting import LOOPS, eventually

BLOCKING = ["append", "append_all", "post"]
ASYNC = ["async append", "async append_all", "async post"]

# Sends one message in each way, each through its own log. After a line on stdin, it ends them as its argument says.
PROGRAM = """
import asyncio, atexit, json, logging, os, sys, threading
outcomes = {}
atexit.register(lambda: print(json.dumps(outcomes)))
import votesync
from node_runtime.client import background
background.EXIT_TIMEOUT_S = 0.05
where, ending = sys.argv[1:]
logs = {way: votesync.open(where, timeout=None) for way in ("append", "append_all", "post")}
async_logs = {f"async {way}": votesync.open_async(where, timeout=None) for way in logs}
handler = votesync.LogHandler(where, timeout=0)
threads, tasks = [], []

def note(way, get_result):
    try:
        get_result()
        outcomes[way] = "written"
    except BaseException as error:
        outcomes[way] = type(error).__name__

def send(way, log):
    return log.append_all([way]) if way.endswith("all") else getattr(log, way.split()[-1])(way)

async def begin():
    global post
    handler.handle(logging.makeLogRecord({"msg": "record"}))
    post = send("post", logs["post"])
    for way in "append", "append_all":
        threads.append(threading.Thread(target=note, args=[way, lambda way=way: send(way, logs[way])], daemon=True))
        threads[-1].start()
    for way, log in async_logs.items():
        tasks.append(asyncio.ensure_future(send(way, log)))
        tasks[-1].add_done_callback(lambda task, way=way: note(way, task.result))
    while not all(log.session for log in (*logs.values(), *async_logs.values())):
        await asyncio.sleep(0.01)
    await asyncio.to_thread(input)

def close_blocking():
    for log in (*logs.values(), handler):
        log.close()
    for thread in threads:
        thread.join()
    note("post", post.result)

async def close_async():
    for log in async_logs.values():
        await log.close()

async def begin_and_close():
    await begin()
    if ending == "fork":
        if not os.fork():
            os._exit(0)
        os.wait()
    await close_async()
    await asyncio.wait(tasks)

if ending in ("close", "fork"):
    asyncio.run(begin_and_close())
elif ending == "end of asyncio.run":
    asyncio.run(begin())
else:
    loop = asyncio.new_event_loop()
    loop.run_until_complete(begin())
if ending == "closed loop":
    loop.close()
    asyncio.run(close_async())
    note("async post", tasks[-1].result)
if ending != "exit":
    close_blocking()
"""

# The ways whose callers are still there to get the error. All others get no result at all, unless asyncio cancels them.
ENDINGS = {
    "close": BLOCKING + ASYNC,
    "fork": BLOCKING + ASYNC,
    "end of asyncio.run": [*BLOCKING, "async post"],
    "closed loop": [*BLOCKING, "async post"],
    "exit": [],
}


@pytest.mark.parametrize("is_sent", [True, False], ids=["sent", "not sent"])
@pytest.mark.parametrize("ending", ENDINGS)
async def test_invariant_118_every_way_to_send_has_the_same_outcome(ending, is_sent):
    async with FakeNode() as node:
        node.is_deciding = False
        where = str(node.address) if is_sent else f"127.0.0.1:{free_port()}"
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-c", PROGRAM, where, ending, stdin=PIPE, stdout=PIPE, stderr=PIPE
        )
        await eventually(lambda: not is_sent or len({message.session for message, _ in node.queue}) == 7)
        stdout, stderr = await process.communicate(b"\n")
        node.decide()
    assert process.returncode == 0, stderr.decode()

    expected = dict.fromkeys(ENDINGS[ending], "Unknown" if is_sent else "NotWritten")
    if ending == "end of asyncio.run":  # it cancels the program's own tasks
        expected |= dict.fromkeys(["async append", "async append_all"], "CancelledError")
    assert json.loads(stdout) == expected
    reports = sorted(line.partition(" may be lost: ")[0] for line in stderr.decode().splitlines() if "may be lost" in line)
    assert reports == ["votesync: 1 log record", "votesync: 1 posted message", "votesync: 1 posted message"]
    assert len(node.file) == (7 if is_sent else 0)


@pytest.mark.parametrize("loop_name", LOOPS)
async def test_a_post_that_is_written_while_its_loop_ends_has_its_entry(loop_name):
    async def post(address):
        return votesync.open_async(address).post("a")

    def run_loop(address):
        with asyncio.Runner(loop_factory=__import__(loop_name).new_event_loop) as runner:
            return runner.run(post(address))

    async with FakeNode() as node:
        task = await asyncio.to_thread(run_loop, str(node.address))
    assert (task.cancelled(), task.result().text) == (False, "a")


async def test_a_post_outlives_a_task_that_awaits_it():
    async with FakeNode() as node, votesync.open_async(str(node.address)) as log:
        await log.append("first")
        node.is_deciding = False
        post = log.post("second")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0):
                await post
        await eventually(lambda: node.queue)
        assert not post.done()
        node.decide()
        assert (await post).seq == 2


@pytest.mark.parametrize("is_shared", [True, False], ids=["one log", "a log for each"])
@pytest.mark.parametrize(("loop_name", "is_closed"), [("asyncio", False), *((name, True) for name in LOOPS)])
async def test_short_lived_loops_keep_the_session_and_no_descriptor(tmp_path, loop_name, is_shared, is_closed):
    program = f"""
import gc, os, sys, votesync, {loop_name}
log = None
for _ in range(5):
    log = log if log and {is_shared} else votesync.open_async(sys.argv[1], session="jobs", history=sys.argv[2])
    loop = {loop_name}.new_event_loop()
    session = loop.run_until_complete(log.append("job")).session
    log = log if {is_shared} else None
    if {is_closed}:
        loop.close()
    del loop
    gc.collect()
    print(session, len(os.listdir("/dev/fd")))
"""
    async with FakeNode() as node:
        command = [sys.executable, "-c", program, str(node.address), tmp_path]
        process = await asyncio.create_subprocess_exec(*command, stdout=PIPE, stderr=PIPE)
        stdout, stderr = await process.communicate()
    lines = stdout.decode().splitlines()
    assert lines == [lines[0]] * 5
    assert stderr == b"" or not is_closed  # Python warns of what is left in a loop that was never closed
    assert lines[0].startswith("jobs ")
