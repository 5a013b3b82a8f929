"""`report` as a command, on recorded runs: its output files, notes about missing evidence, escaping."""

import json
import re
import shutil
from datetime import UTC, datetime
from html.parser import HTMLParser
from pathlib import Path

import pytest

from tests.support import cli
from tests.support.run_builders import EPOCH, FakeCluster, disordered_sample_run, sample_run
from tests.support.verify_builders import write_history
from votesync_cli.evidence.runs import store

EVIL = '<img src=x onerror="alert(1)">'
PASSED = "PASS: 8 messages; 10 rules hold, and 1 could not be checked."


@pytest.fixture
def run(tmp_path, monkeypatch):
    """A recorded run in a directory with a space in its name, outside any project."""
    monkeypatch.chdir(tmp_path)
    return sample_run().write_run(tmp_path / "a run")


def votesync(*arguments: object, code: int = 0):
    return cli.votesync(".", *map(str, arguments), code=code)


class Page(HTMLParser):
    """The tags of a page with their attributes, its text, and which tags were left open."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.tags: list[tuple[str, dict[str, str | None]]] = []
        self.words: list[str] = []
        self.open: list[str] = []
        self.feed(path.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))
        if tag not in {"meta", "link", "br", "img"}:
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        self.words.append(data)

    @property
    def text(self) -> str:
        return " ".join(self.words)


# --- where it goes ---


def test_the_report_is_written_into_the_run_and_its_path_printed(run):
    done = votesync("report", "--run", run)
    assert f"Wrote {run / 'report.html'}" in done.stderr
    assert done.stdout.splitlines()[-1] == PASSED
    page = Page(run / "report.html")
    assert page.open == []
    assert "votesync report: a run" in page.text


def test_output_files_can_be_chosen_and_json_alone_writes_none(run, tmp_path):
    done = votesync("report", "--run", run, "--json")
    (row,) = map(json.loads, done.stdout.splitlines())
    assert (row["messages"], row["votes"]["elections"], row["order"]["overtaken"]) == (8, 2, 0)
    assert not (run / "report.html").exists()
    done = votesync("report", "--run", run, "--markdown", tmp_path / "r.md", "--html", tmp_path / "r.html")
    assert (tmp_path / "r.md").read_text("utf-8").startswith("# votesync report: a run\n\n5 clients sent 8 messages")
    assert (tmp_path / "r.html").stat().st_size < 500_000
    assert not (run / "report.html").exists()


def test_a_page_that_cannot_be_written_is_reported_in_one_sentence(run, tmp_path):
    (tmp_path / "file").write_text("", "utf-8")
    done = votesync("report", "--run", run, "--html", tmp_path / "file" / "r.html", code=4)
    assert "Cannot use" in done.stderr


def test_the_page_is_one_file_without_scripts_or_requests(run):
    votesync("report", "--run", run)
    text = (run / "report.html").read_text("utf-8")
    page = Page(run / "report.html")
    assert {tag for tag, _ in page.tags} & {"script", "link", "iframe", "object", "img", "image"} == set()
    assert not [name for _, attributes in page.tags for name in attributes if name.startswith("on") or name in {"style", "src"}]
    targets = [attributes.get("href") or attributes.get("xlink:href") for _, attributes in page.tags]
    assert all(target.startswith("#") for target in targets if target)
    assert "http://" not in re.sub(r'xmlns(:\w+)?="[^"]*"', "", text)
    ids = [attributes["id"] for _, attributes in page.tags if "id" in attributes]
    assert len(ids) == len(set(ids))


def test_every_plot_and_diagram_has_a_text_alternative(run):
    votesync("report", "--run", run)
    pictures = [
        attributes for tag, attributes in Page(run / "report.html").tags if tag == "svg" and "aria-hidden" not in attributes
    ]
    assert len(pictures) == 2 * 7 + 3
    assert all(attributes.get("role") == "img" for attributes in pictures)
    labels = [label for attributes in pictures if (label := attributes.get("aria-label"))]
    assert len(labels) == 14
    assert all(len(label) > 40 for label in labels)
    described = re.findall(r"<svg[^>]*>\s*<title>[^<]+</title>\s*<desc>[^<]+</desc>", (run / "report.html").read_text("utf-8"))
    assert len(described) == len(pictures)


# --- what is missing ---


@pytest.mark.parametrize(
    ("gone", "says", "and_not"),
    [
        (("history",), "There are no client histories", "There are no vote logs"),
        (("votes",), "There are no vote logs", "There are no client histories"),
        (("output.txt",), "There is no output.txt", "There are no vote logs"),
        (("history", "votes"), "There are no vote logs", "There is no output.txt"),
        (("output.txt", "votes"), "There is no output.txt", "There are no client histories"),
    ],
)
def test_missing_evidence_is_reported_in_its_section(run, gone, says, and_not):
    for name in gone:
        shutil.rmtree(run / name) if (run / name).is_dir() else (run / name).unlink()
    votesync("report", "--run", run, "--markdown", run / "r.md", "--html", run / "r.html")
    page, plain = Page(run / "r.html").text, (run / "r.md").read_text("utf-8")
    assert says in page
    assert and_not not in page
    assert says.split("'")[0] in plain


def test_an_idle_cluster_has_a_report_too(tmp_path):
    run = FakeCluster().write_run(tmp_path / "run")
    votesync("report", "--run", run, "--markdown", run / "r.md", "--html", run / "r.html")
    assert "The vote logs have no written round" in Page(run / "r.html").text
    assert "NOT CHECKED" in (run / "r.md").read_text("utf-8")


def test_without_evidence_there_is_no_report(tmp_path):
    (tmp_path / "empty").mkdir()
    done = votesync("report", "--run", tmp_path / "empty", code=3)
    assert "Nothing to report" in done.stderr
    votesync("report", "--run", tmp_path / "nowhere", code=2)


def test_torn_and_foreign_lines_are_passed_over(run):
    for path in [*(run / "votes").iterdir(), *(run / "history").iterdir()]:
        path.write_bytes(b"\xff\xfe nonsense\n[1]\n" + path.read_bytes() + b'{"event":"vote","ts":1,"node":2,"tor')
    done = votesync("report", "--run", run)
    assert PASSED in done.stdout


# --- what is broken, and what would break the page ---


def test_a_violation_is_shown_with_its_lines_and_a_diagram(tmp_path):
    run = disordered_sample_run().write_run(tmp_path / "run")
    done = votesync("report", "--run", run, "--markdown", run / "r.md", "--html", run / "r.html")  # 0: verify is what judges
    assert "violates order" in done.stdout
    page = Page(run / "r.html")
    assert "FAIL" in page.text
    assert "verify: violation of order" in page.text
    assert [attributes["data-rule"] for _, attributes in page.tags if "data-rule" in attributes] == ["order"]
    assert "✗ order" in page.text  # in the diagram
    assert "Mensagem: client" in (run / "r.md").read_text("utf-8")


def test_the_report_has_the_hints_that_verify_prints(run):
    file = run / "output.txt"
    file.write_bytes(b"not a block\n" + file.read_bytes())
    rows = map(json.loads, votesync("verify", "--run", run, "--json", code=1).stdout.splitlines())
    hints = [row["counterexample"]["hint"] for row in rows if "hint" in (row.get("counterexample") or {})]
    assert hints
    votesync("report", "--run", run, "--markdown", run / "r.md", "--html", run / "r.html")
    for hint in hints:
        assert hint in Page(run / "r.html").text
        assert hint in (run / "r.md").read_text("utf-8")


def test_user_text_is_escaped(tmp_path):
    maker = sample_run()
    maker.log_event(1, "refused", port="client", reason=EVIL, count=1)
    maker.fault(2, EVIL, 10_000)
    maker.log_history(EVIL, "invoke", seq=1, time=1, text=EVIL, node=0)
    maker.now += 10
    maker.log_history(EVIL, "ok", seq=1, round=9, offset=0)
    kept = maker.histories.pop(EVIL)
    run = maker.write_run(tmp_path / "<b> & co")
    write_history(run / "history" / "evil.jsonl", kept)
    with (run / "output.txt").open("a", encoding="utf-8") as file:
        file.write(f"Container 0 \nMensagem: client 7 time: 5 - message: {EVIL}\n{EVIL}\n{'#' * 56}\n")
    votesync("report", "--run", run, "--markdown", run / "r.md", "--html", run / "r.html")
    page = Page(run / "r.html")
    assert "img" not in {tag for tag, _ in page.tags}
    assert "votesync report: <b> & co" in page.text
    assert page.text.count(EVIL) >= 4
    outside = re.sub(r"(?ms)^(`{3,})\n.*?^\1\n", "", (run / "r.md").read_text("utf-8"))
    assert not re.search(r"(?<!\\)<", outside)


def test_the_kills_and_pauses_of_chaos_are_in_the_report(tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    maker.now += 20_000_000
    maker.start(2)
    maker.round(0)
    directory = maker.write_run(tmp_path / "run")
    run = store.write_run(store.Run(directory, "p", "local", 3, 1, datetime.fromtimestamp(EPOCH, UTC), chaos=("seed-3",)))
    record = run.path / "chaos" / "seed-3"
    record.mkdir(parents=True)
    faults = [
        ("pause", [0, 1], 5, 8, ""),
        ("client", [0], 9, 10, ""),
        ("stop", [1], 9, 10, "it is down"),
        ("kill", [2], 12, 21, ""),
    ]
    schedule = [{"number": step, "kind": fault[0], "at": fault[2] - 2 - step / 10} for step, fault in enumerate(faults)]
    deeds = [
        {"step": step, "nodes": nodes, "begun": float(EPOCH + begun), "ended": float(EPOCH + ended), "skipped": skipped}
        for step, (_, nodes, begun, ended, skipped) in enumerate(faults)
    ]
    for name, rows in ("schedule", schedule), ("deeds", deeds):
        (record / f"{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows), "utf-8")
    report = json.loads(votesync("report", "--run", run.path, "--json").stdout)
    spans = [(span["title"], round((span["end"] - span["start"]) / 1e6)) for span in report["stretches"]]
    assert spans == [("nodes 0 and 1 paused", 3), ("kill client 0", 1), ("node 2 killed", 9)]
    (began,) = (row["t"] for row in report["events"] if row["kind"] == "chaos")
    assert report["stretches"][0]["start"] - began == pytest.approx(3_000_000, abs=1000)  # only the first fault was on time
    assert [outage["cause"] for outage in report["outages"]] == ["Nodes 0 and 1 were paused at 4 s, which left no majority."]
    assert "node 0, by chaos at 3.00 s of its schedule" in [row["text"] for row in report["events"]]
