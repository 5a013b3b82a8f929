"""Clusters for the tests on the local engine; leftover processes are stopped, which is checked."""

import pytest

from tests.e2e.local.cluster import Cluster, FileWatcher, use_own_ports


def _clusters(directory):
    made = []

    def make(name, nodes):
        made.append(Cluster(directory / name, nodes))
        return made[-1]

    yield make
    for cluster in made:
        cluster.down()


@pytest.fixture
def make_cluster(tmp_path):
    """Clusters of one test: name, number of nodes."""
    yield from _clusters(tmp_path)


@pytest.fixture(scope="module")
def share_cluster(tmp_path_factory):
    """The same for all tests of a module."""
    yield from _clusters(tmp_path_factory.mktemp("local"))


@pytest.fixture(scope="module")
def five(share_cluster):
    """Five nodes and five clients that send without end, for all tests of a module; each leaves every node running."""
    cluster = share_cluster("five", 5)
    cluster.cli("generate", "--nodes", "5", "--messages", "1000000", "--rate", "50", "--in-flight", "8")
    use_own_ports(cluster.directory / "compose.yml")
    cluster.cli("up", "--engine", "local")
    return cluster


@pytest.fixture
def busy(five):
    """The same under load and with the shared file watched for as long as the test lasts, and then judged."""
    five.start_clients()
    watcher = FileWatcher(five.output)
    yield five
    five.stop_clients()
    watcher.close()
    watcher.check()
    five.judge()
    assert five.data().startswith(watcher.last)
