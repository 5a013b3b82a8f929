"""Running nodes keep the rounds of the demo clients whole, however many of them `up` adds."""

from tests.support.waiting import until


def test_more_clients_than_nodes_share_their_rounds_without_a_restart_of_the_nodes(make_cluster):
    cluster = make_cluster("demo", 2)
    cluster.up()
    pids = [cluster.pid(0), cluster.pid(1)]
    cluster.up("--clients", "4")
    assert [cluster.pid(0), cluster.pid(1)] == pids

    def list_last_sizes():
        return [part.count(b"Mensagem") for part in cluster.data().split(b"#" * 56)[:-1][-2:]]

    until(lambda: list_last_sizes() == [4, 4], "four clients share two rounds in a row")
