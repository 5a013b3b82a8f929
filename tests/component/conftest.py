"""A project that several files of component tests use."""

import pytest

from votesync_cli.project.compose_file import load, render
from votesync_cli.project.sources import find
from votesync_cli.project.spec import ClusterSpec


@pytest.fixture
def project(tmp_path):
    """Five nodes into which faults can be injected; nothing of it runs."""
    file = tmp_path / "compose.yml"
    file.write_text(render(ClusterSpec(cluster="c", nodes=5, faults=True, image="i", uid=1, gid=1)))
    return load(find(file, {}), "c")
