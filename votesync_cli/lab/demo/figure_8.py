"""Figure 8 of the Raft paper on real nodes: a round of an old term is on a majority, and is overwritten. Does no I/O.

A new leader sends an empty round of its term as soon as it is elected, and the figure needs leaders whose rounds reach only
some of their voters. So the links to those voters are slow during the election, and are cut before its ballot arrives.

Only the page plays this scenario, since it is about the picture of the logs.
"""

from __future__ import annotations

from votesync_cli.errors import CommandFailed
from votesync_cli.lab.demo.steps import Command, Scenario, Setup, StateCheck, Step, is_healthy
from votesync_cli.votelog.cluster_state import ClusterState, term_at

NODES = 5
SLOW_LINK_SECONDS = 5  # the time that is left to notice the winner of an election, and to cut its links


def _plan(setup: Setup) -> list[Step]:
    if setup.size != NODES:
        raise CommandFailed("Figure 8 needs five nodes.", f"Run `votesync up --nodes {NODES}` first.")
    return [*_plan_two_minorities(setup), *_plan_overwriting(setup)]


def _plan_two_minorities(setup: Setup) -> list[Step]:
    """Return the steps up to part (b) of the figure. The nodes have the names of the paper."""
    s1, s2, s3, s4, s5 = setup.leader, *setup.followers
    stop_clients = [Command("votesync stop clients")] if setup.has_clients else []
    send = Command(
        f"votesync send --session {setup.tag_session('send-figure')} --number 1 --node {s1} --no-failover --timeout 2"
        f' "{setup.tag_text("On a majority")}"',
        "not acknowledged",
        exit_code=1,
        state_check=lambda state: _find_holders(state, s2) == {s1, s2},
    )
    return [
        Step(
            "Is a round safe once a majority has it? To find out, we hold the election timers and choose the leaders.",
            [*stop_clients, Command("votesync fault hold", state_check=is_healthy)],
            "No election begins by itself now, and no leader steps down for lack of a majority.",
        ),
        Step(
            f"(a) The leader, node {s1}, is cut off together with node {s2}, and gets a message.",
            [Command(f"votesync fault partition {s1},{s2}"), send],
            f"Nodes {s1} and {s2} have a new round. Two of five is not a majority, so it is not decided.",
        ),
        Step(
            f"(b) Node {s5} times out, and is elected by nodes {s3} and {s4} over slow links. Once it has won, we cut it off.",
            _elect_and_cut_off(s5, f"{s3},{s4}", f"{s1},{s2}/{s5}"),
            f"Only node {s5} has the first round of the new term. It stands at the same place as the round of node {s1}.",
        ),
        Step(
            f"Node {s1} still thinks that it leads. We connect all nodes except node {s5}.",
            [Command(f"votesync fault partition {s5}", state_check=_is_only_leader(s5))],
            f"Node {s1} learns of the higher term, and steps down. It keeps its round.",
        ),
    ]


def _plan_overwriting(setup: Setup) -> list[Step]:
    """Return the steps from part (c) of the figure on."""
    s1, s2, s3, s4, s5 = setup.leader, *setup.followers
    election = _elect_and_cut_off(s1, f"{s2},{s4}", f"{s1},{s3}/{s5}", lambda state: _find_holders(state, s2) == {s1, s2, s3})

    def is_overwritten(state: ClusterState) -> bool:
        logs = {(state.nodes[int(node)].terms, state.nodes[int(node)].last) for node in (s2, s3, s4, s5)}
        return state.leaders[0] == int(s5) and len(logs) == 1

    return [
        Step(
            f"(c) Node {s1} times out, and is elected again. As soon as it has won, it can reach only node {s3}.",
            election,
            f"The old round is on three of five nodes, and is still not decided: only a round of the leader's own term counts."
            f" Unlike in the paper, node {s3} has such a round too, since votesync sends the old and the new one together.",
        ),
        Step(
            f"Now node {s1} is cut off, and node {s5} comes back.",
            [Command("votesync fault heal delay"), Command(f"votesync fault partition {s1}", state_check=_is_only_leader(s1))],
            f"Node {s5} learns of the higher term, and steps down. Its log still ends in a later term than that of node {s2}.",
        ),
        Step(
            f"(d) Node {s5} times out. Nodes {s2} and {s4} vote for it, since its log is more up to date than theirs.",
            [Command(f"votesync fault timeout {s5}", state_check=is_overwritten)],
            "The round that a majority had is overwritten. No client was told that it is written, so no promise is broken.",
        ),
        Step(
            "We heal the network, and release the timers.",
            [Command("votesync fault heal", state_check=is_healthy)],
            f"All logs are equal. (e) Had the new round of node {s1} reached a majority, node {s5} could not have won, and both"
            " rounds would be decided.",
        ),
    ]


def _elect_and_cut_off(node: str, slow_voters: str, partition: str, check: StateCheck | None = None) -> list[Command]:
    """Return the commands that elect a node, and split the network before its first round reaches the `slow_voters`."""

    def is_alone_with_its_round(state: ClusterState) -> bool:
        return _find_holders(state, node) == {node} and len(state.reachable_voters(int(node))) == 1

    return [
        Command(f"votesync fault delay {node}:{slow_voters} {SLOW_LINK_SECONDS}s"),
        Command(f"votesync fault timeout {node}", state_check=lambda state: int(node) in state.leaders),
        Command(f"votesync fault partition {partition}", state_check=check or is_alone_with_its_round),
    ]


def _is_only_leader(node: str) -> StateCheck:
    return lambda state: state.leaders == [int(node)]


def _find_holders(state: ClusterState, node: str) -> set[str]:
    """Return the nodes that have the last round of this node's log, or none if that round is decided."""
    log = state.nodes[int(node)]
    if log.last is None or log.last <= state.decided:
        return set()
    term = term_at(log.terms, log.last)
    return {
        str(number)
        for number, other in state.nodes.items()
        if (other.last or 0) >= log.last and term_at(other.terms, log.last) == term
    }


FIGURE_8 = Scenario("Figure 8: a round is on a majority, and is overwritten", _plan)
