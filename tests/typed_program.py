"""A user's program, which `make types` checks and nothing runs.

mypy has to reject each line that has a `type: ignore`, because it reports such a comment if the comment is not needed.
"""

from contextlib import aclosing, closing
from typing import assert_type

import votesync
from votesync_cli import Cluster


def use_the_api() -> None:
    with Cluster(nodes=3, writer="winner", election_min_ms=200) as cluster:
        assert_type(cluster.send("hello", node="leader")["offset"], int | None)
        assert_type(cluster.status()[0]["term"], int)
        assert_type(cluster.ps()[0]["client_address"], str | None)
        assert_type(votesync.open(cluster.directory).append("hello"), votesync.Entry)


async def close_readers() -> None:
    with closing(votesync.open().read()) as entries:
        assert_type(next(entries), votesync.Entry)
    async with aclosing(votesync.open_async().read()) as later_entries:
        assert_type(await anext(later_entries), votesync.Entry)


def make_mistakes(cluster: Cluster) -> None:
    Cluster(nodse=3)  # type: ignore[call-arg]
    Cluster(writer=7)  # type: ignore[arg-type]
    Cluster(writer="loser")  # type: ignore[arg-type]
    cluster.send("hello")["ofset"]  # type: ignore[typeddict-item]
    cluster.status()[0]["trem"]  # type: ignore[typeddict-item]
    cluster.ps()[0]["adress"]  # type: ignore[typeddict-item]
