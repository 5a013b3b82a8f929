"""`python -m node_runtime client`: the program of a client container, which sends a batch of messages.

The clients of a project begin a new batch together (`common_start`), so that their messages compete.

If a batch was interrupted, by a kill or a timeout, the restarted client reads its own history and continues that batch. If the
batch was complete, it starts a new one. If it is restarted with a different number of messages, it finishes the messages that
were in flight and then sends a new batch of that size.
"""

import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from node_runtime.client.async_driver import ask_last_seq
from node_runtime.client.client import Client, OutcomeUnknownError
from node_runtime.client.credentials import NO_CREDENTIALS, Credentials
from node_runtime.client.history import History, SessionProgress, now_mono, read_events, read_progress
from node_runtime.client.name_lock import NameLock
from node_runtime.client.session import Message
from node_runtime.errors import ClientProtocolError, ConfigError, NodeError
from node_runtime.load.common_start import PATIENCE_S, begin_together, take_group_size
from node_runtime.load.histogram import Histogram
from node_runtime.load.text_load import run_text_batch
from node_runtime.protocol.config import LoadConfig
from node_runtime.protocol.formatting import plural
from node_runtime.protocol.messages import MAX_SEQ

CATCH_UP_S = 1.0  # seconds; see `SendSchedule`
CONNECT_POLL_S = 0.02
FULL_SPEED = "full-speed"  # the argument with which `votesync wait` ends the default rate of a running client
SIGNAL_EXIT_CODES = {signal.SIGTERM: 143, signal.SIGINT: 130}


@dataclass(slots=True)
class Latencies:
    """How long messages take from being posted to being acknowledged."""

    times: Histogram = field(default_factory=Histogram)
    started: dict[int, int] = field(default_factory=dict)

    def start(self, seq: int) -> None:
        """Record that message `seq` was posted."""
        self.started[seq] = now_mono()

    def stop(self, message: Message) -> None:
        """Record that a message was acknowledged."""
        begun = self.started.pop(message.seq, None)
        if begun is not None:
            self.times.add(max(0, now_mono() - begun))

    def quantile_ms(self, share: float) -> float | None:
        """Return the time within which this share of all messages was acknowledged, in milliseconds."""
        us = self.times.quantile(share)
        return None if us is None else round(us / 1000, 2)


@dataclass(slots=True)
class SendSchedule:
    """Schedules messages at `rate` per second (0: no limit). `due` is the time of the next one, in seconds.

    After an outage there is no long burst: only the messages missed in the last `CATCH_UP_S` seconds are made up for.
    """

    rate: float
    due: float

    @classmethod
    def aligned(cls, rate: float, now: float) -> SendSchedule:
        """Return a schedule that starts immediately and is aligned to the clock.

        Clients on one machine with the same rate then send at the same moments. So a round has messages of several clients,
        even if each sends only one per second.
        """
        if not rate:
            return cls(rate, now)
        interval = 1 / rate
        return cls(rate, now - now % interval)

    def next_delay(self, now: float) -> float:
        """Advance the schedule, and return the seconds until the next message is due; not positive if it is due already."""
        if not self.rate:
            return 0.0
        interval = 1 / self.rate
        missed_seconds = now - CATCH_UP_S - self.due
        if missed_seconds > 0:
            skipped_messages = missed_seconds // interval
            self.due += skipped_messages / self.rate
        due = self.due
        self.due += interval
        return due - now


async def run_batch(
    config: LoadConfig,
    stop: asyncio.Event,
    report: Callable[[dict[str, object]], None],
    *,
    end_early: asyncio.Event | None = None,
    latencies: Latencies | None = None,
    credentials: Credentials = NO_CREDENTIALS,
) -> bool:
    """Send the rest of the current batch, or a new one. Return True if all of it was acknowledged.

    Setting `stop` abandons the messages in flight. Setting `end_early` ends the batch after the last message that was sent.
    Latencies are added to `latencies` as acks arrive.

    Raises: OSError if the history cannot be written, NodeError if the nodes lack messages of it or a node refuses.
    """
    history = History(config.history, config.session)
    try:
        with config.history.open("rb") as lines:
            progress = read_progress(lines, config.session)
        decided = await run_until_stopped(stop, _fetch_last_seq(config, progress.acked, credentials))
        if decided is None:
            return False
        progress = _plan_batch(progress, decided, config)
        history.begin(progress.first, None if config.messages is None else progress.last)
        return await _send_batch(
            config, history, progress, latencies or Latencies(), end_early or asyncio.Event(), stop, report, credentials
        )
    finally:
        history.close()


