"""Works out since when a node has been lost to its peers, which is how all displays date a crash. Does no I/O.

A node is lost from the first `peer_down` about it, until it logs something or a peer connects to it again. Two kinds of
`peer_down` say nothing about the node: one for a link that the peer has closed itself, and one from a peer that is no voter.
A peer that was removed, for example, loses all its links because the healthy nodes close them.
"""

from __future__ import annotations

from votesync_cli.evidence.votelog.events import Event, Members, PeerDown, PeerUp


class LostNodes:
    """Applies events in the order of time. `since` has the time of the loss for each node that is lost now."""

    def __init__(self) -> None:
        self.since: dict[int, int] = {}
        self._voters: tuple[int, ...] | None = None  # None until the members change

    def apply(self, event: Event) -> None:
        """Apply the next event."""
        if self.since.get(event.node, event.t) < event.t:
            del self.since[event.node]
        match event:
            case Members():
                self._voters = event.voters
            case PeerUp():
                self.since.pop(event.peer, None)
            case PeerDown(closed=False) if self._voters is None or event.node in self._voters:
                self.since.setdefault(event.peer, event.t)
