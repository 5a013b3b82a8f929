"""Which services of a compose file start after which. A job is a service whose completion another one awaits."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

STARTED = "service_started"
HEALTHY = "service_healthy"
COMPLETED = "service_completed_successfully"
LINKED = "linked"  # like STARTED, for a service that another one names only under `links`
JOINED = "joined"  # like STARTED, for a service whose volumes or namespace another one uses


@dataclass(frozen=True, slots=True)
class DependencyGraph:
    """`conditions` has, for each service of any role, the condition of each service that it depends on directly."""

    conditions: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    def drop_condition(self, condition: str) -> DependencyGraph:
        """Return the graph without the dependencies under a condition."""
        kept = {}
        for name, section in self.conditions.items():
            kept[name] = {other: each for other, each in section.items() if each != condition}
        return DependencyGraph(kept)

    def list_needed(self, names: Collection[str], among: Collection[str] | None = None) -> list[str]:
        """Return the other services that these depend on, directly or not. Only the services `among` count, by default all."""
        among = self.conditions if among is None else among
        needed = list(names)
        for name in needed:
            needed += [other for other in self.conditions.get(name, ()) if other in among and other not in needed]
        return needed[len(names) :]

    def find_awaited(self, names: Collection[str], condition: str) -> set[str]:
        """Return the services that these depend on directly under a condition."""
        return {other for name in names for other, each in self.conditions.get(name, {}).items() if each == condition}

    def find_jobs(self, names: Collection[str], through: Collection[str] | None = None) -> set[str]:
        """Return the jobs that these services await, directly or `through` other services, by default through any."""
        return self.find_awaited([*names, *self.list_needed(names, through)], COMPLETED)

    def list_startable(self, pending: list[str], running: set[str], unhealthy: set[str], *, keeps_order: bool) -> list[str]:
        """Return the `pending` services that need neither another of them, nor a `running` job, nor an `unhealthy` service.

        If they wait only for each other, all are returned to a caller that `keeps_order` itself, and so is a cycle.
        """
        held = {name for name in pending if running & self.find_awaited([name], COMPLETED)}
        held |= {name for name in pending if unhealthy & self.find_awaited([name], HEALTHY)}
        free = [name for name in pending if name not in held and not self.list_needed([name], among=pending)]
        return pending if not held and (keeps_order or not free) else free

    def group_by_start(self, nodes: Collection[str]) -> list[list[str]]:
        """Return all services in the order of their start: the `nodes` and what they need, and then the others.

        No service needs another one of its group, except in a cycle.
        """
        first = [*nodes, *self.list_needed(nodes)]
        groups = []
        for services in (first, [name for name in self.conditions if name not in first]):
            pending = services
            while pending:
                groups.append(self.list_startable(pending, set(), set(), keeps_order=False))
                pending = [name for name in pending if name not in groups[-1]]
        return groups