def _plan_batch(progress: SessionProgress, decided: int, config: LoadConfig) -> SessionProgress:
    """Return the batch to send, given the history's `progress` and the last number that the nodes have `decided`.

    If the nodes know messages that the history does not, the history is an older copy (a backup, `git stash pop`). The batch
    then starts after those messages.
    """
    is_resumed = not progress.complete and _has_configured_size(config, progress.last)
    start = max(decided, progress.invoked)
    last = MAX_SEQ if config.messages is None else start + config.messages
    if not progress.complete and decided <= progress.invoked:
        if is_resumed:
            return progress
        return replace(progress, first=start + 1, last=last)
    if is_resumed and start < progress.last:
        last = progress.last
    return SessionProgress(first=start + 1, last=last, acked=start, invoked=start, complete=False)


def _has_configured_size(config: LoadConfig, last: int) -> bool:
    """Return whether the batch that ends at `last` was started with the number of messages that is configured now.

    The batch may have been resumed from a later number since.
    """
    if config.messages is None:
        return False
    expected = {"event": "begin", "session": config.session, "from": last - config.messages + 1, "to": last}
    with config.history.open("rb") as lines:
        begins = list(read_events(line for line in lines if b'"begin"' in line))
    for event in begins:
        first = event.get("batch_from", event.get("from"))  # a trimmed history has the original number in `batch_from`
        untrimmed = event | {"from": first}
        if expected.items() <= untrimmed.items():
            return True
    return False


async def _send_batch(
    config: LoadConfig,
    history: History,
    progress: SessionProgress,
    latencies: Latencies,
    end_early: asyncio.Event,
    stop: asyncio.Event,
    report: Callable[[dict[str, object]], None],
    credentials: Credentials,
) -> bool:
    client = Client(config, history, progress, credentials, latencies.stop)
    started = now_mono()
    failed = 0
    client.start()
    try:
        if config.clients > 1:
            await run_until_stopped(stop, _await_other_clients(client, config, progress))
            started = now_mono()
        if not stop.is_set():
            await run_until_stopped(stop, _post_messages(client, config, progress, latencies, end_early))
    except ClientProtocolError:
        failed = 1
        raise
    finally:
        unknown = await client.close()
        complete = progress.acked + client.acked >= progress.last
        history.done(client.acked, unknown, failed, complete=complete)
        outcome = {"acked": client.acked, "unknown": unknown, "of": progress.last - progress.acked, "complete": complete}
        report({"event": "done", "session": config.session, **outcome, **_speed_fields(client.acked, started, latencies)})
    return complete


async def _await_other_clients(client: Client, config: LoadConfig, progress: SessionProgress) -> None:
    """Connect, and wait until all clients begin. One that has begun its batch already, or has no messages, does not wait."""
    waits = progress.invoked < progress.first <= progress.last
    give_up_at = time.monotonic() + PATIENCE_S
    while waits and not client.is_connected and time.monotonic() < give_up_at:
        await asyncio.sleep(CONNECT_POLL_S)
    await begin_together(config, waits=waits)


def _speed_fields(acked: int, started: int, latencies: Latencies) -> dict[str, object]:
    seconds = max(1, now_mono() - started) / 1e6
    return {
        "seconds": round(seconds, 3),
        "rate": round(acked / seconds, 1),
        "p50_ms": latencies.quantile_ms(0.5),
        "p99_ms": latencies.quantile_ms(0.99),
    }


async def _post_messages(
    client: Client, config: LoadConfig, progress: SessionProgress, latencies: Latencies, end_early: asyncio.Event
) -> None:
    """Post every unacknowledged message of the batch at the configured rate, and wait for the acks."""
    loop = asyncio.get_running_loop()
    pace = SendSchedule.aligned(config.rate, loop.time())
    for seq in range(progress.acked + 1, progress.last + 1):
        if pace.rate and config.is_rate_default and _take_full_speed_request(config):
            pace.rate = 0.0
        if (wait := pace.next_delay(loop.time())) > 0:
            await run_until_stopped(end_early, asyncio.sleep(wait))
        if end_early.is_set():
            progress.last = seq - 1
            break
        new_text = config.text.replace("{seq}", str(seq))
        stamp, text = progress.pending.get(seq, (None, new_text))  # a resent message keeps its time and text
        assigned_seq = await client.post(text, stamp)
        assert assigned_seq == seq, (assigned_seq, seq)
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


