"""Tests with very many cases: every change tries a few of them, `make long` the others."""

import pytest


def long_except(cases, *kept):
    """Return single values as parameters. All but the `kept` ones are marked as `long`."""
    return [pytest.param(case, marks=() if case in kept else pytest.mark.long) for case in cases]


def mostly_long(cases, keep):
    """Return the cases as parameters. All but `keep` evenly spread ones are marked as `long`."""
    kept = {len(cases) * (2 * number + 1) // (2 * keep) for number in range(keep)}
    parameters = []
    for index, case in enumerate(cases):
        values = case if isinstance(case, tuple) else (case,)
        marks = () if index in kept else pytest.mark.long
        parameters.append(pytest.param(*values, marks=marks))
    return parameters
