"""The winner writes the separator after a sleep, without knowing that the others have written."""

import time

import cluster


def run_round(number, request):
    order = cluster.hold_vote(number, request)
    cluster.receive("done", number, order.index(cluster.ME))
    cluster.append(cluster.format_entry(request))
    cluster.broadcast("done", number)
    if order[0] == cluster.ME:
        time.sleep(0.3)
        cluster.append(cluster.SEPARATOR)


cluster.run_node(run_round)