async def run_until_stopped[T](stop: asyncio.Event, work: Coroutine[None, None, T]) -> T | None:
    """Return the result of `work`, or cancel it and return None if `stop` is set first."""
    task = asyncio.ensure_future(work)
    stopping = asyncio.ensure_future(stop.wait())
    try:
        await asyncio.wait([task, stopping], return_when=asyncio.FIRST_COMPLETED)
        return task.result() if task.done() else None
    finally:
        task.cancel()
        stopping.cancel()
        await asyncio.gather(task, stopping, return_exceptions=True)


async def _fetch_last_seq(config: LoadConfig, acked: int, credentials: Credentials) -> int:
    """Ask the nodes for the session's last number, which covers everything that was ever acknowledged.

    Raises: OutcomeUnknownError if the history has acks beyond it.
    """
    decided = await ask_last_seq([address for _, address in config.nodes], config.session, config.cluster, credentials)
    if decided < acked:
        raise OutcomeUnknownError(
            f"{config.history} has acknowledgements up to {acked}, but the nodes know {plural(decided, 'message')} of this"
            " client. output.txt or the nodes' data was deleted or replaced. Restore it, or start over: `votesync down`, then"
            " `votesync up --fresh`. With Compose alone, move the directory `history` away, which is beside output.txt."
        )
    return decided


# --- the process ---


def main(argv: Sequence[str]) -> int:
    """Run `client`, and return the exit code."""
    try:
        if list(argv) == [FULL_SPEED]:
            request_full_speed(LoadConfig.from_env(os.environ))
            return 0
        if argv:
            raise ConfigError("arguments", " ".join(argv), f"nothing, or {FULL_SPEED}")
        config = LoadConfig.from_env(os.environ)
        credentials = Credentials.from_env(os.environ)
        with _lock_session(config):
            return _batch_main(replace(config, clients=take_group_size(config)), credentials)
    except (NodeError, OSError) as error:
        print(f"client: {error}", file=sys.stderr)  # noqa: T201 - a process says why it ends
        return error.exit_code if isinstance(error, NodeError) else 1


@contextlib.contextmanager
def _lock_session(config: LoadConfig) -> Iterator[None]:
    """Keep other clients with this session, such as replicas, from running. Each would count the other's messages as its own.

    Raises: NodeError if such a client runs already, OSError.
    """
    lock = NameLock()
    if not lock.acquire(config.history.with_name(f"{config.session}.lock")):
        raise NodeError(
            f"another client is using the session {config.session}, so this one sends nothing. A client cannot have replicas:"
            " for more clients, use the option --clients of votesync instead of --scale"
        )
    try:
        yield
    finally:
        lock.release()


def _batch_main(config: LoadConfig, credentials: Credentials) -> int:
    async def run() -> int:
        stop = asyncio.Event()
        signal_exit_codes = stop_on_signals(stop)
        if config.timeout is not None:
            asyncio.get_running_loop().call_later(config.timeout, stop.set)
        report = print_sentence if config.text_logs else print_json
        if os.environ.get("NODE_PROTOCOL") == "text":
            is_complete = await run_text_batch(config, stop, report)
        else:
            is_complete = await run_batch(config, stop, report, credentials=credentials)
        if is_complete:
            return 0
        return signal_exit_codes[0] if signal_exit_codes else 1

    return asyncio.run(run())


def stop_on_signals(stop: asyncio.Event) -> list[int]:
    """Set `stop` on SIGTERM or SIGINT. Return a list to which the exit code for each received signal is appended."""
    exit_codes: list[int] = []
    loop = asyncio.get_running_loop()

    def on_signal(number: signal.Signals) -> None:
        exit_codes.append(SIGNAL_EXIT_CODES[number])
        stop.set()

    for number in SIGNAL_EXIT_CODES:
        loop.add_signal_handler(number, on_signal, number)
    return exit_codes


def print_sentence(done: Mapping[str, Any]) -> None:
    """Print the outcome of a batch as a sentence."""
    unknown = f", {done['unknown']:,} unknown" if done["unknown"] else ""
    acknowledged = f"{done['acked']:,} of {plural(done['of'], 'message')} acknowledged"
    print(f"client {done['session']}: {acknowledged}{unknown}", flush=True)  # noqa: T201 - the output of the process


def print_json(line: dict[str, object]) -> None:
    """Print one JSON line to standard output."""
    print(json.dumps(line, ensure_ascii=False), flush=True)  # noqa: T201 - the output of the process
