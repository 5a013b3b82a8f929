"""A client talks only to its own cluster: on a shared machine, another cluster's node may get the port of a dead node."""

import asyncio

import pytest

from node_runtime.client.async_driver import ask_last_seq
from tests.support.gateway_node import FakeNode, texts
from tests.support.session_client import SessionClient
from tests.support.waiting import eventually


async def test_promise_1_a_node_of_another_cluster_at_a_dead_nodes_address_gets_no_messages(monkeypatch):
    monkeypatch.setattr("node_runtime.client.client._PATIENCE_S", 0.1)
    async with FakeNode(cluster="other") as other_node, FakeNode(1, cluster="mine") as node:
        addresses = [other_node.address, node.address]
        async with SessionClient(addresses, "c1", cluster="mine") as client:
            assert (await client.append("a")).node == 1
        assert (texts(other_node), texts(node)) == ([], ["a"])
        assert set(other_node.refused) == {"wrong_cluster"}


async def test_a_client_ignores_the_numbers_of_another_cluster():
    async with FakeNode(cluster="other") as other_node, FakeNode(cluster="mine") as node:
        assert await ask_last_seq([node.address], "c1", "mine") == 0
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.5):
                await ask_last_seq([other_node.address], "c1", "mine")
        assert len(other_node.refused) > 0


async def test_a_client_without_a_cluster_name_is_served_by_any_node():
    async with FakeNode(cluster="other") as node, SessionClient([node.address], "c1") as client:
        assert (await client.append("a")).seq == 1
    assert node.refused == []


async def test_a_client_of_another_cluster_is_disconnected_with_a_reason():
    async with FakeNode(cluster="other") as node:
        reader, writer = await asyncio.open_connection(node.address.host, node.address.port)
        writer.write(b'{"op":"hello","session":"c1","cluster":"mine"}\n{"op":"status"}\n')
        answer = await reader.read()
        assert answer.count(b"\n") == 1
        assert b'"code":"wrong_cluster"' in answer
        assert b"cluster other" in answer
        writer.close()
        await eventually(lambda: node.gateway.connections == 0)
