"""`votesync fault …`: inject faults into links, clocks and disks, list the active ones, heal them.

The faults are injected into the nodes' own transport, so they work on every engine and need no privileges. A node ends a
fault itself when its time is over.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from votesync_cli.chaos import inject
from votesync_cli.chaos.fault_parser import FAULT_KINDS
from votesync_cli.chaos.inject import FaultDone
from votesync_cli.cluster.engines.context import open_project, warn_of_project_above
from votesync_cli.commands import completions
from votesync_cli.commands.options import parse_duration_option
from votesync_cli.commands.typer_adapter import CommandApp
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.faults import heal_faults, start_fault
from votesync_cli.result import CommandResult

fault = CommandApp(
    no_args_is_help=True,
    help="""Inject faults into links, clocks, disks and election timers, list them, heal them.

    LINK is a node (all of its links), 1:3 (from node 1 to node 3), '1<->3' (both ways) or all. A node is an id, a service,
    or a role such as leader or minority.
    """,
)

GroupsArgument = Annotated[list[str], typer.Argument(metavar="NODES/NODES...", autocompletion=completions.nodes)]
LinkArgument = Annotated[str, typer.Argument(metavar="LINK", autocompletion=completions.nodes)]
RateArgument = Annotated[list[str], typer.Argument(metavar="[LINK] RATE", autocompletion=completions.nodes)]
TargetsArgument = Annotated[str, typer.Argument(metavar="NODES", autocompletion=completions.nodes)]
DelayArgument = Annotated[list[str], typer.Argument(metavar="[LINK] DURATION", autocompletion=completions.nodes)]
ShareArgument = Annotated[
    list[str] | None, typer.Argument(metavar="[LINK] [PERCENT] [transport]", autocompletion=completions.nodes)
]
KindsArgument = Annotated[
    list[str] | None,
    typer.Argument(metavar="[FAULT]...", help="Heal only these.", autocompletion=completions.from_choices(*FAULT_KINDS)),
]


@dataclass(frozen=True, slots=True)
class FaultOptions:
    """The duration of a fault (None: until it is healed), and the seed of its random choices."""

    seconds: Annotated[
        float | None,
        typer.Option("--for", metavar="DURATION", parser=parse_duration_option, help="Heal the fault after this time."),
    ] = None
    seed: Annotated[
        int | None, typer.Option("--seed", metavar="N", min=0, max=2**63 - 1, help="Repeat the same random choices.")
    ] = None


def _inject(global_options: GlobalOptions, words: list[str], options: FaultOptions) -> FaultDone:
    warn_of_project_above(global_options)
    return start_fault(global_options, words, options.seconds, options.seed)


@fault.register()
def partition(global_options: GlobalOptions, groups: GroupsArgument, options: FaultOptions) -> FaultDone:
    """Split the cluster into groups that cannot reach each other. Nodes that are not named form one more group.

    A new partition replaces the previous one, and any cut of all links of a node. Cuts of single links stay.

    Examples:
      votesync fault partition 0,1/2,3,4 --for 10s
      votesync fault partition leader
    """
    return _inject(global_options, ["partition", *groups], options)


@fault.register()
def cut(global_options: GlobalOptions, link: LinkArgument, options: FaultOptions) -> FaultDone:
    """Drop everything that is sent over a link. A repeated cut lasts until the later of the two ends.

    Examples:
      votesync fault cut 1:3
      votesync fault cut leader --for 5s
    """
    return _inject(global_options, ["cut", link], options)


@fault.register()
def delay(global_options: GlobalOptions, link: DelayArgument, options: FaultOptions) -> FaultDone:
    """Delay everything that is sent over a link. Several delays of one link add up.

    Examples:
      votesync fault delay leader 80ms
      votesync fault delay 1:3 80ms±20ms
    """
    return _inject(global_options, ["delay", *link], options)


@fault.register()
def rate(global_options: GlobalOptions, link: RateArgument, options: FaultOptions) -> FaultDone:
    """Limit how much a link carries per second. The excess is queued.

    Examples:
      votesync fault rate 2 5Mbit
      votesync fault rate 1:3 200kbit --for 30s
    """
    return _inject(global_options, ["rate", *link], options)


def _add_random_fault(kind: str, effect: str) -> None:
    """Add a subcommand for a fault that affects a share of the messages."""

    def inject_random_fault(global_options: GlobalOptions, options: FaultOptions, link: ShareArgument = None) -> FaultDone:
        return _inject(global_options, [kind, *(link or ())], options)

    inject_random_fault.__doc__ = (
        f"{effect} a share of the messages. Default: 10% on every link.\n\n"
        "With the word transport, nodes of your own get only what can happen to TCP or UDP, and no single line is touched.\n\n"
        f"Examples:\n  votesync fault {kind} 4 30%"
    )
    fault.register(kind)(inject_random_fault)


_add_random_fault("drop", "Drop")
_add_random_fault("dup", "Duplicate")
_add_random_fault("reorder", "Reorder")


@fault.register(context_settings={"ignore_unknown_options": True})  # -2s is an amount
def skew(
    global_options: GlobalOptions,
    nodes: TargetsArgument,
    amount: Annotated[str, typer.Argument(metavar="AMOUNT", help="Offset of the clocks, such as +2s or -300ms.")],
    options: FaultOptions,
) -> FaultDone:
    """Shift the clocks of nodes.

    Examples:
      votesync fault skew 3 +2s
      votesync fault skew leader -300ms --for 1m
    """
    return _inject(global_options, ["skew", nodes, amount], options)


@fault.register()
def fsync(
    global_options: GlobalOptions,
    nodes: TargetsArgument,
    delay: Annotated[str, typer.Argument(metavar="DURATION", help="How much longer each fsync takes, up to 1s.")],
    options: FaultOptions,
) -> FaultDone:
    """Slow down fsync of the nodes' journals.

    Examples:
      votesync fault fsync leader 200ms
    """
    return _inject(global_options, ["fsync", nodes, delay], options)


@fault.register()
def eio(global_options: GlobalOptions, nodes: TargetsArgument, options: FaultOptions) -> FaultDone:
    """Make fsync of the shared file fail (EIO). The nodes keep running and rewrite what may be lost.

    Examples:
      votesync fault eio leader --for 1s
    """
    return _inject(global_options, ["eio", nodes], options)


@fault.register()
def move(global_options: GlobalOptions, nodes: TargetsArgument, options: FaultOptions) -> FaultDone:
    """Disconnect clients, so that they move to other nodes. They return when the fault ends.

    Examples:
      votesync fault move 1 --for 5s
    """
    return _inject(global_options, ["move", nodes], options)


@fault.register()
def hold(global_options: GlobalOptions, options: FaultOptions, nodes: TargetsArgument = "all") -> FaultDone:
    """Hold the election timers: no election begins by itself, and a leader without a majority does not step down.

    Examples:
      votesync fault hold
      votesync fault hold 0,1 --for 1m
    """
    return _inject(global_options, ["hold", nodes], options)


@fault.register()
def timeout(global_options: GlobalOptions, nodes: TargetsArgument) -> FaultDone:
    """Make an election timer expire now, even if it is held. A leader steps down.

    Any other node asks for pre-votes. It gets none from the nodes that still hear their leader.

    Examples:
      votesync fault timeout 3
      votesync fault timeout leader
    """
    return _inject(global_options, ["timeout", nodes], FaultOptions())


@fault.register("list")
def list_faults(global_options: GlobalOptions) -> CommandResult:
    """List the active faults."""
    with open_project(global_options) as (engine, project):
        return inject.active_faults(engine, project)


@fault.register()
def heal(global_options: GlobalOptions, kinds: KindsArgument = None) -> FaultDone:
    """Heal all faults, or only some kinds of them. A partition consists of cuts, so cut and partition heal both.

    Examples:
      votesync fault heal
      votesync fault heal skew delay
    """
    warn_of_project_above(global_options)
    return heal_faults(global_options, kinds or ())
