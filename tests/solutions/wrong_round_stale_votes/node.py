"""Votes are never cleared. A node sleeps for new votes, then counts the old vote of a slow node."""

import time

import cluster


def run_round(number, request):
    cluster.broadcast("vote", None, request["time"])
    time.sleep(0.7)  # every client sends within half a second
    order = cluster.sort_nodes(cluster.receive("vote", None, len(cluster.NODES)))
    cluster.receive("done", number, order.index(cluster.ME))
    cluster.write_entry(request, order)
    cluster.broadcast("done", number)
    cluster.receive("done", number, len(order))


cluster.run_node(run_round)
