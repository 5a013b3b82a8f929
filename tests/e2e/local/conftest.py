"""Clusters for the tests on the local engine; leftover processes are stopped, which is checked."""

import pytest

from tests.e2e.local.cluster import Cluster, Watcher, use_own_ports


@pytest.fixture
def make_cluster(tmp_path):
    """Clusters of one test: name, number of nodes."""
    made = []

    def make(name, nodes):
        made.append(Cluster(tmp_path / name, nodes))
        return made[-1]

    yield make
    for cluster in made:
        cluster.cli("down")
        assert cluster.processes() == []


@pytest.fixture(scope="module")
def five(tmp_path_factory):
    """Five nodes and five clients that send without end, for all tests of a module; each leaves every node running."""
    cluster = Cluster(tmp_path_factory.mktemp("local") / "five", 5)
    cluster.cli("generate", "--nodes", "5", "--messages", "1000000", "--rate", "50", "--in-flight", "8")
    use_own_ports(cluster.directory / "compose.yml")
    cluster.cli("up", "--engine", "local")
    yield cluster
    cluster.cli("down")
    assert cluster.processes() == []


@pytest.fixture
def busy(five):
    """The same under load and with the shared file watched for as long as the test lasts, and then judged."""
    five.start_clients()
    watcher = Watcher(five.output)
    yield five
    five.stop_clients()
    watcher.close()
    watcher.check()
    five.judge()
    assert five.data().startswith(watcher.last)
