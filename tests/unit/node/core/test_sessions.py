"""The session table follows the log in both directions, with little memory (invariants 34 to 36 and 65)."""

from hypothesis import given
from hypothesis import strategies as st

from node_runtime.core.sessions import IdleSessions, SessionTable
from node_runtime.protocol.messages import Round
from tests.support.node_builders import chain_rounds, make_message

NAMES = "abcdefgh"


def rounds_of(shape: list[list[str]]) -> list[Round]:
    """A round for each list of sessions, in which each of these has its next message."""
    seqs: dict[str, int] = {}
    content = []
    for sessions in shape:
        messages = []
        for place, session in enumerate(sessions):
            seqs[session] = seqs.get(session, 0) + 1
            messages.append(make_message(session, seqs[session], place))
        content.append((1, messages))
    return chain_rounds(*content)


def contents(table: SessionTable) -> tuple[int, dict[str, int]]:
    return len(table), {name: table.last_seq(name) for name in NAMES}


def test_an_unknown_session_has_no_last_number():
    table = SessionTable()
    assert (table.last_seq("a"), table.last_seq_up_to("a", 9), table.round_of("a", 1), len(table)) == (0, 0, 0, 0)


def test_invariant_36_a_round_continues_each_session_without_a_gap_or_a_duplicate():
    first, second = chain_rounds(
        (1, [make_message("a", 1), make_message("b", 1)]), (1, [make_message("a", 2, 2), make_message("a", 3, 3)])
    )
    gap, double = chain_rounds((1, [make_message("a", 2)]))[0], first
    table = SessionTable()
    assert not table.continues(gap)
    assert table.continues(first)
    table.apply(first)
    assert not table.continues(double)
    assert table.continues(second)
    table.apply(second)
    assert contents(table) == (2, dict.fromkeys(NAMES, 0) | {"a": 3, "b": 1})
    assert [table.last_seq_up_to("a", index) for index in range(4)] == [0, 1, 3, 3]


@given(st.lists(st.lists(st.sampled_from(NAMES), max_size=5), max_size=25), st.integers(1, 4), st.data())
def test_invariant_34_reverting_restores_the_earlier_table(shape, active, data):
    rounds = rounds_of(shape)
    final = data.draw(st.integers(0, len(rounds)))
    keep = data.draw(st.integers(final, len(rounds)))
    table, expected = SessionTable(active, max_positions=64), SessionTable()
    for round_ in rounds:
        assert table.continues(round_)
        table.apply(round_)
        table.final_round = min(round_.index, final)
    for round_ in rounds[:keep]:
        expected.apply(round_)
    for round_ in reversed(rounds[keep:]):
        table.revert(round_)
    assert contents(table) == contents(expected)
    assert all(table.continues(round_) for round_ in rounds[keep : keep + 1])


@given(st.lists(st.lists(st.sampled_from(NAMES), max_size=5), max_size=60), st.integers(1, 8))
def test_invariant_65_a_table_that_stores_idle_sessions_compactly_answers_like_one_that_does_not(shape, active):
    rounds = rounds_of(shape)
    table, plain = SessionTable(active, max_positions=1), SessionTable()
    for round_ in rounds:
        table.apply(round_)
        table.final_round = round_.index
        plain.apply(round_)
        assert contents(table) == contents(plain)
        assert [table.last_seq_up_to(name, round_.index) for name in NAMES] == [plain.last_seq(name) for name in NAMES]
    for name in NAMES:
        for seq in range(1, plain.last_seq(name) + 2):
            exact, found = plain.round_of(name, seq), table.round_of(name, seq)
            assert exact <= found <= len(rounds)
            assert bool(exact) == bool(found)
        assert table.round_of(name, plain.last_seq(name)) == plain.round_of(name, plain.last_seq(name))


def test_invariant_65_only_sessions_that_were_active_lately_are_held_as_objects():
    table = SessionTable(active=8)
    for round_ in rounds_of([[f"s{number}"] for number in range(200)]):
        table.apply(round_)
        table.final_round = round_.index
    assert len(table) == 200
    assert len(table._active) + len(table._fading) <= 2 * 8


def test_invariant_65_the_marks_of_busy_sessions_are_bounded_together():
    table = SessionTable(max_positions=4096)
    names = [f"s{number}" for number in range(64)]
    for seq in range(1, 301):
        round_ = chain_rounds((1, [make_message(name, seq) for name in names]))[0]
        object.__setattr__(round_, "index", seq)
        table.apply(round_)
        table.final_round = seq
    marks = sum(len(row) // 2 for row in table._active.values())
    assert marks <= 4096 + 64
    assert [table.round_of("s5", seq) for seq in (300, 299, 298)] == [300, 299, 298], "the newest are exact"
    assert all(seq <= table.round_of("s5", seq) <= seq + 1 + (300 - seq) // 2 for seq in range(1, 301)), "the others nearly"


def test_invariant_90_merged_sessions_are_the_same_bytes_in_whatever_order_and_chunks_they_came():
    older, newer, whole = IdleSessions(), IdleSessions(), IdleSessions()
    for number in range(4000):
        older.store(f"s{number}", 1, 1)
        newer.store(f"s{number + 2000}", 2**53, 9)
    for number in reversed(range(6000)):
        whole.store(f"s{number}", *((1, 1) if number < 2000 else (2**53, 9)))
    stored = b"".join(older.merged_with(()))
    merged = b"".join(newer.merged_with(stored[at : at + 72] for at in range(0, len(stored), 72)))
    assert merged == b"".join(whole.merged_with(()))
    loaded = IdleSessions([merged])
    assert (len(loaded), list(loaded.positions_of("s1999")), list(loaded.positions_of("s2000"))) == (6000, [1, 1], [2**53, 9])
