"""Under any schedule of overlapping faults and repeated outages, all displays say what was active, when, and how often.

The schedule is the oracle. Its commands pass through the real parser and the real rules of each node.
"""

import json
import re
from collections import Counter
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import permutations
from random import Random

import pytest

from node_runtime.net.faults.rules import FaultController, LinkFaults
from node_runtime.protocol.events import EVENT_TYPES, ClusterEvent
from node_runtime.text_log import Narrator
from tests.support.cli import votesync
from tests.support.pages import page_data
from tests.support.run_builders import EPOCH, FakeCluster
from votesync_cli.chaos.fault_parser import parse_fault
from votesync_cli.chaos.inject import add_identity
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.commands.status import status_table
from votesync_cli.evidence.votelog.stream import VoteStream
from votesync_cli.views.report import tables
from votesync_cli.views.timeline.diagram import draw_timeline
from votesync_cli.views.timeline.svg import render_svg
from votesync_cli.views.timeline.text import spoken
from votesync_cli.views.top import text as top
from votesync_cli.views.top.snapshot import RoundMeter, build_snapshot

NODES = range(4)
STEP_US = 2_000_000  # all times of a schedule are in steps
END = 20


@dataclass
class Planned:
    """A fault of the schedule. `label` names it on the ring, and `held` has the (node, step) pairs at which it is active."""

    words: str
    title: str
    label: str
    nodes: set
    links: set
    start: int = 0
    end: int = END
    held: set = field(default_factory=set)

    def holders(self, step):
        return {node for node in NODES if (node, step) in self.held}


def draw_fault(random, is_old):
    a, b = random.sample(NODES, 2)
    rest = ",".join(str(node) for node in NODES if node != a)
    around = {link for link in permutations(NODES, 2) if a in link}
    ms = random.choice([20, 300])
    choices = [
        (f"partition {a}", f"partition {' / '.join(sorted([str(a), rest]))}", "cut", {*NODES}, around),
        (f"cut {a}:{b}", f"cut from {a} to {b}", "cut", {a, b}, {(a, b)}),
        (f"delay {a}:{b} {ms}ms", f"delay from {a} to {b}, {ms} ms", f"delay {ms} ms", {a}, {(a, b)}),
        (f"skew {a} +{ms}s", f"skew, +{ms},000 ms", "", {a}, set()),
    ]
    if not is_old:  # old logs do not say which direction was named first, or whether two cuts were meant as a partition
        choices += [
            (f"cut {a}<->{b}", f"cut from {a} to {b} and from {b} to {a}", "cut", {a, b}, {(a, b), (b, a)}),
            (f"cut {a}", f"cut from {a} to {rest} and from {rest} to {a}", "cut", {*NODES}, around),
            (f"drop {a} 5%", f"drop from {a} to {rest} and from {rest} to {a}, 5 %", "drop 5 %", {*NODES}, around),
        ]
    return Planned(*random.choice(choices))


class Run:
    """Draws a schedule and plays it. With `is_old`, the nodes log as those of 0.6.0 do."""

    def __init__(self, seed, is_old):
        self.is_old = is_old
        self.maker = maker = FakeCluster(len(NODES))
        self.faults = []
        self.kills = []  # (step, node)
        self.statuses = {}
        self.controllers = {node: FaultController(LinkFaults(node, NODES), NODES, allowed=True, on_change=id) for node in NODES}
        random = Random(seed)
        maker.round(0)
        for step in range(1, END):
            maker.now = 1_000_000 + step * STEP_US
            for node, controller in self.controllers.items():
                self.log_rules(node, "heal", controller.poll(maker.now))
            action = random.choice(["fault"] * 4 + ["outage"] * 4 + ["heal", "round"])
            if action == "fault":
                for _ in range(1 if is_old else random.randint(1, 2)):
                    self.inject(draw_fault(random, is_old), step, random.choice([None, 1, 3, 6]))
            elif action == "outage":
                self.kill_or_start(random.choice([2, 3]), step)
            elif action == "heal":
                self.heal(step)
            else:
                maker.round(0)
            for fault in self.faults:
                fault.held |= {(node, step) for node in fault.nodes & maker.alive if step < fault.end}
            self.statuses[step] = [self.report_status(node) for node in sorted(maker.alive)]
        maker.now = 1_000_000 + END * STEP_US
        maker.round(0)

    def log_rules(self, node, event, rules, **more):
        if node not in self.maker.alive:
            return
        for rule in rules:  # a node sets its clock before it logs any of the rules
            if rule["kind"] == "skew":
                self.maker.skew[node] = self.maker.skew.get(node, 0) + rule["amount"] / (1000 if event == "fault" else -1000)
        for rule in rules:
            fields = {"detail": rule} if event == "fault" or not self.is_old else {}
            self.maker.log_event(node, event, after=10, fault=rule["kind"], **fields, **({} if self.is_old else more))

    def inject(self, fault, step, steps):
        fault.nodes &= self.maker.alive
        fault.start = step
        fault.end = min(END, step + (steps or END))
        self.faults += [fault] if fault.nodes else []
        parsed = parse_fault(fault.words.split(), NODES, None)
        for request in parsed.requests if self.is_old else add_identity(parsed.kind, parsed.requests):
            for node in self.maker.alive:
                reply = self.controllers[node].handle(request | {"for_ms": steps and steps * 2000 - 10}, self.maker.now)
                self.log_rules(node, "fault", [reply["fault"]] if reply["applied"] else [])

    def heal(self, step):
        for fault in self.faults:
            fault.end = min(fault.end, step)
        for node, controller in self.controllers.items():
            self.log_rules(node, "heal", controller.handle({"op": "heal"}, self.maker.now)["healed"])

    def kill_or_start(self, node, step):
        maker = self.maker
        if node in maker.alive:
            self.kills.append((step, node))
            maker.kill(node)
            return
        maker.skew[node] = 0
        maker.start(node)
        stored = json.loads(json.dumps(self.controllers[node].requests(maker.now)))
        self.controllers[node].handle({"op": "heal"}, maker.now)
        self.log_rules(node, "fault", self.controllers[node].restore(stored, maker.now), resumed=True)

    def report_status(self, node):
        rules = self.controllers[node].handle({"op": "faults"}, self.maker.now)["faults"]
        return NodeStatus(f"n{node}", node, "running", {"role": "follower", "healthy": True, "faults": rules})

    def list_news(self):
        """Return (step, kind, subject, reporting nodes) for each thing that a list of events has to tell."""
        news = [(step, "peer_down", str(node), {each.node for each in self.statuses[step]}) for step, node in self.kills]
        news += [(fault.start, "fault", fault.title, fault.nodes) for fault in self.faults]
        news += [(fault.end, "heal", fault.title, fault.holders(fault.end - 1)) for fault in self.faults if fault.end < END]
        return sorted((step, kind, subject, sorted(nodes)) for step, kind, subject, nodes in news if nodes)


