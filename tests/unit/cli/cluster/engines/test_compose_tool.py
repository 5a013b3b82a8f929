"""Which services votesync names when it runs Compose."""

import pytest

from votesync_cli.cluster.engines.docker.compose_tool import list_hashed_dependencies


@pytest.mark.parametrize(("version", "named"), [("2.26.1-4", ["b", "a"]), ("2.29.7-desktop.1", []), ("5.5.0", [])])
def test_an_old_compose_is_told_the_dependencies_within_the_cluster(version, named):
    depends_on = {"a": ["database"], "b": ["a"], "unrelated": [], "client": ["b"]}
    assert list_hashed_dependencies(version, depends_on, ["client"]) == named
