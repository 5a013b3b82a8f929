"""Each node writes at a time computed from the votes, even if the node before it is late."""

import time

import cluster


def run_round(number, request):
    cluster.broadcast("vote", number, request["time"])
    votes = cluster.receive("vote", number, len(cluster.NODES))
    order = cluster.sort_nodes(votes)
    start = max(votes.values()) / 1e6 + (0.1 if number else 2)  # containers start slowly
    time.sleep(max(0, start + 0.1 * order.index(cluster.ME) - time.time()))
    cluster.write_entry(request, order)


cluster.run_node(run_round)