def normalize(text):
    return re.sub(r", ends in .*|  \[term.*", "", text).replace("milliseconds", "ms")


def read_news(timed_lines):
    """Read (microseconds, line) pairs as a user does, in the form of `list_news`."""
    kinds = {": fault injected:": "fault", ": fault healed:": "heal", " lost node": "peer_down"}
    news = []
    for us, line in timed_lines:
        if match := re.search(rf"nodes? ([\d, and]+?)({'|'.join(kinds)}) ([^:]*)", normalize(line)):
            news.append((round(us / STEP_US), kinds[match[2]], match[3], list(map(int, re.findall(r"\d", match[1])))))
    return sorted(news)


def add_times(lines, zone=None):
    """Yield each line that begins with a time of day, with the microseconds since the start of the run."""
    steps = {f"{datetime.fromtimestamp(EPOCH + 1 + 2 * step, zone):%T}": step for step in range(END + 1)}
    return ((steps[line[:8]] * STEP_US, line) for line in lines if line[:1].isdigit())


def split_by_node(news):
    return sorted((step, kind, subject, [node]) for step, kind, subject, nodes in news for node in nodes)


@pytest.fixture(scope="module", params=range(24))
def run(request):
    return Run(request.param, is_old=request.param % 3 == 0)


def test_tail_tells_each_occurrence_once_under_every_filter(run, tmp_path):
    directory = str(run.maker.write_run(tmp_path / "run"))
    for kind in None, "fault", "heal", "peer_down":
        output = votesync(tmp_path, "--plain", "tail", "--run", directory, "-n", "all", *(["--event", kind] if kind else []))
        assert read_news(add_times(output.stdout.splitlines())) == [each for each in run.list_news() if kind in (None, each[1])]


def test_top_lists_the_newest_occurrences(run):
    stream = VoteStream(NODES)
    for node in NODES:
        for line in run.maker.log_lines(node):
            stream.add_line(line)
    meter = RoundMeter()
    meter.add_items(stream.close())
    shown = read_news(add_times(top.event_lines(build_snapshot("p", (), meter, EPOCH), UTC), UTC))
    oldest = shown[0][0]  # of which it may have dropped some reports
    assert [each for each in shown if each[0] > oldest] == [each for each in run.list_news() if each[0] > oldest]


def test_text_logs_and_the_timeline_tell_each_occurrence_once_for_each_node(run):
    expected = split_by_node(run.list_news())
    lines = spoken(draw_timeline(run.maker.recording()))
    assert read_news((float(line.split()[1]) * 1e6, line) for line in lines) == expected
    if not run.is_old:  # a node narrates only its own version's events
        told = []
        for log in run.maker.logs.values():
            for event in log:
                if event["event"] == "start":
                    narrator = Narrator()
                told += [(event["mono"] - 1_000_000, line) for line in narrator.narrate(event)]
        assert read_news(told) == expected


