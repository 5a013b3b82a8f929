"""`verify --self-test`: damages copies of a valid file in every known way, and shows which rule detects each damage.

A damage has to be detected by one of the rules that it breaks, unless the evidence for all of them is missing.
"""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Generic, TypeVar

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.jsonlines import pick
from votesync_cli.result import Answer, Table
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.history import event_on, read_histories
from votesync_cli.verify.verdict import Report, Status

MOST = 32 * 1024 * 1024  # bytes of a file that are copied
Whole = TypeVar("Whole")
Spot = TypeVar("Spot")

_BLOCK = rb"(Container (\d+) \nMensagem: client (\S+) time: (\d+) - message: .*\n)"
_PAIR = re.compile(
    _BLOCK + b"(?=(?:" + SEPARATOR + b")?" + _BLOCK + b")"
)  # 1 to 4: a block, its node, session, time; 5 to 8: the next
_ORDER, _SESSIONS = ("order", "session-order", "no-invention"), ("session-order", "no-loss", "no-invention")


@dataclass(frozen=True, slots=True)
class Damage(Generic[Whole, Spot]):
    """One way to damage evidence, and the rules that it may break; `make` returns None if it does not apply.

    `make` gets a file and a pair of its blocks, or the lines of a client's history and the place of a block's `invoke`.
    """

    name: str
    breaks: tuple[str, ...]
    make: Callable[[Whole, Spot], Whole | None]


def _put(data: bytes, start: int, end: int, new: bytes) -> bytes:
    return data[:start] + new + data[end:]


def _into(data: bytes, at: int, new: bytes) -> bytes:
    return _put(data, at, at, new)


def _in_one_round(pair: re.Match[bytes]) -> bool:
    return pair.end(1) == pair.start(5)


