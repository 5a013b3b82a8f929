"""`verify --self-test`: damages copies of a valid file in every known way, and shows which rules detect each.

Each kind of damage must be detected by one of the rules that it breaks, unless the evidence for all of them is missing.
For each rule, there is a damage that this very rule must detect.
"""

import json
import re
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy as shallow_copy
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.result import CommandResult, Table
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.readers.history import parse_event, read_histories
from votesync_cli.verify.readers.vote_evidence import VoteIndex
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.verdict import CheckedFile, Status

MAX_COPY_BYTES = 32 * 1024 * 1024  # only this many bytes of a file are copied and damaged
Check = Callable[..., CheckedFile]

_BLOCK = rb"(Container (\d+) \nMensagem: client (\S+) time: (\d+) - message: .*\n)"
# Two neighbouring blocks. Groups 1 to 4 are the first block, its node, session and time; groups 5 to 8 those of the second.
_PAIR = re.compile(_BLOCK + b"(?=(?:" + SEPARATOR + b")?" + _BLOCK + b")")
_ORDER_RULES = ("order", "session-order", "no-invention")
_SESSION_RULES = ("session-order", "no-loss", "no-invention")


@dataclass(frozen=True, slots=True)
class TrialDamage[Data, Location]:
    """One way to damage evidence, and the rules that it may break; `make` returns None if it does not apply.

    `make` gets a file and a pair of its blocks, or the lines of a client's history and the index of a block's `invoke`.
    `certain` are rules that it always breaks, so that each of them has to detect it.
    """

    name: str
    breaks: tuple[str, ...]
    make: Callable[[Data, Location], Data | None]
    certain: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if unknown := {*self.breaks} - RULES.keys() or {*self.certain} - {*self.breaks}:
            raise ValueError(f"the damage {self.name!r} names unknown rules: {', '.join(sorted(unknown))}")


def _splice(data: bytes, start: int, end: int, new: bytes) -> bytes:
    return data[:start] + new + data[end:]


def _insert(data: bytes, index: int, new: bytes) -> bytes:
    return _splice(data, index, index, new)


def _in_one_round(pair: re.Match[bytes]) -> bool:
    return pair.end(1) == pair.start(5)


