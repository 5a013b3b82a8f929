"""Which services votesync names when it runs Compose."""

import pytest

from votesync_cli.cluster.engines.docker.compose_tool import has_stable_hash


@pytest.mark.parametrize(("version", "is_stable"), [("2.26.1-4", False), ("2.29.7-desktop.1", True), ("5.5.0", True)])
def test_only_an_old_compose_is_told_the_dependencies_within_the_cluster(version, is_stable):
    assert has_stable_hash(version) is is_stable
