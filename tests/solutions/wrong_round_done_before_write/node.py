"""A node says that it is done when its turn starts, and only a short sleep delays the next node."""

import time

import cluster


def run_round(number, request):
    order = cluster.hold_vote(number, request)
    cluster.receive("done", number, order.index(cluster.ME))
    time.sleep(0.1)  # let the previous node close the file
    cluster.broadcast("done", number)
    cluster.write_entry(request, order)


cluster.run_node(run_round)
