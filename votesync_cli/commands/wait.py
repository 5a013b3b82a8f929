"""`votesync wait`: until all clients have finished."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping, Sequence
from typing import Annotated

import typer

from node_runtime.protocol.config import has_default_rate
from votesync_cli.common import Common
from votesync_cli.engines.base import ENDED, Engine, Observed, no_such_service
from votesync_cli.engines.context import last_lines, open_project
from votesync_cli.engines.node_status import why_idle
from votesync_cli.engines.polling import each, ticks
from votesync_cli.errors import Inconclusive, TimedOut
from votesync_cli.flags import seconds
from votesync_cli.progress import say
from votesync_cli.project.services import ComposeProject
from votesync_cli.result import Answer

REQUEST_TIMEOUT = 30.0  # seconds for starting a Python beside a client
BY_SIGNAL = {137: "was killed", 143: "was stopped"}  # exit codes that say nothing about the client itself

LimitOption = Annotated[
    float | None,
    typer.Option("--timeout", metavar="SECONDS", help="How long to wait; default: forever.", parser=seconds),
]


def wait(common: Common, timeout: LimitOption = None) -> Answer:
    """Wait until all clients have finished. The exit code is 1 if any of them failed.

    Clients send one message a second by default, so that you can watch them. `wait` lets them send the rest at full speed,
    unless you chose a rate with `up --rate`.

    Examples:
      votesync wait --timeout 60 && votesync verify
    """
    with open_project(common) as (engine, project):
        if not project.clients:
            raise Inconclusive(f"{project.file.name} has no clients to wait for.", "Send messages with `votesync send`.")
        ended = await_clients(engine, project, float("inf") if timeout is None else time.monotonic() + timeout)
        failed = [client.service for client in ended if client.exit_code != 0]
        return client_summary(ended, {name: "".join(last_lines(engine, project, name, 1)) for name in failed})


def await_clients(engine: Engine, project: ComposeProject, deadline: float) -> list[Observed]:
    """The clients, once all of them have ended.

    Raises: CommandFailed where one does not exist, TimedOut.
    """
    waiting, reported, has_looked_again = -1, set[str](), False
    slow = {client.name for client in project.clients if has_default_rate(client.environment)}
    for _ in ticks(deadline - time.monotonic()):
        seen = {service.service: service for service in engine.observe(project)}
        if missing := [client.name for client in project.clients if client.name not in seen]:
            raise no_such_service(project, missing[0])
        clients = [seen[client.name] for client in project.clients]
        running = [client for client in clients if client.state not in ENDED]
        if not running and (has_looked_again or all(client.exit_code is not None for client in clients)):
            return clients
        has_looked_again = not running  # the exit code of a process is known a moment after its end
        if len(running) != waiting:
            waiting = len(running)
            say(f"Waiting for {waiting} of {len(clients)} clients")
        reachable = [client.service for client in running if client.state == "running" and not client.problem]
        ready = [name for name in reachable if name in slow]
        slow.difference_update(ready)
        request_full_speed(engine, project, ready)
        idle = set(filter(None, map(why_idle, running)))
        for why in sorted(idle - reported):
            say(why)
        reported = idle
    names = ", ".join(f"{client.service} ({client.state})" for client in running[:4]) + " …" * (len(running) > 4)
    why = "".join(f" {line}" for line in sorted(idle))
    raise TimedOut(f"Timed out waiting for {names}.{why}", "See `votesync status`, or wait longer with --timeout.")


def request_full_speed(engine: Engine, project: ComposeProject, names: Sequence[str]) -> None:
    """Ask running clients to send the rest of their messages at once, and report those that could not be asked."""
    if not names:
        return
    command = ["python", "-m", "node_runtime", "client", "full-speed"]
    results, errors = each(names, lambda name: engine.run(project, name, command, timeout=REQUEST_TIMEOUT))
    problems = {name: error.message for name, error in errors.items()}
    for name, result in results.items():
        if result.code != 0:
            problems[name] = result.stderr.decode(errors="replace").strip()
    if not problems:
        return
    for service in engine.observe(project):
        if service.service in problems and service.state not in ENDED:  # a client that has just finished is no problem
            say(f"{service.service} goes on at its default rate: {problems[service.service]}")


def client_summary(clients: Sequence[Observed], last_words: Mapping[str, str]) -> Answer:
    """A summary, and a line for each client that failed; `last_words` has the last line that each of those wrote."""
    failed = [client for client in clients if client.exit_code != 0]
    done = len(clients) - len(failed)
    head = f"{done} of {len(clients)} clients finished{', all their messages acknowledged' if done else ''}."
    rows = [{"service": one.service, "exit_code": one.exit_code, "ok": one.exit_code == 0} for one in clients]
    return Answer((head, *(_ending(client, last_words.get(client.service, "")) for client in failed)), rows, 1 if failed else 0)


def _ending(client: Observed, last_line: str) -> str:
    """How a client failed, and its progress. Its last line is an event, or the error that stopped it."""
    how = BY_SIGNAL.get(client.exit_code or 0, f"failed with exit code {client.exit_code}")
    try:
        done = json.loads(last_line)
        return f"{client.service} {how}: {done['acked']} of {done['of']} messages acknowledged, {done['unknown']} unknown."
    except (ValueError, TypeError, KeyError):
        return f"{client.service} {how}: {last_line or 'no output'}"
