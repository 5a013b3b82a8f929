"""Under any schedule of faults, outages and changes of members, the page lists, draws and tells what was active, and once."""

import re
from itertools import combinations, product

import pytest

from node_runtime.protocol.votelog import encode
from tests.simulation.fault_schedules import END, NODES, SPARE, STEP_US, VERSIONS, Run
from tests.support.pages import page_data
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.live.feed import MAX_WAIT, RoundFeed

TITLE = re.compile(r"(?:partition|cut|delay|drop|skew) .*?(?= and (?:part|cut|delay|drop|skew)| replaces|;|\.(?: |$))")
STILL_ACTIVE = re.compile(r"still ha(?:s|ve) a fault: [^;.]*")  # of a node that runs again


def build_recorded_page(run):
    data = page_data(run.maker)
    return data["states"], data["between"]


def build_live_page(run):
    """Feed the logs one node after the other, twice a step. The engine reports the nodes that are down a little later."""
    feed = RoundFeed(lambda *_: [], NODES)
    reader = LogReader()
    origin = min(log[0]["mono"] for log in run.maker.logs.values())
    for half_step in range(2 * END + 4):
        since = origin + (half_step - 0.5) * STEP_US / 2
        now = half_step * 2 * MAX_WAIT
        for log in run.maker.logs.values():
            for row in log:
                if since <= row["mono"] < since + STEP_US / 2:
                    feed.add_event(reader.read(encode(row), now), is_shown=False)
        for step, node in run.kills:
            if 2 * step == half_step:
                t = origin + step * STEP_US + 100_000
                feed.record_processes({node: "down"}, t, run.maker.ts + (t - run.maker.now) / 1e6, now)
        feed.take_update(now)
    data = feed.builder.describe(feed.diagram, "title")
    return data["states"], data["between"]


class Page:
    """The data of the page of a run, by step."""

    def __init__(self, run, build):
        self.run = run
        self.states, self.between = build(run)

    def frame_at(self, step):
        return [frame for t, frame in self.states["frames"] if t < (step + 0.5) * STEP_US][-1]

    def list_captions(self, step):
        """Return each caption that the page shows about processes and faults in a step, also for a single frame."""
        moments = [each for each in self.states["moments"] if round(each.start / STEP_US) == step and each.kind != "note"]
        frames = self.states["frames"]
        return [
            [STILL_ACTIVE.sub("", frame["caption"]) for t, frame in frames if each.start <= t <= each.end] for each in moments
        ]


