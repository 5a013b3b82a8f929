"""The result of `verify` on built-in nodes in each state that the README leads to, and while they cannot write."""

from tests.support.waiting import until


def assert_passes(cluster, *words):
    result = cluster.result(*words)
    assert (result["verdict"], result["reason"]) == ("PASS", "passed")


def test_a_cluster_passes_while_clients_send_after_a_kill_after_a_repair_and_after_down(make_cluster):
    cluster = make_cluster("flows", 3)
    cluster.up("--messages", "1000000", "--rate", "5")
    cluster.await_service()
    assert_passes(cluster)

    cluster.cli("kill", "leader")
    assert_passes(cluster)
    cluster.cli("send", "Who leads now?")
    assert_passes(cluster)
    cluster.cli("start", "all")

    written = cluster.data()
    cluster.output.unlink()
    cluster.cli("send", "after the deletion")
    until(lambda: cluster.data().startswith(written), "the file is restored")
    until(lambda: cluster.result()["repairs"], "verify reports the repair")
    assert_passes(cluster)
    assert cluster.result("--strict", code=3)["reason"] in {"repaired", "unanswered"}, "a client may be waiting"

    cluster.cli("down")
    assert_passes(cluster)
    assert_passes(cluster, "--run", "latest")


def test_clients_without_histories_pass_unless_the_majority_is_stopped(make_cluster):
    cluster = make_cluster("no-history", 3)
    cluster.up("--clients", "0")
    cluster.cli("send", "--session", "shop", "paid 12")
    assert "no-loss" in cluster.result()["not_checked"]
    assert_passes(cluster)

    cluster.cli("stop", "1", "2")
    assert cluster.result(code=3)["reason"] == "cannot-write"
    cluster.cli("stop", "all")
    assert cluster.result(code=3)["reason"] == "cannot-write"

    cluster.cli("down")
    assert_passes(cluster)
