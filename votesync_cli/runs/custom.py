"""Reads the evidence of nodes that log no votes (docs/reference/node-contract.md) into a recording.

The `RunEvidence` says where the files of a run are, the `VoteLogIndex` what its vote logs contain, and the `Recording` has the
decoded events on one time axis.
"""

from __future__ import annotations

from collections import defaultdict
from itertools import chain, islice
from pathlib import PurePath

from votesync_cli.jsonlines import parse_json_lines
from votesync_cli.project.spec import parse_node_service_name
from votesync_cli.runs.evidence import RunEvidence
from votesync_cli.votelog.blocks import parse_file_rounds
from votesync_cli.votelog.custom_run import CustomRun
from votesync_cli.votelog.events import Fault, Heal
from votesync_cli.votelog.log_index import VoteLogIndex
from votesync_cli.votelog.node_output import NodeOutput
from votesync_cli.votelog.recording import Recording, add_histories, find_downtimes
from votesync_cli.votelog.sections import read_sections


def read_custom_run(evidence: RunEvidence, index: VoteLogIndex) -> Recording | None:
    """Return a recording with `custom` filled in, or None if the nodes are votesync's own or log votes.

    Raises: OSError, VotesyncError.
    """
    has_custom_nodes = evidence.logs.has_links  # only they are connected through the relay
    if not has_custom_nodes or index.rounds:
        return None
    recording = index.read_outline()
    # The relay logs only faults. Any other event comes from a node, which therefore does write a vote log.
    if not all(isinstance(event, Fault | Heal) for event in recording.events):
        return None
    add_histories(recording, evidence.history_lines())
    outputs = _read_outputs(evidence)
    clock_origin_us = recording.base or _find_client_clock_base(evidence)
    # The critical sections that the nodes reported in their output.
    sections = sorted(
        chain.from_iterable(read_sections(node, output.lines, shift=-clock_origin_us) for node, output in outputs.items())
    )
    actions = evidence.manual_actions()
    times = [event.t for event in recording.events]
    times += [action.time_on_axis(clock_origin_us) for action in actions]
    for section in sections:
        times += [section.start, section.end]
    for message in recording.sent.values():
        last_sent_at, _ = message.send_attempts[-1]
        times += [message.first_sent_at, last_sent_at]
        if message.answered_at is not None:
            times.append(message.answered_at)
    end = max(times, default=0)
    recording.base = clock_origin_us
    recording.members = sorted({*outputs, *range(evidence.run.nodes if evidence.run else 0)})
    recording.paused = find_downtimes(actions, clock_origin_us, end, ("pause",))
    down = find_downtimes(actions, clock_origin_us, end, ("kill", "stop"))
    recording.custom = CustomRun(
        rounds=list(parse_file_rounds(evidence.file_lines())),
        sections=sections,
        outputs=outputs,
        down=down,
        start=min(times, default=0),
        end=end,
    )
    return recording


def _read_outputs(evidence: RunEvidence) -> dict[int, NodeOutput]:
    lines = defaultdict[int, list[str]](list)
    for line in evidence.logs.lines_by_time():
        node = parse_node_service_name(PurePath(line.service).stem)  # a recorded run gives the path of the log
        if node is not None:
            lines[node].append(line.line)
    return {node: NodeOutput(tuple(printed)) for node, printed in lines.items()}


def _find_client_clock_base(evidence: RunEvidence) -> int:
    """Return the Unix time in microseconds at which the clients' monotonic clock was zero; 0 without histories."""
    for history in evidence.history_lines():
        for event in parse_json_lines(islice(history, 1)):
            match event:
                case {"ts": float(ts) | int(ts), "mono": int(mono)}:
                    return int(ts * 1e6) - mono
    return 0
