"""Decides whether a cluster still has a majority of its voters. Both the commands and the simulator use this count."""

from dataclasses import dataclass

from node_runtime.core.quorum import majority


@dataclass(frozen=True, slots=True)
class Quorum:
    """The voters of the old cluster, and those of them that can still vote."""

    voters: tuple[int, ...]
    able_to_vote: tuple[int, ...]

    @property
    def is_reached(self) -> bool:
        """Whether the old cluster can still decide, so that it must not be recovered (invariant 112)."""
        return len(self.able_to_vote) >= majority(len(self.voters))
