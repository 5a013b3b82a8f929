"""Four laws that hold for every verdict, checked on one simulated run.

1. An honest run never fails, whatever evidence is missing or given twice, and however the wall clocks were set.
2. A corrupted run fails if its evidence is complete.
3. More evidence never turns FAIL into PASS.
4. A diagnosis names the first line that was changed. With complete evidence, one change gets one diagnosis, which names its
   kind. docs/internals/testing.md has the two exceptions, and `MIN_EXACT_SHARE` limits how often they may be needed.
"""

import tempfile
from collections import Counter
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path
from random import Random

from tests.simulation.checkers import Violation
from tests.simulation.verdicts import changes
from tests.simulation.verdicts.recording import Recording, Run, draw_plan, record
from votesync_cli.verify.diagnosis.causes import diagnose
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.readers.vote_evidence import load_votes
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.verdict import CheckedFile, Status

MIN_EXACT_SHARE = 0.9  # of the diagnoses with complete evidence
MIN_SAMPLE = 1000  # in fewer diagnoses, the share of exceptions depends too much on the seeds


@dataclass
class Outcome:
    """The broken laws, and counts that show how much was exercised."""

    broken: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)

    def add(self, other: Outcome) -> None:
        self.broken += other.broken
        self.counts += other.counts

    def check_exact_share(self) -> None:
        """Check the floor of law 4. Call this once, after all outcomes were added."""
        total = self.counts["law 4, complete evidence"]
        exact = self.counts["law 4, exact"]
        if total >= MIN_SAMPLE and exact < MIN_EXACT_SHARE * total:
            self.broken.append(f"the set of seeds breaks law 4: only {exact} of {total} diagnoses are exact")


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
        self._outcome.counts["fully checked with complete evidence"] += not report.unchecked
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
        clock_rng = Random(f"clock {self._seed}")
        with_set_clock = changes.with_set_clock(run, clock_rng)
        if self._seed % 5 < 2:
            with_set_clock = changes.reduce_evidence(with_set_clock, clock_rng)
        self._expect_no_failure(with_set_clock, "a clock that was set")

    def _check_corrupted_file(self) -> None:
        recording = self._recording
        rng = self._rng
        corrupt = changes.FILE_CORRUPTIONS[self._seed // 6 % len(changes.FILE_CORRUPTIONS)]
        run = replace(recording.run, file=corrupt(recording.run.file, rng))
        if run.file == recording.run.file:
            return
        if self._is_provable(run):
            report = self._expect_failure(run, corrupt.__name__)
            self._check_line(report, run, corrupt)
            self._check_kind(report, run, corrupt)
        less = changes.reduce_evidence(run, rng)
        before = self._verify(less)
        self._check_line(before, run, corrupt)
        if before.failed:
            self._outcome.counts["law 3"] += 1
            after = self._verify(less + replace(changes.reduce_evidence(run, rng), journals=()))
            if not after.failed:
                self._report(3, f"{corrupt.__name__}: {_describe(before)}; but with more evidence: {after.sentence}")

    def _check_line(self, report: CheckedFile, run: Run, corrupt) -> None:
        """With any evidence, the first diagnosis names the first line that was changed."""
        found = next((diagnosis for diagnosis in report.diagnoses if diagnosis.file), None)
        lines = changes.list_first_lines(run.file, self._recording.run.file)
        if found is not None and found.line not in lines:
            self._report(4, f"{corrupt.__name__} in line {max(lines)} is placed in line {found.line}: {found.what}")

    def _check_kind(self, report: CheckedFile, run: Run, corrupt) -> None:
        """With complete evidence, one diagnosis names the kind of change. What the run is like decides on the exceptions."""
        truth = self._recording.run.file
        causes = [diagnosis.cause for diagnosis in report.diagnoses if diagnosis.file]
        # A count of lines cannot say that the last newline is missing, so that gets a sentence of its own.
        is_count = causes == ["different"] or (causes == ["different", "too-short"] and not run.file.endswith(b"\n"))
        counts = self._outcome.counts
        counts["law 4, complete evidence"] += 1
        if len(causes) == 1 and causes[0] in changes.CAUSES[corrupt]:
            counts["law 4, exact"] += 1
        elif is_count and changes.touches_identical_messages(run.file, truth):
            counts["law 4, a count among identical messages"] += 1
        elif not causes and changes.find_first_difference(run.file, truth) < self._recording.compacted_size:
            counts["law 4, no diagnosis in compacted rounds"] += 1
        else:
            self._report(4, f"{corrupt.__name__} is diagnosed as {[diagnosis.what for diagnosis in report.diagnoses]}")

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

    def _expect_no_failure(self, run: Run, what: str) -> CheckedFile:
        self._outcome.counts["law 1"] += 1
        report = self._verify(run)
        if report.failed:
            self._report(1, f"{what}: {_describe(report)}")
        return report

    def _expect_failure(self, run: Run, what: str) -> CheckedFile:
        self._outcome.counts["law 2"] += 1
        report = self._verify(run)
        if not report.failed:
            self._report(2, f"{what}: {report.sentence}")
        return report

    def _report(self, law: int, text: str) -> None:
        self._outcome.broken.append(f"seed {self._seed} breaks law {law}: {text}")

    def _verify(self, run: Run) -> CheckedFile:
        file = self._directory / "output.txt"
        file.write_bytes(run.file)
        paths = [self._directory / f"{number}.jsonl" for number in range(len(run.histories))]
        for path, lines in zip(paths, run.histories, strict=True):
            path.write_bytes(b"".join(lines))
        histories = read_histories(paths) if paths else None
        votes = load_votes(chain.from_iterable(run.votes)) if run.votes else None
        assert votes is None or not votes.unusable, votes.unusable
        evidence = Evidence(histories, votes, run.journals, copies=run.copies, is_original=not run.has_copies)
        report = diagnose(check(file, evidence), file, evidence)
        self._outcome.counts.update(f"FAIL of {verdict.rule}" for verdict in report.verdicts if verdict.status is Status.FAIL)
        return report


def _describe(report: CheckedFile) -> str:
    return "; ".join(f"{verdict.rule}: {verdict.counterexample.what}" for verdict in report.failed)
