"""What a program meets at a log with TLS: a refusal that it understands, its last number, and forks."""

import asyncio

import pytest

import votesync
from tests.support.gateway_node import FakeNode
from tests.support.log_programs import run
from tests.support.waiting import LIMIT
from votesync_cli.cluster.project.certificates import open_authority


@pytest.fixture
def secured(tmp_path):
    authority = open_authority(tmp_path, "test")
    return FakeNode(tls=authority.node_certificate(0), token_file=str(authority.token_file))


async def test_the_library_says_that_a_node_wants_tls(secured):
    async with secured as node, votesync.open_async(str(node.address), timeout=LIMIT) as log:
        with pytest.raises(votesync.NotWritten, match=r"only TLS.*votesync access"):
            await log.append("x")
        with pytest.raises(PermissionError, match=r"only TLS.*votesync access"):
            await anext(log.read())


async def test_curl_shows_that_a_node_wants_tls(secured):
    async with secured as node:
        curl = await asyncio.create_subprocess_exec("curl", "-s", "--noproxy", "*", f"http://{node.address}/health", stdout=-1)
        assert b'"code":"tls_required"' in (await curl.communicate())[0]


async def test_a_writer_learns_its_last_number():
    async with FakeNode() as node, votesync.open_async(str(node.address), session="till", timeout=LIMIT) as log:
        assert await log.last_seq() == 0
        await log.append("a", seq=1)
        await log.append("b", seq=2)
        assert await asyncio.to_thread(votesync.open(str(node.address), session="till", timeout=LIMIT).last_seq) == 2
        with pytest.raises(ValueError, match="session="):
            votesync.open(str(node.address)).last_seq()


def test_a_fork_waits_for_a_thread_that_is_inside_openssl(tmp_path):
    program = """
import os, threading, warnings, votesync
from node_runtime.client.background import OPENSSL_LOCK

warnings.simplefilter("ignore")
is_inside, is_forking, steps = threading.Event(), threading.Event(), []

def encrypt():
    with OPENSSL_LOCK:
        is_inside.set()
        is_forking.wait()
        steps.append("left")

os.register_at_fork(before=is_forking.set)
threading.Thread(target=encrypt).start()
is_inside.wait()
if not os.fork():
    thread = threading.Thread(target=encrypt)
    thread.start()
    thread.join()
    print(*steps, flush=True)
    os._exit(0)
os.wait()
"""
    assert run(program, tmp_path) == "left left\n"
