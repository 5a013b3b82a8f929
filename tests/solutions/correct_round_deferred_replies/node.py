"""A node needs a yes from every node. It answers newer requests only after it has written."""

import cluster


def run_round(number, request):
    order = cluster.hold_vote(number, request)
    place = order.index(cluster.ME)
    for node in order[:place]:
        cluster.send(node, "yes", number)
    cluster.receive("yes", number, len(order) - 1)
    cluster.write_entry(request, order)
    for node in order[place + 1 :]:
        cluster.send(node, "yes", number)


cluster.run_node(run_round)
