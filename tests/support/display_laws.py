"""Laws about the page, the report and `explain` that hold for any run. They read only what these commands put out."""

import json
import re
from html import unescape
from itertools import product

import pytest

from tests.support.cli import votesync
from votesync_cli.evidence.votelog.incidents import SAME_COMMAND_US

ROUNDING_US = 1000  # of times in texts, and of `began`
COMMAND_US = 2_000_000  # a command is recorded when it has finished


class Displays:
    """The displays of one run. All times are converted to those of the report."""

    def __init__(self, directory, *options):
        self._run = lambda *words: votesync(directory, *words, *options).stdout
        self.report = json.loads(self._run("report", "--json", "--html", "report.html"))
        self.report_text = " ".join(unescape(re.sub("<[^>]*>", " ", (directory / "report.html").read_text("utf-8"))).split())
        self._run("timeline", "--html", "page.html")
        self.page = json.loads(re.search(r'id="data"[^>]*>(.*?)</script>', (directory / "page.html").read_text("utf-8"))[1])
        self.shift = round((self.page["began"] - self.report["began"]) * 1e6)

    def explain(self, what):
        return json.loads(self._run("explain", what, "--json"))

    def check(self):
        self.check_times_lie_within_the_run()
        self.check_page_and_report_have_the_same_faults()
        self.check_no_effect_precedes_its_cause()
        if self.report["has_votes"]:
            self.check_no_node_is_down_when_it_is_elected()
            self.check_all_date_an_election_alike()
            self.check_all_date_a_round_alike()

    def check_times_lie_within_the_run(self):
        report = self.report
        periods = [*report["stretches"], *report["outages"], *report["votes"]["leaderships"], *report["votes"]["rounds"]]
        assert [period for period in periods if period["start"] > period["end"]] == []
        times = [period[edge] for period in periods for edge in ("start", "end")]
        times += [row["t"] for row in report["events"]]
        times += [reason["t"] for moment in report["highlights"] for reason in moment["reasons"]]
        recorded = [row["t"] for row in report["events"] if re.search(", (manually|by chaos)", row["text"])]
        end = max([self.page["end"] + self.shift, report["busy"][1], *recorded]) + COMMAND_US
        assert [t for t in times if not 0 <= t <= end] == []
        assert not re.search(r"(at|from|since) -\d", " ".join(report["story"]))
        if report["clients"]:
            _, when = re.split(" between | at ", report["story"][0])
            named = [float(t.replace(",", "")) * 1e6 for t in re.findall(r"([\d,.]+) s", when)]
            assert [named[0], named[-1]] == pytest.approx(report["busy"], abs=51_000)

    def check_page_and_report_have_the_same_faults(self):
        spans = self.report["stretches"]
        for start, _, title in self.page["between"]["faults"]:
            assert any(span["title"] == title and is_close(span["start"], start + self.shift) for span in spans), title
        on_page = [
            (int(self.page["lanes"][lane].removeprefix("node ")), verb, start + self.shift)
            for lane, start, _, _, _, _, _, verb in self.page["between"]["bands"]
            if verb in ("killed", "stopped", "paused")
        ]
        in_report = [(node, span["title"].split()[-1], span["start"]) for span in spans for node in span["nodes"]]
        in_report = [each for each in in_report if each[1] in ("killed", "stopped", "paused")]
        for one, other in zip(sorted(on_page), sorted(in_report), strict=True):
            assert one[:2] == other[:2]
            assert 0 <= one[2] - other[2] + ROUNDING_US < COMMAND_US  # the report dates a group by its first node

    def check_no_effect_precedes_its_cause(self):
        rows = self.report["events"]
        for index, row in enumerate(rows):
            node = re.fullmatch(r"node (\d+), (manually|by chaos).*", row["text"])
            earlier = [each["text"] for each in rows[:index] if row["t"] - each["t"] < 100_000]
            if node and row["kind"] == "kill":
                assert not [text for text in earlier if f"lost node {node[1]}" in text]
            if node and row["kind"] == "start":
                assert not [text for text in earlier if text.startswith(f"node {node[1]} started")]
        for outage in self.report["outages"]:
            assert not re.search("elected at .* started again", outage["ending"])
            assert all(float(t) <= outage["end"] / 1e6 + 0.3 for t in re.findall(r"at ([\d.]+) s", outage["ending"]))

    def check_no_node_is_down_when_it_is_elected(self):
        for span, reign in product(self.report["stretches"], self.report["votes"]["leaderships"]):
            if span["kind"] == "down" and reign["node"] in span["nodes"]:
                assert not span["start"] < reign["start"] < span["end"] - SAME_COMMAND_US, span

    def check_all_date_an_election_alike(self):
        in_table = {reign["term"]: reign["start"] for reign in self.report["votes"]["leaderships"]}
        moments = self.page["states"]["moments"]
        on_page = {term: start + won_at + self.shift for start, _, _, _, term, _, _, won_at in moments if won_at is not None}
        assert on_page == pytest.approx(in_table, abs=ROUNDING_US)
        in_headings = re.findall(
            r"(?:at )?\+([\d,.]+) s (?:rounds? [\w ]+? )?node \d+ was elected for term (\d+)", self.report_text
        )
        later = dict(list(in_table.items())[1:]) if self.report["votes"]["rounds"] else {}
        assert {int(term): float(t.replace(",", "")) * 1e6 for t, term in in_headings} == pytest.approx(later, abs=ROUNDING_US)

    def check_all_date_a_round_alike(self, limit=5):
        rounds = {row["round"]: row for row in self.report["votes"]["rounds"] if row["state"] == "written"}
        rows = [row for row in self.page["rounds"] if row[0] in rounds]
        assert len(rows) == len(rounds)
        for number, start, duration, *_ in rows:
            assert is_close(start + self.shift, rounds[number]["start"])
            assert duration == rounds[number]["end"] - rounds[number]["start"]
        for row in sorted(rows, key=lambda row: -row[2])[:limit]:
            steps = self.explain(f"r{row[0]}")["steps"]
            times = {step["step"]: step["us"] for step in reversed(steps)}
            stages = [times[stage] for stage in ("proposed", "decided", "granted", "written") if stage in times]
            assert stages == sorted(stages)
            if "proposed" in times and "written" in times:
                assert times["written"] - times["proposed"] == row[2]
                votes = {step["us"] - times["proposed"] for step in steps if step["step"] == "vote"}
                assert {t for t, _, kind, _ in row[9] if kind == "vote"} <= votes

    def check_chaos(self, injected):
        """Check that the report has as many faults as `chaos` has injected, and knows the cause of each."""
        assert sum(not span["is_same_fault"] for span in self.report["stretches"]) == injected
        assert not re.search(r"(kill|stop|pause) on nodes? [\w ,]+ no node logged", self.report_text)
        assert not re.search(r"Active at first: [^A-Z]*kill client", self.report_text)
        assert f" faults {injected} " in self.report_text
        assert {int(count) for count in re.findall(r"the run had (\d+) fault", self.report_text)} <= {injected}
        assert "went down" not in self.report_text
        assert [span for span in self.report["stretches"] if span["title"].endswith(" down")] == []


def is_close(t, other):
    return abs(t - other) <= ROUNDING_US
