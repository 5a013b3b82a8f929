"""Running nodes follow the demo clients that `up` adds and removes."""

from node_runtime.core.state import Timing
from node_runtime.demo_sessions import restore_demo_sessions
from node_runtime.net.admin_client import send_request
from node_runtime.protocol.config import NodeConfig
from tests.support.waiting import until


def await_whole_rounds(cluster, size):
    start = len(cluster.data())

    def list_last_sizes():
        return [part.count(b"Mensagem") for part in cluster.data()[start:].split(b"#" * 56)[:-1][-2:]]

    until(lambda: list_last_sizes() == [size, size], f"{size} clients share two rounds in a row")


def list_sessions_after_restart(node):
    config = NodeConfig.from_env({**node.environment, "DEMO_SESSIONS": "old", "DATA_DIR": str(node.data_dir)})
    return sorted(Timing.from_config(restore_demo_sessions(config)).demo_sessions)


def test_running_nodes_follow_the_number_of_clients_and_keep_it(make_cluster):
    cluster = make_cluster("demo", 1)
    cluster.up()
    pid = cluster.pid(0)
    (node,) = cluster.project.nodes
    cluster.up("--clients", "3")
    assert cluster.pid(0) == pid
    assert list_sessions_after_restart(node) == ["0", "1", "2"]
    await_whole_rounds(cluster, 3)

    refusal = send_request(str(node.data_dir), {"op": "demo", "sessions": 7})
    assert refusal == {"ok": False, "error": 'sessions is 7. It must be a text like "0,1,2", or null.'}
    cluster.up("--clients", "1")
    assert list_sessions_after_restart(node) == ["0"]
