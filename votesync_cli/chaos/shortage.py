"""Says whether the nodes have written too little during `chaos` for a PASS, and what helps. Does no I/O."""

from collections.abc import Sequence
from typing import NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.result.run_facts import FileFacts
from votesync_cli.verify.result.stored_facts import STILL_WRITING, ChaosFacts

MIN_MESSAGES = 10  # of each client


class Gap(NamedTuple):
    """What a test has left out, and a sentence on what the user can do about it, if that is known."""

    fact: str
    remedy: str = ""


def find_missing_load(test: ChaosFacts, file: FileFacts, written: int, by_client: Sequence[int], minimum: int) -> Gap | None:
    """Return who has written too little, if the clients keep no histories. So many messages were `written` during the test."""
    if test.ending != "writing" and not test.tested:
        cause = "the clients had finished" if test.ending == "finished" else "the file had stopped growing"
        remedy = f"Each client has to send at least {minimum} messages while chaos runs, for example 200 that are 0.2 s apart."
        return Gap(f"{cause} before the first {test.noun} ended", remedy)
    if file.unread_lines:
        return None
    if 0 < len(by_client) < test.known_clients and not file.may_share_names:
        return Gap(f"the file has messages of only {len(by_client)} of the {test.known_clients} clients")
    count = written // max(1, test.clients)  # the average has to do if the names do not tell the clients apart
    if 0 < len(by_client) <= test.clients:
        count = min(count, *by_client)
    if count >= minimum:
        return None if test.tested or test.untested else Gap(f"no {test.noun} could be injected")
    remedy = "Let each client send more" + (" in that time, or raise --for." if test.ending in STILL_WRITING else ".")
    return Gap(f"a client got {plural(count, 'message')} written during this test, and a verdict needs {minimum}", remedy)
