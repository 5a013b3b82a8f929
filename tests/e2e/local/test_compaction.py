"""`up --keep recent` on real processes, with a checkpoint every 4 KiB, while clients write."""

import json
import shutil
import socket

import pytest
import yaml

from tests.support.files import find_files
from tests.support.waiting import until


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster("compacts", 3)
    cluster.cli("generate", "--nodes", "3", "--copies", "--keep", "recent", "--messages", "1000000", "--rate", "50")
    make_small(cluster, 3)
    cluster.cli("up", "--engine", "local")
    return cluster


def make_small(cluster, nodes):
    small = {
        f"cluster_sync_{node + 1}": {"environment": {"CHECKPOINT_BYTES": "4096", "SEGMENT_BYTES": "65536"}}
        for node in range(nodes)
    }
    (cluster.directory / "compose.override.yml").write_text(yaml.safe_dump({"services": small}))


def await_compaction(cluster, nodes):
    last = max(cluster.status(node).get("last", 0) for node in nodes)
    until(lambda: all(cluster.status(node).get("compacted", 0) > last for node in nodes), "all rounds so far are gone")


def append(cluster, node, seq, text):
    host, _, port = json.loads(cluster.cli("ps", "--json").stdout.splitlines()[node])["client_address"].rpartition(":")
    request = json.dumps({"op": "append", "session": "old", "seq": seq, "time": 1, "message": text}).encode() + b"\n"
    with socket.create_connection((host, int(port)), timeout=60) as link, link.makefile() as replies:
        while True:
            link.sendall(request)
            reply = json.loads(replies.readline())
            if not reply.get("retry"):
                return reply


def test_invariant_94_a_replaced_node_joins_from_a_checkpoint_and_verify_still_finds_a_changed_byte(cluster):
    assert all(append(cluster, 0, seq, f"paid {seq}")["ok"] for seq in (1, 2))
    await_compaction(cluster, range(3))
    cluster.kill(2)
    shutil.rmtree(cluster.directory / ".votesync" / "data" / "cluster_sync_3")
    shutil.rmtree(cluster.directory / "shared_data" / "node_2")
    cluster.cli("replace", "2")
    assert cluster.events(2, "installed")
    assert append(cluster, 2, 1, "paid 1") == {
        "ok": True,
        "session": "old",
        "seq": 1,
        "round": None,
        "offset": None,
        "duplicate": True,
    }
    assert append(cluster, 2, 1, "paid 2")["code"] == "conflict"
    cluster.cli("stop", "clients")
    cluster.cli("down")
    for where in [], ["--run", "latest"]:
        assert "checked against checkpoint hashes" in cluster.cli("verify", "--json", *where).stdout
    for copy in cluster.directory.glob("shared_data/node_*/output.txt"):
        copy.write_bytes(copy.read_bytes().replace(b"paid 1", b"paid 7"))
    assert "do not match their hash" in cluster.cli("verify", "--json", code=1).stdout


@pytest.mark.long
def test_a_cluster_grows_and_outlasts_chaos_while_it_compacts(cluster):
    await_compaction(cluster, range(3))
    cluster.cli("up", "--nodes", "5")
    assert cluster.events(4, "installed")
    cluster.cli("chaos", "--seed", "3", "--for", "30s")
    journals = find_files(cluster.directory, ".votesync/data/*_[123]/journal")
    until(lambda: not any((journal / "00000001.log").exists() for journal in journals), "the first segments are gone")
