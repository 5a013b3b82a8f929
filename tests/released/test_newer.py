"""People who share a run with somebody whose votesync is newer are told so; nothing is called damaged."""

import re

import pytest

from tests.released.replay import unpack
from tests.support.cli import votesync

pytestmark = pytest.mark.smoke

NEWER = {
    "run.json": ('"format": 1', '"format": 9'),
    "votes/cluster_sync_1.log": ('"version":1', '"version":9'),
    "history/client_1.jsonl": ('{"event":"begin"', '{"event":"begin","version":9'),
}


@pytest.mark.parametrize("file", NEWER)
def test_what_a_newer_version_wrote_is_not_called_damaged(file, tmp_path):
    project = unpack("1274c96/turns", tmp_path)
    (path,) = project.glob(f".votesync/runs/2*/{file}")
    old, new = NEWER[file]
    newest = 2 if file == "run.json" else 1
    text = path.read_text(encoding="utf-8")
    assert old in text
    path.write_text(text.replace(old, new), encoding="utf-8")
    for run in "latest", str(path.relative_to(project)).removesuffix(f"/{file}"):
        for command in ["verify"], ["explain", "1"], ["report"]:
            stderr = votesync(project, *command, "--run", run, code=4).stderr
            assert re.search(rf"was written by a newer votesync \(format 9; this one reads up to {newest}\)", stderr), stderr
