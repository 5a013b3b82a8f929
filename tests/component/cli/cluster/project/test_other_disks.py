"""Whatever moves or deletes data works with any part of it on another disk, and also the second time."""

import contextlib
import itertools
import json
import os
import shutil
from pathlib import Path

import pytest

from tests.support.cli import votesync
from tests.support.memory_engine import MemoryEngine
from tests.support.other_disk import mount_again, use_other_disk
from tests.support.posix import needs_symlinks
from tests.support.stopped_cluster import OUTPUT, has_run
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project import journals, removal
from votesync_cli.cluster.project.moves import list_entries
from votesync_cli.cluster.project.state import ProjectState
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.recovery import phases
from votesync_cli.operations.recovery.remains import read_remains
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.operations.up import steps

pytestmark = needs_symlinks

JOURNAL = ".votesync/data/cluster_sync_2"
JOURNAL_LAYOUTS = [*itertools.product(["link", "mount"], [".votesync/data", JOURNAL]), ("override", JOURNAL)]
OTHER_LAYOUTS = list(itertools.product(["link", "mount"], ["shared_data", "shared_data/history", ".votesync"]))


class Lab:
    """A stopped cluster of three nodes in the current directory, and a second disk."""

    def __init__(self, directory, cleanup):
        self.directory = directory
        self.cleanup = cleanup
        self.disk = cleanup.enter_context(use_other_disk(directory)) / "disk"
        self.run("generate --nodes 3 --clients 0")
        self.override()
        self.write()

    def override(self, **second_node):
        services = {f"cluster_sync_{number}": {"environment": {"SEGMENT_BYTES": 65536}} for number in (1, 2, 3)}
        services["cluster_sync_2"] |= second_node
        Path("compose.override.yml").write_text(json.dumps({"services": services}))
        self.project = read_project(GlobalOptions())

    def run(self, line, code=0):
        return votesync(self.directory, *line.split(), "--engine", "local", code=code)

    def write(self):
        has_run(self.project)
        (self.project.shared_dir / "history").mkdir(exist_ok=True)
        (self.project.shared_dir / "history" / "client_1.jsonl").touch()

    def arrange(self, how, part):
        """Put a part of the project on a disk of its own. Return the path by which the project knows it."""
        path = self.directory / part
        (path / "lost+found").mkdir()
        if how == "mount":
            self.cleanup.enter_context(mount_again(path))
            return path
        shutil.move(path, self.disk)
        if how == "link":
            path.symlink_to(self.disk)
            return path
        self.override(volumes=[f"{self.disk}:/data"])
        return self.disk

    def identify_files(self):
        """Return the device and the inode of each file, which only a move within its disk preserves."""
        paths = [path for top in (self.directory, self.disk) for path in top.rglob("*") if path.is_file()]
        return {path: (path.stat().st_dev, path.stat().st_ino) for path in paths if not path.name.startswith("lock")}

    def lose_majority(self):
        for node in (0, 2):
            shutil.rmtree(self.project.nodes[node].data_dir)

    def find_state(self):
        return diagnose_project(MemoryEngine(), read_project(GlobalOptions()), thorough=True).state


@pytest.fixture
def lab(tmp_path, monkeypatch):
    seconds = itertools.count()
    monkeypatch.setattr(journals, "timestamp", lambda seconds_later=0: f"20270101T{next(seconds):06}Z")
    monkeypatch.chdir(tmp_path)
    with contextlib.ExitStack() as cleanup:
        yield Lab(tmp_path, cleanup)


@pytest.mark.parametrize(("how", "part"), JOURNAL_LAYOUTS + OTHER_LAYOUTS)
def test_a_fresh_start_keeps_each_file_on_its_disk_and_can_be_undone(lab, how, part):
    place = lab.arrange(how, part)
    for is_undone in (False, True):
        before = lab.identify_files()
        moves = removal.plan_fresh_start(lab.project)
        removal.start_fresh(lab.project, moves)
        assert lab.find_state() is ProjectState.NEW
        assert sorted(lab.identify_files().values()) == sorted(before.values())
        assert (place / "lost+found").is_dir()
        if is_undone:
            assert removal.undo_fresh_start(lab.project, moves)
            assert lab.identify_files() == before
        else:
            lab.write()


