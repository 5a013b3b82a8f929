"""Each line of a file belongs to the run that wrote it, also after an edit, and to no run if the file is another one."""

from itertools import product

import pytest

from tests.support.successive_runs import Lab
from tests.support.verify_builders import file_of
from votesync_cli.evidence.reading.file_history import FileHistory

EDITS = {
    "longer": lambda line: [line[:-1] + b"000\n"],
    "shorter": lambda line: [line[:-2] + b"\n"],
    "deleted": lambda line: [],
    "inserted": lambda line: [b"a remark\n", line],
    "repeated": lambda line: [line, line],
}


def read_history(lab):
    file = lab.project.output
    return FileHistory.of_project(lab.project, file, file.stat().st_size, cluster_exists=False)


def list_writers(history):
    return [part.run for part in history.parts for _ in history.lines_of(part)]


@pytest.mark.parametrize("edit", EDITS)
def test_an_edited_file_is_still_the_file_of_its_runs(tmp_path, edit):
    lab = Lab(tmp_path)
    runs = [lab.run(start) for start in ("up", "compose", "up")]
    lines = [(run, line) for run, rows in zip(runs, lab.rounds, strict=True) for line in file_of([rows]).splitlines(True)]
    for places, ending in product([(1,), (12,), (25,), (3, 14, 27)], [b"\n", b"\r\n"]):
        edited = [(run, new) for at, (run, line) in enumerate(lines) for new in (EDITS[edit](line) if at in places else [line])]
        lab.project.output.write_bytes(b"".join(line for _, line in edited).replace(b"\n", ending))
        history = read_history(lab)
        assert list_writers(history) == [run for run, _ in edited]
        assert (history.earlier_runs, history.final_run, history.is_edited) == (runs, runs[-1], True)


def test_what_only_compose_has_run_belongs_to_no_run(tmp_path):
    lab = Lab(tmp_path)
    runs = [lab.run(*way) for way in [("up", "down"), ("compose", "compose")] * 2]
    history = read_history(lab)
    assert [part.run for part in history.parts] == runs
    assert history.final_run is None


def test_another_file_belongs_to_no_run(tmp_path):
    lab = Lab(tmp_path)
    lab.run()
    lab.project.output.write_bytes(file_of([[(0, "0", time, "other")] for time in range(20)]))
    assert [part.run for part in read_history(lab).parts] == [None]
