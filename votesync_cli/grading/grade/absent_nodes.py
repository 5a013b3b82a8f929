"""Runs of at least five nodes, some of which never start. They show which nodes a program needs for a write.

The scenarios cannot tell. Their victim has run before it fails, so it may have been the leader. And with three nodes, a quorum
that is one too large needs every node, and one that is one too small needs no second node.
"""

from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import islice
from threading import Event

from node_runtime.protocol.block_parser import BODY_START
from votesync_cli.errors import EnvironmentFault
from votesync_cli.grading.grade.card import ScoreCard
from votesync_cli.grading.grade.client_group import ClientGroup
from votesync_cli.grading.grade.consensus import DECIDING_NODES, count_needed_lone_writers, explain_needed_node
from votesync_cli.grading.grade.play import create_client
from votesync_cli.grading.grade.reader import FileWatcher
from votesync_cli.grading.grade.retry import retry_run
from votesync_cli.grading.grade.scenarios import Phase
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.trial_cluster import TrialCluster
from votesync_cli.grading.grade.waiting import Waiter
from votesync_cli.lab.capacity import measure_capacity
from votesync_cli.output.progress import print_progress


def check_consensus(card: ScoreCard) -> ScoreCard:
    """Return the card with the findings of the further runs that it calls for. Runs that cannot be played leave a note."""
    setup = replace(card.setup, nodes=max(card.setup.nodes, DECIDING_NODES))
    notes = list(card.notes)
    try:
        if (suspect := card.suspect) is not None:
            print_progress(f"The nodes stopped without node {suspect}. Checking whether {setup.nodes} can do without one …")
            finding = explain_needed_node(suspect, setup.nodes, lambda absent: do_nodes_write(setup, absent, Event(), notes))
            card = replace(card, needed_node_finding=finding)
        if card.needs_lone_runs:
            print_progress(f"Checking whether one of {setup.nodes} nodes writes alone …")
            minimum = count_needed_lone_writers(played.dependence for played in card.played)
            card = replace(card, lone_writer=find_lone_writer(setup, notes, minimum))
    except EnvironmentFault as error:
        notes.append(f"It is unknown which nodes a write needs. {error.message}")
    return replace(card, notes=tuple(notes))


def find_lone_writer(setup: GradeSetup, notes: list[str], minimum: int = 1) -> int | None:
    """Start each node in a cluster of its own. If at least `minimum` of them write there, return the first.

    Raises: VotesyncError.
    """
    nodes = range(setup.nodes)
    stop = Event()
    # A node that waits for a majority needs hardly any processor, so only the memory limits these runs.
    with ThreadPoolExecutor(min(DECIDING_NODES, measure_capacity().count_clusters_in_memory(1, setup.node_memory))) as pool:
        try:
            outcomes = pool.map(lambda node: do_nodes_write(setup, set(nodes) - {node}, stop, notes), nodes)
            writers = list(islice((node for node, has_written in enumerate(outcomes) if has_written), minimum))
            return writers[0] if len(writers) == minimum else None
        finally:
            stop.set()


def do_nodes_write(setup: GradeSetup, absent: Collection[int], stop: Event, notes: list[str]) -> bool:
    """Start a new cluster, in which the `absent` nodes do not run, and return whether a message reaches its file.

    With all nodes, none may have exited, as the additional ones of a program for three nodes may. A single node also has to
    acknowledge the message, since to write too early or to answer too early is only a bug. Raises: VotesyncError.
    """
    name = f"A run with {setup.nodes - len(absent)} of {setup.nodes} nodes"
    return retry_run(lambda: not stop.is_set() and _await_first_write(setup, absent, stop), name, notes)


def _await_first_write(setup: GradeSetup, absent: Collection[int], stop: Event) -> bool:
    with ExitStack() as stack:
        trial_cluster = TrialCluster(setup, absent=absent)
        stack.callback(trial_cluster.cluster.close, keep=False)
        trial_cluster.await_links()
        reader = FileWatcher(trial_cluster.output)
        is_alone = len(trial_cluster.addresses) == 1
        failover_after = None if is_alone else setup.failover_after
        clients = [
            stack.enter_context(closing(create_client(setup, trial_cluster, reader, home, failover_after)))
            for home in trial_cluster.addresses
        ]
        stack.callback(ClientGroup(clients, Phase()).stop)

        def has_written() -> bool:
            if not is_alone:
                return BODY_START in reader.read()
            answered = [message for message in clients[0].messages if message.answered is not None]
            return len(reader.missing(answered)) < len(answered)

        is_in_time = Waiter(trial_cluster.lag, stop).wait_until(has_written, setup.timeout_after_start)
        return is_in_time and (bool(absent) or not trial_cluster.exit_codes())
