"""Maekawa voting on a 2x2 grid.

Votes are collected in ascending order of station number, so there can be no
deadlock and INQUIRE / RELINQUISH messages are not needed.
"""

import asyncio
import csv
import random
import sys
import time

ME = int(sys.argv[1])
QUORUM = [n for n in range(4) if n // 2 == ME // 2 or n % 2 == ME % 2]
PORT = 7400
SAMPLES = 5

vote = asyncio.Lock()


async def voter(reader, writer):
    if await reader.readline() == b"REQUEST\n":
        async with vote:
            writer.write(b"LOCKED\n")
            await writer.drain()
            await reader.readline()  # RELEASE
    writer.close()


async def get_vote(station):
    while True:
        try:
            reader, writer = await asyncio.open_connection(f"station{station}", PORT)
            break
        except OSError:
            await asyncio.sleep(0.5)
    writer.write(b"REQUEST\n")
    await writer.drain()
    if await reader.readline() != b"LOCKED\n":
        raise ConnectionError(station)
    return writer


def record(sample):
    celsius = round(random.gauss(18, 3), 1)
    with open("/out/readings.csv", "a", newline="") as f:
        row = [f"{time.time():.3f}", ME, sample, celsius]
        csv.writer(f, lineterminator="\n").writerow(row)


async def main():
    server = await asyncio.start_server(voter, "0.0.0.0", PORT)
    for sample in range(1, SAMPLES + 1):
        await asyncio.sleep(random.uniform(0.3, 1.2))
        votes = [await get_vote(station) for station in QUORUM]
        print(f"[S{ME}] have votes of {QUORUM}, writing sample {sample}")
        await asyncio.to_thread(record, sample)
        for writer in votes:
            writer.write(b"RELEASE\n")
            await writer.drain()
            writer.close()
    print(f"[S{ME}] finished, still voting")
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
