"""Recorded runs: names, order, markers, selection by name, and pruning."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.support.posix import needs_symlinks
from tests.support.sketches import make_files
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.prune import PruneCandidate, find_prune_candidates, parse_age, remove_runs
from votesync_cli.evidence.runs.results import RunSummary, run_listing
from votesync_cli.evidence.runs.store import Run
from votesync_cli.result import format_size
from votesync_cli.views.page import render_page_text as text_of

NOON = datetime(2026, 11, 24, 12, 0, 0, tzinfo=UTC)
HOUR = timedelta(hours=1)


def made(place: Path, at: datetime, **more: Any) -> Run:
    """A run that began then; an hour later it was over, unless something else is said."""
    return store.write_run(
        replace(Run(store.create_run_directory(place, at), "lab", "local", 3, 3, at, at + HOUR, at + HOUR), **more)
    )


def test_a_run_is_named_after_its_utc_time_with_a_number_if_taken(tmp_path):
    from_afar = NOON.astimezone(datetime.strptime("+0530", "%z").tzinfo)
    names = [store.create_run_directory(tmp_path / "runs", from_afar).name for _ in range(11)]
    assert names[:2] == ["2026-11-24T12-00-00Z", "2026-11-24T12-00-00Z-2"]
    assert names[-1] == "2026-11-24T12-00-00Z-11"
    assert all(map(store.is_run_name, names))
    assert not any(map(store.is_run_name, ["latest", "2026-11-24", "2026-11-24T12-00-00Z-", "x2026-11-24T12-00-00Z", "../x"]))


def test_runs_are_listed_by_time_and_number_and_read_back_as_they_were_written(tmp_path):
    written = [made(tmp_path, NOON) for _ in range(11)]
    earlier = made(tmp_path, NOON - HOUR, messages=12, missing=("a thing",), histories={"a.jsonl": 7}, size=99, continues="x")
    assert store.all_runs(tmp_path) == [earlier, *written]


@pytest.mark.parametrize("hours", [(0, -1, -2, -3), (0, 500_000, 1, 2), (0, 0, -1, 0), (0, -400_000, 1, -1)])
def test_the_order_of_runs_does_not_depend_on_the_clock(tmp_path, hours):
    of_older_version = made(tmp_path, NOON)
    runs = [of_older_version, *(store.add_run(made(tmp_path, NOON + count * HOUR)) for count in hours)]
    assert store.all_runs(tmp_path) == runs
    remove_runs(find_prune_candidates(tmp_path, NOON, keep=2, older_than=None, even_latest=True), tmp_path)
    assert store.all_runs(tmp_path) == runs[-2:]
    assert store.find_run("latest", tmp_path) == runs[-1]


def test_a_run_that_an_older_version_adds_later_is_the_newest(tmp_path):
    runs = [store.add_run(made(tmp_path, NOON)), made(tmp_path, NOON + HOUR)]
    assert store.all_runs(tmp_path) == runs


NO_TIME = {"votesync": "run", "format": 1, "project": "x", "engine": "l", "nodes": 1, "clients": 1, "started": "yesterday"}
NO_MARKERS = ["", "{", "[]", "null", '{"votesync": "run"}', '{"votesync": "ruin", "format": 1}', "[" * 100_000]


@pytest.mark.parametrize("marker", [*NO_MARKERS, json.dumps(NO_TIME)], ids=lambda text: text[:20])
def test_a_directory_without_a_valid_marker_is_not_a_run(tmp_path, marker):
    path = store.create_run_directory(tmp_path, NOON)
    (path / store.RUN_FILE).write_text(marker)
    assert store.all_runs(tmp_path) == []


def test_links_are_not_runs(tmp_path):
    elsewhere = made(tmp_path / "elsewhere", NOON)
    place = tmp_path / "runs"
    place.mkdir()
    (place / "2026-01-01T00-00-00Z").symlink_to(elsewhere.path)
    linked = store.create_run_directory(place, NOON)
    (linked / store.RUN_FILE).symlink_to(elsewhere.path / store.RUN_FILE)
    assert store.all_runs(place) == []


@pytest.mark.parametrize(
    ("more", "state"),
    [
        ({}, "kept"),
        ({"ended": None}, "open"),
        ({"ended": None, "kept": None}, "open"),
        ({"kept": None}, "lost"),
        ({"kept": None, "dropped": True}, "dropped"),
        ({"gathering": True}, "half"),
    ],
)
def test_the_state_of_a_run(tmp_path, more, state):
    assert made(tmp_path, NOON, **more).state == state


def test_a_project_sees_only_its_own_open_runs(tmp_path):
    project = ComposeProject("lab", tmp_path, tmp_path / "compose.yml", ())
    mine = made(project.state_dir / "runs", NOON, ended=None)
    made(mine.path.parent, NOON, project="other", ended=None)
    made(mine.path.parent, NOON)
    assert store.current_run(project) == mine


@needs_symlinks
def test_latest_is_a_relative_link_and_optional(tmp_path):
    made(tmp_path, NOON)
    newest = made(tmp_path, NOON + HOUR)
    assert store.latest_run(tmp_path) == newest, "there is no link yet"
    store.update_latest_link(tmp_path)
    assert (tmp_path / "latest").readlink() == Path(newest.name)
    moved = tmp_path.rename(tmp_path.with_name("moved"))
    latest = store.latest_run(moved)
    assert latest.path == moved / newest.name


@needs_symlinks
def test_an_external_latest_is_not_followed_and_a_regular_file_is_left_alone(tmp_path):
    other = made(tmp_path / "other", NOON + HOUR)
    place = tmp_path / "runs"
    mine = made(place, NOON)
    (place / "latest").symlink_to(other.path)
    assert store.latest_run(place) == mine
    (place / "latest").unlink()
    (place / "latest").write_text("notes")
    store.update_latest_link(place)
    assert (place / "latest").read_text() == "notes"


def test_a_prefix_selects_one_run_or_is_rejected_with_the_candidates(tmp_path):
    first, second, third = made(tmp_path, NOON), made(tmp_path, NOON), made(tmp_path, NOON + 24 * HOUR)
    assert store.find_run("latest", tmp_path) == third
    assert store.find_run(first.name, tmp_path) == first, "though it is the beginning of the second one's name too"
    assert store.find_run(second.name, tmp_path) == second
    assert store.find_run("2026-11-25", tmp_path) == third
    with pytest.raises(UsageError, match="2 runs start with") as caught:
        store.find_run("2026-11-24", tmp_path)
    assert second.name in caught.value.hint
    for word in ("2027", "", "..", "*"):
        with pytest.raises(UsageError, match=r"There is no run|runs start with") as caught:
            store.find_run(word, tmp_path)
        assert third.name in caught.value.hint
    with pytest.raises(UsageError, match="No runs are recorded"):
        store.find_run("latest", tmp_path / "nowhere")


def chain(place: Path, **last: Any) -> tuple[list[Run], Run]:
    """Three runs that go on with one another's file, and the one that is open."""
    earlier: list[Run] = []
    for number in range(3):
        more: dict[str, Any] = {"nodes": 2, "final": True, "size": 100 * (number + 1), "begins_at": 100 * number}
        run = made(place, NOON + number * HOUR, continues=earlier[-1].name if earlier else "", **more)
        (run.path / store.VOTES).mkdir()
        for node in (1, 2):
            (run.path / store.VOTES / f"cluster_sync_{node}.log").touch()
        earlier.append(run)
    return store.all_runs(place), made(
        place, NOON + 3 * HOUR, **{"ended": None, "continues": earlier[-1].name, "begins_at": 300} | last
    )


