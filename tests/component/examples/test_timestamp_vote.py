"""examples/nodes/timestamp_vote.py, with its nodes as modules of one process. A seed decides when each message arrives."""

import asyncio
import json
import random
import re

import pytest

from tests.support.example_nodes import load
from tests.support.waiting import run

SEPARATOR = "#" * 56 + "\n"


class Cluster:
    def __init__(self, count, seed, monkeypatch):
        self.random = random.Random(seed)
        self.nodes = [load("timestamp_vote", node, count, monkeypatch) for node in range(count)]
        self.messages = 0
        for node in self.nodes:
            node.WINDOW = 0

    async def deliver(self, skipped=None):
        """Deliver messages in any order, except those from and to node `skipped`, until none is left."""
        while True:
            for _ in range(20):
                await asyncio.sleep(0)
            links = [(sender, to) for sender, node in enumerate(self.nodes) for to, box in node.outbox.items() if box.qsize()]
            links = [link for link in links if skipped not in link]
            if not links:
                return
            sender, to = self.random.choice(links)
            self.messages += sender != to
            sent = json.loads(self.nodes[sender].outbox[to].get_nowait())
            self.nodes[to].inbox[sent["round"], sent["kind"], sent["sender"]] = sent["time"]
            self.nodes[to].news.set()

    async def play_round(self, times, late=None):
        """Give nodes a message with these times, and run one round. All clients have to be answered."""
        clients = [self.nodes[node].append(self.nodes[node].Message(str(node), 1, time, "1")) for node, time in times.items()]
        tasks = [asyncio.create_task(work) for work in (*clients, *(node.run_round(1) for node in self.nodes))]
        if late is not None:
            await self.deliver(skipped=late)
            assert not self.nodes[0].OUTPUT.exists()
        await self.deliver()
        assert all(task.done() for task in tasks)
        await asyncio.gather(*tasks)


def blocks(*pairs):
    return "".join(f"Container {node} \nMensagem: client {node} time: {time} - message: 1\n" for node, time in pairs)


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize(
    ("times", "order", "late"),
    [
        pytest.param({0: 689581, 1: 638613, 2: 368186, 3: 673766, 4: 526895}, [2, 4, 1, 3, 0], None, id="the assignment"),
        pytest.param({4: 7, 3: 5, 2: 7, 1: 7, 0: 9}, [3, 1, 2, 4, 0], None, id="equal timestamps"),
        pytest.param({1: 8, 3: 0}, [3, 1], None, id="nodes without a message"),
        pytest.param({0: 3, 2: 1}, [2, 0], 2, id="a late peer"),
        pytest.param({4: 1}, [4], 0, id="a late peer without a message"),
    ],
)
def test_a_round_is_written_in_the_order_of_its_timestamps(times, order, late, seed, monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    cluster = Cluster(5, seed, monkeypatch)
    run(cluster.play_round(times, late))
    assert (tmp_path / "output.txt").read_text("utf-8") == blocks(*((node, times[node]) for node in order)) + SEPARATOR
    printed = capsys.readouterr().out
    assert printed.count(f"we write in the order {order}.") == 5
    assert re.findall("^ENTER|^LEAVE", printed, re.MULTILINE) == ["ENTER", "LEAVE"] * len(order)
    assert 5 <= cluster.messages / len(order) <= 5 * 5


def test_half_a_line_is_not_counted_and_its_message_is_written_after_a_restart(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    block = blocks((0, 5))
    for size in range(len(block)):
        (tmp_path / "output.txt").write_bytes(block[:size].encode())
        cluster = Cluster(1, 0, monkeypatch)
        cluster.nodes[0].write_separator()
        assert cluster.nodes[0].count_written("0") == 0
        run(cluster.play_round({0: 5}))
        assert (tmp_path / "output.txt").read_text("utf-8").endswith(block + SEPARATOR)
        assert cluster.nodes[0].count_written("0") == 1


def test_a_node_says_whom_it_is_waiting_for(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    cluster = Cluster(2, 0, monkeypatch)
    cluster.nodes[0].PATIENCE = 0
    run(cluster.play_round({0: 1}, late=1))
    assert "round 1, node 0: still no timestamp from node 1.\n" in capsys.readouterr().out


def test_the_lines_of_round_999_fit_into_80_columns_after_the_name_of_their_service(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    cluster = Cluster(5, 0, monkeypatch)
    for node in cluster.nodes:
        node.PATIENCE = 0
    run(cluster.play_round(dict.fromkeys(range(5), 1798570229003738)))
    lines = capsys.readouterr().out.replace("round 1,", "round 999,").splitlines()
    assert any("end of the round" in line for line in lines)
    assert [line for line in lines if len(f"cluster_sync_1 | {line}") > 80] == []
