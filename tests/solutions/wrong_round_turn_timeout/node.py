"""A node waits at most two seconds for the nodes before it, then writes out of turn."""

import cluster


def run_round(number, request):
    order = cluster.hold_vote(number, request)
    cluster.receive("done", number, order.index(cluster.ME), timeout=2)
    cluster.write_entry(request, order)
    cluster.broadcast("done", number)


cluster.run_node(run_round)