@pytest.mark.parametrize(("how", "part"), JOURNAL_LAYOUTS)
def test_retired_journals_stay_on_their_disk_and_outlive_the_removal_of_the_others(lab, how, part):
    place = lab.arrange(how, part)
    node = lab.project.nodes[1]
    for text in ("first", "second"):
        node.data_dir.mkdir(exist_ok=True)
        (node.data_dir / "state").write_text(text)
        removal.retire_journal(lab.project, node.name, node.id)
        assert journals.is_fresh(node)
    node.data_dir.mkdir(exist_ok=True)
    (node.data_dir / "state").touch()
    removal.remove_journals(lab.project)
    assert journals.is_fresh(node) == (how == "mount")
    assert [path.read_text() for path in sorted(place.glob("old-*/**/state"))] == ["first", "second"]
    assert (place / "lost+found").is_dir()


@pytest.mark.parametrize(("how", "part"), JOURNAL_LAYOUTS)
def test_a_recovery_keeps_the_journals_on_their_disk_and_says_where(lab, how, part):
    place = lab.arrange(how, part)
    for generation in range(2):
        state = (lab.project.nodes[1].data_dir / "state").read_bytes()
        lab.lose_majority()
        said = lab.run("recover --yes").stdout
        (kept,) = place.glob(f"old-*-generation-{generation}")
        assert f"{place.name}/{kept.name}" in said
        assert [path.read_bytes() for path in kept.rglob("state")] == [state]
        assert lab.find_state() is ProjectState.STOPPED
    assert not list(place.glob("*recovered*"))


def test_invariant_112_a_recovery_that_moves_single_files_is_finished_after_a_crash_at_any_of_them(lab, monkeypatch):
    place = lab.arrange("link", JOURNAL)
    rename = Path.rename

    def rename_until_crash(source, target):
        if source.is_relative_to(lab.disk) and next(calls) >= count:
            raise KeyboardInterrupt  # also for the calls that would undo the earlier ones
        return rename(source, target)

    for count in itertools.count():
        calls = itertools.count()
        old_files = {name: (place / name).stat().st_ino for name in list_entries(place)}
        lab.lose_majority()
        with monkeypatch.context() as patch:
            patch.setattr(Path, "rename", rename_until_crash)
            if lab.run("recover --yes", code=None).returncode == 0:
                break
        assert "once more" not in lab.run("recover --yes").stderr
        (kept,) = place.glob(f"old-*-generation-{count}")
        assert {path.name: path.stat().st_ino for path in kept.iterdir()} == old_files
        assert lab.find_state() is ProjectState.STOPPED
    assert count > 6


def test_a_recovery_that_an_earlier_version_has_prepared_on_the_wrong_disk_is_finished(lab):
    lab.lose_majority()
    engine = MemoryEngine()
    engine.name = "local"
    plan, _ = phases.prepare_recovery(engine, lab.project, read_remains(engine, lab.project, ()))
    lab.arrange("link", JOURNAL)
    phases.install_recovery(GlobalOptions(), engine, lab.project, plan, is_resumed=True)
    assert lab.find_state() is ProjectState.STOPPED
    assert lab.project.output.read_bytes() == OUTPUT


@pytest.mark.parametrize("line", ["up --fresh", "replace 1", "recover --yes"])
def test_a_journal_that_cannot_be_moved_is_reported_before_the_first_change(lab, line):
    if line.startswith("recover"):
        lab.lose_majority()
    lab.cleanup.enter_context(mount_again(lab.directory / JOURNAL, "ro"))
    before = lab.identify_files()
    assert f"Cannot move {JOURNAL} aside" in lab.run(line, code=4).stderr
    assert before.items() <= lab.identify_files().items()


def test_a_link_to_a_disk_that_cannot_be_written_is_moved_itself(lab):
    link = lab.arrange("link", JOURNAL)
    lab.cleanup.enter_context(mount_again(lab.disk, "ro"))
    removal.retire_journal(lab.project, link.name, 1)
    assert not os.path.lexists(link)
    assert (lab.disk / "state").exists()


def test_no_member_leaves_if_its_journal_cannot_be_moved(lab, monkeypatch):
    engine = MemoryEngine(lab.project, lab.project.nodes)
    monkeypatch.setattr(steps, "open_engine", lambda *_: contextlib.nullcontext(engine))
    Path("compose.override.yml").unlink()
    lab.cleanup.enter_context(mount_again(lab.project.nodes[2].data_dir, "ro"))
    assert "cluster_sync_3 aside" in lab.run("up --nodes 2", code=4).stderr
    assert engine.calls == engine.asked == []


def test_other_files_behind_the_link_of_a_journal_stay_where_they_are(lab):
    lab.arrange("link", JOURNAL)
    (lab.disk / "postgres").mkdir()
    removal.start_fresh(lab.project, removal.plan_fresh_start(lab.project))
    assert (lab.disk / "postgres").is_dir()
    assert lab.find_state() is ProjectState.NEW