def test_vote_logs_of_earlier_runs_count_as_long_as_they_are_complete(tmp_path):
    earlier, last = chain(tmp_path)
    assert store.continued_runs(last) == earlier
    (earlier[1].path / store.VOTES / "cluster_sync_2.log").unlink()
    assert store.continued_runs(last) == earlier[2:]


@pytest.mark.parametrize(
    "change",
    [{"final": False}, {"size": 299}, {"cut_logs": ("cluster_sync_1",)}, {"kept": None}, {"gathering": True}, {"nodes": 3}],
)
def test_a_run_that_may_be_incomplete_ends_the_chain(tmp_path, change):
    earlier, last = chain(tmp_path)
    store.write_run(replace(earlier[-1], **change))
    assert store.continued_runs(last) == []
    store.write_run(replace(earlier[-1], missing=("output.txt (5 bytes): too large",)))
    assert len(store.continued_runs(last)) == 3


def test_an_incomplete_run_of_an_older_version_may_lack_any_log(tmp_path):
    earlier, last = chain(tmp_path)
    marker = earlier[-1].path / store.RUN_FILE
    data = json.loads(marker.read_text())
    del data["cut_logs"]
    marker.write_text(json.dumps(data))
    assert len(store.continued_runs(last)) == 3
    marker.write_text(json.dumps(data | {"missing": ["the log of cluster_sync_1: no"]}))
    assert store.continued_runs(last) == []


