"""Calls `Cluster` of the version on PYTHONPATH with ordinary and odd arguments, and prints what happened, as JSON.

For each call, that is the class of its error or None, whether votesync raised it on purpose, and the messages that it wrote.
"""

import json
from pathlib import Path

from votesync_cli import Cluster
from votesync_cli.errors import VotesyncError

ODD_VALUES = ["None", "True", "-1", "0", "2", "2.0", "2.5", "''", "'2'", "'all'", "b'paid'", "['paid']", "Path('paid')"]
CALLS = [
    *(f"cluster.send({value})" for value in [*ODD_VALUES, "'paid'", r"'one\ntwo'", r"'paid\n'", "'--help'", "'Olá, 世界'"]),
    *(f"cluster.send('paid', {value})" for value in [*ODD_VALUES, "'cluster_sync_1'", "'leader'"]),
    *(f"cluster.send('paid', failover={value})" for value in ["None", "0", "'no'"]),
    *(f"cluster.send('paid', timeout={value})" for value in ["120", "120.5", "'120'", "None"]),
    *(f"cluster.tail({value})" for value in ODD_VALUES),
    *(f"cluster.{method}({value})" for method in ("start", "unpause") for value in ["", "None", "0", "'all'", "7", "[0]"]),
    *(f"cluster.fault({value})" for value in ["''", "'nonsense'", "7", "b'hold'"]),
    *(f"cluster.heal({value})" for value in ["", "None", "'delay'", "'nonsense'", "7"]),
    *(f"Cluster({arguments})" for arguments in ["", "3", "nodes=3, clients=1", "colour=1", "engine=None", "directory='lab'"]),
]


def read_messages(cluster):
    lines = cluster.output.read_text("utf-8").splitlines()
    return [line.partition(" - message: ")[2] for line in lines if line.startswith("Mensagem")]


def try_call(cluster, call):
    count = len(read_messages(cluster))
    try:
        eval(call, {"cluster": cluster, "Cluster": Cluster, "Path": Path})
    except Exception as error:  # noqa: BLE001 - any error is a result
        return [type(error).__name__, isinstance(error, VotesyncError), read_messages(cluster)[count:]]
    return [None, False, read_messages(cluster)[count:]]


if __name__ == "__main__":
    with Cluster(nodes=1) as running:
        running.send("first", timeout=120)
        print(json.dumps({call: try_call(running, call) for call in CALLS}))
