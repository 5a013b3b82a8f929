"""Divides the height of the screen among the parts of `top`, so that none is pushed off the screen. Does no I/O."""

from typing import NamedTuple

# In lines, with the headings:
_MIN_NODES = 4
_MIN_PROBLEMS = 3
_MIN_ROUNDS = 4
_MIN_EVENTS = 1
_ROOMY_LISTS = 8  # rounds and events get this much before any line is left empty


class Heights(NamedTuple):
    """The lines of each part, and the number of empty lines above each list."""

    nodes: int
    problems: int
    rounds: int
    events: int
    margin: int


def divide_height(height: int, nodes: int, problems: int, *, has_rounds: bool) -> Heights:
    """Divide `height` lines. `nodes` and `problems` are the lines that these parts need to be shown whole."""
    min_rounds = _MIN_ROUNDS if has_rounds else 0
    free = height - min_rounds - _MIN_EVENTS
    nodes = min(nodes, max(_MIN_NODES, free - min(problems, _MIN_PROBLEMS)))
    problems = min(problems, max(_MIN_PROBLEMS, free - nodes))
    rest = height - nodes - problems
    list_count = 3 if has_rounds else 2
    margin = 1 if rest - list_count >= _ROOMY_LISTS else 0
    rest -= margin * list_count
    rounds = max(min_rounds, rest * 2 // 3) if has_rounds else 0
    return Heights(nodes, problems, rounds, max(_MIN_EVENTS, rest - rounds), margin)