@pytest.mark.parametrize("name", ["", "../elsewhere", "2026-01-01T00-00-00Z"])
def test_a_broken_chain_of_runs_ends(tmp_path, name):
    assert store.continued_runs(chain(tmp_path, continues=name)[1]) == []


def test_a_circular_chain_of_runs_ends(tmp_path):
    earlier, last = chain(tmp_path)
    store.write_run(replace(earlier[0], continues=earlier[2].name, begins_at=300))
    assert len(store.continued_runs(last)) == 3


# --- pruning ---


def names(candidates: tuple[PruneCandidate, ...]) -> list[str]:
    return [choice.run.name for choice in candidates if choice.will_be_removed]


def test_prune_keeps_the_newest_runs_and_always_the_latest(tmp_path):
    some = [made(tmp_path, NOON + number * HOUR) for number in range(4)]
    assert names(find_prune_candidates(tmp_path, NOON, keep=2, older_than=None, even_latest=False)) == [
        run.name for run in some[:2]
    ]
    (last,) = (
        choice
        for choice in find_prune_candidates(tmp_path, NOON, keep=0, older_than=None, even_latest=False)
        if not choice.will_be_removed
    )
    assert last.run == some[3]
    assert "latest" in last.keep_reason
    assert len(names(find_prune_candidates(tmp_path, NOON, keep=0, older_than=None, even_latest=True))) == 4


def test_age_counts_from_the_end_of_a_run_and_both_limits_apply(tmp_path):
    some = [made(tmp_path, NOON + number * HOUR) for number in range(4)]  # each ends an hour after it began
    late = NOON + 3 * HOUR
    assert names(find_prune_candidates(tmp_path, late, keep=None, older_than=parse_age("1h"), even_latest=False)) == [
        some[0].name
    ]
    assert names(find_prune_candidates(tmp_path, late, keep=None, older_than=parse_age("30m"), even_latest=False)) == [
        r.name for r in some[:2]
    ]
    assert names(find_prune_candidates(tmp_path, late, keep=3, older_than=parse_age("30m"), even_latest=False)) == [
        some[0].name
    ]


def test_prune_keeps_open_runs_and_runs_with_foreign_files(tmp_path):
    made(tmp_path, NOON, ended=None)
    strange = made(tmp_path, NOON)
    (strange.path / "my notes").write_text("do not lose this")
    made(tmp_path, NOON + HOUR)
    candidates = find_prune_candidates(tmp_path, NOON, keep=0, older_than=None, even_latest=False)
    reasons = [choice.keep_reason.split(":")[0].split(",")[0] for choice in candidates]
    assert reasons == [
        "its cluster still exists",
        "it contains my notes",
        "it is the latest run (--even-latest removes it too)",
    ]
    remove_runs(candidates, tmp_path)
    assert len(store.all_runs(tmp_path)) == 3


@needs_symlinks
def test_prune_removes_the_runs_but_no_targets_of_links_in_them(tmp_path):
    place, precious = tmp_path / "runs", tmp_path / "precious"
    (precious / "deep").mkdir(parents=True)
    (precious / "deep" / "file").write_text("here")
    old, newest = made(place, NOON), made(place, NOON + HOUR)
    (old.path / store.VOTES).symlink_to(precious)
    (old.path / store.HISTORY).mkdir()
    (old.path / store.HISTORY / "client_1.jsonl").symlink_to(precious / "deep" / "file")
    (place / "2026-01-01T00-00-00Z").mkdir()  # somebody's: it has no marker
    (place / "2026-01-02T00-00-00Z").symlink_to(precious)
    (place / f".removing-{old.name}").mkdir()
    candidates = find_prune_candidates(place, NOON, keep=0, older_than=None, even_latest=False)
    assert names(candidates) == [old.name]
    remove_runs(candidates, place)
    left = sorted(path.name for path in place.iterdir())
    assert left == ["2026-01-01T00-00-00Z", "2026-01-02T00-00-00Z", newest.name, "latest"]
    assert (precious / "deep" / "file").read_text() == "here"


