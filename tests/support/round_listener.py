"""A feed of the live page that follows the logs of a fake cluster."""

from node_runtime.protocol.votelog import encode
from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.live.feed import RoundFeed


class Listener(RoundFeed):
    """A round feed that follows the logs of a fictitious cluster."""

    def __init__(self, maker: FakeCluster, lines=lambda *_: [], nodes=()) -> None:
        super().__init__(lines, nodes)
        self._maker, self._reader, self._read = maker, LogReader(), dict.fromkeys(maker.logs, 0)

    def listen(self, now: float) -> None:
        """Hear what the nodes have logged since the last time."""
        for node, log in self._maker.logs.items():
            for event in log[self._read[node] :]:
                self.add_event(self._reader.read(encode(event), now))
            self._read[node] = len(log)
