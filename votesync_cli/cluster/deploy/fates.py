"""Says what has become of each life of a run's services, from the record of lives alone. Does no I/O.

A life is one run of one container or process. Nothing here compares how close two times are.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Literal, NamedTuple

from votesync_cli.cluster.deploy.failures import has_crashed, has_ended
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.services import ComposeProject, NodeKind
from votesync_cli.errors import EnvironmentFault

_POWER_CUT = 255  # Docker gives this code to the containers that ran when the machine lost its power


class Entry(NamedTuple):
    """votesync has started this life or leaves it running, is about to `end` it, or has seen it in this state."""

    verb: Literal["start", "end", "see"]
    service: ServiceState


class Fate(StrEnum):
    """What has become of a life, in the words that follow the name of its service."""

    RUNNING = "runs"
    PAUSED = "was paused"
    FINISHED = "finished"
    CRASHED = "crashed"
    GAVE_UP = "exited because it could not go on"  # a built-in program: a full disk, a taken port, a timeout
    RESTARTED = "was started again by the `restart` policy"
    ENDED_BY_US = "was killed or stopped"
    ENDED_BY_OTHER = "was killed or stopped by something other than votesync"
    MISSING = "was removed by something other than votesync, or never started"
    UNKNOWN = "ended for an unknown reason, and was started again"


UNEXPLAINED = (Fate.ENDED_BY_OTHER, Fate.MISSING, Fate.UNKNOWN)


@dataclass(slots=True)
class Life:
    """One run of a `service`, as it was last seen. It `is_last` of its service, and `is_ours` if votesync has started it."""

    service: ServiceState
    fate: Fate = Fate.RUNNING
    is_last: bool = False
    is_ours: bool = False
    is_meant_to_end: bool = False


def identify_life(service: ServiceState) -> tuple[str, float | str | None]:
    """Return what tells a life from the next. No two containers have the same start time, and a crash loop counts as one."""
    return service.service, "restarted" if service.restarts else service.started_at


def list_absent(project: ComposeProject, services: Sequence[ServiceState], entries: Iterable[Entry]) -> list[ServiceState]:
    """Return the nodes and the recorded services that do not exist. Without any service, built-in nodes are simply down."""
    expected = {each.service: (each.role, each.id) for _, each in entries} | {n.name: (n.role, n.id) for n in project.nodes}
    for service in services:
        expected.pop(service.service, None)
    is_down = not services and project.node_kind.is_built_in
    return [] if is_down else [ServiceState(name, role, number, "absent") for name, (role, number) in expected.items()]


def assume_entries(services: Iterable[ServiceState]) -> list[Entry]:
    """Return entries by which votesync has started these services, and has sent the signals that have ended any of them."""
    entries = [Entry("start", each) for each in services]
    stopped = (each for _, each in entries if has_ended(each) and not has_crashed(each))
    return [
        *(Entry("end", each) for each in stopped if each.exit_code != 0 or (each.role == "node" and not each.may_finish)),
        *entries,
    ]


def judge_lives(entries: Iterable[Entry], kind: NodeKind) -> list[Life]:
    """Return each life with its fate. The last entries have to be the services as they are now."""
    lives: list[Life] = []
    by_identity: dict[object, Life] = {}
    last: dict[str, Life] = {}
    is_absent: dict[str, bool] = {}
    for verb, service in entries:
        is_absent[service.service] = service.state == "absent"
        if is_absent[service.service] and service.service in last:
            continue
        life = by_identity.get(identity := identify_life(service))
        if life is None or (has_ended(life.service) and not has_ended(service) and not isinstance(identity[1], float)):
            life = by_identity[identity] = Life(service)  # a swarm reports no start times
            life.is_meant_to_end = verb == "end"
            lives.append(life)
        if verb == "end":
            life.is_meant_to_end |= not has_ended(life.service)  # an intent does not explain an end that came before it
        elif not (has_crashed(life.service) and has_ended(service)):
            # The engine has one time for an end, so a life's own end takes the place of the one before it.
            life.service = replace(service, previous_end=service.previous_end or life.service.previous_end)
        if verb == "start":
            life.is_ours = True
            life.is_meant_to_end &= has_ended(service)
        last[service.service] = life
    for life in lives:
        life.is_last = last[life.service.service] is life
        life.fate = _find_fate(life, kind, is_absent=is_absent[life.service.service])
    unseen = [Life(life.service, Fate.UNKNOWN) for life in last.values() if _follows_unseen_life(life, lives)]
    restarted = {life.service.service for life in lives if life.service.restarts}
    # The engine keeps no exit code of a life that its policy has answered, so the count of restarts is all that is known.
    known = (life for life in lives if life.fate is not Fate.UNKNOWN or life.service.service not in restarted)
    return [*unseen, *(life for life in known if life.is_last or life.service.state not in ("absent", "created"))]


def _find_fate(life: Life, kind: NodeKind, *, is_absent: bool) -> Fate:
    service = life.service
    is_node = service.role == "node"
    is_built_in = kind.is_built_in if is_node else not kind.is_hand_written
    # The exit codes of votesync's own programs are in docs/reference/exit-codes.md#services.
    has_given_up = is_built_in and service.exit_code == (EnvironmentFault.exit_code if is_node else 1)
    is_crash = has_crashed(service) and not (has_given_up or (is_built_in and service.exit_code == _POWER_CUT))
    if not is_built_in and _has_had_first_restart(life):
        return Fate.RESTARTED
    if is_crash and (not life.is_meant_to_end or service.oom_killed or (is_node and is_built_in)):
        return Fate.CRASHED
    if service.restarts:
        return Fate.RESTARTED
    if life.is_last and not (is_absent or has_ended(service)):
        return {"paused": Fate.PAUSED, "created": Fate.MISSING}.get(service.state, Fate.RUNNING)
    if life.is_meant_to_end:
        return Fate.ENDED_BY_US
    if not has_ended(service):
        return Fate.MISSING if life.is_last else Fate.UNKNOWN
    if service.exit_code == 0 and not (is_node and is_built_in):  # such a node exits with 0 only after a signal
        return Fate.FINISHED
    return Fate.GAVE_UP if has_given_up else Fate.ENDED_BY_OTHER


def awaits_first_restart(service: ServiceState) -> bool:
    """Return whether a service is in the pause before its policy's first restart. Seeing that must not change a result."""
    return service.state == "restarting" and service.restarts <= 1


def _has_had_first_restart(life: Life) -> bool:
    return awaits_first_restart(life.service) and not life.is_last


def _follows_unseen_life(life: Life, lives: Iterable[Life]) -> bool:
    """Return whether the engine knows of an end of this container that no recorded life accounts for."""
    service = life.service
    if life.is_ours or service.restarts or service.previous_end is None:
        return False
    others = (other.service for other in lives if other is not life and other.service.service == service.service)
    return all(other.ended_at not in (None, service.previous_end) for other in others)
