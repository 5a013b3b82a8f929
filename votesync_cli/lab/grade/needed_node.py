"""Finds out whether nodes that have stopped without one of them really cannot do without it.

The scenarios cannot tell. Their victim has run before it fails, so it may have been the leader, and with three nodes a quorum
that is one too large needs every node. So these runs have at least five nodes, of which one never runs.
"""

from __future__ import annotations

from contextlib import ExitStack, closing
from dataclasses import replace
from threading import Event

from node_runtime.protocol.block_parser import BODY_START
from votesync_cli.errors import EnvironmentFault
from votesync_cli.lab.grade.card import ScoreCard
from votesync_cli.lab.grade.client_group import ClientGroup
from votesync_cli.lab.grade.consensus import DECIDING_NODES, explain_needed_node
from votesync_cli.lab.grade.play import create_client
from votesync_cli.lab.grade.reader import FileWatcher
from votesync_cli.lab.grade.retry import retry_run
from votesync_cli.lab.grade.scenarios import Phase
from votesync_cli.lab.grade.setup import GradeSetup
from votesync_cli.lab.grade.trial_cluster import TrialCluster
from votesync_cli.lab.grade.waiting import Waiter
from votesync_cli.progress import print_progress


def check_suspect(card: ScoreCard, suspect: int) -> ScoreCard:
    """Return the card with the verdict on its suspect. Runs that cannot be played prove nothing, and leave a note."""
    setup = replace(card.setup, nodes=max(card.setup.nodes, DECIDING_NODES))
    notes = list(card.notes)

    def do_nodes_write(absent: int | None) -> bool:
        name = f"The run with {setup.nodes} nodes" + ("" if absent is None else f", without node {absent},")
        return retry_run(lambda: await_first_write(setup, absent), name, notes)

    print_progress(f"The nodes stopped without node {suspect}. Checking whether {setup.nodes} nodes can do without one …")
    try:
        finding = explain_needed_node(suspect, setup.nodes, do_nodes_write)
    except EnvironmentFault as error:
        return replace(card, notes=(*notes, f"It is unknown whether the nodes can do without node {suspect}. {error.message}"))
    return replace(card, notes=tuple(notes), needed_node_finding=finding)


def await_first_write(setup: GradeSetup, absent: int | None) -> bool:
    """Start a new cluster, in which `absent` does not run, and return whether a message reaches its file.

    With all nodes, none may have exited, as the additional ones of a program for three nodes may. Raises: VotesyncError.
    """
    with ExitStack() as stack:
        trial_cluster = TrialCluster(setup, absent=absent)
        stack.callback(trial_cluster.cluster.close, keep=False)
        trial_cluster.await_links()
        reader = FileWatcher(trial_cluster.output)
        clients = [
            stack.enter_context(closing(create_client(setup, trial_cluster, reader, home, setup.failover_after)))
            for home in trial_cluster.addresses
        ]
        stack.callback(ClientGroup(clients, Phase()).stop)
        waiter = Waiter(trial_cluster.lag, Event())
        has_written = waiter.wait_until(lambda: BODY_START in reader.read(), setup.timeout_after_start)
        return has_written and (absent is not None or not trial_cluster.exit_codes())
