"""Compose files and files of variables that expand beyond the limits are refused before they are expanded."""

import tracemalloc

import pytest

from tests.compose.cases import MAIN, NODE, Case, keys, value, whole
from tests.support.projects import parse
from votesync_cli.cluster.project.compose import limits
from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.spec import MAX_CUSTOM_NODES, ClusterSpec
from votesync_cli.errors import ComposeFileError


def nested_aliases(item, levels=12):
    """Lines that each use the one before nine times, in the form of `item`."""
    lines = [f"x-{level}: &a{level} " + item.replace("@", ", ".join([f"*a{level - 1}"] * 9)) for level in range(1, levels)]
    return "x-0: &a0 {k: v}\n" + "\n".join(lines)


DOUBLING = "V0=" + "x" * 1000 + "\n" + "".join(f"V{level + 1}=$V{level}$V{level}\n" for level in range(40))
LONG = "x" * 100_000
TOO_MUCH = {
    "aliases in lists": (whole(nested_aliases("[@]") + NODE), "compose.yml:6: with its aliases expanded, the file has more"),
    "aliases in merges": (whole(nested_aliases("{<<: [@]}") + NODE), "more than 100,000 values"),
    "aliases in an override": (Case({MAIN: NODE, "compose.override.yml": nested_aliases("[@]")}), "compose.override.yml:6:"),
    "aliases of a long text": (whole(f"x-a: &a {LONG}\nx-b: [{'*a, ' * 1000}]{NODE}"), "compose.yml:1: aliases and variables"),
    "aliases of a long key": (whole(f"x-a: &a {{? {LONG}: 1}}\nx-b: [{'*a, ' * 1000}]{NODE}"), "8,388,608 characters"),
    "aliases across documents": (whole(f"x-a: &a {LONG}{NODE}" + "---\nx-b: *a\n" * 1000), "8,388,608 characters"),
    "brackets": (whole("x-a: " + "[" * 60 + "]" * 60), "more than 50 levels"),
    "a chain of aliases": (
        whole("x-0: &a0 1\n" + "".join(f"x-{n + 1}: &a{n + 1} [*a{n}]\n" for n in range(2000)) + NODE),
        "more than 50 levels",
    ),
    "variables that double": (value("$V40", env=DOUBLING), ".env:14: aliases and variables expand"),
    "a long variable many times": (value("$V" * 100_000, V=LONG), "compose.yml:6: aliases and variables expand"),
    "nested defaults": (value("'" + "${V:-" * 5000 + "}" * 5000 + "'"), "variables are nested more than 50 levels"),
    "a large file": (whole(NODE + "#" * limits.MAX_FILE_BYTES), "compose.yml:1: the file is larger than 2 MiB"),
    "a large .env": (value("1", env="#" * (limits.MAX_FILE_BYTES + 1)), ".env:1: the file is larger than 2 MiB"),
    "a long command": (whole(NODE.replace("[a]", LONG * 2)), "at most 131,072 characters"),
    "a wide range of ports": (keys("ports: ['1-65535']"), "at most 1000 ports"),
    "many ranges of ports": (keys("ports: ['1-1000', '1001-2000']"), "more than 1000 ports"),
}


@pytest.mark.parametrize("name", TOO_MUCH)
def test_too_much_is_refused_with_the_limit_and_in_little_memory(tmp_path, name):
    case, message = TOO_MUCH[name]
    environment = case.write(tmp_path)
    files = "|".join(str(tmp_path / file) for file in case.files if file.endswith(".yml"))
    tracemalloc.start()
    try:
        with pytest.raises(ComposeFileError) as caught:
            load(find_sources(None, {**environment, "COMPOSE_FILE": files, "COMPOSE_PATH_SEPARATOR": "|"})).require_startable()
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert message in caught.value.message
    assert peak < 50_000_000


@pytest.mark.parametrize(
    "settings", [{"nodes": 64, "listen": "0.0.0.0"}, {"nodes": MAX_CUSTOM_NODES, "node_image": "mine:1"}], ids=str
)
def test_the_largest_generated_file_is_far_below_the_limits(tmp_path, settings):
    text = render(ClusterSpec(cluster="demo", clients=64, **settings))
    assert len(text) < limits.MAX_FILE_BYTES / 5
    padding = "x-padding: &p [" + "0, " * 999 + "]\nx-more: [" + "*p, " * (limits.MAX_VALUES * 4 // 5000 - 1) + "]\n"
    assert len(parse(text + padding, tmp_path / MAIN, "demo", {}).clients) == 64
