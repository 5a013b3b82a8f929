"""What `tail` was asked to show."""

from dataclasses import dataclass

from votesync_cli.evidence.votelog.stream import Selection
from votesync_cli.global_options import GlobalOptions


@dataclass(frozen=True, slots=True)
class DisplayOptions:
    """Which votes to print, and how.

    `keep` is the number of earlier rounds to show (None: all). If `dense` is None, the layout is chosen
    automatically. Of nodes that log no votes, the `last_lines` earlier lines are shown (None: all).
    """

    global_options: GlobalOptions
    selection: Selection
    keep: int | None
    follow: bool
    dense: bool | None
    last_lines: int | None = None
