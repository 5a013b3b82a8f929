"""Figure 8 of the Raft paper on real nodes: a round of an old term is on a majority, and is overwritten. Does no I/O.

A new leader sends an empty round of its term as soon as it is elected, and the figure needs leaders whose rounds reach only
some of their voters. So the links to those voters are slow during the election, and are cut before its ballot arrives.

Only the page plays this scenario, since it is about the picture of the logs.
"""

from collections.abc import Mapping

from votesync_cli.cluster.engines.node_report import NodeReport
from votesync_cli.demo.steps import Command, Focus, Scenario, ScenarioStep, Setup, StateCheck, is_healthy
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.votelog.cluster_state import ClusterState, term_at
from votesync_cli.output.advice import format_command

NODES = 5
SLOW_LINK_SECONDS = 5  # the time that is left to notice the winner of an election, and to cut its links
_HEAL_DELAY = Command("votesync fault heal delay")


def _plan(setup: Setup) -> list[ScenarioStep]:
    if setup.size != NODES:
        command = format_command(f"up --nodes {NODES}")
        raise CommandFailed("Figure 8 needs five nodes.", f"Run {command} first.")
    return [*_plan_two_minorities(setup), *_plan_overwriting(setup)]


def _plan_two_minorities(setup: Setup) -> list[ScenarioStep]:
    """Return the steps up to part (b) of the figure. The nodes have the names of the paper."""
    s1, s2, s3, s4, s5 = setup.leader, *setup.followers
    stop_clients = [Command("votesync stop clients")] if setup.has_clients else []
    step_down = Command(f"votesync fault timeout {s1}", state_check=lambda state: not state.leaders)
    return [
        ScenarioStep(
            "Is a round (entry) safe once a majority has it? To find out, we hold the election timers and choose the leaders.",
            [*stop_clients, Command("votesync fault hold", state_check=is_healthy)],
            "No election begins by itself now, and no leader steps down for lack of a majority.",
            Focus([s1]),
        ),
        ScenarioStep(
            f"(a) Node {s1} steps down, is elected again over slow links, and adds a round like every new leader."
            f" At once we cut it off, together with node {s2}.",
            [step_down, *_elect_and_cut_off(s1, [s3, s4, s5], f"{s1},{s2}", _is_undecided_on(s1, s2))],
            f"Only nodes {s1} and {s2} have the new round. Two of five is not a majority, so it is not decided (committed).",
            Focus([s1, s2], cells=[s1, s2]),
        ),
        ScenarioStep(
            f"(b) Node {s5} times out, and is elected by nodes {s3} and {s4} over slow links. Once it has won, we cut it off.",
            _elect_and_cut_off(s5, [s3, s4], f"{s1},{s2}/{s5}", _is_undecided_on(s5)),
            f"Only node {s5} has the first round of the new term. It stands at the same place as the round of node {s1}.",
            Focus([s5], cells=[s1, s5]),
        ),
        ScenarioStep(
            f"Node {s1} still thinks that it leads. We connect all nodes except node {s5}.",
            [_HEAL_DELAY, Command(f"votesync fault partition {s5}", state_check=_is_only_leader(s5))],
            f"Node {s1} learns of the higher term, and steps down. It keeps its round.",
            Focus([s1], cells=[s1]),
        ),
    ]


def _plan_overwriting(setup: Setup) -> list[ScenarioStep]:
    """Return the steps from part (c) of the figure on."""
    s1, s2, s3, s4, s5 = setup.leader, *setup.followers

    def is_overwritten(state: ClusterState) -> bool:
        logs = {(state.nodes[int(node)].terms, state.nodes[int(node)].last) for node in (s2, s3, s4, s5)}
        return state.leaders[0] == int(s5) and len(logs) == 1

    return [
        ScenarioStep(
            f"(c) Node {s1} times out, and is elected again. As soon as it has won, it can reach only node {s3}.",
            _elect_and_cut_off(s1, [s2, s4], f"{s1},{s3}/{s5}", _is_undecided_on(s2, s1, s3)),
            f"The old round is on three of five nodes, and is still not decided: only a round of the leader's own term counts."
            f" Unlike in the paper, node {s3} has such a round too, since votesync sends the old and the new one together.",
            Focus([s1, s2, s3], cells=[s1, s2, s3]),
        ),
        ScenarioStep(
            f"Now node {s1} is cut off, and node {s5} comes back.",
            [_HEAL_DELAY, Command(f"votesync fault partition {s1}", state_check=_is_only_leader(s1))],
            f"Node {s5} learns of the higher term, and steps down. Its log still ends in a later term than that of node {s2}.",
            Focus([s2, s5], cells=[s2, s5]),
        ),
        ScenarioStep(
            f"(d) Node {s5} times out. Nodes {s2} and {s4} vote for it, since its log is more up to date than theirs.",
            [Command(f"votesync fault timeout {s5}", state_check=is_overwritten)],
            "The round that a majority had is overwritten. It was never decided, so no promise is broken.",
            Focus([s5], cells=[s2, s3, s4, s5]),
        ),
        ScenarioStep(
            f"(e) Had the newer round of node {s1} reached a majority, node {s5} could not have won, and both would be decided."
            " Now we heal the network, release the timers, and send a message.",
            [Command("votesync fault heal", state_check=is_healthy), Command(f'votesync send "{setup.tag_text("Figure 8")}"')],
            f"Node {s1} loses both rounds too. All logs have the round of node {s5} in that place.",
            Focus(cells=[s1, s2, s3, s4, s5]),
        ),
    ]


def _elect_and_cut_off(node: str, slow_voters: list[str], partition: str, check: StateCheck) -> list[Command]:
    """Return the commands that elect a node, and split the network before its first round reaches the `slow_voters`."""

    # The nodes are asked directly, because their logs may arrive later than the leader's ballot.
    def has_won(statuses: Mapping[str, NodeReport]) -> bool:
        return statuses[node].role == "leader"

    def was_cut_in_time(statuses: Mapping[str, NodeReport]) -> bool:
        return all(statuses[voter].leader != int(node) for voter in slow_voters)

    return [
        Command(f"votesync fault delay {node}:{','.join(slow_voters)} {SLOW_LINK_SECONDS}s"),
        Command(f"votesync fault timeout {node}", status_check=has_won),
        Command(f"votesync fault partition {partition}", status_check=was_cut_in_time, state_check=check),
    ]


def _is_only_leader(node: str) -> StateCheck:
    return lambda state: state.leaders == [int(node)]


def _is_undecided_on(*nodes: str) -> StateCheck:
    """Return a check that the last round of the first node is on exactly these nodes, and is not decided."""

    def check(state: ClusterState) -> bool:
        log = state.nodes[int(nodes[0])]
        if log.last is None or log.last <= state.decided:
            return False
        holders = set()
        for number, other in state.nodes.items():
            if (other.last or 0) >= log.last and term_at(other.terms, log.last) == term_at(log.terms, log.last):
                holders.add(str(number))
        return holders == set(nodes)

    return check


FIGURE_8 = Scenario("Figure 8: a round is on a majority, and is overwritten", _plan)
