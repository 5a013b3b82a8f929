"""The CSV file with a row for each student. It keeps the rows of earlier gradings, and the columns that a teacher has added."""

import csv
import io
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.errors import UsageError
from votesync_cli.output.escapes import escape_codes, escape_text

_ADVICE = "Save it as CSV in UTF-8, with the names of the columns in its first line, or move it away."


def _format_cell(value: object) -> str:
    """Return a cell that UTF-8 can hold, without escape codes, and which a spreadsheet does not take for a formula."""
    text = escape_codes(str(value))
    return f"'{text}" if text.startswith(("=", "+", "-", "@")) else text


@dataclass(slots=True)
class ClassTable:
    """A table with the column `student`. Its rows are lists, because a teacher's columns may have equal names, or none."""

    header: list[str]
    rows: list[list[str]]
    delimiter: str = ","

    @classmethod
    def read(cls, path: Path, columns: Sequence[str]) -> ClassTable:
        """Read a table that may not exist yet, and add the `columns` that it lacks. Raises: UsageError, OSError."""
        try:
            text = path.read_bytes().decode("utf-8-sig") if path.exists() else ""
            if not text.strip():
                return cls(list(columns), [])
            for delimiter in ",;\t":  # a spreadsheet chooses the delimiter by the teacher's language
                lines = list(csv.reader(io.StringIO(text, newline=""), delimiter=delimiter))
                if "student" in lines[0]:
                    header = _pad_row(lines[0], max(map(len, lines)))
                    header += [column for column in columns if column not in header]
                    return cls(header, [_pad_row(row, len(header)) for row in lines[1:] if row], delimiter)
        except (UnicodeError, csv.Error) as error:
            raise UsageError(f"The rows of {path} would be lost, because it cannot be read: {error}.", _ADVICE) from error
        raise UsageError(f"The rows of {path} would be lost, because it has no column `student`.", _ADVICE)

    def _find_row(self, student: str) -> list[str]:
        place = self.header.index("student")
        return next((row for row in self.rows if row[place] in (student, _format_cell(escape_text(student)))), [])

    def get_cells(self, student: str) -> dict[str, str]:
        """Return a student's cells by their columns; none if the student has no row."""
        return dict(zip(self.header, self._find_row(student), strict=False))

    def set_cells(self, student: str, cells: Mapping[str, Any]) -> None:
        """Change these cells of a student. A new row goes before the first one with a later name."""
        row = self._find_row(student)
        if not row:
            row = _pad_row([], len(self.header))
            place = self.header.index("student")
            later = (index for index, other in enumerate(self.rows) if other[place].removeprefix("'") > student)
            self.rows.insert(next(later, len(self.rows)), row)
        for column, value in {**cells, "student": escape_text(student)}.items():
            row[self.header.index(column)] = _format_cell(value)

    def write(self, path: Path) -> None:
        """Replace the file in one step. Raises: EnvironmentFault."""
        text = io.StringIO(newline="")
        csv.writer(text, delimiter=self.delimiter).writerows([self.header, *self.rows])
        write_file(path, f"\ufeff{text.getvalue()}")  # Excel needs the byte order mark to read UTF-8


def _pad_row(row: list[str], length: int) -> list[str]:
    return row + [""] * (length - len(row))
