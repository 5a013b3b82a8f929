"""The admin socket and `ctl`: a JSON line for each request and reply, only for the node's own user."""

import asyncio
import json
import os
import shutil
import socket
import stat
import time
from pathlib import Path

import pytest

from node_runtime.net import admin_client
from node_runtime.net.admin import MAX_CONNECTIONS, MAX_LINE, AdminServer
from tests.support.admin_node import Driver, config_in
from tests.support.peers import each_loop
from tests.support.waiting import LIMIT, eventually, run


def socket_of(directory: Path) -> str:
    return f"{admin_client.socket_directory(str(directory))}/{admin_client.SOCKET_NAME}"


class Bench:
    """An admin socket in a directory, asked from another thread as another process would."""

    def __init__(self, directory: Path, driver: Driver | None = None, line_seconds: float = LIMIT) -> None:
        self.directory = directory
        self.driver = driver or Driver()
        self.admin = AdminServer(config_in(directory), self.driver, line_seconds=line_seconds)

    async def __aenter__(self) -> Bench:
        self.admin.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.admin.close()

    async def ask(self, **request: object) -> dict[str, object]:
        return await asyncio.to_thread(admin_client.send_request, str(self.directory), request, LIMIT)

    async def open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_unix_connection(socket_of(self.directory), limit=1 << 20)


@each_loop
async def test_status_health_and_faults_are_answered(tmp_path):
    async with Bench(tmp_path) as bench:
        assert await bench.ask(op="status") == {"ok": True, "node": 0, "role": "leader", "why": "héllo"}
        assert await bench.ask(op="health") == {"ok": True, "healthy": True, "why": ""}
        bench.driver.healthy = False
        assert await bench.ask(op="health") == {"ok": False, "healthy": False, "why": "no leader"}
        assert (await bench.ask(op="fault", kind="cut", to=[1]))["applied"] is True
        assert len((await bench.ask(op="faults"))["faults"]) == 1
        assert (await bench.ask(op="heal"))["ok"] is True
        assert (await bench.ask(op="faults"))["faults"] == []


async def test_faults_are_rejected_with_a_hint_if_fault_injection_is_off(tmp_path):
    async with Bench(tmp_path, Driver(allowed=False)) as bench:
        reply = await bench.ask(op="fault", kind="cut")
        assert reply["ok"] is False
        assert "votesync up --faults" in str(reply["error"])


@each_loop
async def test_a_data_directory_may_have_a_very_long_path(tmp_path):
    deep = tmp_path / ("d" * 100) / ("e" * 100)
    deep.mkdir(parents=True)
    async with Bench(deep) as bench:
        assert (await bench.ask(op="status"))["node"] == 0
    assert not list(deep.iterdir())
    assert not os.path.exists(admin_client.socket_directory(str(deep)))


async def test_the_data_directory_needs_no_support_for_sockets(tmp_path):
    """Directories that a virtual machine shares with its host refuse them."""
    async with Bench(tmp_path) as bench:
        assert (await bench.ask(op="status"))["node"] == 0
        assert not list(tmp_path.iterdir())


async def test_only_the_owner_may_open_the_socket(tmp_path):
    async with Bench(tmp_path):
        assert stat.S_IMODE(os.stat(admin_client.socket_directory(str(tmp_path))).st_mode) == 0o700
        assert stat.S_IMODE(os.stat(socket_of(tmp_path)).st_mode) == 0o600


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make another user's directory")
def test_where_somebody_else_has_made_its_directory_the_socket_is_beside_the_journal(tmp_path):
    """Its name is no secret, and everybody may write to /tmp."""
    place = Path(admin_client.socket_directory(str(tmp_path)))
    place.mkdir()
    os.chown(place, 4711, -1)
    try:
        with socket.socket(socket.AF_UNIX) as trap:
            trap.bind(socket_of(tmp_path))
            trap.listen()

            async def main():
                async with Bench(tmp_path) as bench:
                    assert stat.S_IMODE((tmp_path / admin_client.SOCKET_NAME).stat().st_mode) == 0o600
                    assert (await bench.ask(op="status"))["ok"] is True

            run(main())
    finally:
        shutil.rmtree(place, ignore_errors=True)
    assert not (tmp_path / admin_client.SOCKET_NAME).exists()


