"""One node collects all timestamps, gives each node its turn and writes the separator."""

import cluster


def run_round(number, request):
    cluster.send(0, "vote", number, request["time"])
    if cluster.ME != 0:
        cluster.receive("turn", number)
        cluster.append(cluster.format_entry(request))
        cluster.send(0, f"done {cluster.ME}", number)
        return
    for node in cluster.sort_nodes(cluster.receive("vote", number, len(cluster.NODES))):
        if node == cluster.ME:
            cluster.append(cluster.format_entry(request))
        else:
            cluster.send(node, "turn", number)
            cluster.receive(f"done {node}", number)
    cluster.append(cluster.SEPARATOR)


cluster.run_node(run_round)
