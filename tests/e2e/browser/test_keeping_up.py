"""A live page shows failures and heals at once, and says how far it is behind. The tests supply its clock and its updates."""

import random

import pytest

from tests.support.live_page import open_as_presenter, serve
from votesync_cli import Cluster

CHANGES = ("down", "paused", "fault", "up", "heal")
# Add moments, each at its second, and play ten frames a second. Return the moment and the header's text in each frame.
PLAY = """({ schedule, seconds, actions }) => {
  const { player, run } = votesync;
  const origin = run.end + 1e6;
  const createMoment = ([second, name]) => {
    const start = origin + second * 1e6;
    const kind = name === 'pre-vote' ? 'tie' : name;
    const ask = (t) => ({ kind: 'asks', from: 0, to: 0, start: t, end: t + 1000, fate: '', isPreVote: name === 'pre-vote' });
    const arrows = ['tie', 'election'].includes(kind) ? [0, 2000, 4000, 6000, 8000, 10000].map(ask) : [];
    const decisionTime = kind === 'election' ? 11000 : undefined;
    return { second, kind, start, end: start + 11000, nodes: [0], term: 1, text: '', arrows, holds: [], decisionTime };
  };
  let now = performance.now();
  performance.now = () => now;
  player.setSpeed(1);
  player.goLive();
  const frames = [];
  for (let tenth = 0; tenth <= seconds * 10; tenth++) {
    now += 100;
    while (schedule.length && schedule[0][0] * 10 <= tenth) {
      run.moments.push(createMoment(schedule.shift()));
      run.update({ rounds: [], end: run.moments.at(-1).end });
      player.refresh();
    }
    for (const [second, method, argument] of actions) if (second * 10 === tenth) player[method](argument);
    player.onFrame(now);
    frames.push([player.scene.second ?? -1, document.getElementById('now').textContent]);
  }
  return frames;
}"""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Cluster(1, directory=tmp_path_factory.mktemp("keeping") / "idle") as cluster, serve(cluster) as addresses:
        cluster.send("The first line")
        yield addresses


@pytest.fixture
def play(open_page, server):
    """Play a schedule. Return the second of the shown moment, and the header's text, each by the second of the frame."""
    page = open_as_presenter(open_page, server)
    page.wait_for_function("() => votesync.run.rounds.length && votesync.player.picture && votesync.player.hasContact")

    def play_schedule(schedule, seconds, *actions):
        frames = page.evaluate(PLAY, {"schedule": schedule, "seconds": seconds, "actions": actions})
        shown = {tenth / 10: moment for tenth, (moment, _) in enumerate(frames)}
        texts = {tenth / 10: text for tenth, (_, text) in enumerate(frames)}
        return shown, texts

    return play_schedule


def test_in_any_schedule_a_kill_or_a_heal_is_shown_at_once_and_live_means_that_nothing_has_waited_long(play):
    choices = random.Random(1)
    kinds = [*CHANGES, "note", "tie", "election", *["pre-vote"] * 6]
    schedule = [(half / 2, choices.choice(kinds)) for half in sorted(choices.sample(range(240), 80))]
    shown, texts = play(schedule, 160)
    assert list(shown.values()) == sorted(shown.values())
    for second, kind in schedule:
        # It waits for half a second after another change, and for a second after a winner.
        assert kind not in CHANGES or shown[second + 2] >= second
        assert kind not in CHANGES or second in shown.values() or any(0 < other - second <= 2 for other, _ in schedule)
    for now, text in texts.items():
        longest_wait = max((now - second for second, _ in schedule if shown[now] < second <= now), default=0)
        stated = 2 if text == "live" else int(text.removesuffix(" s behind"))
        assert longest_wait - 1.2 < stated <= max(2, now - shown[now] + 0.2)
    assert texts[160] == "live"


def test_failed_pre_votes_are_skipped_but_a_split_vote_and_an_election_are_played(play):
    schedule = [(0, "fault"), (1, "pre-vote"), (2, "pre-vote"), (2.5, "tie"), (3, "note"), (4, "election")]
    shown, texts = play(schedule, 30)
    assert sorted(set(shown.values())) == [0, 2.5, 3, 4]
    assert (texts[7], texts[30]) == ("4 s behind", "live")


def test_a_heal_interrupts_whatever_has_piled_up(play):
    schedule = [(0, "fault"), *((second, "note") for second in range(1, 8)), (8, "heal")]
    shown, texts = play(schedule, 9)
    assert (shown[7.9] < 7, shown[8], texts[8]) == (True, 8, "live")


@pytest.mark.parametrize("actions", [[], [(0, "awaitEffect", None)]], ids=["from outside", "after a click"])
def test_a_leader_that_is_reported_as_down_after_the_next_election_does_not_hide_the_winner(play, actions):
    shown, _ = play([(0.91, "election"), (0.99, "down")], 3, *actions)
    assert (shown[1], shown[1.8], shown[2.2]) == (0.91, 0.91, 0.99)


def test_a_page_that_is_slowed_down_skips_nothing_until_it_has_its_speed_again(play):
    shown, texts = play([(0, "election"), (1, "down")], 9, (0, "setSpeed", 0.5), (8, "setSpeed", 1))
    assert (shown[7.5], texts[7.5]) == (0, "7 s behind")
    assert (shown[9], texts[9]) == (1, "live")


def test_after_a_pause_the_page_goes_on_where_it_was_until_there_is_a_new_failure(play):
    schedule = [(0, "election"), (2, "down"), (12, "fault")]
    shown, texts = play(schedule, 14, (1, "setPlaying", False), (10, "setPlaying", True))
    assert (texts[9.5], shown[11.5], shown[13.2]) == ("9 s behind", 0, 12)
