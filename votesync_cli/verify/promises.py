"""The promises, each in one sentence, and the rules that check them. `verify`, `report`, `grade` and the docs quote these."""

from __future__ import annotations

from typing import NamedTuple

# The keys of both tables appear in JSON, so they never change.
PROMISES = {
    "no-loss": "No acknowledged message is lost",
    "no-duplicate": "No message is written twice",
    "no-invention": "No message is invented",
    "order": "Whole messages appear in one agreed order",
    "real-time": "The order respects real time",
    "one-writer": "One node writes at a time",
    "prefix": "The file only grows",
    "minority": "A minority of the nodes may fail",
    "clocks": "No clock is trusted",
}

_HISTORIES = "the clients' histories (--history DIR)"
_VOTES = "the nodes' vote logs (--votes FILE)"


class CheckedRule(NamedTuple):
    """A rule of `verify`: the key of its promise, what it checks, and the evidence that it needs besides the file."""

    promise: str
    checks: str
    needs: str = ""


RULES = {
    "framing": CheckedRule("order", "every byte belongs to a block or a separator"),
    "order": CheckedRule("order", "the blocks of each round are sorted by time"),
    "session-order": CheckedRule("order", "a client's messages appear in the order they were sent"),
    "complete": CheckedRule("order", "the file ends with a whole round"),
    "no-loss": CheckedRule("no-loss", "every acknowledged message is in the file", _HISTORIES),
    "no-duplicate": CheckedRule("no-duplicate", "each message is in the file at most once", _HISTORIES),
    "no-invention": CheckedRule("no-invention", "every block is a message that a client sent", _HISTORIES),
    "real-time": CheckedRule("real-time", "an acknowledged message precedes all that are sent later", _HISTORIES),
    "one-writer": CheckedRule("one-writer", "no two nodes are allowed to write at the same time", _VOTES),
    "majority": CheckedRule("order", "a majority voted for every round", _VOTES),
    "agreement": CheckedRule("order", "all journals and the file have the same rounds", "the nodes' journals (--journals DIR)"),
    "copies": CheckedRule("prefix", "each copy is a prefix of the longest, with all fsynced bytes"),
}


def promise_of(rule: str) -> str:
    """Return the promise that a rule checks, as a sentence."""
    return PROMISES[RULES[rule].promise]


def rules_help() -> list[str]:
    """Return the help lines that explain the rules, grouped by promise."""
    lines = []
    for key, sentence in PROMISES.items():
        rules = [f"  {name:<15}{rule.checks}" for name, rule in RULES.items() if rule.promise == key]
        if rules:
            lines += [f"{sentence}:", *rules]
    return lines
