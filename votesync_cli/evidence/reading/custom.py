"""Reads the evidence of nodes that log no votes (docs/reference/node-contract.md) into a recording.

The `RunEvidence` says where the files of a run are, the `VoteLogIndex` what its vote logs contain, and the `Recording` has the
decoded events on one time axis.
"""

from collections import defaultdict, deque
from collections.abc import Iterator
from itertools import islice
from operator import attrgetter
from pathlib import PurePath

from node_runtime.protocol.link_records import MAX_CONTENT
from votesync_cli.cluster.project.node_kinds import PRINTED_FILE
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.voting import logs_votes
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.runs.logs import read_file_lines
from votesync_cli.evidence.votelog.activity import ActivityReader, PeerMessage, PrintedLine
from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.evidence.votelog.custom_run import CustomRun
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.evidence.votelog.recording import Recording, add_histories, list_commanded_downtimes
from votesync_cli.sections.markers import is_section_marker
from votesync_cli.sections.reader import read_sections
from votesync_cli.support.jsonlines import parse_json_lines

MAX_MESSAGES = 50_000
MAX_PRINTED = 20_000


def read_custom_run(reader: RunReader, index: VoteLogIndex) -> Recording | None:
    """Return a recording with `custom` filled in, or None if the nodes are votesync's own or log votes.

    Raises: OSError, VotesyncError.
    """
    evidence = reader.evidence
    if logs_votes(evidence.node_kind, index.list_outline_lines()):
        return None
    recording = index.read_outline()
    add_histories(recording, evidence.history_lines())
    logs = _Logs(evidence)
    outputs = {node: NodeOutput(tuple(lines)) for node, lines in logs.lines.items()}
    clock_origin_us = recording.base or _find_client_clock_base(evidence)
    messages = sorted((message.shifted(-clock_origin_us) for message in logs.messages), key=attrgetter("t"))
    printed = sorted((line._replace(t=line.t - clock_origin_us) for line in logs.printed), key=attrgetter("t"))
    sections = read_sections(logs.lines.items(), -clock_origin_us).sections
    actions = reader.read_actions(recording.clocks, clock_origin_us)
    times = [event.t for event in recording.events]
    times += [action.time_on_axis(clock_origin_us) for action in actions]
    times += [line.t for line in printed]
    for peer_message in messages:
        times += [peer_message.t, peer_message.arrives]
    for section in sections:
        times += [section.start, section.end]
    for message in recording.sent.values():
        last_sent_at, _ = message.send_attempts[-1]
        times += [message.first_sent_at, last_sent_at]
        if message.answered_at is not None:
            times.append(message.answered_at)
    own_start = round(evidence.run.started.timestamp() * 1e6) - clock_origin_us if evidence.run else min(times, default=0)
    if evidence.run and evidence.run.is_of_test:  # if its start has failed, it was recorded only afterwards
        times += [round(each.started_at * 1e6) - clock_origin_us for each in evidence.services if each.started_at]
    start = min([own_start, *times])
    end = max(times, default=start)
    recording.base = clock_origin_us
    recorded_nodes = (evidence.run.node_names or range(evidence.run.nodes)) if evidence.run else ()
    members = {*outputs, *recorded_nodes, *(line.node for line in printed)}
    recording.members = sorted(members.union(*((message.source, message.target) for message in messages)))
    recording.observed = list_commanded_downtimes(actions, clock_origin_us)
    earlier = reader.other_parts.before
    recording.custom = CustomRun(
        rounds=list(parse_file_rounds(evidence.file_lines())),
        sections=sections,
        outputs=outputs,
        start=start,
        end=end,
        messages=messages,
        printed=printed,
        notes=list(logs.list_notes()),
        names=evidence.node_names,
        replicas={each.id: len(each.replica_states) for each in evidence.services if each.role == "node"},
        own_offset=earlier[-1].end if earlier else 0,
        own_start=own_start,
    )
    return recording


class _Logs:
    """What the nodes printed and sent, with Unix times in microseconds. Of a long run, only the end is kept."""

    def __init__(self, evidence: RunEvidence) -> None:
        self.lines = defaultdict[int, list[str]](list)
        self.messages = deque[PeerMessage](maxlen=MAX_MESSAGES)
        self.printed = deque[PrintedLine](maxlen=MAX_PRINTED)
        self._reader = ActivityReader()
        for line in evidence.logs.lines_by_time():
            node = parse_node_service_name(PurePath(line.service).stem)  # a recorded run gives the path of the log
            if node is None:
                self._add(self._reader.read(line.line))
                continue
            self.lines[node].append(line.line)
            if line.ts:  # from the engine
                self._add(PrintedLine(round(line.ts * 1e6), node, line.line[:MAX_CONTENT]))
        if evidence.directory is not None:
            for record in read_file_lines(*files_in(evidence.directory / store.CLIENTS / PRINTED_FILE)):
                self._add(self._reader.read(record.decode(errors="replace")))

    def _add(self, item: PeerMessage | PrintedLine | None) -> None:
        if isinstance(item, PeerMessage):
            self.messages.append(item)
        elif item is not None and item.text.strip() and not is_section_marker(item.text):
            self.printed.append(item)

    def list_notes(self) -> Iterator[str]:
        """Yield a sentence for each limit that was reached."""
        if self._reader.unrecorded:
            yield f"{self._reader.unrecorded:,} messages or printed lines came too fast to be recorded."
        if len(self.messages) == MAX_MESSAGES:
            yield f"Only the last {MAX_MESSAGES:,} messages between the nodes are drawn."
        if len(self.printed) == MAX_PRINTED:
            yield f"Only the last {MAX_PRINTED:,} printed lines are drawn."


def _find_client_clock_base(evidence: RunEvidence) -> int:
    """Return the Unix time in microseconds at which the clients' monotonic clock was zero; 0 without histories."""
    for history in evidence.history_lines():
        for event in parse_json_lines(islice(history, 1)):
            match event:
                case {"ts": float(ts) | int(ts), "mono": int(mono)}:
                    return int(ts * 1e6) - mono
    return 0
