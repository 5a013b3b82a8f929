"""Compares the desired with the observed state: the steps of `up`, each with a reason, and their rollback.

An operation is one call on an engine (`recreate` is two). Nodes come before clients, what has to go comes first. A
second `up` finds nothing to do: a client that finished its work and ended with 0 is left alone.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from votesync_cli.engines.base import Observed
from votesync_cli.project.services import ComposeProject, Service

Kind = Literal["create", "start", "unpause", "recreate", "remove", "stop", "pause", "nothing"]


@dataclass(frozen=True, slots=True)
class Operation:
    """One step: what to do with which service, and why."""

    kind: Kind
    service: str
    role: str
    reason: str = ""

    @property
    def progress(self) -> str:
        """The progress line of this step."""
        why = f": {self.reason}" if self.kind in {"recreate", "remove"} else ""
        verb = "Stopping" if self.kind == "stop" else f"{self.kind.removesuffix('e').capitalize()}ing"
        return f"{verb} {self.service}{why}"


def plan(
    project: ComposeProject, observed: Iterable[Observed], homes: Mapping[str, str] | None = None
) -> tuple[Operation, ...]:
    """The operations that bring what is observed to what the project wants; `homes` as an engine tells them."""
    there = {existing.service: existing for existing in observed}
    wanted = {service.name for service in project.services}
    orphans = [existing for name, existing in sorted(there.items()) if name not in wanted]
    removed = [
        Operation("remove", existing.service, existing.role, f"not in {project.file.name} any more{_where(existing)}")
        for existing in sorted(orphans, key=lambda existing: existing.role != "client")
    ]
    homes = homes or {}
    return (*removed, *(_step(service, there.get(service.name), homes.get(service.name, "")) for service in project.services))


def _where(existing: Observed) -> str:
    return f"; it is on {existing.host}" if existing.host else ""


def _step(service: Service, existing: Observed | None, home: str) -> Operation:
    def step(kind: Kind, reason: str) -> Operation:
        return Operation(kind, service.name, service.role, reason)

    if existing is None:
        return step("create", f"not created yet{f'; {home}' if home else ''}")
    if existing.state == "dead":
        return step("recreate", existing.problem or "left over from a failed removal")
    if not existing.is_recorded:
        return step("recreate", "running, but votesync's record of it is missing")
    if existing.config_hash and existing.config_hash != service.config_hash:
        return step("recreate", "configuration changed")
    match existing.state:
        case "running" | "restarting":
            return step("nothing", f"already {existing.state}")
        case "paused":
            return step("unpause", "paused")
        case "created":
            return step("start", "created but never started")
    if service.role == "client" and existing.exit_code == 0:
        return step("nothing", "finished")
    return step("start", f"exited with code {existing.exit_code}" if existing.exit_code is not None else "exited")


def rollback(done: Sequence[Operation]) -> tuple[Operation, ...]:
    """The steps that undo exactly `done`, in reverse order. Recreated services are removed, since the old ones are gone."""
    opposite: dict[Kind, Kind] = {"create": "remove", "recreate": "remove", "start": "stop", "unpause": "pause"}
    return tuple(Operation(opposite[step.kind], step.service, step.role) for step in reversed(done) if step.kind in opposite)


def changes(operations: Iterable[Operation]) -> tuple[Operation, ...]:
    """The operations that do something."""
    return tuple(step for step in operations if step.kind != "nothing")
