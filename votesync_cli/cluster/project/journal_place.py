"""Decides where a project's journals are, and with that whether a swarm's cluster of the same name is this directory's.

A swarm knows a cluster only by its name, and any directory with the keys can operate it. For example, with the project `lab`:

| what has happened                                           | the directory has         | the swarm has | place   |
| ----------------------------------------------------------- | ------------------------- | ------------- | ------- |
| `up --engine docker`, then `down`                           | journals                  | nothing       | HERE    |
| `up --engine swarm` was killed while it moved the journals  | journals set aside        | nothing       | WAITING |
| `up --engine swarm` has finished                            | copies of the journals    | the cluster   | HOSTS   |
| the settings and keys were unpacked on another machine      | nothing                   | the cluster   | HOSTS   |
| a backup was restored, and a command there has `-p lab`     | restored journals         | the original  | FOREIGN |
| `down`, then `recover --engine docker`                      | recovered journals        | old journals  | BOTH    |

Nothing here reads or changes anything: `engines/journal_facts` gathers the facts.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto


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


@dataclass(frozen=True, slots=True, kw_only=True)
class SwarmFacts:
    """What a swarm has under the project's name. The defaults describe an empty one."""

    has_journals: bool = False
    has_services: bool = False
    is_older: bool = False  # its cluster is from before the directory's last recovery
    has_other_identity: bool = False


def locate_journals(directory: DirectoryFacts, swarm: SwarmFacts | None = None) -> Place:
    """Return where the journals are. If no swarm was asked, it is taken to have what the directory has left there."""
    # Versions up to 0.14.0 left the old journals in the directory when they started a cluster on a swarm.
    are_left_behind = directory.runs_on_swarm or (
        directory.prefers_swarm and directory.has_seen_swarm and not directory.is_restored
    )
    has_own_journals = directory.has_journals and not are_left_behind
    if swarm is None or not (swarm.has_journals or swarm.has_services):
        if directory.are_journals_waiting:
            return Place.WAITING
        return Place.HOSTS if swarm is None and directory.prefers_swarm and not has_own_journals else Place.HERE
    is_replaceable = has_own_journals and directory.has_own_name and not swarm.has_services
    foreign = Place.REPLACEABLE if is_replaceable else Place.FOREIGN
    if swarm.has_other_identity or directory.is_replaced:
        return foreign
    if has_own_journals and not (swarm.has_services or directory.prefers_swarm):
        return Place.BOTH  # the project moves to a swarm, and `recover` may replace the journals there
    if directory.is_restored and (has_own_journals or (swarm.is_older and not directory.has_name_on_swarm)):
        return foreign
    if not swarm.has_services:
        return Place.BOTH if has_own_journals or swarm.is_older else Place.HOSTS
    # A directory that was recovered while its swarm was unreachable may still remove the old services.
    if has_own_journals and directory.has_messages and not swarm.is_older:
        return Place.FOREIGN
    return Place.BOTH if directory.has_journals and (swarm.is_older or not directory.runs_on_swarm) else Place.HOSTS
