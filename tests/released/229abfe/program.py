"""A program that was written for this version: everything that docs/CLIENT.md offered."""

import asyncio
import logging
import multiprocessing
import pickle
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import votesync
from votesync_cli import Cluster


def append_in_worker(log):
    return log.append("from a worker").session


def use_log(directory):
    with votesync.open(directory, session="job", timeout=60.0, history=True) as log:
        entry = log.append("paid 12.50")
        assert (entry.text, entry.session, entry.seq) == ("paid 12.50", "job", 1)
        assert entry.round > 0
        assert entry.offset >= 0
        assert entry.node in (0, 1, 2)
        assert entry.time.year >= 2026
        assert pickle.loads(pickle.dumps(entry)) == entry  # noqa: S301 - bytes that this program has just made
        assert [entry.seq for entry in log.append_all(["a", "b"])] == [2, 3]
        future = log.post("posted")
        assert not future.cancel()
        log.flush()
        assert future.result(60).seq == 4
        with ThreadPoolExecutor(2) as threads:
            assert sorted(entry.seq for entry in threads.map(log.append, "xy")) == [5, 6]
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            assert pool.apply(append_in_worker, [log]).startswith("job.")
        try:
            log.append("two\nlines")
        except votesync.NotWritten as error:
            written = error.written
        else:
            raise AssertionError("a message is one line")
        assert not written
        assert [entry.text for entry in log.read()][:4] == ["paid 12.50", "a", "b", "posted"]
        assert next(iter(log.read(follow=True))).offset == entry.offset
    with votesync.open(directory, session="job") as log:
        assert log.append("continued").seq == 7


async def use_async_log(addresses, directory):
    async with votesync.open_async(addresses, history=False) as log:
        assert (await log.append("by address")).seq == 1
        assert len(await log.append_all(["c", "d"])) == 2
        await log.flush()
    log = votesync.open_async(directory)
    assert "by address" in [entry.text async for entry in log.read()]
    await log.close()


def use_handler(directory):
    handler = votesync.LogHandler(directory)
    logger = logging.getLogger("shop")
    logger.addHandler(handler)
    logger.warning("first\nsecond")
    handler.flush()
    handler.close()
    assert handler.dropped == 0


def use_stopped_cluster(cluster):
    log = votesync.open(cluster.directory, timeout=60.0)
    log.append("before the outage")
    cluster.pause("all")
    try:
        log.append("during the outage", timeout=0.5)
    except votesync.Unknown as error:
        unknown = error
    else:
        raise AssertionError("paused nodes cannot answer")
    cluster.unpause("all")
    log.flush()
    assert unknown.seq == 2
    assert log.is_written(unknown)
    log.close()


def main():
    with tempfile.TemporaryDirectory() as parent:
        try:
            votesync.open(parent)
        except votesync.NoClusterError:
            pass
        else:
            raise AssertionError("there is no cluster yet")
        with Cluster(3, engine="local", directory=Path(parent) / "lab") as cluster:
            use_log(cluster.directory)
            addresses = ",".join(cluster.addresses.values())
            asyncio.run(use_async_log(addresses, cluster.directory))
            use_handler(cluster.directory)
            use_stopped_cluster(cluster)
            assert "first\\nsecond" in cluster.output.read_text(encoding="utf-8")
            assert not cluster.verify().failed


if __name__ == "__main__":
    main()
