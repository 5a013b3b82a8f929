"""A cluster with a copy of the file on each node, through the command line."""

import json
import shutil

from tests.support.waiting import until


def test_a_cluster_with_copies_is_used_judged_and_repaired_like_any_other(make_cluster):
    cluster = make_cluster("copies", 3)
    cluster.up("--copies", "--messages", "20")
    cluster.await_clients()
    cluster.cli("send", "hello copies")
    copies = [path.read_bytes for path in cluster.project.outputs.values()]
    until(lambda: all(b"hello copies" in read() for read in copies), "each copy has it")
    assert cluster.cli("file").stdout.encode() == copies[0]()
    assert json.loads(cluster.cli("file", "--json").stdout.splitlines()[0])["line"] == 1
    verdict = cluster.cli("verify", "--json").stdout.splitlines()
    passed = [row["rule"] for row in map(json.loads, verdict) if row.get("status") == "PASS"]
    assert len(passed) == 12, verdict
    assert "copies" in passed

    cluster.cli("stop", "2")
    directory = cluster.project.nodes[2].shared_dir
    assert directory is not None
    cluster.cli("send", "--node", "0", "node 2 has not heard of this")
    cluster.cli("verify", str(directory / "output.txt"))
    shutil.rmtree(directory)
    data = cluster.project.nodes[2].data_dir
    assert data is not None
    data.rename(data.with_suffix(".lost"))
    assert "is missing" in cluster.cli("up", code=1).stderr, "the mark of the lost journal is not lost with the copy"
    data.with_suffix(".lost").rename(data)
    cluster.cli("start", "2")
    until(lambda: (directory / "output.txt").exists() and copies[2]() == copies[0](), "the copy is rebuilt")
    cluster.cli("down")
    kept = cluster.cli("verify", "--run", "latest", "--json").stdout.splitlines()
    assert next(row["status"] for row in map(json.loads, kept) if row.get("rule") == "copies") == "PASS"
