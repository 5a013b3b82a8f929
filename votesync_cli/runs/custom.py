"""Reads the evidence of nodes that log no votes (docs/reference/node-contract.md) into a recording."""

from __future__ import annotations

import re
from collections import defaultdict
from itertools import chain, islice

from votesync_cli.jsonlines import json_objects
from votesync_cli.runs.case import Case
from votesync_cli.votes.blocks import rounds_in
from votesync_cli.votes.custom_run import CustomRun
from votesync_cli.votes.events import Fault, Heal
from votesync_cli.votes.log_index import VoteLogIndex
from votesync_cli.votes.node_output import NodeOutput
from votesync_cli.votes.recording import Recording, add_histories, pauses
from votesync_cli.votes.sections import read_sections

_NODE_LOG = re.compile(r"cluster_sync_(\d{1,3})(?:\.log)?\Z")


def read_custom_run(evidence: Case, index: VoteLogIndex) -> Recording | None:
    """Return a recording with `custom` filled in, or None if the nodes are votesync's own or log votes.

    Raises: OSError, VotesyncError.
    """
    if not evidence.logs.has_links or index.rounds:
        return None
    recording = index.read_outline()
    if not all(isinstance(event, Fault | Heal) for event in recording.events):
        return None
    add_histories(recording, evidence.history_lines())
    outputs = _read_outputs(evidence)
    base = recording.base or _find_client_clock_base(evidence)
    sections = sorted(chain.from_iterable(read_sections(node, output.lines, -base) for node, output in outputs.items()))
    actions = evidence.deeds()
    times = [event.t for event in recording.events]
    times += [action.at(base) for action in actions]
    for section in sections:
        times += [section.start, section.end]
    for message in recording.sent.values():
        last_sent_at, _ = message.tries[-1]
        times += [message.invoked, last_sent_at]
        if message.answered is not None:
            times.append(message.answered)
    end = max(times, default=0)
    recording.base = base
    recording.members = sorted({*outputs, *range(evidence.run.nodes if evidence.run else 0)})
    recording.paused = pauses(actions, base, end)
    down = pauses(actions, base, end, ("kill", "stop"))
    recording.custom = CustomRun(list(rounds_in(evidence.lines())), sections, outputs, down, min(times, default=0), end)
    return recording


def _read_outputs(evidence: Case) -> dict[int, NodeOutput]:
    lines = defaultdict[int, list[str]](list)
    for line in evidence.logs.by_time():
        if match := _NODE_LOG.search(line.service):
            lines[int(match[1]) - 1].append(line.line)
    return {node: NodeOutput(tuple(printed)) for node, printed in lines.items()}


def _find_client_clock_base(evidence: Case) -> int:
    """Return the Unix time in microseconds at which the clients' monotonic clock was zero; 0 without histories."""
    for history in evidence.history_lines():
        for event in json_objects(islice(history, 1)):
            match event:
                case {"ts": float(ts) | int(ts), "mono": int(mono)}:
                    return int(ts * 1e6) - mono
    return 0
