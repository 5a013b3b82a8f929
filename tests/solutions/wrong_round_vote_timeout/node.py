"""After three seconds, a node goes on with the votes that it has, so a round lacks a client."""

import cluster


def run_round(number, request):
    order = cluster.hold_vote(number, request, timeout=3 if number else None)  # containers start slowly
    cluster.receive("done", number, order.index(cluster.ME))
    cluster.write_entry(request, order)
    cluster.broadcast("done", number)


cluster.run_node(run_round)
