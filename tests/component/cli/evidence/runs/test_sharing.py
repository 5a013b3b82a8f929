"""Runs share their large files, and each is still read as it was recorded."""

import json
import shutil
import tarfile
from dataclasses import replace

import pytest

from votesync_cli.evidence.reading.finders import find_recorded_evidence
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.pack import pack_run
from votesync_cli.evidence.runs.results import size_notice
from votesync_cli.evidence.runs.sharing import MIN_BYTES, share_files

pytestmark = pytest.mark.smoke

LINE = b"x" * 1023 + b"\n"
LARGE = LINE * (MIN_BYTES // len(LINE))
SEGMENT = "journals/cluster_sync_1/journal/00000001.log"


def record(directory, files):
    """Record a run with these files, as the recorder does."""
    earlier = store.all_runs(directory)
    run = store.Run(store.create_run_directory(directory, store.now()), "lab", "local", 1, 1, store.now())
    for name, content in files.items():
        (run.path / name).parent.mkdir(parents=True, exist_ok=True)
        (run.path / name).write_bytes(content)
    if earlier:
        share_files(run.path, earlier[-1])
    return store.write_run(replace(run, kept=store.now(), ended=store.now(), size=len(files["output.txt"])))


@pytest.fixture
def runs(tmp_path):
    """Three runs of a growing cluster; nothing was written between the first two."""
    contents = (LARGE, LARGE, LARGE + LINE)
    return [record(tmp_path, {"output.txt": data, "history/client_1.jsonl": data, SEGMENT: LARGE}) for data in contents]


def test_three_runs_take_the_space_of_one(runs):
    assert sum(store.disk_size(run.path) for run in runs) < 3.2 * MIN_BYTES


def test_an_older_run_is_read_and_packed_as_it_was_recorded(runs, tmp_path):
    assert json.loads((runs[0].path / "run.json").read_text())["format"] == 2
    case = find_recorded_evidence(runs[0].path)
    assert case.file.read_bytes() == (case.history / "client_1.jsonl").read_bytes() == LARGE
    assert json.loads((runs[0].path / "run.json").read_text())["format"] == 1

    pack_run(store.read_run(runs[1].path), tmp_path / "run.tar.gz", force=False)
    with tarfile.open(tmp_path / "run.tar.gz") as archive:
        assert archive.extractfile(f"{runs[1].name}/output.txt").read() == LARGE
    assert (runs[2].path / "output.txt").read_bytes() == LARGE + LINE


def test_the_newest_run_is_whole_after_the_older_ones_are_removed(runs):
    for run in runs[:2]:
        shutil.rmtree(run.path)
    assert (runs[2].path / "output.txt").read_bytes() == LARGE + LINE
    assert (runs[2].path / SEGMENT).read_bytes() == LARGE


@pytest.mark.parametrize(
    ("first", "second"), [(LARGE, b"y" + LARGE), (LARGE + LINE, LARGE), (LINE, LINE * 2)], ids=["other", "shorter", "small"]
)
def test_other_and_small_files_are_not_shared(tmp_path, first, second):
    runs = [record(tmp_path, {"output.txt": content}) for content in (first, second)]
    assert [(run.path / "output.txt").read_bytes() for run in runs] == [first, second]
    assert not store.read_run(runs[0].path).lengths


def test_large_runs_get_a_notice_that_says_how_to_prune_them(runs, tmp_path):
    assert size_notice(tmp_path) == ""
    assert "`votesync runs prune --keep 1`" in size_notice(tmp_path, MIN_BYTES)
