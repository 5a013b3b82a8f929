"""Tests with very many cases: `make test` tries a few of them, `make long` the others."""

import pytest


def mostly_long(cases, keep):
    """The cases as parameters; all but `keep` of them, evenly spread, are marked as `long`."""
    kept = {len(cases) * (2 * number + 1) // (2 * keep) for number in range(keep)}
    return [
        pytest.param(*(case if isinstance(case, tuple) else (case,)), marks=() if at in kept else pytest.mark.long)
        for at, case in enumerate(cases)
    ]
