"""What the links report about the health of custom nodes."""

import asyncio
import contextlib
import functools
import json

from node_runtime.protocol.config import LinksConfig
from node_runtime.relay.proxy import Relay
from node_runtime.relay.service import AdminHandler
from tests.support.peers import free_addresses
from tests.support.stream_server import serve_streams


async def test_nodes_that_answer_hello_with_retry_are_healthy_once_there_is_one_to_go_to(tmp_path):
    nodes = free_addresses(2)
    leaders = set()

    async def answer(node, reader, writer):
        with contextlib.closing(writer):
            is_served = json.loads(await reader.readline())["op"] == "hello" and node in leaders
            writer.write(b'{"ok":true,"last_seq":0}\n' if is_served else b'{"ok":false,"retry":true}\n')

    handler = AdminHandler(LinksConfig(nodes, nodes, {}, str(tmp_path)), Relay(nodes, {}), lambda _: None)
    async with contextlib.AsyncExitStack() as stack:
        for node, address in nodes.items():
            await stack.enter_async_context(serve_streams(functools.partial(answer, node), port=address.port))
        assert not (await handler.answer({"op": "health"}))["healthy"]
        leaders.add(1)
        async with asyncio.timeout(30):
            while not (await handler.answer({"op": "health"}))["healthy"]:
                await asyncio.sleep(0.01)
        assert (await handler.answer({"op": "health", "node": 0}))["healthy"]
