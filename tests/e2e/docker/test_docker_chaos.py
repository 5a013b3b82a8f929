"""Faults and chaos on a real Docker Engine: the same commands, the same verdicts."""

import json
import re

import pytest

from tests.support.waiting import until

pytestmark = pytest.mark.long


def healthy(cluster):
    return {int(row["node"]) for row in cluster.rows("status") if row.get("healthy")}


def test_a_partition_and_a_chaos_run(make_cluster):
    cluster = make_cluster("chaos")
    up = ("up", "--engine", "docker", "--nodes", "3", "--faults", "--messages", "100000", "--rate", "30", "--timeout", "120")
    cluster.cli(*up)
    assert cluster.cli("fault", "partition", "0/1,2", "--for", "1h").stdout.startswith("Partitioned the cluster for 3600 s")
    statuses = json.loads(cluster.cli("fault", "list", "--json").stdout.splitlines()[0])
    assert statuses["kind"] == "cut"

    until(lambda: healthy(cluster) == {1, 2}, "the one that is cut off knows it")
    cluster.cli("fault", "heal")
    until(lambda: healthy(cluster) == {0, 1, 2}, "all are well")
    done = cluster.cli("chaos", "--seed", "5", "--for", "15s")
    seed, result, _ = done.stdout.splitlines()[-3:]
    assert seed.startswith("Seed 5, recorded in")
    assert re.match(r"PASS: [\d,]+ messages and \d+ faults?;", result)
