"""Remembers who has been graded until the whole class is, so that the same command goes on after Ctrl-C."""

import json
import os
from collections.abc import Sequence
from pathlib import Path

from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.evidence.runs.store import read_json


class GradedStudents:
    """The students whom an unfinished grading with these `arguments` has graded. They are stored beside the `table`."""

    def __init__(self, table: Path, arguments: Sequence[str]) -> None:
        self._file = table.with_name(f".{table.stem}-unfinished.json")
        self._arguments = list(arguments)
        stored = read_json(self._file)
        self._stamps: dict[str, int] = stored.get("students", {}) if stored.get("arguments") == self._arguments else {}

    def has_graded(self, student: str, submission: Path) -> bool:
        """Return whether a student was graded, and has handed in nothing else since. Raises: OSError."""
        return student in self._stamps and self._stamps[student] == _find_last_change(submission)

    def add_student(self, student: str, submission: Path) -> None:
        """Store that a student was graded. Raises: EnvironmentFault, OSError."""
        self._stamps[student] = _find_last_change(submission)
        write_file(self._file, json.dumps({"arguments": self._arguments, "students": self._stamps}))

    def forget_students(self) -> None:
        """Let the next grading begin with the first student. Raises: OSError."""
        self._file.unlink(missing_ok=True)


def _find_last_change(submission: Path) -> int:
    """Return when any of its files was last written or copied here."""
    stats = map(os.lstat, [submission, submission.resolve(), *submission.rglob("*")])
    return max(max(stat.st_mtime_ns, stat.st_ctime_ns) for stat in stats)
