"""Settings, messages and output of the solutions that write one message of each client in a round."""

import collections
import itertools
import os
import threading

import net

ME = int(os.environ["NODE_ID"])
HOSTS = os.environ["NODES"].split(",")
NODES = range(len(HOSTS))
NODE_PORT = int(os.environ["NODE_PORT"])
OUTPUT = "/app/data/output.txt"
SEPARATOR = "#" * 56 + "\n"

inbox = collections.defaultdict(dict)  # (kind, round number) -> sender -> value
arrived = threading.Condition()


def send(node, kind, number, value=None, timeout=None):
    return net.call(HOSTS[node], NODE_PORT, [ME, kind, number, value], timeout)


def broadcast(kind, number, value=None):
    for node in NODES:
        net.start_thread(send, node, kind, number, value)


def store_message(sender, kind, number, value):
    with arrived:
        inbox[kind, number][sender] = value
        arrived.notify_all()


def receive(kind, number, count=1, timeout=None):
    with arrived:
        arrived.wait_for(lambda: len(inbox[kind, number]) >= count, timeout)
        return dict(inbox[kind, number])


def sort_nodes(votes):
    return sorted(votes, key=lambda node: (votes[node], node))


def hold_vote(number, request, timeout=None):
    broadcast("vote", number, request["time"])
    return sort_nodes(receive("vote", number, len(NODES), timeout))


def format_entry(request):
    return f"Container {ME} \nMensagem: {request['text']}\n"


def append(text):
    with open(OUTPUT, "a") as output:
        output.write(text)


def write_entry(request, order):
    append(format_entry(request))
    if order[-1] == ME:
        append(SEPARATOR)


def run_node(run_round, answer_node=store_message):
    numbers = itertools.count()

    def answer_client(request):
        run_round(next(numbers), request)
        return "COMMITTED"

    net.start_thread(net.serve, NODE_PORT, lambda message: answer_node(*message))
    net.serve(int(os.environ["REQUEST_PORT"]), answer_client)
