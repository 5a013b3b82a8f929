"""Four laws that hold for every verdict, checked on one simulated run.

1. An honest run never fails, whatever evidence is missing or given twice.
2. A corrupted run fails if its evidence is complete.
3. More evidence never turns FAIL into PASS.
4. A diagnosis names the line that was really changed, and with complete evidence also the kind of change.
"""

from __future__ import annotations

import tempfile
from collections import Counter
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path
from random import Random

from tests.simulation.checkers import Violation
from tests.simulation.verdicts import changes
from tests.simulation.verdicts.recording import Recording, Run, draw_plan, record
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.diagnosis import diagnose
from votesync_cli.verify.history import read_histories
from votesync_cli.verify.verdict import Report, Status
from votesync_cli.verify.vote_evidence import load_votes


@dataclass
class Outcome:
    """The broken laws, and counts that show how much was exercised."""

    broken: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)

    def add(self, other: Outcome) -> None:
        self.broken += other.broken
        self.counts += other.counts


def check_seeds(seeds) -> Outcome:
    """Check the laws on the run of each seed."""
    outcome = Outcome()
    for seed in seeds:
        with tempfile.TemporaryDirectory(prefix="votesync-laws-") as directory:
            try:
                trial = Trial(seed, Path(directory))
            except Violation as violation:
                outcome.broken.append(f"seed {seed} is no honest run: {violation}")
            else:
                outcome.add(trial.check_laws())
    return outcome


class Trial:
    """One simulated run, and the verdicts on its variants."""

    def __init__(self, seed: int, directory: Path) -> None:
        self._seed = seed
        self._directory = directory
        self._rng = Random(f"laws {seed}")
        self._outcome = Outcome(counts=Counter(runs=1))
        self._recording: Recording = record(draw_plan(seed), directory)

    def check_laws(self) -> Outcome:
        self._check_honest_runs()
        self._check_corrupted_file()
        self._check_corrupted_journal()
        return self._outcome

    def _check_honest_runs(self) -> None:
        run = self._recording.run
        rng = self._rng
        report = self._expect_no_failure(run, "complete evidence")
        self._outcome.counts["fully checked with complete evidence"] += report.is_fully_checked
        if self._recording.has_all_histories:
            for verdict in report.unchecked:
                self._outcome.counts[f"with all histories, not fully checked: {verdict.rule}"] += 1
        self._expect_no_failure(changes.reduce_evidence(run, rng), "incomplete evidence")
        other = run
        if self._seed % 4 < 2:
            other = changes.with_text_protocol(self._recording, rng)
        if rng.random() < 0.5:
            other = changes.without_line_numbers(other)
        self._expect_no_failure(changes.reduce_evidence(other, rng), "incomplete evidence of other programs")

    def _check_corrupted_file(self) -> None:
        recording = self._recording
        rng = self._rng
        corrupt = changes.FILE_CORRUPTIONS[self._seed // 6 % len(changes.FILE_CORRUPTIONS)]
        run = replace(recording.run, file=corrupt(recording.run.file, rng))
        if run.file == recording.run.file:
            return
        if self._is_provable(run):
            self._check_diagnosis(self._expect_failure(run, corrupt.__name__), run, corrupt, "complete")
        less = changes.reduce_evidence(run, rng)
        before = self._verify(less)
        self._check_diagnosis(before, run, corrupt, "incomplete")
        if before.failed:
            self._outcome.counts["law 3"] += 1
            after = self._verify(less + replace(changes.reduce_evidence(run, rng), journals=()))
            if not after.failed:
                self._report(3, f"{corrupt.__name__}: {_describe(before)}; but with more evidence: {after.summary.text}")

    def _check_diagnosis(self, report: Report, run: Run, corrupt, evidence: str) -> None:
        found = [diagnosis for diagnosis in report.diagnoses if diagnosis.file]
        self._outcome.counts[f"law 4, {evidence} evidence" if found else f"no diagnosis, {evidence} evidence"] += 1
        line = changes.first_different_line(run.file, self._recording.run.file)
        if not found:
            return
        causes = changes.CAUSES[corrupt] | (set() if self._recording.has_all_journals else {"different"})
        if changes.lacks_copy_of_message(run.file, self._recording.run.file):
            causes |= {"different"}  # "deleted" and "cut" mean that the text is nowhere in the file
        if changes.is_repeated_message(self._recording.run.file, line):
            causes |= {"different"}  # only unique messages show which lines have kept their place
        # A count of lines cannot say that the last one is cut, so that gets a sentence of its own.
        sentences = 2 if found[0].cause == "different" and not run.file.endswith(b"\n") else 1
        is_named = len(found) <= sentences and found[0].cause in causes
        # Without the last rounds, a round that was moved or removed looks like another change in the same line.
        if abs(found[0].line - line) > 1 or (evidence == "complete" and not is_named):
            self._report(4, f"{corrupt.__name__} in line {line}, {evidence} evidence: {[cause.what for cause in found]}")

    def _is_provable(self, run: Run) -> bool:
        """Whether the run has left enough evidence. Only the journals of all voters prove that a round was never decided.

        And a decided round may not be written yet. Only an acknowledgement shows that it is missing from the end of a copy,
        and for a shared file also a leader's report.
        """
        truth = self._recording.run.file
        if run.file.startswith(truth):
            return self._recording.has_all_journals
        if self._recording.has_all_histories or not truth.startswith(run.file):
            return True
        return not run.has_copies and load_votes(chain.from_iterable(run.votes)).written_size > len(run.file)

    def _check_corrupted_journal(self) -> None:
        if self._seed % 3 != 0:
            return
        run = changes.corrupt_journal(self._recording.run, self._rng)
        if run is not self._recording.run:
            report = self._expect_failure(replace(run, histories=(), votes=()), "a bit of a journal")
            if report.failed and (report.diagnoses or not report.failed[0].damaged):
                self._report(1, f"a damaged journal is blamed on the file: {_describe(report)}")

    def _expect_no_failure(self, run: Run, what: str) -> Report:
        self._outcome.counts["law 1"] += 1
        report = self._verify(run)
        if report.failed:
            self._report(1, f"{what}: {_describe(report)}")
        return report

    def _expect_failure(self, run: Run, what: str) -> Report:
        self._outcome.counts["law 2"] += 1
        report = self._verify(run)
        if not report.failed:
            self._report(2, f"{what}: {report.summary.text}")
        return report

    def _report(self, law: int, text: str) -> None:
        self._outcome.broken.append(f"seed {self._seed} breaks law {law}: {text}")

    def _verify(self, run: Run) -> Report:
        file = self._directory / "output.txt"
        file.write_bytes(run.file)
        paths = [self._directory / f"{number}.jsonl" for number in range(len(run.histories))]
        for path, lines in zip(paths, run.histories, strict=True):
            path.write_bytes(b"".join(lines))
        histories = read_histories(paths) if paths else None
        votes = load_votes(chain.from_iterable(run.votes)) if run.votes else None
        evidence = Evidence(histories, votes, run.journals, copies=run.copies, is_original=not run.has_copies)
        report = diagnose(check(file, evidence), file, evidence)
        self._outcome.counts.update(f"FAIL of {verdict.rule}" for verdict in report.verdicts if verdict.status is Status.FAIL)
        return report


def _describe(report: Report) -> str:
    return "; ".join(f"{verdict.rule}: {verdict.counterexample.what}" for verdict in report.failed)
