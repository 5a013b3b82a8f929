"""Makes the findings on the lives of a run's services, whoever has written them. Does no I/O."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from math import inf
from typing import NamedTuple

from votesync_cli.cluster.deploy.failures import Failure, group_failures, has_crashed, has_ended, name_services, quote_group
from votesync_cli.cluster.deploy.fates import UNEXPLAINED, Fate, Life, identify_life
from votesync_cli.cluster.project.services import NodeKind
from votesync_cli.support.printed_errors import escape_for_terminal
from votesync_cli.verify.finding import Code, Finding, on_run
from votesync_cli.verify.readers.quoting import join_names
from votesync_cli.verify.result.stored_facts import ChaosFacts

_CODES = {Fate.CRASHED: Code.CRASH, Fate.RESTARTED: Code.RESTART} | dict.fromkeys((*UNEXPLAINED, Fate.GAVE_UP), Code.KILLED)


class SeenFailure(NamedTuple):
    """A failure, and the Unix time at which it was first seen."""

    failure: Failure
    seen_at: float = 0.0


def list_down(lives: Iterable[Life], kind: NodeKind) -> list[Life]:
    """Return the lives of nodes that keep a hang from being proven. Built-in nodes only have to run again."""
    nodes = [life for life in lives if life.service.role == "node"]
    down = (life for life in nodes if life.is_last and life.fate in (*UNEXPLAINED, Fate.GAVE_UP, Fate.PAUSED, Fate.ENDED_BY_US))
    return [*down, *(life for life in nodes if life.fate in UNEXPLAINED and not (life.is_last or kind.is_built_in))]


def describe_lives(lives: Iterable[Life]) -> str:
    """Return a clause on what has become of these lives."""
    groups = defaultdict[Fate, set[tuple[bool, int, str]]](set)
    for life in lives:
        groups[life.fate].add((life.service.role != "node", life.service.id, life.service.service))
    return ", and ".join(
        f"{join_names([name for *_, name in sorted(names)])} {fate.replace('was ', 'were ') if len(names) > 1 else fate}"
        for fate, names in groups.items()
    )


def check_services(
    lives: Iterable[Life], failures: Iterable[SeenFailure], kind: NodeKind, tests: Sequence[ChaosFacts]
) -> Iterator[tuple[Finding, ChaosFacts | None]]:
    """Yield one finding for all lives that have ended in the same way, with the test that ran during those lives."""
    printed = {identify_life(seen.failure.service): seen for seen in failures}
    groups = defaultdict[tuple[Code, bool, int], list[tuple[Life, Failure]]](list)
    for life in lives:
        service = life.service
        failure, seen_at = printed.get(identify_life(service)) or (Failure(service, None, ()), inf)
        during = (
            at for at, test in enumerate(tests) if test.began_at <= seen_at and (service.started_at or 0) <= test.ended_at
        )
        index = max(during, default=-1)
        follows_stop = index >= 0 and tests[index].controls_clients and seen_at <= tests[index].ended_at
        if code := _classify(life, failure, kind, follows_stop=follows_stop):
            groups[code, life.is_last or life.fate is Fate.UNKNOWN, index].append((life, failure))
    for (code, is_present, index), group in groups.items():
        yield _describe_group(code, group, is_present=is_present), tests[index] if index >= 0 else None


def _describe_group(code: Code, group: Sequence[tuple[Life, Failure]], *, is_present: bool) -> Finding:
    failed = [failure for _, failure in group if failure.lines]
    quotes = (quote_group(same, is_first=not place) for place, same in enumerate(group_failures(failed)))
    lines = tuple((name, escape_for_terminal(line)) for quote in quotes for name, line in quote)
    error = next((each.error.message for each in failed if each.error and each.error.may_be_fatal), "")
    text = describe_lives(life for life, _ in group)
    if code is Code.TRACEBACK:
        text = f"{name_services([failure for _, failure in group])} had an uncaught error"
    text += f" ({escape_for_terminal(error)})" if error and code is not Code.CRASH else ""
    text += "" if is_present else " earlier in this run"
    # What a built-in node has printed before a kill that it has survived explains nothing.
    return on_run(code, text, () if code is Code.PASSED else lines)


def _classify(life: Life, failure: Failure, kind: NodeKind, *, follows_stop: bool) -> Code | None:
    """Return the code of a life that counts. If it `follows_stop` of the clients by chaos, only a node's end does."""
    service = life.service
    code = _CODES.get(life.fate)
    if service.role != "node" and (follows_stop or life.fate is Fate.GAVE_UP):  # the rules show what such a client has lost
        return None
    runs_again = not (life.is_last and (has_ended(service) or life.fate is Fate.MISSING))
    if code in (Code.KILLED, Code.RESTART) and service.role == "node" and kind.is_built_in and runs_again and not failure.error:
        return Code.PASSED
    is_uncaught = failure.error and failure.error.is_unusual and not (follows_stop or has_crashed(service))
    return Code.TRACEBACK if is_uncaught and code in (None, Code.KILLED) else code