@pytest.fixture(scope="module", params=range(12))
def page(request):
    build = build_live_page if request.param % 2 else build_recorded_page
    return Page(Run(request.param, VERSIONS[request.param // 2 % 3]), build)


def find_cuts(run, step):
    return {link for fault in run.list_active(step) if fault.kind in ("cut", "partition") for link in fault.active_links(step)}


def list_running(run, step):
    return [status.node for status in run.statuses[step]]


def test_the_list_has_each_active_fault_once_with_its_end(page):
    for step in page.run.statuses:
        rows = [row for row in page.frame_at(step)["faults"] if not row["note"]]
        listed = [(row["title"], row["expires"] and round(row["expires"] / STEP_US)) for row in rows]
        expected = [(fault.title, fault.lasts and fault.start + fault.lasts) for fault in page.run.list_active(step)]
        assert sorted(listed, key=str) == sorted(expected, key=str)


def test_the_list_keeps_a_fault_whose_nodes_are_down_and_says_so(page):
    """No log tells if it is healed meanwhile, so it may be listed until they start."""
    run = page.run
    for step in run.statuses:
        noted = {row["title"] for row in page.frame_at(step)["faults"] if row["note"]}
        down = {*run.members[step]} - {*list_running(run, step)}
        inactive = [fault for fault in run.faults if fault.start < step and not fault.holders(step)]
        stored = [fault for fault in inactive if fault.holders(fault.start) & down]
        assert {fault.title for fault in stored if step < fault.end} <= noted <= {fault.title for fault in stored}


def test_a_link_shows_each_direction_that_is_cut_and_all_its_faults(page):
    run = page.run
    for step in run.statuses:
        frame = page.frame_at(step)
        assert list(frame["members"]) == run.members[step]
        for a, b in combinations(list_running(run, step), 2):
            link = frame["links"].get(f"{a}-{b}", {"cutFrom": [], "faults": []})
            assert link["cutFrom"] == [
                source for source, target in ((a, b), (b, a)) if (source, target) in find_cuts(run, step)
            ]
            assert {*link["faults"]} == {each.title for each in run.faults if each.active_links(step) & {(a, b), (b, a)}}


def test_the_sides_are_those_of_the_partition_and_only_a_majority_is_marked(page):
    run = page.run
    for step in run.statuses:
        sides = page.frame_at(step)["sides"]
        members = run.members[step]
        running = list_running(run, step)
        cuts = find_cuts(run, step)
        cutting = [fault for fault in run.list_active(step) if fault.kind in ("cut", "partition")]
        if not cutting:
            assert sides == []
        elif len(cutting) == 1 and cutting[0].sides:
            expected = [[node for node in side if node in members] for side in cutting[0].sides]
            assert sorted(side["nodes"] for side in sides) == sorted(expected)
        is_complete = all(fault.holders(step) >= {*running} for fault in cutting if fault.sides)
        for one, other in combinations(sides if is_complete else [], 2):
            pairs = product({*one["nodes"]} & {*running}, {*other["nodes"]} & {*running})
            assert all(cuts & {(a, b), (b, a)} for a, b in pairs)
        for side in sides:
            reached = [[b for b in running if not cuts & {(a, b), (b, a)}] for a in side["nodes"] if a in running]
            has_majority = any(2 * len(nodes) > len(members) for nodes in reached)
            may_be_unknown = not has_majority and running != members  # a recorded run may not show that a silent node is down
            assert side["hasMajority"] is has_majority or (side["hasMajority"] is None and may_be_unknown)


def test_each_command_gets_one_caption_which_names_no_other_fault(page):
    run = page.run
    for step in run.statuses:
        begun = [fault for fault in run.faults if fault.start == step]
        ended = [fault for fault in run.faults if fault.end == step and fault.holders(step - 1) and not fault.is_replaced]
        replaced = [old for fault in begun for old in fault.replaces]
        moments = page.list_captions(step)
        for caption in (caption for captions in moments for caption in captions):
            assert {*TITLE.findall(caption)} <= {fault.title for fault in (*begun, *ended, *replaced)}
        final = [captions[-1] for captions in moments]
        beginnings = [caption for caption in final if re.search("is split|begins?", caption)]
        endings = [caption for caption in final if re.search("healed|expired", caption)]
        assert len(beginnings) == min(1, len(begun))
        assert min(1, len(ended)) <= len(endings) <= min(len(ended), 1 + run.removals.count(step))  # a removal may come between
        assert all(fault.title in beginnings[0] for fault in begun)
        assert len(ended) > 2 or sorted(TITLE.findall(" ".join(endings))) == sorted(fault.title for fault in ended)
        assert ("expired" in " ".join(endings)) == any(fault.has_expired for fault in ended)
        assert ("healed" in " ".join(endings)) == any(not fault.has_expired for fault in ended)
        for fault in (fault for fault in begun if fault.replaces):
            assert ("as before" if fault.is_repetition else "replaces") in beginnings[0]
        assert sum("emoved from the cluster" in caption for caption in final) == run.removals.count(step)
        assert f"ode {SPARE} is down" not in " ".join(final)


def test_the_lanes_name_each_fault_once(page):
    rows = page.between["faults"]
    shown = [(round(start / STEP_US), END if end is None else round(end / STEP_US), title) for start, end, title in rows]
    assert sorted(shown) == page.run.list_periods()