def _alter_time(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    if not _in_one_round(pair):
        return None
    return _splice(data, *pair.span(4), b"%d" % (int(pair[8]) + 1))


def _alter_node(data: bytes, pair: re.Match[bytes]) -> bytes:
    return _splice(data, *pair.span(2), b"%d" % ((int(pair[2]) + 1) % 64))


def _swap_blocks(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    if not _in_one_round(pair):
        return None
    return _splice(data, pair.start(1), pair.end(5), pair[5] + pair[1])


def _swap_session_blocks(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    """Swap the first block with the next one of its session."""
    for later in re.compile(_BLOCK).finditer(data, pair.end(1)):
        if later[3] == pair[3] and later[4] != pair[4]:
            return _splice(data, pair.start(1), later.end(), later[0] + data[pair.end(1) : later.start()] + pair[1])
    return None


def _truncate_block(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    if not _in_one_round(pair):
        return None
    return _splice(data, pair.end(1) - 4, pair.end(1), b"")


def _split_round(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    return _insert(data, pair.end(1), SEPARATOR) if _in_one_round(pair) else None


def _move_round(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    """Move the block's whole round to the end of the file."""
    previous_separator = data.rfind(SEPARATOR, 0, pair.start())
    start = 0 if previous_separator < 0 else previous_separator + len(SEPARATOR)
    end = data.index(SEPARATOR, pair.end()) + len(SEPARATOR)
    if end == len(data):
        return None
    return data[:start] + data[end:] + data[start:end]


_NODE_DAMAGE = TrialDamage("a node id is altered", ("no-invention", "agreement"), _alter_node, certain=("agreement",))
DAMAGES: tuple[TrialDamage[bytes, re.Match[bytes]], ...] = (
    TrialDamage("a message is removed", _SESSION_RULES, lambda data, pair: _splice(data, *pair.span(1), b"")),
    TrialDamage(
        "a message is duplicated",
        ("no-duplicate", "session-order"),
        lambda data, pair: _insert(data, pair.end(1), pair[1]),
        certain=("no-duplicate",),
    ),
    TrialDamage("two messages of a round are swapped", _ORDER_RULES, _swap_blocks, certain=("order",)),
    TrialDamage("two messages of a session are swapped", ("session-order",), _swap_session_blocks),
    TrialDamage("a round is moved to the end", ("session-order", "real-time", "majority", "agreement"), _move_round),
    TrialDamage("a time is altered", ("order", "no-invention", "agreement"), _alter_time),
    TrialDamage("a text is altered", _SESSION_RULES, lambda data, pair: _insert(data, pair.end(1) - 1, b"7")),
    _NODE_DAMAGE,
    TrialDamage(
        "a message is invented",
        ("no-invention", "majority", "agreement"),
        lambda data, pair: _insert(data, pair.end(1), re.sub(rb"message: .*", b"message: 999999", pair[1])),
    ),
    TrialDamage("the file ends in the middle of a line", ("complete",), lambda data, pair: data[:-9]),
    TrialDamage("the last separator is missing", ("complete",), lambda data, pair: data[: -len(SEPARATOR)]),
    TrialDamage("a message is truncated", ("framing",), _truncate_block),
    TrialDamage("a separator is duplicated", ("framing",), lambda data, pair: data + SEPARATOR),
    TrialDamage("a separator lacks one #", ("framing",), lambda data, pair: data[: -len(SEPARATOR)] + SEPARATOR[1:]),
    TrialDamage("a round is split in two", ("majority", "agreement"), _split_round, certain=("majority",)),
    TrialDamage("a line ends in CR LF", ("framing",), lambda data, pair: _splice(data, pair.end(1) - 1, pair.end(1), b"\r\n")),
    TrialDamage(
        "binary garbage is inserted", ("framing",), lambda data, pair: _insert(data, pair.start(), b"\x00\xff\x1b[2J\n")
    ),
)


def _alter_sent_text(lines: list[bytes], index: int) -> list[bytes]:
    invoke = parse_event(lines[index])
    return [*lines[:index], _encode_event(invoke | {"text": f"7{invoke['text']}"}), *lines[index + 1 :]]


def _backdate_ack(lines: list[bytes], index: int) -> list[bytes] | None:
    seq = parse_event(lines[index])["seq"]
    for later in range(index, len(lines)):
        ok = parse_event(lines[later]) if b"%d" % seq in lines[later] else {}
        if (ok.get("event"), ok.get("seq")) == ("ok", seq):
            return [*lines[:later], _encode_event(ok | {"mono": 1}), *lines[later + 1 :]]
    return None


def _add_conflicting_ack(lines: list[bytes], index: int) -> list[bytes]:
    """Add an acknowledged message with the same number as one in the file, but another text."""
    invoke = parse_event(lines[index])
    return _add_acked_message(lines, invoke | {"text": f"7{invoke['text']}"})


def _add_extra_ack(lines: list[bytes], index: int) -> list[bytes]:
    seqs = [parse_event(line).get("seq", 0) for line in lines if b'"invoke"' in line]
    return _add_acked_message(lines, parse_event(lines[index]) | {"seq": max(seqs) + 1})


def _add_acked_message(lines: list[bytes], invoke: dict[str, Any]) -> list[bytes]:
    """Add a message that is sent and acknowledged right before the last line."""
    ok = {"event": "ok", "session": invoke["session"], "seq": invoke["seq"], "mono": invoke["mono"] + 1}
    return [*lines[:-1], _encode_event(invoke), _encode_event(ok), lines[-1]]


def _encode_event(event: dict[str, Any]) -> bytes:
    return json.dumps(event).encode() + b"\n"


HISTORY_DAMAGES = (
    TrialDamage("a history has an extra acknowledged message", ("no-loss",), _add_extra_ack),
    TrialDamage("a history has two acknowledged messages with the same number", ("no-loss",), _add_conflicting_ack),
    TrialDamage("a history has a different text", ("no-invention",), _alter_sent_text),
    TrialDamage("a history has a premature ack", ("real-time",), _backdate_ack),
)


def _shift_grant(votes: VoteIndex, _: None) -> VoteIndex | None:
    """Move the start of a granted turn by one byte, so that its writer has written where it was not allowed to."""
    for turns in votes.written_turns():
        key = turns.term, turns.round, turns.attempt
        grant = votes.grants.get(key)
        if grant is not None and grant.turn == turns.turn:
            shifted = grant.turns[:]
            shifted[1] += 1
            damaged = shallow_copy(votes)
            damaged.grants = votes.grants | {key: grant._replace(turns=shifted)}
            return damaged
    return None


def _flip_middle_byte(data: bytes, _: None) -> bytes:
    middle = len(data) // 2
    return _splice(data, middle, middle + 1, bytes([data[middle] ^ 1]))


_GRANT_DAMAGE = TrialDamage("a turn is written outside its grant", ("one-writer",), _shift_grant)
_COPY_DAMAGE = TrialDamage("a copy has a different byte", ("copies",), _flip_middle_byte)


@dataclass(frozen=True, slots=True)
class DamageTrial:
    """One kind of damage, the rules that `caught` it, and those that could have (none if evidence is missing)."""

    damage: str
    possible: tuple[str, ...]
    caught: tuple[str, ...]
    line: int = 0
    certain: tuple[str, ...] = ()  # the rules that must all detect this damage; of `possible`, one is enough

    @property
    def missed(self) -> bool:
        """Whether it should have been detected and was not."""
        is_unnoticed = bool(self.possible) and not set(self.caught) & set(self.possible)
        return is_unnoticed or not set(self.certain) <= set(self.caught)

    def cells(self) -> tuple[str, ...]:
        """Return the table row of this trial."""
        if self.missed:
            blind = [rule for rule in self.certain if rule not in self.caught] or self.possible
            return self.damage, "MISSED", ", ".join(blind), "-"
        if self.caught:
            return self.damage, "detected", ", ".join(self.caught), str(self.line or "-")
        return self.damage, "needs more evidence", "-", "-"


def trial_table(file: str, trials: Sequence[DamageTrial]) -> CommandResult:
    """Return a table of the trials. The exit code is 1 if any damage was missed, and 3 if there are no trials."""
    if not trials:
        return CommandResult([f"{file} has no messages from two different sessions, so there is nothing to damage."], [], 3)
    table = Table(("damage", "verdict", "rules", "line"), tuple(trial.cells() for trial in trials), frozenset({"line"}))
    detected = [trial for trial in trials if trial.caught and not trial.missed]
    sentence = f"{len(detected)} of {len(trials)} kinds of damage detected."
    rows = [pick_attributes(trial, "damage", "caught", "possible", "missed", "line") for trial in trials]
    exit_code = 1 if any(trial.missed for trial in trials) else 0
    return CommandResult((table, "", sentence), rows, exit_code)


def self_test(path: Path, evidence: Evidence, size: int | None = None, check: Check = check) -> CommandResult | CheckedFile:
    """Try every damage on copies of the first `size` bytes of a file (None: all); if they are invalid, return their report.

    If the file is larger than `MAX_COPY_BYTES`, only its beginning is used, and without the evidence, which is about all of it.
    `check` is the checker under test.

    Raises: OSError.
    """
    with path.open("rb") as stream:
        data = stream.read(MAX_COPY_BYTES + 1 if size is None else min(size, MAX_COPY_BYTES + 1))
    if len(data) > MAX_COPY_BYTES:
        data = data[: data.rfind(SEPARATOR, 0, MAX_COPY_BYTES) + len(SEPARATOR)]
        evidence = Evidence(node_kind=evidence.node_kind, is_bare=evidence.author == "unknown")
    evidence = replace(evidence, recorded_size=None, is_original=False)  # both describe the file, and not its copies
    with tempfile.TemporaryDirectory(prefix="votesync-verify-") as directory:
        copy = Path(directory) / path.name
        copy.write_bytes(data)
        baseline = check(copy, evidence)
        if baseline.failed or not baseline.size:
            original = check(path, evidence, size)
            evidence = replace(evidence, journals=())  # those of a running cluster are ahead of the copy
            baseline = check(copy, evidence)
            if original.failed or baseline.failed or not baseline.size:
                return original
        passing_rules = frozenset(verdict.rule for verdict in baseline.verdicts if verdict.status is Status.PASS)
        copies = evidence.copies
        evidence = replace(evidence, copies={})
        pair = _choose_pair(data)
        trials = []
        if pair is not None:
            for damage in _list_damages(evidence):
                if (damaged := damage.make(data, pair)) is not None:
                    copy.write_bytes(damaged)
                    trials.append(_make_trial(damage, check(copy, evidence), passing_rules))
            copy.write_bytes(data)
            trials += _try_histories(check, evidence, pair, copy, passing_rules)
            if evidence.votes and (votes := _GRANT_DAMAGE.make(evidence.votes, None)):
                trials.append(_make_trial(_GRANT_DAMAGE, check(copy, replace(evidence, votes=votes)), passing_rules))
        if len(copies) > 1:
            trials.append(_try_copies(check, copies, data, copy, passing_rules))
    return trial_table(str(path), trials)


def _list_damages(evidence: Evidence) -> Sequence[TrialDamage[bytes, re.Match[bytes]]]:
    """Return the damages of the file, each with the rules that it breaks for this kind of node."""
    if not evidence.allows_any_node:
        return DAMAGES
    return [replace(damage, breaks=damage.certain) if damage is _NODE_DAMAGE else damage for damage in DAMAGES]


def _choose_pair(data: bytes) -> re.Match[bytes] | None:
    """Return two neighbouring blocks of different sessions and ascending times: near the middle, in one round if possible."""
    pairs = [pair for pair in _PAIR.finditer(data) if int(pair[4]) < int(pair[8]) and pair[3] != pair[7]]
    pairs = [pair for pair in pairs if _in_one_round(pair)] or pairs
    return pairs[len(pairs) // 2] if pairs else None


def _find_invoke(lines: Sequence[bytes], session: bytes, time: bytes) -> int | None:
    """Return the index of the line of a history that records the message with this session and time."""
    for index, line in enumerate(lines):
        event = parse_event(line) if time in line else {}
        if event.get("session") == session.decode() and event.get("time") == int(time):
            return index
    return None


def _try_histories(
    check: Check, evidence: Evidence, pair: re.Match[bytes], copy: Path, passing_rules: frozenset[str]
) -> Iterator[DamageTrial]:
    """Damage the history of the session of the pair's second block."""
    files = evidence.histories.files if evidence.histories else []
    for name in files:
        lines = Path(name).read_bytes().splitlines(keepends=True)
        index = _find_invoke(lines, session=pair[7], time=pair[8])
        if index is None:
            continue
        others = [Path(other) for other in files if other != name]
        for damage in HISTORY_DAMAGES:
            damaged = damage.make(lines, index)
            if damaged is not None:
                path = copy.with_name(Path(name).name)
                path.write_bytes(b"".join(damaged))
                report = check(copy, replace(evidence, histories=read_histories([path, *others])))
                yield _make_trial(damage, report, passing_rules)
        return


def _try_copies(check: Check, nodes: Iterable[int], data: bytes, copy: Path, passing_rules: frozenset[str]) -> DamageTrial:
    """Change a byte in the middle of one node's copy."""
    copies = {node: copy.with_name(f"copy-{node}") for node in nodes}
    for path in (copy, *copies.values()):
        path.write_bytes(data)
    copies[max(copies)].write_bytes(_flip_middle_byte(data, None))
    return _make_trial(_COPY_DAMAGE, check(copy, Evidence(copies=copies)), passing_rules)


def _make_trial(damage: TrialDamage[Any, Any], report: CheckedFile, passing_rules: frozenset[str]) -> DamageTrial:
    breaks = damage.breaks
    counterexample = next((verdict.counterexample for verdict in report.failed if verdict.rule in breaks), None)
    line = 0
    if counterexample is not None:
        line = next((place.line for place in counterexample.places if not place.source), 0)
    undecided = {verdict.rule for verdict in report.unchecked}  # a rule that reports missing evidence has not missed anything
    possible = tuple(rule for rule in breaks if rule in passing_rules and rule not in undecided)
    certain = tuple(rule for rule in damage.certain if rule in possible)
    return DamageTrial(damage.name, possible, tuple(verdict.rule for verdict in report.failed), line, certain)
