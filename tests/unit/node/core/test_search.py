"""Old messages are found in the log, however old they are and however many clients repeat them (invariants 58 and 61)."""

from collections.abc import Sequence

from node_runtime.core import search
from node_runtime.core.log import Log
from node_runtime.core.search import SEGMENT, Searches
from node_runtime.protocol.messages import Round
from tests.support.node_builders import chain_rounds, make_message

OLD = 12  # sessions that were active once, long ago


class Journal:
    """A log of small rounds, of which none is in memory; counts what is read."""

    round_bytes = 250

    def __init__(self, rounds: Sequence[Round]) -> None:
        self._rounds = rounds
        self.reads = 0
        self.log = Log(self.read, kept_bytes=1)
        for round_ in rounds:
            self.log.replay_frame(round_.index - 1, [round_], round_.index)

    def read(self, first: int, most: int) -> Sequence[Round]:
        self.reads += 1
        return self._rounds[first - 1 : first - 1 + max(1, most // self.round_bytes)]


def long_ago() -> Journal:
    """The old sessions have two messages each, with 2,000 rounds between them; a thousand rounds later, nobody remembers."""
    olds = [f"old{number}" for number in range(OLD)]
    others = (make_message(f"s{index}", 1, index) for index in range(10_000))
    between = [[next(others)] for _ in range(2_000)]
    after = [[next(others)] for _ in range(1_000)]
    messages = [[make_message(old, 1, 1) for old in olds], *between, [make_message(old, 2, 2) for old in olds], *after]
    return Journal(chain_rounds(*((1, each) for each in messages)))


def steps(searches: Searches) -> list[tuple[int, str, list[int | None]]]:
    """Search until all are done: the step in which each was, its session, the rounds of its messages."""
    done, step = [], 0
    while searches:
        step += 1
        done += [(step, found.session, [row[1] for _, row in sorted(found.rows.items())]) for found in searches.run(0)]
    return done


def test_invariant_61_a_dozen_clients_that_repeat_old_messages_at_once_are_all_answered():
    journal = long_ago()
    searches = Searches(journal.log)
    for number in range(OLD):
        assert searches.begin([make_message(f"old{number}", 1, 1)], number)
    journal.reads = 0
    done = steps(searches)
    assert sorted(session for _, session, _ in done) == sorted(f"old{number}" for number in range(OLD))
    assert {tuple(rounds) for _, _, rounds in done} == {(1,)}
    together = journal.reads
    assert together < 2 * 2_000 / SEGMENT * 2, "one pass over the log for all of them"
    assert searches.begin([make_message("old3", 1, 1), make_message("old3", 2, 2)], "later")
    assert [(session, rounds) for _, session, rounds in steps(searches)] == [("old3", [1, 2002])]
    assert journal.reads - together <= 4, "what was read once is known"


def test_invariant_61_a_step_searches_for_a_limited_time():
    journal = long_ago()
    searches = Searches(journal.log)
    searches.begin([make_message("old1", 1, 1)], "x")
    journal.reads = 0
    assert searches.run(7) == []
    assert journal.reads <= search._BUDGET // search._MIN_READ_COST + 1
    assert searches.due_at == 7 + search.SEARCH_PAUSE


def test_invariant_61_a_new_search_does_not_end_an_older_one():
    journal = long_ago()
    searches = Searches(journal.log)
    searches.begin([make_message("old0", 1, 1)], "first")
    ended: list[object] = []
    while "first" not in ended:
        searches.begin([make_message("old1", 1, 1)], "another")
        ended += [found.client for found in searches.run(0)]
    assert len(ended) < 1_000


def test_invariant_65_searches_that_wait_are_limited_in_bytes():
    journal = long_ago()
    searches = Searches(journal.log)
    large = make_message("old1", 1, 1, text="x" * 16_000)
    taken = 0
    while searches.begin([large], taken):
        taken += 1
    assert 100 < taken < 300
    steps(searches)
    assert searches.begin([large], "later")


def test_a_search_does_not_read_on_for_one_that_has_ended():
    journal = long_ago()
    journal.round_bytes = 2**20
    searches = Searches(journal.log)
    for name in "old0", "old1":
        journal.reads = 0
        searches.begin([make_message(name, 1, 1)], name)
        assert [rounds for *_, rounds in steps(searches)] == [[1]]
    assert journal.reads <= 2
