"""A node resets its turn flag after the vote. A slow node erases its turn, and all wait forever."""

import threading
import time

import cluster

my_turn = threading.Event()


def answer_node(sender, kind, number, value):
    if kind == "turn":
        my_turn.set()
    else:
        cluster.store_message(sender, kind, number, value)


def run_round(number, request):
    order = cluster.hold_vote(number, request)
    my_turn.clear()
    place = order.index(cluster.ME)
    if place:
        my_turn.wait()
    time.sleep(0.1)  # simulate work in the critical section
    cluster.write_entry(request, order)
    if order[-1] != cluster.ME:
        cluster.send(order[place + 1], "turn", number)


cluster.run_node(run_round, answer_node)
