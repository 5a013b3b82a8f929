"""`python -m node_runtime client send`: appends each line of its input exactly once, and records a history for `verify`.

A session that this program created has a history in the shared directory from its first message on. A session named by the user
gets no history, because it may have messages from elsewhere that are unknown here.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import secrets
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from node_runtime.client.client import Ack, Client, OutcomeUnknownError
from node_runtime.client.credentials import NO_CREDENTIALS, Credentials
from node_runtime.client.history import History, SessionProgress, read_progress, shared_dir
from node_runtime.client.writer import prune_histories
from node_runtime.errors import ClientProtocolError, DiskError, NodeError
from node_runtime.load.batch import print_json, run_until_stopped, stop_on_signals
from node_runtime.protocol.blocks import SEND_SESSION_PREFIX
from node_runtime.protocol.config import HISTORY_DIR, Address, order_nodes_for_client, parse_peers
from node_runtime.protocol.messages import NodeId

_LONG_HISTORY = 256 * 1024  # bytes
Report = Callable[[dict[str, object]], None]


@dataclass(frozen=True, slots=True)
class SendJob:
    """What to send, and to which nodes.

    `first` is the number of the first line, if the caller knows it. `time` is its Unix time in microseconds, and each further
    line is one microsecond later. A second run with the same lines, `first` and `time` writes none of them twice. `timeout` is
    how many seconds the last acks may take after the end of the input. The history is written to `shared_dir`.
    """

    nodes: Sequence[tuple[NodeId, Address]]
    session: str
    first: int | None = None
    window: int = 64
    timeout: float | None = None
    shared_dir: str | None = None
    time: int | None = None
    cluster: str | None = None
    credentials: Credentials = NO_CREDENTIALS


async def send_lines(job: SendJob, lines: AsyncIterator[str], report: Report) -> bool:
    """Append each line as it arrives, and `report` one reply per line, in order. Return True if all were acknowledged."""
    history, progress = _open_history(job)
    client = _create_client(job, history, progress, report)
    complete = False
    try:
        async with asyncio.timeout(job.timeout) as timeout:
            await client.start()
            if history is not None:
                history.begin(client.last_seq + 1, None)
            complete = await _post_lines(job, client, lines, report, timeout)
    except (TimeoutError, ClientProtocolError, OutcomeUnknownError) as error:
        question = "is a majority of the nodes running? If it is gone for good, see `votesync recover`"
        code = "unknown"
        why = str(error) or f"no ack in {job.timeout:g} s; {question}"
        if isinstance(error, TimeoutError) and client.turned_away is not None:
            code, why = client.turned_away
        reply = {"ok": False, "session": job.session, "code": code, "error": why, "retry": True}
        report({**reply, "pending": client.pending})
    finally:
        unknown = await client.close()
        if history is not None:
            history.done(client.acked, unknown, 0, complete=not unknown)
            history.close()
    return complete


def send_lines_sync(job: SendJob, lines: Sequence[str]) -> list[dict[str, Any]]:
    """Append these lines, and return their replies."""
    replies: list[dict[str, Any]] = []

    async def iterate_lines() -> AsyncIterator[str]:
        for line in lines:
            yield line

    asyncio.run(send_lines(job, iterate_lines(), replies.append))
    return replies


def _create_client(job: SendJob, history: History | None, progress: SessionProgress, report: Report) -> Client:
    def on_ack(ack: Ack) -> None:
        position = {"round": ack.round, "offset": ack.offset, "node": ack.node}
        report({"ok": True, "session": job.session, "seq": ack.seq, **position})

    return Client(
        [address for _, address in job.nodes],
        job.session,
        nodes=[node for node, _ in job.nodes],
        window=job.window,
        history=history,
        last_seq=None if job.first is None else job.first - 1,
        invoked=progress.invoked,
        on_ack=on_ack,
        cluster=job.cluster,
        credentials=job.credentials,
    )


def _open_history(job: SendJob) -> tuple[History | None, SessionProgress]:
    """Return the history of a session that this program created, or None, and its progress from earlier runs."""
    if job.shared_dir is None or job.first is None or not job.session.startswith(SEND_SESSION_PREFIX):
        return None, SessionProgress()
    path = Path(job.shared_dir) / HISTORY_DIR / f"{job.session}.jsonl"
    try:
        history = History(path, job.session)
        # Listing thousands of histories would slow down every call. Names are random, so one in 256 short ones does it.
        if history.size > _LONG_HISTORY or job.session.endswith("00"):
            prune_histories(path.parent, f"{SEND_SESSION_PREFIX}*.jsonl")
        with path.open("rb") as lines:
            # Only the last message that was sent is needed. After it, there is a short line for each one in the window.
            lines.seek(max(0, history.size - _LONG_HISTORY - 256 * job.window))
            return history, read_progress(lines, job.session)
    except OSError as error:
        print(f"client: cannot write a history: {path}: {error.strerror}", file=sys.stderr)  # noqa: T201 - not for the acks' stream
        return None, SessionProgress()


async def _post_lines(
    job: SendJob, client: Client, lines: AsyncIterator[str], report: Report, timeout: asyncio.Timeout
) -> bool:
    """Post every line. Report and skip invalid ones, and return True if there were none."""
    all_valid = True
    initial_seq = client.last_seq
    line_number = 0
    async for line in lines:
        line_number += 1
        posted = client.last_seq - initial_seq
        stamp = None if job.time is None else job.time + posted
        try:
            await client.post(line, stamp)
        except ClientProtocolError as error:
            all_valid = False
            reply = {"ok": False, "session": client.session, "line": line_number, "code": error.code, "retry": error.retry}
            report({**reply, "error": str(error), **_describe_invalid_utf8(line)})
        if job.timeout is not None:
            timeout.reschedule(asyncio.get_running_loop().time() + job.timeout)
    await client.drain()
    return all_valid


def _describe_invalid_utf8(line: str) -> dict[str, object]:
    """Return the error fields for a line that is not valid UTF-8, or nothing if it is valid."""
    for character in line:
        if "\udc80" <= character <= "\udcff":  # `surrogateescape` turns an invalid byte into a lone surrogate
            byte = ord(character) - 0xDC00
            return {"error": f"is not UTF-8: it has the byte 0x{byte:02X}", "byte": byte}
    return {}


async def input_lines(source: Iterable[str]) -> AsyncIterator[str]:
    """Yield the lines of a blocking file, which a thread reads ahead."""
    loop = asyncio.get_running_loop()
    queue: asyncio.Queue[str | None] = asyncio.Queue()
    room = threading.Semaphore(1024)  # waiting for each line to be taken would leave the rounds nearly empty

    def read() -> None:
        with contextlib.suppress(RuntimeError):  # the loop was closed: nobody wants the rest
            for line in source:
                room.acquire()
                loop.call_soon_threadsafe(queue.put_nowait, line.rstrip("\r\n"))
            loop.call_soon_threadsafe(queue.put_nowait, None)

    threading.Thread(target=read, daemon=True).start()
    while (line := await queue.get()) is not None:
        room.release()
        yield line


def main(argv: Sequence[str]) -> int:
    """Run `client send`, and return the exit code. After a fatal error, the last line of output gives the reason."""
    try:
        return asyncio.run(_run(_parse_arguments(argv)))
    except NodeError as error:
        print_json({"event": "failed", "error": str(error), "file": None})
        return error.exit_code
    except OSError as error:
        print_json({"event": "failed", "error": error.strerror or str(error), "file": error.filename})
        return DiskError.exit_code if error.filename else 1


def _parse_arguments(argv: Sequence[str]) -> SendJob:
    parser = argparse.ArgumentParser(
        prog="client send", description="Append each line of standard input, and print one JSON line per acknowledgement."
    )
    parser.add_argument(
        "--node",
        action="append",
        metavar="[ID=]HOST:PORT",
        help="node to send to; repeat it for others to fail over to, in order",
    )
    parser.add_argument("--session", help="session to continue (default: a new one)")
    parser.add_argument("--first", type=int, help="number of the first line, if an earlier run may already have sent it")
    parser.add_argument("--time", type=int, help="Unix time of the first line, in microseconds (default: now)")
    parser.add_argument("--timeout", type=float, help="how long to wait for the last acks, in seconds (default: forever)")
    parser.add_argument("--window", type=int, default=64, help="maximum number of unacknowledged messages (default: 64)")
    options = parser.parse_args(argv)
    if options.node:
        nodes = tuple(_parse_node(index, text) for index, text in enumerate(options.node))
    else:
        number = os.environ.get("ID", "0")
        nodes = order_nodes_for_client(
            int(number) if number.isdigit() else 0, parse_peers("NODES", os.environ.get("NODES", ""))
        )
    session = options.session
    first = options.first
    if session is None:
        session = f"{SEND_SESSION_PREFIX}{secrets.token_hex(6)}"
        first = 1
    return SendJob(
        nodes,
        session,
        first,
        options.window,
        options.timeout,
        shared_dir(os.environ),
        options.time,
        os.environ.get("CLUSTER"),
        Credentials.from_env(os.environ),
    )


def _parse_node(index: int, text: str) -> tuple[NodeId, Address]:
    """Parse `[ID=]HOST:PORT`. The id defaults to `index`, the position among the `--node` options."""
    name, _, address = text.rpartition("=")
    node = int(name) if name.isdecimal() else index
    return node, parse_peers("--node", f"0={address}")[0]


async def _run(job: SendJob) -> int:
    source = open(  # noqa: SIM115 - stdin
        sys.stdin.fileno(), encoding="utf-8", errors="surrogateescape", newline="\n", closefd=False
    )
    stop = asyncio.Event()
    signal_exit_codes = stop_on_signals(stop)
    is_complete = await run_until_stopped(stop, send_lines(job, input_lines(source), print_json))
    if signal_exit_codes:
        return signal_exit_codes[0]
    return 0 if is_complete else 1
