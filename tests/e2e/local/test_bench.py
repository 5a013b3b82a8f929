"""`bench` on the local engine: it counts only messages in the file, and survives the death of a node."""

import json
import re
import subprocess

import pytest

from tests.support.rules import PASSES_ALL
from tests.support.waiting import LIMIT, until


def test_messages_counted_by_bench_are_in_the_file(five):
    figures = json.loads(five.cli("bench", "--for", "2", "--clients", "7", "--in-flight", "8", "--json").stdout)
    assert (figures["clients"], figures["nodes"], figures["unknown"]) == (7, 5, 0)
    written = re.findall(rf"client {figures['name']}\.\d+ time: \d+ - message: \d{{16}}\n".encode(), five.data())
    assert len(written) == figures["acked"] > 0
    assert figures["p50_us"] > 0
    assert PASSES_ALL in five.cli("verify").stdout


@pytest.mark.long
def test_bench_continues_after_a_node_dies_and_reports_it(five):
    before = five.data().count(b": client bench-")
    process = five.begin("bench", "--for", "8s", "--clients", "5", "--in-flight", "4", "--json", stdout=subprocess.PIPE)
    until(lambda: five.data().count(b": client bench-") > before, "the load has begun")
    five.kill(3)
    stdout, stderr = process.communicate(timeout=LIMIT)
    five.revive(3)
    assert process.returncode == 0, stderr
    figures = json.loads(stdout)
    assert sum(figures["errors"].values()) >= 1
    blocks = re.findall(rf"Container (\d) \nMensagem: client {figures['name']}\.(\d) ".encode(), five.data())
    assert len(blocks) == figures["acked"]
    assert {node for node, client in blocks if client == b"3"} - {b"3"}, "the client of node 3 went on at another node"
