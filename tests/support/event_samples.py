"""Sample values for the fields of each event of the vote log."""

from collections.abc import Mapping
from typing import get_type_hints

from node_runtime.protocol.faults import FaultRule
from votesync_cli.evidence.votelog.events import EVENT_TYPES, NodeMessages, TurnView

SAMPLES = {
    int: 1,
    str: "{x}",
    tuple[int, ...]: [1],
    tuple[tuple[int, ...], ...]: [[1]],
    tuple[tuple[int, int], ...]: [[1, 1]],
    tuple[TurnView, ...]: [[1, 1, 0, 9]],
    Mapping[int, int]: {"1": 1},
    Mapping[int, NodeMessages]: {"1": [1, 1]},
    FaultRule: {"kind": "cut"},
    FaultRule | None: {"kind": "cut"},
}


def sample_fields(kind, samples=SAMPLES):
    types = get_type_hints(EVENT_TYPES[kind])
    return {name: samples.get(types[name]) for name in EVENT_TYPES[kind].own_fields}
