"""The winner repeats a turn that is not confirmed in a second, and the slow node writes twice."""

import cluster

requests = {}


def answer_node(sender, kind, number, value):
    if kind == "turn":
        cluster.append(cluster.format_entry(requests[number]))
    else:
        cluster.store_message(sender, kind, number, value)


def give_turn(node, number):
    while True:
        try:
            return cluster.send(node, "turn", number, timeout=1)
        except OSError:
            print("No answer from node", node)


def run_round(number, request):
    requests[number] = request
    order = cluster.hold_vote(number, request)
    if order[0] == cluster.ME:
        for node in order:
            give_turn(node, number)
        cluster.append(cluster.SEPARATOR)
        cluster.broadcast("done", number)
    cluster.receive("done", number)


cluster.run_node(run_round, answer_node)
