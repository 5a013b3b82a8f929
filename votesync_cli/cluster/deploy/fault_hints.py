"""Names the injected faults that may keep a cluster from becoming ready."""

from collections.abc import Sequence

from node_runtime.protocol.fault_tracker import list_faults
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.output.advice import format_command


def name_active_faults(nodes: Sequence[NodeStatus]) -> str:
    """Return the injected faults that the nodes report, such as `the fault "cut 0 -> 1"`. Empty if there are none."""
    faults = list_faults((node.node, rule) for node in nodes for rule in node.faults)
    titles = ", ".join(f'"{fault.title}"' for fault, _ in faults)
    if not titles:
        return ""
    return f"the fault {titles}" if len(faults) == 1 else f"the faults {titles}"


def prepend_fault_hint(hint: str, nodes: Sequence[NodeStatus]) -> str:
    """Return the hint of a timeout. If the nodes report injected faults, it first names them and says how to end them."""
    faults = name_active_faults(nodes)
    return f"The cause may be {faults}: run {format_command('fault heal')}. {hint}" if faults else hint