def _altered_time(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    return _put(data, *pair.span(4), b"%d" % (int(pair[8]) + 1)) if _in_one_round(pair) else None


def _altered_node(data: bytes, pair: re.Match[bytes]) -> bytes:
    return _put(data, *pair.span(2), b"%d" % ((int(pair[2]) + 1) % 64))


def _swapped(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    return _put(data, pair.start(1), pair.end(5), pair[5] + pair[1]) if _in_one_round(pair) else None


def _truncated(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    return _put(data, pair.end(1) - 4, pair.end(1), b"") if _in_one_round(pair) else None


def _split(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    return _into(data, pair.end(1), SEPARATOR) if _in_one_round(pair) else None


def _moved(data: bytes, pair: re.Match[bytes]) -> bytes | None:
    """Move the block's whole round to the end of the file."""
    start = data.rfind(SEPARATOR, 0, pair.start()) + len(SEPARATOR) if SEPARATOR in data[: pair.start()] else 0
    end = data.index(SEPARATOR, pair.end()) + len(SEPARATOR)
    return data[:start] + data[end:] + data[start:end] if end < len(data) else None


DAMAGES: tuple[Damage[bytes, re.Match[bytes]], ...] = (
    Damage("a block is removed", _SESSIONS, lambda data, pair: _put(data, *pair.span(1), b"")),
    Damage("a block is duplicated", ("no-duplicate", "session-order"), lambda data, pair: _into(data, pair.end(1), pair[1])),
    Damage("two blocks of a round are swapped", _ORDER, _swapped),
    Damage("a round is moved to the end", ("session-order", "real-time", "majority", "agreement"), _moved),
    Damage("a time is altered", ("order", "no-invention", "agreement"), _altered_time),
    Damage("a text is altered", _SESSIONS, lambda data, pair: _into(data, pair.end(1) - 1, b"7")),
    Damage("a node id is altered", ("no-invention", "agreement"), _altered_node),
    Damage(
        "a block is invented",
        ("no-invention", "majority", "agreement"),
        lambda data, pair: _into(data, pair.end(1), re.sub(rb"message: .*\n\Z", b"message: 999999\n", pair[1])),
    ),
    Damage("the file ends in the middle of a line", ("complete",), lambda data, pair: data[:-9]),
    Damage("the last separator is missing", ("complete",), lambda data, pair: data[: -len(SEPARATOR)]),
    Damage("a block is truncated", ("framing",), _truncated),
    Damage("a separator is duplicated", ("framing",), lambda data, pair: data + SEPARATOR),
    Damage("a separator lacks one #", ("framing",), lambda data, pair: data[: -len(SEPARATOR)] + SEPARATOR[1:]),
    Damage("a round is split in two", ("majority", "agreement"), _split),
    Damage("a line ends in CR LF", ("framing",), lambda data, pair: _put(data, pair.end(1) - 1, pair.end(1), b"\r\n")),
    Damage("binary garbage is inserted", ("framing",), lambda data, pair: _into(data, pair.start(), b"\x00\xff\x1b[2J\n")),
)


def _sent_otherwise(lines: list[bytes], at: int) -> list[bytes]:
    invoke = event_on(lines[at])
    return [*lines[:at], _line(invoke | {"text": f"7{invoke['text']}"}), *lines[at + 1 :]]


def _acknowledged_early(lines: list[bytes], at: int) -> list[bytes] | None:
    seq = event_on(lines[at])["seq"]
    for place in range(at, len(lines)):
        ok = event_on(lines[place]) if b"%d" % seq in lines[place] else {}
        if (ok.get("event"), ok.get("seq")) == ("ok", seq):
            return [*lines[:place], _line(ok | {"mono": 1}), *lines[place + 1 :]]
    return None


def _acknowledged_otherwise(lines: list[bytes], at: int) -> list[bytes]:
    """Another message under the number of one that is in the file, acknowledged as well."""
    invoke = event_on(lines[at])
    return _with_an_ack(lines, invoke | {"text": f"7{invoke['text']}"})


def _acknowledged_more(lines: list[bytes], at: int) -> list[bytes]:
    seqs = [event_on(line).get("seq", 0) for line in lines if b'"invoke"' in line]
    return _with_an_ack(lines, event_on(lines[at]) | {"seq": max(seqs) + 1})


def _with_an_ack(lines: list[bytes], invoke: dict[str, Any]) -> list[bytes]:
    """Sent and acknowledged right before the client ended."""
    ok = {"event": "ok", "session": invoke["session"], "seq": invoke["seq"], "mono": invoke["mono"] + 1}
    return [*lines[:-1], _line(invoke), _line(ok), lines[-1]]


def _line(event: dict[str, Any]) -> bytes:
    return json.dumps(event).encode() + b"\n"


HISTORY_DAMAGES = (
    Damage("a history has an extra acknowledged message", ("no-loss",), _acknowledged_more),
    Damage("a history has two acknowledged messages with the same number", ("no-loss",), _acknowledged_otherwise),
    Damage("a history has a different text", ("no-invention",), _sent_otherwise),
    Damage("a history has a premature ack", ("real-time",), _acknowledged_early),
)


@dataclass(frozen=True, slots=True)
class DamageTrial:
    """One damage, the rules that detected it, and those that could have; `possible` is empty if the evidence is missing."""

    damage: str
    possible: tuple[str, ...]
    caught: tuple[str, ...]
    line: int = 0

    @property
    def missed(self) -> bool:
        """Whether it should have been detected and was not."""
        return bool(self.possible) and not set(self.caught) & set(self.possible)

    def cells(self) -> tuple[str, ...]:
        """The row of this trial."""
        if self.caught:
            return self.damage, "detected", ", ".join(self.caught), str(self.line or "-")
        return self.damage, "MISSED" if self.possible else "needs more evidence", "-", "-"


def trial_table(file: str, trials: Sequence[DamageTrial]) -> Answer:
    """A row for each trial. The exit code is 1 if a damage was missed, 3 if there was none to try."""
    if not trials:
        return Answer([f"{file} has no blocks of two sessions, so there is nothing to damage."], [], 3)
    table = Table(("damage", "verdict", "rules", "line"), tuple(trial.cells() for trial in trials), frozenset({"line"}))
    sentence = f"{sum(bool(trial.caught) for trial in trials)} of {len(trials)} kinds of damage detected."
    rows = [pick(trial, "damage", "caught", "possible", "missed", "line") for trial in trials]
    return Answer((table, "", sentence), rows, int(any(trial.missed for trial in trials)))


def self_test(path: Path, evidence: Evidence, size: int | None = None) -> Answer | Report:
    """Try every damage on copies of the first `size` bytes of a file (None: all); if they are invalid, return their report.

    Of a file larger than `MOST` its beginning is used, without evidence, which speaks of the whole. Raises: OSError.
    """
    with path.open("rb") as stream:
        data = stream.read(MOST + 1 if size is None else min(size, MOST + 1))
    if len(data) > MOST:
        data, evidence = data[: data.rfind(SEPARATOR, 0, MOST) + len(SEPARATOR)], Evidence()
    evidence = replace(evidence, recorded_size=None, is_original=False)  # both describe the file, and not its copies
    with tempfile.TemporaryDirectory(prefix="votesync-verify-") as directory:
        copy = Path(directory) / path.name
        copy.write_bytes(data)
        good = check(copy, evidence)
        if good.exit_code:
            real = check(path, evidence, size)
            evidence = replace(evidence, journals=())  # those of a running cluster are ahead of the copy
            good = check(copy, evidence)
            if real.exit_code or good.exit_code:
                return real
        able = frozenset(verdict.rule for verdict in good.verdicts if verdict.status is Status.PASS)
        copies, evidence = evidence.copies, replace(evidence, copies={})
        pairs = [pair for pair in _PAIR.finditer(data) if pair[4] < pair[8] and pair[3] != pair[7]]
        pairs = [pair for pair in pairs if _in_one_round(pair)] or pairs
        trials = []
        if pairs:
            pair = pairs[len(pairs) // 2]
            for damage in DAMAGES:
                if (damaged := damage.make(data, pair)) is not None:
                    copy.write_bytes(damaged)
                    trials.append(_trial(damage.name, damage.breaks, check(copy, evidence), able))
            copy.write_bytes(data)
            trials += _try_histories(evidence, pair, copy, able)
        if len(copies) > 1:
            trials.append(_try_copies(copies, data, copy, able))
    return trial_table(str(path), trials)


def _try_histories(evidence: Evidence, pair: re.Match[bytes], copy: Path, able: frozenset[str]) -> Iterator[DamageTrial]:
    """Damage the history of the session that the pair's second block is of."""
    files = evidence.histories.files if evidence.histories else []
    session, time = pair[7].decode(), int(pair[8])
    for name in files:
        lines = Path(name).read_bytes().splitlines(keepends=True)
        maybe = ((place, event_on(line)) for place, line in enumerate(lines) if pair[8] in line)
        at = next((place for place, event in maybe if (event.get("session"), event.get("time")) == (session, time)), None)
        if at is None:
            continue
        others = [Path(other) for other in files if other != name]
        for damage in HISTORY_DAMAGES:
            damaged = damage.make(lines, at)
            if damaged is not None:
                path = copy.with_name(Path(name).name)
                path.write_bytes(b"".join(damaged))
                report = check(copy, replace(evidence, histories=read_histories([path, *others])))
                yield _trial(damage.name, damage.breaks, report, able)
        return


def _try_copies(nodes: Iterable[int], data: bytes, copy: Path, able: frozenset[str]) -> DamageTrial:
    """Change a byte in the middle of one node's copy."""
    copies, middle = {node: copy.with_name(f"copy-{node}") for node in nodes}, len(data) // 2
    for path in (copy, *copies.values()):
        path.write_bytes(data)
    copies[max(copies)].write_bytes(_put(data, middle, middle + 1, bytes([data[middle] ^ 1])))
    return _trial("a copy has a different byte", ("copies",), check(copy, Evidence(copies=copies)), able)


def _trial(name: str, breaks: tuple[str, ...], report: Report, able: frozenset[str]) -> DamageTrial:
    shown = next((verdict.counterexample for verdict in report.failed if verdict.rule in breaks), None)
    line = next((place.line for place in shown.places if not place.source), 0) if shown is not None else 0
    undecided = {verdict.rule for verdict in report.unchecked}  # to admit that evidence is missing is no miss
    possible = tuple(rule for rule in breaks if rule in able and rule not in undecided)
    return DamageTrial(name, possible, tuple(verdict.rule for verdict in report.failed), line)
