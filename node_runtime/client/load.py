"""The client container: `python -m node_runtime client` sends a batch of messages.

A batch that was broken off (the process was killed, the time was over) goes on where it stopped when the client is
started again, by its own history; after one that is complete comes a new one. A client that is started with another number of
messages sends a new batch of that size, after those of the old one that were under way.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from node_runtime.client.client import Ack, Client, OutcomeUnknownError
from node_runtime.client.credentials import PLAIN, Credentials
from node_runtime.client.histogram import Histogram
from node_runtime.client.history import History, Progress, now_mono, read_events, read_progress
from node_runtime.client.link import ask_last_seq
from node_runtime.client.text_load import run_text_batch
from node_runtime.errors import ClientProtocolError, ConfigError, NodeError
from node_runtime.protocol.config import LoadConfig
from node_runtime.protocol.messages import MAX_SEQ

T = TypeVar("T")

CATCH_UP = 1.0
FULL_SPEED = "full-speed"  # the argument with which `votesync wait` ends the default rate of a running client
_SIGNALS = {signal.SIGTERM: 143, signal.SIGINT: 130}


@dataclass(slots=True)
class Latencies:
    """How long messages take from being posted to being acknowledged."""

    times: Histogram = field(default_factory=Histogram)
    started: dict[int, int] = field(default_factory=dict)

    def start(self, seq: int) -> None:
        """Message `seq` was posted."""
        self.started[seq] = now_mono()

    def stop(self, ack: Ack) -> None:
        """It was acknowledged."""
        begun = self.started.pop(ack.seq, None)
        if begun is not None:
            self.times.add(max(0, now_mono() - begun))

    def quantile_ms(self, share: float) -> float | None:
        """The time within which this share of all messages was acknowledged, in milliseconds."""
        us = self.times.quantile(share)
        return None if us is None else round(us / 1000, 2)


@dataclass(slots=True)
class Pace:
    """When to send, at `rate` messages a second (0: at once); `due` is when the next one is due, in seconds.

    After an outage, the rate is kept: only what was missed in the last `CATCH_UP` seconds is sent in addition.
    """

    rate: float
    due: float

    @classmethod
    def in_step(cls, rate: float, now: float) -> Pace:
        """Begin at once, then send together with all clients of this machine that have the same rate: they share its clock.

        So a round has messages of several clients, even if they send only one a second.
        """
        return cls(rate, now - now % (1 / rate) if rate else now)

    def wait(self, now: float) -> float:
        """How long to wait before sending the next message; not positive if it is due."""
        if not self.rate:
            return 0.0
        if (missed := now - CATCH_UP - self.due) > 0:
            self.due += missed // (1 / self.rate) / self.rate
        due = self.due
        self.due += 1 / self.rate
        return due - now


async def run_batch(
    config: LoadConfig,
    stop: asyncio.Event,
    report: Callable[[dict[str, object]], None],
    *,
    enough: asyncio.Event | None = None,
    latencies: Latencies | None = None,
    credentials: Credentials = PLAIN,
) -> bool:
    """Send the rest of the batch, or a new one; True once all of it is acknowledged.

    `stop` gives up what is under way. `enough` ends the batch with the last message that was sent. `latencies` grow meanwhile.

    Raises: OSError if the history cannot be written, NodeError if it is not of this cluster or a node refuses.
    """
    history = History(config.history, config.session)
    try:
        with config.history.open("rb") as lines:
            progress = read_progress(lines, config.session)
        decided = await until(stop, _last_seq(config, progress.acked, credentials))
        if decided is None:
            return False
        progress = _plan(progress, decided, config)
        history.begin(progress.first, None if config.messages is None else progress.last)
        return await _send(
            config, history, progress, latencies or Latencies(), enough or asyncio.Event(), stop, report, credentials
        )
    finally:
        history.close()


def _plan(progress: Progress, decided: int, config: LoadConfig) -> Progress:
    """The batch to send, given the history and the nodes' last number.

    If they know messages that the history does not, it is an older copy (a backup, `git stash pop`): go on behind them.
    """
    goes_on = not progress.complete and _is_asked_for(config, progress.last)
    start = max(decided, progress.invoked)
    last = MAX_SEQ if config.messages is None else start + config.messages
    if not progress.complete and decided <= progress.invoked:
        return progress if goes_on else replace(progress, first=start + 1, last=last)
    if goes_on and start < progress.last:
        last = progress.last
    return Progress(first=start + 1, last=last, acked=start, invoked=start, complete=False)


def _is_asked_for(config: LoadConfig, last: int) -> bool:
    """Whether the batch that ends at `last` began with as many messages as now. It may have gone on from a later number."""
    if config.messages is None:
        return False
    asked = {"event": "begin", "session": config.session, "from": last - config.messages + 1, "to": last}
    with config.history.open("rb") as lines:
        begins = list(read_events(line for line in lines if b'"begin"' in line))
    untrimmed = [event | {"from": event.get("batch_from", event.get("from"))} for event in begins]
    return any(asked.items() <= event.items() for event in untrimmed)


async def _send(
    config: LoadConfig,
    history: History,
    progress: Progress,
    latencies: Latencies,
    enough: asyncio.Event,
    stop: asyncio.Event,
    report: Callable[[dict[str, object]], None],
    credentials: Credentials,
) -> bool:
    client = Client(
        [address for _, address in config.nodes],
        config.session,
        nodes=[node for node, _ in config.nodes],
        window=config.in_flight,
        history=history,
        last_seq=progress.acked,
        invoked=progress.invoked,
        on_ack=latencies.stop,
        cluster=config.cluster,
        credentials=credentials,
    )
    started = now_mono()
    failed = 0
    await client.start()
    try:
        await until(stop, _produce(client, config, progress, latencies, enough))
    except ClientProtocolError:
        failed = 1
        raise
    finally:
        unknown = await client.close()
        complete = progress.acked + client.acked >= progress.last
        history.done(client.acked, unknown, failed, complete=complete)
        outcome = {"acked": client.acked, "unknown": unknown, "of": progress.last - progress.acked, "complete": complete}
        report({"event": "done", "session": config.session, **outcome, **_speed(client.acked, started, latencies)})
    return complete


def _speed(acked: int, started: int, latencies: Latencies) -> dict[str, object]:
    seconds = max(1, now_mono() - started) / 1e6
    return {
        "seconds": round(seconds, 3),
        "rate": round(acked / seconds, 1),
        "p50_ms": latencies.quantile_ms(0.5),
        "p99_ms": latencies.quantile_ms(0.99),
    }


async def _produce(client: Client, config: LoadConfig, progress: Progress, latencies: Latencies, enough: asyncio.Event) -> None:
    """Post every message of the batch that is not acknowledged, at the wanted rate, and wait for the acks."""
    loop = asyncio.get_running_loop()
    pace = Pace.in_step(config.rate, loop.time())
    for seq in range(progress.acked + 1, progress.last + 1):
        if pace.rate and config.is_rate_default and _take_full_speed_request(config):
            pace.rate = 0.0
        if (wait := pace.wait(loop.time())) > 0:
            await until(enough, asyncio.sleep(wait))
        if enough.is_set():
            progress.last = seq - 1
            break
        stamp, text = progress.pending.get(seq, (None, config.text.replace("{seq}", str(seq))))
        given = await client.post(text, stamp)
        assert given == seq, (given, seq)
        latencies.start(seq)
    await client.drain()


def _take_full_speed_request(config: LoadConfig) -> bool:
    """Return whether full speed was requested, and remove the request, so that the next batch can be watched again."""
    try:
        config.full_speed_request.unlink()
    except FileNotFoundError:
        return False
    return True


def request_full_speed(config: LoadConfig) -> None:
    """Ask a client to finish its batch. A file, unlike a signal, also reaches a client that is still starting."""
    config.full_speed_request.parent.mkdir(parents=True, exist_ok=True)
    config.full_speed_request.touch()


async def until(stop: asyncio.Event, work: Coroutine[None, None, T]) -> T | None:
    """The result of `work`, or None if `stop` comes first."""
    task = asyncio.ensure_future(work)
    stopping = asyncio.ensure_future(stop.wait())
    try:
        await asyncio.wait([task, stopping], return_when=asyncio.FIRST_COMPLETED)
        return task.result() if task.done() else None
    finally:
        for one in (task, stopping):
            one.cancel()
        await asyncio.gather(task, stopping, return_exceptions=True)


async def _last_seq(config: LoadConfig, acked: int, credentials: Credentials) -> int:
    """What the nodes say; it covers all that was ever acknowledged.

    Raises: OutcomeUnknownError where the history has more.
    """
    decided = await ask_last_seq([address for _, address in config.nodes], config.session, config.cluster, credentials)
    if decided < acked:
        raise OutcomeUnknownError(
            f"{config.history} has acknowledgements up to {acked}, but the nodes know {decided} messages: it belongs to another"
            " cluster, or the nodes' journals are an older copy; move it away"
        )
    return decided


# --- the process ---


def main(argv: Sequence[str]) -> int:
    """`client`: returns the exit code."""
    try:
        if list(argv) == [FULL_SPEED]:
            request_full_speed(LoadConfig.from_env(os.environ))
            return 0
        if argv:
            raise ConfigError(
                "arguments", " ".join(argv), f"nothing, {FULL_SPEED}, or: send [--node HOST:PORT …] [--session NAME]"
            )
        return _batch_main(LoadConfig.from_env(os.environ), Credentials.from_env(os.environ))
    except (NodeError, OSError) as error:
        print(f"client: {error}", file=sys.stderr)  # noqa: T201 - a process says why it ends
        return error.exit_code if isinstance(error, NodeError) else 1


def _batch_main(config: LoadConfig, credentials: Credentials) -> int:
    async def run() -> int:
        stop = asyncio.Event()
        code = stop_on_signals(stop)
        if config.timeout is not None:
            asyncio.get_running_loop().call_later(config.timeout, stop.set)
        is_text = os.environ.get("NODE_PROTOCOL") == "text"
        batch = run_text_batch(config, stop, say) if is_text else run_batch(config, stop, say, credentials=credentials)
        return 0 if await batch else next(iter(code), 1)

    return asyncio.run(run())


def stop_on_signals(stop: asyncio.Event) -> list[int]:
    """Set `stop` at SIGTERM or SIGINT; the exit code of the signal that came, once one has."""
    code: list[int] = []
    loop = asyncio.get_running_loop()

    def on_signal(number: signal.Signals) -> None:
        code.append(_SIGNALS[number])
        stop.set()

    for number in _SIGNALS:
        loop.add_signal_handler(number, on_signal, number)
    return code


def say(line: dict[str, object]) -> None:
    """One line of the process's output."""
    print(json.dumps(line, ensure_ascii=False), flush=True)  # noqa: T201 - the output of the process