def test_status_and_top_list_the_active_faults(run):
    for step, statuses in run.statuses.items():
        lines = top.problem_lines(build_snapshot("p", tuple(statuses), RoundMeter(), EPOCH))
        shown = sorted(normalize(line.rpartition(": ")[2]) for line in lines)
        assert shown == sorted(fault.title for fault in run.faults if fault.holders(step))
        for status in statuses:
            notes = "\n".join(status_table("p", statuses).page[1:])
            match = re.search(rf"node {status.node}: faults: (.*)\.", notes)
            expected = [fault.title for fault in run.faults if (status.node, step) in fault.held]
            assert (match[1].split("; ") if match else []) == expected


def test_the_bands_and_the_ring_show_the_active_faults(run):
    page = page_data(run.maker)
    bands = [band for band in draw_timeline(run.maker.recording()).bands if band.kind != "down"]
    for step, statuses in run.statuses.items():
        t = (step + 0.5) * STEP_US
        expected = sorted((node, fault.title, sorted(fault.links)) for fault in run.faults for node in fault.holders(step))
        assert (
            sorted((band.lane, normalize(band.text), list(band.links)) for band in bands if band.start < t < band.end)
            == expected
        )
        lanes = [row for row in page["between"]["bands"] if row[1] < t and (row[6] or t < row[1] + row[2])]
        assert sorted((row[0], normalize(row[4]), list(row[5])) for row in lanes if row[3] != "down") == expected
        alive = [status.node for status in statuses]
        assert {row[0] for row in lanes if row[3] == "down"} == {*NODES} - {*alive}
        ring = [frame for at, frame in page["states"]["frames"] if at < t][-1]["links"]
        for a, b in (link for link in permutations(alive, 2) if link[0] < link[1]):
            labels = sorted(
                fault.label for fault in run.faults if fault.links & {(a, b), (b, a)} and fault.holders(step) & {a, b}
            )
            assert ring.get(f"{a}-{b}", "") == ("cut" if "cut" in labels else " and ".join(labels))


def test_the_report_counts_and_dates_each_fault_and_outage(run, tmp_path):
    report = run.maker.report(tmp_path)
    assert read_news((row.t, row.text) for row in report.events) == run.list_news()
    spans = [(round(span.start / STEP_US), round(span.end / STEP_US), span.kind) for span in report.fault_spans]
    expected = [(fault.start, max(step for _, step in fault.held) + 1, fault.words.split()[0]) for fault in run.faults]
    assert sorted(span for span in spans if span[2] != "down") == sorted(expected)
    counts = Counter([kind for _, _, kind in expected] + ["down"] * len(run.kills))
    (told,) = [detail for name, _, detail in tables.list_facts(report) if name == "faults"]
    assert set(told.split(", ")) == {f"{count} {kind}" for kind, count in counts.items()}


@pytest.mark.parametrize("role", ["follower", "leader"])
@pytest.mark.parametrize("link", [{"match": 7, "lag": 17}, {"match": 0, "lag": 24}, {}])
def test_status_and_top_count_the_lag_of_a_node_that_is_cut_off_from_the_leader(role, link):
    leader = {"role": "leader", "term": 2, "healthy": True, "last": 24, "decided": 24, "peers": {"1": link}}
    cut_off = {"role": role, "term": 1, "last": 7, "decided": 7, "leader_decided": 7}
    nodes = (NodeStatus("a", 0, "running", leader), NodeStatus("b", 1, "running", cut_off))
    table = status_table("p", nodes).page[0]
    assert [row[table.columns.index("lag")] for row in table.rows] == ["0", "17"]
    assert [node.lag for node in build_snapshot("p", nodes, RoundMeter(), EPOCH).nodes] == [0, 17]


@pytest.fixture
def new_event():
    class DiskSlow(ClusterEvent):
        ms: int
        phrase = "needed {e.ms} ms for its disk"

    yield DiskSlow.kind
    del EVENT_TYPES[DiskSlow.kind]


def test_a_new_event_needs_only_its_declaration(new_event, tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    for ms in 7, 7, 9:
        maker.log_event(1, new_event, after=STEP_US, ms=ms)
    sentences = [f"node 1 needed {ms} ms for its disk" for ms in (7, 7, 9)]
    directory = str(maker.write_run(tmp_path / "run"))
    assert re.findall("node 1 needed .* disk", votesync(tmp_path, "tail", "--run", directory).stdout) == sentences
    assert re.findall("✗.*(node 1 needed .* disk)", votesync(tmp_path, "timeline", "--run", directory).stdout) == sentences
    assert re.findall('class="bad shape".*needed (.) ms', "".join(render_svg(draw_timeline(maker.recording()), ""))) == [*"779"]
    assert [row.text for row in maker.report(tmp_path).events if row.severity == "bad"] == sentences
    assert page_data(maker)["eventTypes"][new_event]["severity"] == "bad"
    narrator = Narrator()
    assert [line for event in maker.logs[1][-3:] for line in narrator.narrate(event)] == sentences
