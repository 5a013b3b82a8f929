"""Projects on Docker that are removed after their tests."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.docker.docker_cluster import Cluster, wipe

Maker = Callable[[str], Cluster]


@pytest.fixture
def make_cluster(base_image: str, tmp_path: Path) -> Iterator[Maker]:
    """Projects of one test, by a short name; leftovers are found by label and removed."""
    made: list[Cluster] = []

    def make(name: str) -> Cluster:
        made.append(Cluster(tmp_path / name, f"vst{os.getpid()}-{name.replace(' ', '')}", base_image))
        return made[-1]

    yield make
    for cluster in made:
        wipe(cluster.name)


@pytest.fixture(scope="module")
def five(base_image: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Five nodes and five clients of 30 messages, in a directory whose name has a space."""
    cluster = Cluster(tmp_path_factory.mktemp("docker") / "five nodes", f"vst{os.getpid()}-five", base_image)
    try:
        cluster.cli("up", "--engine", "docker", "--nodes", "5", "--messages", "30", "--timeout", "120")
        cluster.cli("wait", "--timeout", "60")
        yield cluster
    finally:
        wipe(cluster.name)
