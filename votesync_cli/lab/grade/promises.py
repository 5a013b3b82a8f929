"""The promises that a node is graded by: votesync's own, and two that are taken for granted until they are broken."""

from __future__ import annotations

from votesync_cli.verify import promises

ANSWERED, LOSS, DOUBLE, INVENTED, ORDER, TIME = "answered", "no-loss", "no-duplicate", "no-invention", "order", "real-time"
WRITER, PREFIX, MINORITY, CLOCKS, RECOVERY = "one-writer", "prefix", "minority", "clocks", "recovery"

PROMISES = {
    ANSWERED: "Every message is answered",
    **promises.PROMISES,
    RECOVERY: "After a fault, all is well again",
}

# Programs find the suites of a JUnit file by these names, so they stay as they were released.
SUITE_NAMES = PROMISES | {
    LOSS: "What was answered stands in the file",
    DOUBLE: "Nothing stands in it twice",
    INVENTED: "Nothing in it was invented",
    ORDER: "Whole blocks, in rounds sorted by time",
    TIME: "What was answered first comes first",
}

# The rules of `verify` behind a promise; the first is the one that proves it.
RULES = {
    LOSS: ("no-loss",),
    DOUBLE: ("no-duplicate",),
    INVENTED: ("no-invention",),
    ORDER: ("framing", "order", "complete", "majority", "agreement"),
    TIME: ("real-time",),
    WRITER: ("one-writer",),
}
