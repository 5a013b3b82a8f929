"""Votes carry the messages. The node with the oldest timestamp writes the whole round."""

import cluster


def run_round(number, request):
    cluster.broadcast("vote", number, [request["time"], cluster.format_entry(request)])
    votes = cluster.receive("vote", number, len(cluster.NODES))
    order = cluster.sort_nodes(votes)
    if order[0] == cluster.ME:
        cluster.append("".join(votes[node][1] for node in order) + cluster.SEPARATOR)
        cluster.broadcast("done", number)
    cluster.receive("done", number)


cluster.run_node(run_round)
