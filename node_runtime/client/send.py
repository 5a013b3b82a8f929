"""`python -m node_runtime client send`: appends each line of its input exactly once, and records a history as evidence.

A session of its own has a history in the shared directory from its first message on. One that somebody named may have
messages from elsewhere, of which nothing is known here: it has none.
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
from node_runtime.client.credentials import PLAIN, Credentials
from node_runtime.client.history import History, Progress, read_progress, shared_dir
from node_runtime.client.load import say, stop_on_signals, until
from node_runtime.client.writer import make_room
from node_runtime.errors import ClientProtocolError, DiskError, NodeError
from node_runtime.protocol.blocks import TYPED
from node_runtime.protocol.config import HISTORY_DIR, Address, own_first, parse_peers
from node_runtime.protocol.messages import NodeId

_LONG_HISTORY = 256 * 1024  # bytes
Report = Callable[[dict[str, object]], None]


@dataclass(frozen=True, slots=True)
class Order:
    """What is to be sent where.

    `first` is the number of the first line, if the caller knows it, and `time` its Unix time in microseconds; each further
    line has one microsecond more. A second run with the same lines and both of these writes none of them twice. `timeout` is
    how many seconds the last acks may take after the input's end, `shared_dir` where the history goes.
    """

    nodes: Sequence[tuple[NodeId, Address]]
    session: str
    first: int | None = None
    window: int = 64
    timeout: float | None = None
    shared_dir: str | None = None
    time: int | None = None
    cluster: str | None = None
    credentials: Credentials = PLAIN


async def send_lines(order: Order, lines: AsyncIterator[str], report: Report) -> bool:
    """Append each line once, as it comes; `report` gets one reply a line, in order. True if all are acknowledged."""
    history, progress = _open_history(order)
    client = _client(order, history, progress, report)
    complete = False
    try:
        async with asyncio.timeout(order.timeout) as limit:
            await client.start()
            if history is not None:
                history.begin(client.last_seq + 1, None)
            complete = await _post_lines(order, client, lines, report, limit)
    except (TimeoutError, ClientProtocolError, OutcomeUnknownError) as error:
        question = "is a majority of the nodes running? If it is gone for good, see `votesync recover`"
        code = "unknown"
        why = str(error) or f"no ack in {order.timeout:g} s; {question}"
        if isinstance(error, TimeoutError) and client.turned_away is not None:
            code, why = client.turned_away
        reply = {"ok": False, "session": order.session, "code": code, "error": why, "retry": True}
        report({**reply, "pending": client.pending})
    finally:
        unknown = await client.close()
        if history is not None:
            history.done(client.acked, unknown, 0, complete=not unknown)
            history.close()
    return complete


def send_now(order: Order, lines: Sequence[str]) -> list[dict[str, Any]]:
    """Append these lines, and return their replies."""
    replies: list[dict[str, Any]] = []

    async def given() -> AsyncIterator[str]:
        for line in lines:
            yield line

    asyncio.run(send_lines(order, given(), replies.append))
    return replies


def _client(order: Order, history: History | None, progress: Progress, report: Report) -> Client:
    def on_ack(ack: Ack) -> None:
        where = {"round": ack.round, "offset": ack.offset, "node": ack.node}
        report({"ok": True, "session": order.session, "seq": ack.seq, **where})

    return Client(
        [address for _, address in order.nodes],
        order.session,
        nodes=[node for node, _ in order.nodes],
        window=order.window,
        history=history,
        last_seq=None if order.first is None else order.first - 1,
        invoked=progress.invoked,
        on_ack=on_ack,
        cluster=order.cluster,
        credentials=order.credentials,
    )


def _open_history(order: Order) -> tuple[History | None, Progress]:
    """The history of a session that began here, and how far it came in a run before this one."""
    if order.shared_dir is None or order.first is None or not order.session.startswith(TYPED):
        return None, Progress()
    path = Path(order.shared_dir) / HISTORY_DIR / f"{order.session}.jsonl"
    try:
        history = History(path, order.session)
        # Listing thousands of histories would slow down every call. Names are random, so one in 256 short ones does it.
        if history.size > _LONG_HISTORY or order.session.endswith("00"):
            make_room(path.parent, f"{TYPED}*.jsonl")
        with path.open("rb") as lines:
            return history, read_progress(lines, order.session)
    except OSError as error:
        print(f"client: cannot write a history: {path}: {error.strerror}", file=sys.stderr)  # noqa: T201 - not for the acks' stream
        return None, Progress()


async def _post_lines(order: Order, client: Client, lines: AsyncIterator[str], report: Report, limit: asyncio.Timeout) -> bool:
    """Post every line; an invalid one is reported with its number and skipped. True if there was none."""
    all_taken, before, number = True, client.last_seq, 0
    async for line in lines:
        number += 1
        stamp = None if order.time is None else order.time + client.last_seq - before
        try:
            await client.post(line, stamp)
        except ClientProtocolError as error:
            all_taken = False
            reply = {"ok": False, "session": client.session, "line": number, "code": error.code, "retry": error.retry}
            report({**reply, "error": str(error), **_undecodable(line)})
        if order.timeout is not None:
            limit.reschedule(asyncio.get_running_loop().time() + order.timeout)
    await client.drain()
    return all_taken


def _undecodable(line: str) -> dict[str, object]:
    """What to say of a line with a byte that is not UTF-8, which `surrogateescape` has turned into a lone surrogate."""
    byte = next((ord(letter) - 0xDC00 for letter in line if "\udc80" <= letter <= "\udcff"), None)
    return {} if byte is None else {"error": f"is not UTF-8: it has the byte 0x{byte:02X}", "byte": byte}


async def input_lines(source: Iterable[str]) -> AsyncIterator[str]:
    """Lines of a file that may block, read ahead by one thread."""
    loop = asyncio.get_running_loop()
    queue: asyncio.Queue[str | None] = asyncio.Queue(maxsize=1024)

    def read() -> None:
        with contextlib.suppress(RuntimeError):  # the loop was closed: nobody wants the rest
            for line in source:
                asyncio.run_coroutine_threadsafe(queue.put(line.rstrip("\r\n")), loop).result()
            asyncio.run_coroutine_threadsafe(queue.put(None), loop).result()

    threading.Thread(target=read, daemon=True).start()
    while (line := await queue.get()) is not None:
        yield line


def main(argv: Sequence[str]) -> int:
    """`client send`: returns the exit code. If it cannot go on, its last line says why."""
    try:
        return asyncio.run(_run(_order(argv)))
    except NodeError as error:
        say({"event": "failed", "error": str(error), "file": None})
        return error.exit_code
    except OSError as error:
        say({"event": "failed", "error": error.strerror or str(error), "file": error.filename})
        return DiskError.exit_code if error.filename else 1


def _order(argv: Sequence[str]) -> Order:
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
        nodes = tuple(_node(place, text) for place, text in enumerate(options.node))
    else:
        number = os.environ.get("ID", "0")
        nodes = own_first(int(number) if number.isdigit() else 0, parse_peers("NODES", os.environ.get("NODES", "")))
    session, first = options.session, options.first
    if session is None:
        session, first = f"{TYPED}{secrets.token_hex(6)}", 1
    return Order(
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


def _node(place: int, text: str) -> tuple[NodeId, Address]:
    """`ID=HOST:PORT`; without an id it is called by its place."""
    name, _, address = text.rpartition("=")
    return int(name) if name.isdecimal() else place, parse_peers("--node", f"0={address}")[0]


async def _run(order: Order) -> int:
    source = open(  # noqa: SIM115 - stdin
        sys.stdin.fileno(), encoding="utf-8", errors="surrogateescape", newline="\n", closefd=False
    )
    stop = asyncio.Event()
    code = stop_on_signals(stop)
    sent = await until(stop, send_lines(order, input_lines(source), say))
    return code[0] if code else (0 if sent else 1)
