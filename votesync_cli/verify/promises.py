"""The promises, each in one sentence, and the rules that check them. `verify`, `report`, `grade` and the docs quote these."""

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

HISTORIES = "the clients' histories (--history DIR)"
VOTES = "the nodes' vote logs (--votes FILE)"
JOURNALS = "the nodes' journals (--journals DIR)"


class CheckedRule(NamedTuple):
    """All that votesync knows about a rule of `verify`, besides the code that checks it."""

    promise: str  # a key of `PROMISES`
    checks: str  # this and `failure` have at most 52 characters, so that a row of the table fits 80 columns
    failure: str
    needs: str = ""  # the evidence besides the file
    needs_of_custom_nodes: str = ""  # set if nodes of the user's lack that evidence; `report` then leaves the rule out
    reads_messages: bool = False  # it may fail only because edited nodes write their messages in another form
    reads_rounds: bool = False  # the same for another separator
    is_graded: bool = True  # its failure breaks its promise in `grade`
    is_always_listed: bool = True  # also without its evidence, as NOT CHECKED


# The first rule of a promise is the one that has to pass for `grade` to count the promise as kept.
RULES = {
    "framing": CheckedRule(
        "order", "the file has only messages and round separators", "a line is neither a message nor a round separator"
    ),
    "order": CheckedRule("order", "each round is sorted by timestamp", "a round is not sorted by timestamp", reads_rounds=True),
    "session-order": CheckedRule(
        "order", "each client's messages are in the order it sent them", "a client's messages are out of order", is_graded=False
    ),
    "complete": CheckedRule("order", "the file ends with a whole round", "the end of the file is missing", reads_rounds=True),
    "no-loss": CheckedRule(
        "no-loss",
        "every acknowledged message is in the file",
        "an acknowledged message is not in the file",
        HISTORIES,
        reads_messages=True,
    ),
    "no-duplicate": CheckedRule("no-duplicate", "no message is in the file twice", "a message is in the file twice", HISTORIES),
    "no-invention": CheckedRule(
        "no-invention",
        "every message was sent by a client",
        "the file has a message that no client sent",
        HISTORIES,
        reads_messages=True,
    ),
    "real-time": CheckedRule(
        "real-time",
        "an acknowledged message precedes all sent after it",
        "an acknowledged message follows one sent after it",
        HISTORIES,
    ),
    "one-writer": CheckedRule(
        "one-writer", "only the node with the permission wrote", "the permission to write was not respected", VOTES
    ),
    "majority": CheckedRule(
        "order",
        "a majority voted for each round",
        "a round is not what a majority voted for",
        VOTES,
        needs_of_custom_nodes="nodes that log their votes",
        reads_messages=True,
        reads_rounds=True,
    ),
    "agreement": CheckedRule(
        "order",
        "the file matches what each node has stored",
        "the file and what the nodes have stored differ",
        JOURNALS,
        needs_of_custom_nodes="votesync's own nodes",
        reads_rounds=True,
    ),
    "copies": CheckedRule(
        "prefix",
        "the nodes' copies of the file agree",
        "a node's copy of the file is different or too short",
        is_graded=False,
        is_always_listed=False,
    ),
}


def promise_of(rule: str) -> str:
    """Return the promise that a rule checks, as a sentence. It may be empty for a failure that `grade` or `chaos` found."""
    return PROMISES.get(RULES[rule].promise if rule in RULES else rule, "")
