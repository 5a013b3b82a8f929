"""What a node says about its own settings when it starts."""

from tests.support.nodes import Nodes
from tests.support.waiting import until


def test_a_node_says_that_the_others_look_for_it_on_another_port(tmp_path):
    class WithWrongPort(Nodes):
        def environment_of(self, node):
            return super().environment_of(node) | {"CLUSTER_PORT": str(self.peer_ports[1])}

    with WithWrongPort(tmp_path, 2) as nodes:
        nodes.start(0)
        listed, actual = nodes.peer_ports
        expected = f"CLUSTER_PORT is {actual}, but PEERS says that this node is at 127.0.0.1:{listed}."
        until(lambda: expected in nodes.errors(0).read_text("utf-8"), "the node has said so")
