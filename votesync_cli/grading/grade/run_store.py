"""Keeps the runs that broke a promise, so that `timeline`, `explain` and `live --run` can show them."""

import shutil
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.project_files import copy_file
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.verdicts import Row, update_verdict
from votesync_cli.grading.grade.card import ScoreCard
from votesync_cli.grading.grade.failure_report import FailureReport
from votesync_cli.grading.grade.promises import RULES
from votesync_cli.lab.testbed import TemporaryCluster
from votesync_cli.verify.decision import decide
from votesync_cli.verify.finding import Finding
from votesync_cli.verify.result.stored_facts import BrokenRule, StoredFacts
from votesync_cli.verify.verdict import Report


class RunStore:
    """Holds every failing run in `scratch` until the smallest ones are known. On an error, its methods only print a note."""

    def __init__(self, scratch: Path) -> None:
        self._scratch = scratch

    def record(
        self, cluster: TemporaryCluster, report: Report | None, broken: Mapping[str, FailureReport], origin: int = 0
    ) -> Path | None:
        """Remove the cluster, and return the directory of its recorded run, whose verdict includes the `broken` promises.

        `origin` is the moment from which their counterexamples count seconds, if they do.
        """
        with store.warn_on_failure("the run is not recorded"):
            cluster.close(keep=True)
            run = store.latest_run(StatePaths.of(cluster.directory).runs)
            if run is not None:
                rows = _verdict_rows(report, broken)
                if origin:
                    rows[-1]["origin_mono"] = origin
                save_failures(run.path, rows, report.conclusion.findings if report else (), [cluster.directory])
                return Path(shutil.move(run.path, tempfile.mkdtemp(dir=self._scratch), copy_function=copy_file))
        return None

    def keep(self, card: ScoreCard, runs: Path) -> ScoreCard:
        """Move the runs that the card shows to the directory `runs`, and delete all others."""
        kept: dict[Path | None, Path] = {}
        with store.warn_on_failure("the failing runs are not kept"):
            shown = [row.smallest.run for row in card.rows if row.broken]
            for source in dict.fromkeys(filter(None, shown)):
                project_files.ensure_state_dir(runs.parent)
                kept[source] = project_files.relative_to_cwd(_move_run(source, runs))
        return replace(card, played=tuple(replace(played, run=kept.get(played.run)) for played in card.played))


def save_failures(run: Path, rows: Sequence[Row], findings: Iterable[Finding] = (), private: Iterable[Path] = ()) -> None:
    """Store the failed rules among these rows of `verify --json` as the facts of a run, and as its result."""
    failed = [row for row in rows if row.get("status") == "FAIL"]
    conclusion = decide([*(Finding.of_broken_rule(row["rule"], row["detail"]) for row in failed), *findings], ())
    facts = StoredFacts(broken_rules=tuple(map(BrokenRule, failed)))
    update_verdict(run, lambda verdict: verdict.add_facts(facts).with_result(conclusion, "grade", rows), private)


def make_failure_row(rule: str, what: str, moment: int | None = None) -> Row:
    """Return the row for a failure that was seen while the nodes ran. `moment` is on the monotonic clock."""
    example = {"what": what, "places": [], "votes": [{"mono": moment}] if moment else []}
    return {"rule": rule, "status": "FAIL", "detail": what, "violations": 1, "counterexample": example, "found_by": "grade"}


def _move_run(source: Path, runs: Path) -> Path:
    """Copy a run into `runs` under an unused name, and return its directory. Raises: EnvironmentFault, OSError."""
    target = store.create_run_directory(runs, store.now())
    for name, _ in store.walk_files(source):  # `shutil.copytree` fails where `chmod` is refused
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        copy_file(source / name, target / name)
    run = store.read_run(target)
    if run is not None:
        store.add_run(run)
    for path in target.rglob("*"):
        project_files.chown_to_invoking_user(path)
    return target


def _verdict_rows(report: Report | None, broken: Mapping[str, FailureReport]) -> list[Row]:
    """Return the rows of `verify --json`, with a failed rule for each broken promise that `verify` cannot see."""
    rows = list(report.to_json()) if report is not None else [{}]
    summary = rows.pop()
    failed = [row["rule"] for row in rows if row["status"] == "FAIL"]
    for promise, failure_report in broken.items():
        if set(RULES.get(promise, ())).isdisjoint(failed):
            rows = [row for row in rows if row["rule"] != promise]
            rows.append(make_failure_row(promise, failure_report.what, failure_report.moment))
    # The nodes may have written more before the run was recorded, so a later check need not find these failures again.
    rows = [row | {"found_by": "grade"} if row["status"] == "FAIL" else row for row in rows]
    return [*rows, summary]