def test_prune_selects_no_run_within_its_limits_and_ages_an_open_one_from_its_start(tmp_path):
    run = made(tmp_path, NOON, ended=None)
    assert find_prune_candidates(tmp_path, NOON, keep=2, older_than=None, even_latest=True) == ()
    (old,) = find_prune_candidates(tmp_path, NOON + 2 * HOUR, keep=None, older_than=HOUR, even_latest=True)
    assert old.run == run


@needs_symlinks
def test_prune_goes_on_after_each_run_that_stays_and_removes_only_its_own_leftovers(tmp_path):
    place = tmp_path / "runs"
    still_open = made(place, NOON, ended=None)
    linked, old = (made(place, NOON) for _ in range(2))
    elsewhere = made(tmp_path, NOON)
    make_files(
        place,
        f"{old.name}/.run.json.1",
        ".removing-mine/a",
        ".removing-2020-01-01T00-00-00Z/a",
        ".removing-2020-01-02T00-00-00Z",
    )
    candidates = find_prune_candidates(place, NOON, keep=0, older_than=None, even_latest=True)
    linked.path.symlink_to(linked.path.rename(tmp_path / "moved"))
    remove_runs([PruneCandidate(elsewhere, 0), *candidates], place)
    left = {path.name for path in place.iterdir()} - {"latest"}
    assert left == {still_open.name, linked.name, ".removing-mine", ".removing-2020-01-02T00-00-00Z"}
    assert elsewhere.path.is_dir()


def test_a_run_that_cannot_be_removed_is_reported_and_stays_whole(tmp_path):
    run = made(tmp_path, NOON)
    make_files(tmp_path, f".removing-{run.name}")
    with pytest.raises(EnvironmentFault, match="cannot be removed"):
        remove_runs([PruneCandidate(run, 0)], tmp_path)
    assert store.all_runs(tmp_path) == [run]


def test_a_run_that_changed_since_it_was_selected_is_not_removed(tmp_path):
    old = made(tmp_path, NOON)
    made(tmp_path, NOON + HOUR)
    candidates = find_prune_candidates(tmp_path, NOON, keep=1, older_than=None, even_latest=False)
    (old.path / store.RUN_FILE).write_text("mine now")
    remove_runs(candidates, tmp_path)
    assert old.path.is_dir()


@pytest.mark.parametrize(
    ("text", "seconds"), [("90s", 90), ("30m", 1800), ("12h", 43_200), ("7d", 604_800), ("2w", 1_209_600), ("1", 86_400)]
)
def test_valid_ages(text, seconds):
    assert parse_age(text).total_seconds() == seconds


@pytest.mark.parametrize("text", ["", "d", "-1d", "7 d", "1y", "1e3d", "9999999d"])
def test_an_invalid_age_is_rejected(text):
    with pytest.raises(UsageError, match="--older-than"):
        parse_age(text)


# --- telling ---


def test_the_list_marks_the_latest_and_incomplete_runs(tmp_path):
    made(tmp_path, NOON, missing=("output.txt",), messages=1234)
    newest = made(tmp_path, NOON + HOUR)
    listing = run_listing(str(tmp_path), [RunSummary.from_run(run, newest, lambda _: None) for run in store.all_runs(tmp_path)])
    first = text_of(listing.page).splitlines()[1]
    assert "kept*" in first
    assert "1,234" in first
    assert "latest is" not in text_of(listing.page), "the last one, as one expects"
    other = run_listing(
        str(tmp_path),
        [RunSummary.from_run(run, store.all_runs(tmp_path)[0], lambda _: None) for run in store.all_runs(tmp_path)],
    )
    assert f"`latest` refers to run {store.all_runs(tmp_path)[0].name}." in text_of(other.page)
    assert [(row["state"], row["latest"], row["verdict"]) for row in listing.to_json()] == [
        ("kept", False, None),
        ("kept", True, None),
    ]
    assert "No runs are recorded" in text_of(run_listing("runs", ()).page)


@pytest.mark.parametrize(
    ("size", "text"),
    [
        (0, "0 B"),
        (999, "999 B"),
        (1000, "1.0 kB"),
        (99_949, "99.9 kB"),
        (99_951, "100 kB"),
        (999_999, "1.0 MB"),
        (5_000_000_000_000, "5000 GB"),
    ],
)
def test_sizes(size, text):
    assert format_size(size) == text
