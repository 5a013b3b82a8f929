"""`votesync fault …`: inject faults into links, clocks and disks, list the active ones, heal them.

The faults are injected into the nodes' own transport, so they work on every engine and need no privileges. A node ends a
fault itself when its time is over.
"""

from typing import Annotated

import typer

from node_runtime.protocol.fault_kinds import FAULT_KINDS, FaultKind
from votesync_cli.chaos import inject
from votesync_cli.chaos.inject import FaultDone
from votesync_cli.cluster.engines.context import open_project, warn_of_project_above
from votesync_cli.commands import completions
from votesync_cli.commands.options import parse_duration_option
from votesync_cli.commands.typer_adapter import CommandApp
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.faults import heal_faults, start_fault
from votesync_cli.output.advice import ProjectFlags, format_command_line
from votesync_cli.result import CommandResult

fault = CommandApp(
    no_args_is_help=True,
    help="""Inject faults into links, clocks, disks and election timers, list them, heal them.

    LINK is a node (all of its links), 1:3 (from node 1 to node 3), '1<->3' (both ways) or all. A node is an id, a service,
    or a role such as leader or minority (as many followers as may fail).
    """,
)

_AMOUNT_NAMES = {"ms": "DURATION", "Mbit/s": "RATE", "%": "PERCENT"}

KindsArgument = Annotated[
    list[str] | None,
    typer.Argument(metavar="[FAULT]...", help="Heal only these.", autocompletion=completions.from_choices(*FAULT_KINDS)),
]
ForOption = Annotated[
    float | None,
    typer.Option("--for", metavar="DURATION", parser=parse_duration_option, help="Heal the fault after this time."),
]
SeedOption = Annotated[
    int | None, typer.Option("--seed", metavar="N", min=0, max=2**63 - 1, help="Repeat the same random choices.")
]


def _format_arguments(kind: FaultKind) -> str:
    """Return the arguments of a kind of fault as its usage line has them, such as `[LINK] DURATION`."""
    if kind.name == "partition":
        return "NODES/NODES..."
    nodes = "[NODES]" if kind.defaults_to_all_nodes else "NODES"
    link = "[LINK]" if kind.amount else "LINK"
    words = [nodes if kind.place else link]
    if kind.amount:
        name = _AMOUNT_NAMES[kind.amount.unit]
        words.append(name if kind.amount.default is None else f"[{name}]")
    if kind.hits_messages:
        words.append("[transport]")
    return " ".join(words)


def _add_command(kind: FaultKind) -> None:
    """Add the subcommand that injects a kind of fault."""

    def inject_lasting_fault(
        global_options: GlobalOptions, seconds: ForOption = None, seed: SeedOption = None, words: list[str] | None = None
    ) -> FaultDone:
        warn_of_project_above(global_options)
        return start_fault(global_options, [kind.name, *(words or ())], seconds, seed)

    def inject_instant_fault(global_options: GlobalOptions, words: list[str] | None = None) -> FaultDone:
        return inject_lasting_fault(global_options, words=words)

    command = inject_instant_fault if kind.is_instant else inject_lasting_fault
    argument = typer.Argument(metavar=_format_arguments(kind), autocompletion=completions.nodes)
    command.__annotations__["words"] = Annotated[list[str] | None, argument]
    amount = f"\n\n{_AMOUNT_NAMES[kind.amount.unit]} is {kind.amount.description}." if kind.amount else ""
    commands = [format_command_line(f"fault {kind.name} {example}".rstrip(), ProjectFlags()) for example in kind.examples]
    examples = "\n".join(f"  {line}" for line in commands)
    command.__doc__ = f"{kind.help}{amount}\n\nExamples:\n{examples}"
    fault.register(kind.name)(command)


for declared_kind in FAULT_KINDS.values():
    _add_command(declared_kind)


@fault.register("list")
def list_faults(global_options: GlobalOptions) -> CommandResult:
    """List the active faults."""
    with open_project(global_options) as (engine, project):
        return inject.active_faults(engine, project)


@fault.register()
def heal(global_options: GlobalOptions, kinds: KindsArgument = None) -> FaultDone:
    """Heal all faults, or only some kinds of them. `heal cut` and `heal partition` each heal both cuts and partitions.

    Examples:
      votesync fault heal
      votesync fault heal skew delay
    """
    warn_of_project_above(global_options)
    return heal_faults(global_options, kinds or ())
