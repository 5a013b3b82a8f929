"""Log lines for the pipeline of `tail`, and an output that keeps what the pipeline shows."""

from node_runtime.protocol.votelog import encode
from tests.support.run_builders import FakeCluster
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.evidence.votelog.rounds import RoundView
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.evidence.votelog.stream import Selection, VoteStream
from votesync_cli.views.tail.follow import Backlog, TailPipeline


def made(rounds: int = 3) -> list[LogLine]:
    maker = FakeCluster(3)
    maker.run_overlapping_rounds(rounds)
    return [LogLine(f"cluster_sync_{event['node'] + 1}", encode(event).decode()) for event in maker.merged_events()]


class Kept(list):
    """An output that keeps what it is told."""

    print_items = list.extend

    def print_sampling_note(self, sampler: Sampler) -> None:
        raise AssertionError("a few rounds are not sampled")

    def finish(self) -> None:
        pass

    def rounds(self) -> list[int]:
        return [item.round for item in self if isinstance(item, RoundView)]


def show_to(output: Kept, keep: int | None = None) -> TailPipeline:
    return TailPipeline(VoteStream(range(3)), Selection(), output, Backlog(keep))
