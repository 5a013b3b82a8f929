"""Decides where a project's journals are, and with that whether a swarm's cluster of the same name is this directory's.

A swarm knows a cluster only by its name, and any directory with the keys can operate it.
Nothing here reads or changes anything: `engines/journal_facts` gathers the facts.
"""

from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path


class Place(Enum):
    """Where the journals are that have a project's messages."""

    HERE = auto()  # this machine has whatever is left of them
    WAITING = auto()  # they are set aside on this machine, and no host has received one
    HOSTS = auto()  # the swarm's hosts have them, and the copies on this machine may lack messages
    BOTH = auto()  # this machine and the swarm have different ones, and the user has to choose
    FOREIGN = auto()  # the swarm's cluster is proved to be another directory's, so no command here may change it
    REPLACEABLE = auto()  # the same, but it is down and has this directory's own name, so `recover` may take its place

    @property
    def is_foreign(self) -> bool:
        """Whether the swarm's cluster is another directory's."""
        return self in {Place.FOREIGN, Place.REPLACEABLE}


@dataclass(frozen=True, slots=True, kw_only=True)
class DirectoryFacts:
    """What a project's directory says. The defaults describe an empty one."""

    has_journals: bool = False  # nodes could vote with them, which they cannot with copies
    has_messages: bool = False  # the file is not empty
    are_journals_waiting: bool = False
    is_restored: bool = False  # its last recovery was the restore of a backup
    is_replaced: bool = False  # it was moved away, and a backup that was restored in its old place runs on the swarm
    prefers_swarm: bool = False  # the swarm is its last engine
    has_name_on_swarm: bool = False  # and that was under the name which the command uses
    has_own_name: bool = False  # it was started or restored under the name which the command uses, on any engine
    has_seen_swarm: bool = False  # a command has listed a swarm's services from here
    runs_on_swarm: bool = False  # it has started the swarm's services, and has not removed them

    @property
    def has_own_journals(self) -> bool:
        """Whether its journals count. Those that were left behind when the project moved to a swarm do not."""
        has_moved = self.runs_on_swarm or (self.prefers_swarm and self.has_seen_swarm and not self.is_restored)
        return self.has_journals and not has_moved


@dataclass(frozen=True, slots=True, kw_only=True)
class SwarmFacts:
    """What a swarm has under the project's name. The defaults describe an empty one."""

    has_journals: bool = False
    has_services: bool = False
    is_older: bool = False  # its cluster is from before the directory's last recovery
    is_later: bool = False  # its cluster is of a generation that the directory has neither made nor started
    has_other_identity: bool = False
    other_directory: Path | None = None  # that has started its cluster, or discarded the last one, unless this one has
    discarded_generation: int = 0  # if it has no cluster: that of the last one


def locate_journals(directory: DirectoryFacts, swarm: SwarmFacts | None = None) -> Place:
    """Return where the journals are. If no swarm was asked, it is taken to have what the directory has left there."""
    return next(place for _, place, applies in _list_situations(directory, swarm) if applies)


def _list_situations(here: DirectoryFacts, swarm: SwarmFacts | None) -> list[tuple[str, Place, bool]]:
    """Return each situation's name, its place, and whether it applies. The first one that applies counts."""
    if swarm is None or not (swarm.has_journals or swarm.has_services):
        return [
            ("a move to the swarm was interrupted", Place.WAITING, here.are_journals_waiting),
            ("the swarm has nothing", Place.HERE, swarm is not None),
            ("the project was last on a swarm", Place.HOSTS, here.prefers_swarm and not here.has_own_journals),
            ("the project is on this machine", Place.HERE, True),
        ]
    is_down = not swarm.has_services
    foreign = Place.REPLACEABLE if is_down and here.has_own_journals and here.has_own_name else Place.FOREIGN
    restores = [
        ("one of the two was restored as a separate cluster", foreign, swarm.has_other_identity),
        ("a restore has taken this directory's place", foreign, here.is_replaced),
    ]
    if here.has_own_journals:
        return [
            *restores,
            ("the project moves to a swarm that has old journals", Place.BOTH, is_down and not here.prefers_swarm),
            ("a restored backup meets its original", foreign, here.is_restored),
            ("it was recovered while the swarm was unreachable", Place.BOTH, swarm.is_older),
            ("a local project has a running cluster's name", Place.FOREIGN, swarm.has_services and here.has_messages),
            ("a failed start has left journals here", Place.BOTH, True),
        ]
    has_old_journals = here.has_journals and swarm.has_services
    return [
        *restores,
        ("a trial is given its original's name", foreign, here.is_restored and swarm.is_older and not here.has_name_on_swarm),
        ("the swarm has the journals from before a recovery", Place.BOTH, swarm.is_older and (is_down or here.has_journals)),
        ("old journals meet another directory's services", Place.BOTH, has_old_journals and not here.runs_on_swarm),
        ("the directory operates the swarm's cluster", Place.HOSTS, True),
    ]
