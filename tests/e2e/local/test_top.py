"""`votesync top` on a real cluster: its leader is killed and started again with a key."""

from tests.support.waiting import LIMIT, eventually, run
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.top.screen import Nodes, TopApp
from votesync_cli.views.top.watch import ClusterControls, take_cluster_snapshot


def test_a_key_kills_the_leader_and_another_node_takes_over(make_cluster):
    cluster = make_cluster("top", 3)
    cluster.up("--messages", "1000000", "--rate", "5")
    run(_replace_the_leader(cluster))


def test_an_idle_cluster_shows_its_last_rounds(make_cluster):
    cluster = make_cluster("idle", 1)
    cluster.up("--messages", "30")
    cluster.await_clients()
    snapshot = take_cluster_snapshot(cluster.engine, cluster.project, history_seconds=0, timeout=LIMIT)
    assert [view.round for view in snapshot.rounds][-1] == cluster.status(0)["decided"]
    assert len(snapshot.rounds) == 20


async def _replace_the_leader(cluster):
    file = cluster.directory / "compose.yml"
    app = TopApp(ClusterControls(GlobalOptions(file=file), cluster.engine, cluster.project, 0.2))

    def leader():
        return app.snapshot.leader if app.snapshot is not None else None

    async with app.run_test() as pilot:
        await eventually(lambda: leader() is not None)
        old = leader()
        assert old is not None
        app.query_one(Nodes).move_cursor(row=old)
        await pilot.press("ctrl+k")
        await eventually(lambda: leader() not in {None, old})
        assert cluster.seen(f"cluster_sync_{old + 1}").state == "exited"
        await pilot.press("S")
        await eventually(lambda: app.snapshot is not None and app.snapshot.healthy == 3)
