"""Makes chains of rounds, their journals, and the vote logs that match them, for the tests of `verify`."""

from collections.abc import Sequence
from pathlib import Path

from node_runtime.disk.journal import Journal
from node_runtime.protocol.messages import GENESIS, Policy, Round, RoundMessage
from node_runtime.protocol.round_codec import encode_round
from tests.support.portable_storage import PortableStorage
from tests.support.verify_builders import blocks
from tests.support.vote_builders import logs_of

TAG = b"verifier"


def chain(contents: Sequence[Sequence[tuple[int, str, int, str]]], after: Round | None = None, term: int = 1) -> list[Round]:
    """Rounds that follow one another."""
    made: list[Round] = []
    last = after
    for rows in contents:
        messages = [RoundMessage(row[2], row[0], row[1], 1, blocks(row)) for row in rows]
        parent, index, offset = (last.digest, last.index + 1, last.end) if last else (GENESIS, 1, 0)
        last = encode_round(index, term, parent, Policy.TURNS, offset, messages)
        made.append(last)
    return made


def write(
    directory: Path,
    node: int,
    rounds: Sequence[Round],
    decided: int,
    synced: int = 0,
    cut: Sequence[Round] = (),
    nodes: int = 5,
) -> Path:
    """A journal with these rounds; with `cut`, those were there first and are replaced."""
    place = directory / f"cluster_sync_{node + 1}"
    journal = Journal.open(PortableStorage(), str(place), TAG, node, 65536, lambda *_: None, range(nodes))
    if cut:
        journal.append(0, list(cut), 0, 0)
    journal.append(0, list(rounds), decided, synced)
    journal.close()
    return place


def make_logs(rounds, first=1, **options):
    """Logs with the digests of the journals, of processes that start before round `first`."""
    made = chain(rounds)
    logs = logs_of(rounds, **options)
    for log in logs.values():
        log[:] = [event for event in log if event.get("round", first) >= first]
        log[0]["last"] = first - 1
        for event in log:
            if "digest" in event:
                event["digest"] = made[event["round"] - 1].digest.hex()[:16]
    return logs
