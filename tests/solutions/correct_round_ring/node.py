"""A token collects the timestamps along a ring, then visits the nodes from oldest to newest."""

import cluster


def run_round(number, request):
    times = cluster.receive("collect", number)[cluster.ME - 1] if cluster.ME else []
    times.append(request["time"])
    if len(times) < len(cluster.NODES):
        cluster.send(cluster.ME + 1, "collect", number, times)
    else:
        order = cluster.sort_nodes(dict(enumerate(times)))
        cluster.send(order[0], "turn", number, order)
    (order,) = cluster.receive("turn", number).values()
    cluster.write_entry(request, order)
    if order[1:]:
        cluster.send(order[1], "turn", number, order[1:])


cluster.run_node(run_round)
