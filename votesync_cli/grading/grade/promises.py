"""The promises that a node is graded by: those of `verify`, and two about getting answers."""

from votesync_cli.verify import promises

ANSWERED = "answered"
NO_LOSS = "no-loss"
NO_DUPLICATE = "no-duplicate"
NO_INVENTION = "no-invention"
ORDER = "order"
REAL_TIME = "real-time"
ONE_WRITER = "one-writer"
PREFIX = "prefix"
MINORITY = "minority"
CLOCKS = "clocks"
RECOVERY = "recovery"

PROMISES = {
    ANSWERED: "Every message is answered",
    **promises.PROMISES,
    RECOVERY: "The cluster recovers after a fault",
}

# Broken promises are shown in this order: safety before liveness, and a cause before the damage that it does.
REPORT_ORDER = (ONE_WRITER, PREFIX, NO_INVENTION, NO_LOSS, NO_DUPLICATE, ORDER, REAL_TIME, ANSWERED, MINORITY, CLOCKS, RECOVERY)

# The rules of `verify` behind a promise; the first is the one that proves it.
_GRADED_RULES = {name: rule.promise for name, rule in promises.RULES.items() if rule.is_graded}
RULES = {promise: [name for name in _GRADED_RULES if _GRADED_RULES[name] == promise] for promise in _GRADED_RULES.values()}

# What a counterexample should have shown instead.
EXPECTED = {
    NO_LOSS: "the message is in the file when it is acknowledged, and stays there",
    NO_DUPLICATE: "the message is in the file once, however often it is sent",
    NO_INVENTION: "each block has a message exactly as it was sent, under the ID of the node that got it or wrote it",
    ORDER: "whole blocks, sorted by time, and a separator after each round",
    REAL_TIME: "a message that was acknowledged comes before all that were sent afterwards",
    ONE_WRITER: "one permission to write at a time",
    PREFIX: "what is in the file never changes",
}

# What to look for if a message gets no answer although the nodes talk, and neither their output nor their traffic says why.
WAITING_HINTS = {
    ANSWERED: "The nodes may be waiting for each other.",
    MINORITY: "The other nodes may be waiting for the one that has failed.",
    CLOCKS: "The nodes may be waiting for the time of a message to come.",
    RECOVERY: "The nodes may be waiting for something that the fault has lost, such as a connection or a lock.",
}