async def test_a_dead_socket_is_replaced_but_a_live_one_or_another_file_is_not(tmp_path):
    place = Path(admin_client.socket_directory(str(tmp_path)))
    place.mkdir(mode=0o700)
    dead = socket.socket(socket.AF_UNIX)
    dead.bind(socket_of(tmp_path))
    dead.close()
    async with Bench(tmp_path) as bench:
        with pytest.raises(OSError, match="another node answers"):
            AdminServer(config_in(tmp_path), Driver()).start()
        assert (await bench.ask(op="status"))["ok"] is True
    place.mkdir(mode=0o700)
    Path(socket_of(tmp_path)).write_text("mine")
    with pytest.raises(OSError, match="is not a socket"):
        AdminServer(config_in(tmp_path), Driver()).start()
    assert Path(socket_of(tmp_path)).read_text() == "mine"
    shutil.rmtree(place)


NONSENSE = [b"hello", b"[]", b"7", b"null", b'{"op":[]}', b'{"op":"melt"}', b'{"op":"fault"}']
NONSENSE += [b"[" * 50_000, b"\xff\xfe", b"9" * 9000]


async def test_invariant_38_an_invalid_request_gets_an_error_and_the_connection_stays_open(tmp_path):
    async with Bench(tmp_path) as bench:
        reader, writer = await bench.open()
        for line in NONSENSE:
            writer.write(line + b"\n")
            reply = json.loads(await reader.readline())
            assert reply["ok"] is False
            assert reply["error"]
        writer.write(b'\n{"op":"sta')
        await writer.drain()
        writer.write(b'tus"}\n{"op":"health"}\n')
        assert json.loads(await reader.readline())["node"] == 0
        assert json.loads(await reader.readline())["healthy"] is True
        writer.close()


async def test_invariant_52_an_endless_line_is_rejected(tmp_path):
    async with Bench(tmp_path) as bench:
        reader, writer = await bench.open()
        writer.write(b"x" * (MAX_LINE + 1))
        assert "longer than" in json.loads(await reader.readline())["error"]
        assert await reader.read() == b""
        writer.close()


async def test_invariant_52_an_incomplete_line_has_a_deadline(tmp_path):
    async with Bench(tmp_path, line_seconds=0.05) as bench:
        reader, writer = await bench.open()
        writer.write(b'{"op":')
        assert await reader.read() == b""
        writer.close()


async def test_invariant_52_idle_connections_are_limited_and_lock_nobody_out(tmp_path):
    async with Bench(tmp_path) as bench:
        idle = [await bench.open() for _ in range(3 * MAX_CONNECTIONS)]
        assert (await bench.ask(op="status"))["ok"] is True
        await eventually(lambda: sum(not reader.at_eof() for reader, _ in idle) < MAX_CONNECTIONS)
        for _, writer in idle:
            writer.close()


@each_loop
@pytest.mark.parametrize("error", [ValueError("a bug"), OSError(5, "Input/output error")], ids=["bug", "disk"])
async def test_invariant_54_exceptions_of_the_driver_reach_the_loops_handler(error, tmp_path):
    caught: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: caught.append(context.get("exception")))
    async with Bench(tmp_path) as bench:
        bench.driver.error = error
        with pytest.raises(OSError, match=r"closed the connection|reset"):
            await bench.ask(op="status")
        assert caught[0] is error


def test_ask_reports_why_no_node_responds_and_finds_a_socket_in_the_data_directory(tmp_path):
    with pytest.raises(FileNotFoundError):
        admin_client.send_request(str(tmp_path), {"op": "status"}, 1.0)
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(str(tmp_path / admin_client.SOCKET_NAME))
        silent.listen(1)
        began = time.monotonic()
        with pytest.raises(TimeoutError):
            admin_client.send_request(str(tmp_path), {"op": "status"}, 0.2)
        assert time.monotonic() - began < LIMIT
