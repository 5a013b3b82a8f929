"""Relates the monotonic clocks of a run to each other. Does no I/O.

The *zero* of a monotonic clock is the Unix time, in microseconds, at which it showed 0. The wall clock is the only way to find
it, and that may be set at any time. So the zero of each boot is taken once, from the first line that names the boot. All
durations within that boot then depend on its monotonic clock alone.
"""

from votesync_cli.evidence.votelog.events import Event, Start

_MAX_DISORDER_US = 2_000_000  # if `mono` goes back further within a log, the machine has rebooted


class Clocks:
    """The zero of each monotonic clock that has been seen."""

    def __init__(self) -> None:
        self._boots: dict[str, int] = {}
        self._processes: dict[int, int] = {}  # by node: the zero for its current process
        self._last_mono: dict[int, int] = {}  # by node

    def find_zero(self, boot: object, measured: int) -> int:
        """Return the zero of a boot's clock. `measured` is what one line implies; it counts if the boot is new or unnamed."""
        return self._boots.setdefault(str(boot), measured) if boot else measured

    def find_event_zero(self, event: Event) -> int:
        """Return the zero of the clock of an event's `t`. The events of each node have to come in order."""
        node = event.node
        if isinstance(event, Start) and event.mono:
            self._processes[node] = self.find_zero(event.boot, measure_zero(event.ts, event.t))
        elif node not in self._processes or not event.mono or event.mono < self._last_mono[node] - _MAX_DISORDER_US:
            # The `start` of this process is not in the log, or the node logs no monotonic time.
            self._processes[node] = measure_zero(event.ts, event.t)
        self._last_mono[node] = event.mono
        return self._processes[node]


def measure_zero(ts: float, mono: int) -> int:
    """Return the zero of a monotonic clock that showed `mono` microseconds at the Unix time `ts`, which is in seconds."""
    return int(ts * 1e6) - mono
