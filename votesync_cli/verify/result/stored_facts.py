"""The facts that a run stores. They stay true, and a run only adds to them. The names of the fields are JSON keys."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

from votesync_cli.verify.finding import Finding

# What the nodes and their clients did after the last fault. It is "crashed" if a node was down, for whatever reason.
Ending = Literal["writing", "writing without rounds", "finished", "stalled", "crashed"]
STILL_WRITING: tuple[Ending, ...] = ("writing", "writing without rounds")  # a longer test would have seen more writes


@dataclass(frozen=True, slots=True)
class ServiceFailure:
    """A service, with the fields of its `state`, had ended or printed an error when it was first seen at this Unix time."""

    state: Mapping[str, Any]
    output: tuple[str, ...]
    seen_at: float


@dataclass(frozen=True, slots=True)
class FileState:
    """The file had this `size`, and this hash of its last bytes, while the services ran from these `starts` on."""

    size: int = 0
    digest: str = ""
    starts: tuple[str, ...] = ()
    seen_at: float = field(default=0.0, compare=False)
    quiet_seconds: float = field(default=0.0, compare=False)
    has_stopped: bool = False  # the user's nodes had written nothing for long, and none was stopped or had crashed
    # What was unfinished if it had stopped while clients ran or waited:
    unanswered: int = 0
    has_open_round: bool = False
    written_at: float = 0.0
    error_times: Mapping[str, float] = field(default_factory=dict)  # when each node that still ran had printed a traceback
    is_appended: bool = False  # it was seen to grow, and never to be overwritten
    expected: int = 0  # the number of `--messages` for these bytes
    added: int | None = None  # what `--messages` is compared with, if a check has counted that exactly


@dataclass(frozen=True, slots=True)
class TurnCount:
    """How many turns the slow test has seen at the file."""

    seen: int = 0
    is_rewritten: bool = False  # so the file's lines do not count the turns
    is_complete: bool = False  # the test has seen all calls from the start to the end, and these left no doubt


@dataclass(frozen=True, slots=True)
class ChaosFacts:
    """What one `chaos` has done and seen, between two Unix times. A fault is `tested` if the file grew after its end."""

    ending: Ending
    noun: str = "pause"  # or "fault" or "delay"
    tested: int = 0
    untested: int = 0
    findings: tuple[Finding, ...] = ()  # on what leaves no evidence: two writers, nodes that did not recover, too little load
    began_at: float = 0.0
    ended_at: float = 0.0
    size: int = 0  # of the file at its end
    digest: str = ""
    ends_within_round: bool = False  # and the user's nodes have written it
    last_write: float = 0.0  # seconds into the run
    clients: int = 0
    known_clients: int = 0  # see `list_known_clients`
    lagging_clients: tuple[str, ...] = ()  # as the file names them; see `list_lagging_clients`
    has_repeated_clients: bool = False
    controls_clients: bool = False  # it has started each client again that ended, and has stopped them before its check
    stops_run: bool = False  # it stops the clients or the whole project after its check
    # The rest is about `--kinds slow`.
    delays_writes: bool = False
    is_cut_short: bool = False  # it has ended at two writers
    crash_excuse: str = ""  # a clause, if the test itself may have caused a crash
    crash_remedy: str = ""  # how to put the old file back, if that excuse is that --fresh has emptied it
    turns: TurnCount = TurnCount()
    tested_writes: int = 0
    writes_by_node: Mapping[str, int] = field(default_factory=dict)  # by service; the writes that were seen
    last_write_by_node: Mapping[str, float] = field(default_factory=dict)  # in Unix time; empty unless every write was seen


@dataclass(frozen=True, slots=True)
class BrokenRule:
    """The bytes with this `sha256` broke a rule. `row` is its verdict, as in `verify --json`."""

    row: Mapping[str, Any]
    sha256: str = ""  # empty if it is not known


@dataclass(frozen=True, slots=True)
class StoredFacts:
    """All facts of a run, each kind in the order of time."""

    failures: tuple[ServiceFailure, ...] = ()
    file_states: tuple[FileState, ...] = ()
    tests: tuple[ChaosFacts, ...] = ()
    broken_rules: tuple[BrokenRule, ...] = ()
