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
_JOURNALS = "the nodes' journals (--journals DIR)"
# Nodes of the user's have no such files, so no option can name them.
NEEDS_OF_CUSTOM_NODES = {"majority": "nodes that log their votes", "agreement": "votesync's own nodes"}


class CheckedRule(NamedTuple):
    """A rule of `verify`: the key of its promise, what it checks, its `failure`, and the evidence besides the file.

    `checks` and `failure` have at most 52 characters, so that a row of the table fits 80 columns.
    """

    promise: str
    checks: str
    failure: str
    needs: str = ""


RULES = {
    "framing": CheckedRule(
        "order", "the file has only messages and round separators", "a line is neither a message nor a round separator"
    ),
    "order": CheckedRule("order", "each round is sorted by timestamp", "a round is not sorted by timestamp"),
    "session-order": CheckedRule(
        "order", "each client's messages are in the order it sent them", "a client's messages are out of order"
    ),
    "complete": CheckedRule("order", "the file ends with a whole round", "the end of the file is missing"),
    "no-loss": CheckedRule(
        "no-loss", "every acknowledged message is in the file", "an acknowledged message is not in the file", _HISTORIES
    ),
    "no-duplicate": CheckedRule(
        "no-duplicate", "no message is in the file twice", "a message is in the file twice", _HISTORIES
    ),
    "no-invention": CheckedRule(
        "no-invention", "every message was sent by a client", "the file has a message that no client sent", _HISTORIES
    ),
    "real-time": CheckedRule(
        "real-time",
        "an acknowledged message precedes all sent after it",
        "an acknowledged message follows one sent after it",
        _HISTORIES,
    ),
    "one-writer": CheckedRule(
        "one-writer", "only the node with the permission wrote", "the permission to write was not respected", _VOTES
    ),
    "majority": CheckedRule("order", "a majority voted for each round", "a round is not what a majority voted for", _VOTES),
    "agreement": CheckedRule(
        "order", "the file matches what each node has stored", "the file and what the nodes have stored differ", _JOURNALS
    ),
    "copies": CheckedRule(
        "prefix", "the nodes' copies of the file agree", "a node's copy of the file is different or too short"
    ),
}


def promise_of(rule: str) -> str:
    """Return the promise that a rule checks, as a sentence. It may be empty for a failure that `grade` or `chaos` found."""
    return PROMISES.get(RULES[rule].promise if rule in RULES else rule, "")


def rules_help() -> list[str]:
    """Return the help lines that explain the rules, grouped by promise."""
    lines = []
    for key, sentence in PROMISES.items():
        rules = [f"  {name:<15}{rule.checks}" for name, rule in RULES.items() if rule.promise == key]
        if rules:
            lines += [f"{sentence}:", *rules]
    return lines
