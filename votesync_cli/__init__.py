"""votesync's command line: it writes a compose file, runs it on an engine, and verifies the result.

A command (`commands/`) reads the file (`project/`), plans the changes (`deploy/`), executes them (`engines/`), and returns a
result, which `views/` prints. Programs and tests use the same commands through `Cluster`.
"""

from __future__ import annotations

TYPE_CHECKING = False  # not from `typing`: Ctrl-C during that import would come before `__main__` can handle it
if TYPE_CHECKING:
    from typing import Any

    from votesync_cli.lab.cluster import Cluster

__all__ = ["Cluster"]


def __getattr__(name: str) -> Any:
    """Import `Cluster` on first use, so that `votesync --help` stays fast."""
    if name != "Cluster":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from votesync_cli.lab.cluster import Cluster

    return Cluster
