"""The generator of mutants: which changes it makes, that each switch selects one, and that its modules exist."""

import ast

from tests.mutants.generated.changes import SWITCH, draw_sample, insert_switches, list_changes
from tests.mutants.generated.modules import MODULES
from tests.support.cli import ROOT

SOURCE = """
LIMIT = 1 + 2
def count(votes, voters):
    votes.append(None)
    return "won" if len(votes) > voters // 2 else "lost"
"""


def test_each_switch_changes_one_place_of_a_function():
    tree = ast.parse(SOURCE)
    changes = list(list_changes("m", tree))
    code = compile(insert_switches(tree, changes), "m", "exec")
    needed = {}
    for name in ("none", *(change.name for change in changes)):
        module = {SWITCH: name.__eq__}
        exec(code, module)
        needed[name] = [module["count"]([None] * votes, 12) for votes in range(30)].count("lost")
    assert needed == {
        "none": 6,
        "m count: votes.append(None) -> pass": 7,
        "m count: len(votes) > voters // 2 -> False": 30,
        "m count: len(votes) > voters // 2 -> len(votes) >= voters // 2": 5,
        "m count: voters // 2 -> voters * 2": 24,
        "m count: 2 -> 3": 4,
    }


def test_only_the_seed_decides_the_sample():
    changes = list(list_changes("m", ast.parse(SOURCE * 9)))
    assert len({change.name for change in changes}) == 45
    assert draw_sample(changes, 1, 9) == draw_sample(changes[::-1], 1, 9) != draw_sample(changes, 2, 9)


def test_each_listed_module_exists():
    assert [name for group in MODULES.values() for name in group if not (ROOT / "votesync_cli" / f"{name}.py").is_file()] == []
