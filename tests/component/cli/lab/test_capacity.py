"""`grade` starts no more clusters than fit into its container, with either version of control groups."""

import pytest

from votesync_cli.lab.capacity import Capacity, apply_cgroup_limits

MB = 1 << 20
HOST = Capacity(32, 64_000 * MB)
SMALL = Capacity(0.5, 700 * MB)
V1_GROUPS = "5:cpu,cpuacct:/docker/a1\n4:memory:/docker/a1\n1:name=systemd:/docker/a1\n0::/\n"
V1_UNLIMITED = {"cpu/cpu.cfs_quota_us": -1, "cpu/cpu.cfs_period_us": 100_000, "memory/memory.limit_in_bytes": 2**63 - 4096}
V1_LIMITED = V1_UNLIMITED | {
    "cpu/cpu.cfs_quota_us": 50_000,
    "memory/memory.limit_in_bytes": 768 * MB,
    "memory/memory.stat": f"total_cache {600 * MB}\ntotal_rss {68 * MB}",
}
V2_UNLIMITED = {"cpu.max": "max 100000", "memory.max": "max", "memory.high": "max"}
V2_LIMITED = {"cpu.max": "50000 100000", "memory.max": 768 * MB, "memory.stat": f"anon {68 * MB}\nfile {600 * MB}"}


def put_into(group, files):
    return {f"{group}/{name}": content for name, content in files.items()}


@pytest.mark.parametrize(
    ("groups", "files", "expected"),
    [
        (V1_GROUPS, V1_UNLIMITED, HOST),
        (V1_GROUPS, V1_LIMITED, SMALL),
        (V1_GROUPS, V1_UNLIMITED | {"memory/memory.stat": f"hierarchical_memory_limit {700 * MB}"}, Capacity(32, 700 * MB)),
        ("0::/\n", V2_UNLIMITED, HOST),
        ("0::/\n", V2_LIMITED, SMALL),
        ("0::/class/job 1\n", put_into("class", V2_LIMITED) | put_into("class/job 1", V2_UNLIMITED), SMALL),
        ("0::/mine\n", put_into("other", V2_LIMITED), HOST),
        ("0::/\n", {"cpu.max": "6400000 100000", "memory.max": 2 * HOST.memory}, HOST),
    ],
)
def test_the_lowest_limit_of_the_host_and_the_control_groups_counts(tmp_path, groups, files, expected):
    for name, content in {"proc/self/cgroup": groups, **put_into("sys/fs/cgroup", files)}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(str(content), "ascii")
    assert apply_cgroup_limits(HOST, tmp_path) == expected


def test_a_system_without_control_groups_has_no_limits(tmp_path):
    assert apply_cgroup_limits(HOST, tmp_path) == HOST


@pytest.mark.parametrize(
    ("capacity", "nodes", "node_memory", "clusters"),
    [
        (HOST, 3, 0, 32),
        (SMALL, 3, 0, 1),
        (Capacity(32, 700 * MB), 3, 15 * MB, 2),
        (Capacity(32, 4000 * MB), 3, 300 * MB, 2),
        (Capacity(32, 4000 * MB), 16, 0, 3),
        (Capacity(32, 10 * MB), 3, 0, 1),
    ],
)
def test_the_number_of_clusters_follows_the_processors_the_memory_and_the_nodes(capacity, nodes, node_memory, clusters):
    assert capacity.count_clusters(nodes, node_memory) == clusters
