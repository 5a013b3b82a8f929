"""The kinds of faults, each declared once. Does no I/O.

The subcommand of `votesync fault`, its help and its parser, the node's validation, the title in all displays and the choices of
`chaos --kinds` follow from a declaration. What a fault does is in `net/faults/rules` for links, and in `backend` for a node.
"""

from typing import Literal, NamedTuple


class Amount(NamedTuple):
    """The amount that a kind of fault takes. `description` completes the sentence "The fault takes …".

    A node accepts any amount from `minimum` to `maximum`. The command also refuses 0, unless the amount `may_be_zero`.
    `chaos` picks one of the `chaos_choices`. With a `default`, the command needs no amount.
    """

    unit: Literal["ms", "Mbit/s", "%"]
    minimum: float
    maximum: float
    description: str
    chaos_choices: tuple[float, ...]
    default: float | None = None
    has_jitter: bool = False
    may_be_zero: bool = False


class FaultKind(NamedTuple):
    """A kind of fault. `examples` are arguments of its command; the first one has to work in a cluster of three nodes.

    A fault with a `place` is inside nodes, and any other is on links. The place is a part of its title, in which `{}` stands
    for the nodes. A fault that `hits_messages` can be limited with the word `transport`. One that `is_instant` happens once, so
    it has no duration and leaves nothing to heal.
    """

    name: str
    help: str
    examples: tuple[str, ...]
    amount: Amount | None = None
    place: str = ""
    hits_messages: bool = False
    controls_timer: bool = False
    defaults_to_all_nodes: bool = False
    is_instant: bool = False


def _declare_message_fault(name: str, verb: str, example: str, tcp_never: str, with_transport: str) -> FaultKind:
    """Return a kind of fault that hits a share of the messages."""
    return FaultKind(
        name,
        f"{verb} a share of the messages. Default: 10% on every link.\n\n"
        "If nodes of your own send each other datagrams, or lines of text over TCP, each datagram or line is one message.\n"
        f"But real TCP never {tcp_never} a single line. To get only what a real network does, add the word transport.\n"
        f"{with_transport}",
        (example,),
        Amount("%", 0, 100, "a percentage between 0 and 100, such as 10%", chaos_choices=(2, 10, 30, 60), default=10.0),
        hits_messages=True,
    )


_DECLARATIONS = (
    FaultKind(
        "partition",  # the nodes get it as several cuts
        "Split the cluster into groups that cannot reach each other. Nodes that are not named form one more group.\n\n"
        "A new partition ends the previous one. It also ends a cut that isolates a whole node, but not cuts of single links.",
        ("0,1/2", "0,1/2,3,4 --for 10s", "leader"),
    ),
    FaultKind(
        "cut",
        "Drop everything that is sent over a link. If you cut a link twice, it stays cut until both cuts have expired.",
        ("0:1", "leader --for 5s"),
    ),
    FaultKind(
        "delay",
        "Delay everything that is sent over a link. Several delays of one link add up.",
        ("1 80ms±20ms", "leader 80ms", "1:3 80ms"),
        Amount(
            "ms",
            0,
            60_000,
            "a duration between 0 and 60 s, such as 80ms or 80ms±20ms",
            chaos_choices=(5, 30, 100, 400),
            has_jitter=True,
            may_be_zero=True,
        ),
    ),
    FaultKind(
        "rate",
        "Limit how much a link carries per second. The excess is queued.",
        ("1 5Mbit", "1:3 200kbit --for 30s"),
        Amount("Mbit/s", 0.01, 10_000, "a rate such as 5Mbit, between 10kbit and 10Gbit", chaos_choices=(0.1, 0.5, 2, 10)),
    ),
    _declare_message_fault("drop", "Drop", "1 10%", "loses", "The fault then resets TCP connections instead."),
    _declare_message_fault(
        "dup", "Duplicate", "10%", "repeats", "The fault then duplicates only datagrams, and has no effect on TCP."
    ),
    _declare_message_fault(
        "reorder", "Reorder", "0,1 30%", "reorders", "The fault then lets one TCP connection overtake another instead."
    ),
    FaultKind(
        "skew",
        "Shift the clocks of nodes.",
        ("1 +2s", "leader -300ms --for 1m"),
        Amount(
            "ms",
            -86_400_000,
            86_400_000,
            "a clock offset of up to 24 hours, such as +2s or -300ms",
            chaos_choices=(-3_600_000, -2000, -200, 200, 2000, 3_600_000),
        ),
        place="the clock of {}",
    ),
    FaultKind(
        "fsync",
        "Slow down fsync of the nodes' journals.",
        ("1 200ms", "leader 50ms --for 10s"),
        Amount("ms", 0, 1000, "a delay of up to 1 s for each fsync", chaos_choices=(5, 50, 200, 500)),
        place="the journal of {}",
    ),
    FaultKind(
        "eio",
        "Make fsync of the shared file fail (EIO). The nodes keep running, and rewrite the bytes that the fsync may have lost.",
        ("1", "leader --for 1s"),
        place="when {} syncs the shared file",
    ),
    FaultKind(
        "move",
        "Disconnect the clients of these nodes, so that they move to other nodes. The clients return when the fault ends.",
        ("1", "1 --for 5s"),
        place="the clients of {}",
    ),
    FaultKind(
        "hold",
        "Hold the election timers: no election begins by itself, and a leader without a majority does not step down.",
        ("", "0,1 --for 1m"),
        place="the election timer of {}",
        controls_timer=True,
        defaults_to_all_nodes=True,
    ),
    FaultKind(
        "timeout",
        "Make a node's election timer expire now, even if `fault hold` has stopped it.\n\n"
        "If the node is the leader, it steps down. Otherwise it asks for pre-votes, which a node refuses while it still hears "
        "its leader.",
        ("1", "leader"),
        place="of {}",
        controls_timer=True,
        is_instant=True,
    ),
)

FAULT_KINDS = {kind.name: kind for kind in _DECLARATIONS}
LOCAL_KINDS = frozenset(kind.name for kind in _DECLARATIONS if kind.place)  # these disturb the node itself, not its links
RULE_KINDS = tuple(name for name in FAULT_KINDS if name != "partition")  # what a node accepts
