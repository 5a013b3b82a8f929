"""The page's controls for the election timers, the votes and indexes that it shows, and the lesson on Figure 8."""

import os

import pytest

from tests.support.lessons import play_lesson, start_lesson
from tests.support.live_page import (
    choose,
    click_action,
    expect_caption,
    expect_held_timers,
    expect_status,
    open_as_presenter,
    serve,
)
from tests.support.waiting import until
from votesync_cli import Cluster

# For each node: [vote, match, next], as drawn beside its log.
FIELDS = """() => Object.fromEntries([...document.querySelectorAll('#logs [data-log]')].map((row) =>
  [row.dataset.log, [...row.querySelectorAll('[data-field]')].map((field) => field.textContent)]))"""
# For each node: the terms of its rounds, with a question mark for those that are not decided.
LOGS = """() => [...document.querySelectorAll('#logs [data-log]')].map((row) =>
  [...row.querySelectorAll('.cell')].map((cell) =>
    cell.querySelector('text').textContent + (cell.classList.contains('decided') ? '' : '?')).join(' '))"""


def statuses(cluster):
    return {row["node"]: row for row in cluster.status()}


def test_the_page_holds_the_timers_and_shows_the_vote(open_page, tmp_path):
    with Cluster(1, directory=tmp_path / "hold") as cluster, serve(cluster) as server:
        page = open_as_presenter(open_page, server)
        click_action(page, "Hold timers")
        expect_held_timers(page, 1)
        expect_caption(page, "The election timers are held, so no election begins by itself.")
        until(lambda: page.evaluate(FIELDS) == {"0": ["0", "–", "–"]}, "the leader's vote for itself")
        assert [fault["kind"] for fault in statuses(cluster)[0]["faults"]] == ["hold"]


@pytest.mark.long
def test_the_teacher_holds_the_timers_and_chooses_the_next_leader(open_page, tmp_path):
    with Cluster(3, directory=tmp_path / "timers", clients=1, messages=1) as cluster, serve(cluster) as server:
        page = open_as_presenter(open_page, server)
        page.evaluate("votesync.player.speed = 20")
        until(lambda: cluster.output.read_bytes().count(b"Mensagem") == 1, "the client has sent its message")
        click_action(page, "Hold timers")
        expect_held_timers(page, 3)
        old = next(node for node, row in statuses(cluster).items() if row["role"] == "leader")
        chosen, other = (node for node in range(3) if node != old)
        term = statuses(cluster)[old]["term"]

        choose(page, chosen, "Make it time out now")
        expect_caption(page, f"refuse node {chosen}: “node {old} still leads”")
        click_action(page, "Kill the leader")
        expect_caption(page, "Nobody leads, and the election timers are held.")
        until(lambda: not statuses(cluster)[other]["healthy"], "the leader has been silent for an election timeout")
        assert statuses(cluster)[other]["term"] == term

        choose(page, chosen, "Make it time out now")
        expect_caption(page, f"Node {chosen} has two of three votes, and leads term {term + 1}.")
        until(lambda: statuses(cluster)[other]["healthy"], "the new leader works")
        click_action(page, "Start clients")
        until(lambda: cluster.output.read_bytes().count(b"Mensagem") == 2, "the client has sent once more")

        def shows_votes_and_indexes():
            rows = statuses(cluster)
            peers = rows[chosen]["peers"]
            indexes = {node: [str(peer["match"]), str(peer["next"])] for node, peer in peers.items()}
            fields = page.evaluate(FIELDS)
            votes = [fields[str(node)][0] for node in (chosen, other)]
            return votes == [str(chosen)] * 2 and all(fields[node][1:] == indexes[node] for node in peers)

        until(shows_votes_and_indexes, "the page to show what the leader's status says")
        click_action(page, "Hold timers")
        expect_held_timers(page, 0)
        assert statuses(cluster)[chosen]["faults"] == []


@pytest.mark.long
@pytest.mark.parametrize("engine_name", ["local", "docker"])
def test_figure_8_has_an_old_round_on_a_majority_and_then_overwrites_it(open_page, tmp_path, request, monkeypatch, engine_name):
    if engine_name == "docker":
        monkeypatch.setenv("VOTESYNC_BASE_IMAGE", request.getfixturevalue("base_image"))
    options = {"engine": engine_name, "directory": tmp_path / f"lessons{os.getpid()}", "clients": 1, "messages": 0}
    with Cluster(5, **options) as cluster, serve(cluster, engine_name) as server:
        page = open_as_presenter(open_page, server)
        page.evaluate("votesync.player.speed = 20")
        expect_status(page, cluster)
        term = statuses(cluster)[0]["term"]
        start_lesson(page, "Figure 8")
        steps = iter(("hold", "a", "b", "step down", "c", "come back", "d", "heal", "verify"))
        logs = {}
        marked = {}

        def look_at_logs():
            step = next(steps)
            expect_status(page, cluster)
            logs[step] = page.evaluate(LOGS)
            marked[step] = sorted(int(term) for term in page.locator("#logs .marked text").all_text_contents())

        play_lesson(page, look_at_logs)
        assert marked["c"] == [term + 1] * 3, "the old round is on a majority"
        assert marked["d"] == [term + 2] * 4, "and another one has taken its place"
        assert marked["heal"] == [term + 2] * 5, "in the end on every node"

        def ends(step):
            return sorted(log.removeprefix(logs["hold"][0]).strip() for log in logs[step])

        old, second, third = (f"{term + later}?" for later in (1, 2, 3))
        assert ends("a") == sorted(["", "", "", old, old])
        assert ends("b") == sorted(["", "", old, old, second])
        assert ends("c") == sorted(["", old, f"{old} {third}", f"{old} {third}", second])
        assert ends("d") == sorted([f"{old} {third}", *[f"{term + 2} {term + 4}"] * 4])
        assert len(set(logs["heal"])) == 1
