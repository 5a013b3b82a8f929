"""`votesync live`: the cluster of this directory, or a recorded run, as a page in the browser."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import socket
import sys
import threading
import time
import webbrowser
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer
from starlette.types import ASGIApp

from votesync_cli.actions.pages import diagram_of, page_with, run_page, votes_to_draw
from votesync_cli.commands.up import up
from votesync_cli.common import Common
from votesync_cli.engines.base import Engine
from votesync_cli.engines.context import compose_file, open_project, running_nodes
from votesync_cli.errors import CommandFailed
from votesync_cli.flags import ClusterOptions, RunOption
from votesync_cli.insight.timeline.diagram import Timeline
from votesync_cli.insight.timeline.page import run_data
from votesync_cli.jsonlines import json_objects
from votesync_cli.live import command, orders
from votesync_cli.live.chronicle import Chronicle
from votesync_cli.live.guard import Guard
from votesync_cli.live.hub import Hub
from votesync_cli.live.lesson import Lesson, offered
from votesync_cli.live.server import Doings, LiveHandlers, page_app
from votesync_cli.live.text import SharedText
from votesync_cli.live.watch import VoteWatcher, keep_checking
from votesync_cli.progress import say
from votesync_cli.project.project_files import from_here
from votesync_cli.project.services import ComposeProject
from votesync_cli.runs.case import open_case
from votesync_cli.runs.locate import find_subject

PORT = 8765
TRIED = 20  # ports, if others use the first ones

ShareOption = Annotated[bool, typer.Option("--share", help="Let other devices in this network watch, and write messages.")]
PortOption = Annotated[
    int | None, typer.Option("--port", metavar="PORT", min=1, max=65535, help=f"Default: {PORT}, or the next free one.")
]
OpenOption = Annotated[bool, typer.Option("--open/--no-open", help="Open the page in the browser.")]


def live(
    common: Common, share: ShareOption = False, run: RunOption = None, port: PortOption = None, open_: OpenOption = True
) -> int:
    """Watch the cluster in the browser, in slow motion, and click on it to break things. Starts one if there is none.

    Ctrl-C closes the page; the cluster goes on.

    Examples:
      votesync live                 the cluster of this directory
      votesync live --share         students follow on their phones
      votesync live --run latest    a recorded run
    """
    from votesync_cli.live import network

    bound = network.listen("0.0.0.0" if share else "127.0.0.1", port, PORT, TRIED)
    number = bound.getsockname()[1]
    guests = network.address() if share else None
    names = {"127.0.0.1", "localhost", *([guests, socket.gethostname().lower()] if guests else [])}
    guard = Guard(frozenset(f"{name}:{number}" for name in names), secrets.token_urlsafe(12), share, time.monotonic)
    own = f"http://127.0.0.1:{number}/"
    with bound, contextlib.ExitStack() as after:
        if run is not None:
            text = recorded_page(common, run)
            app, on_exit = page_app(guard, lambda: text), None
        else:
            app, on_exit = after.enter_context(_running(common, guard, network.invitation(guests, number)))
            own += f"#key={guard.key}"
        _announce(common, own, f"http://{guests}:{number}/" if guests else "", opened=open_)
        network.serve_page(app, bound, on_exit)
    return 0


def recorded_page(common: Common, run: Path) -> str:
    """The page of a recorded run. Raises: VotesyncError."""
    with open_case(common, find_subject(common, run)) as case:
        recording, verdict = votes_to_draw(case), case.saved_verdict()
    return run_page(case, recording, verdict, diagram_of(case, recording, verdict))


def _announce(common: Common, own: str, guests: str, *, opened: bool) -> None:
    if common.json:
        sys.stdout.write(json.dumps({"url": own, "guests": guests or None}) + "\n")
    else:
        sys.stdout.write(f"Watch and act:  {own}\n" + (f"Guests watch:   {guests}\n" if guests else ""))
    sys.stdout.flush()
    has_screen = sys.platform in ("win32", "darwin") or "DISPLAY" in os.environ or "WAYLAND_DISPLAY" in os.environ
    if opened and has_screen and not common.json:
        webbrowser.open(own)
    say("Press Ctrl-C to close the page. The cluster goes on.")


@contextlib.contextmanager
def _running(common: Common, guard: Guard, invitation: dict[str, Any]) -> Iterator[tuple[ASGIApp, Callable[[], None]]]:
    """The page of the running cluster, which is started if there is none, and what sends its viewers away.

    Raises: VotesyncError.
    """
    _start(common)
    with open_project(common) as (engine, project):
        running_nodes(engine, project)
        hub = Hub(Chronicle(SharedText(project.output).between, [node.id for node in project.nodes]))
        votes, lesson = VoteWatcher(engine, project, hub), Lesson(common, partial(hub.publish, "lesson"))
        doings = Doings(partial(orders.run_order, common), partial(_write, common, votes), lesson.order)
        votes.start()
        threading.Thread(target=keep_checking, args=(common, project, hub, votes.is_over), name="proof", daemon=True).start()
        try:
            yield page_app(guard, partial(_page, project, engine, hub), LiveHandlers(guard, hub, doings, invitation)), hub.close
        finally:
            votes.is_over.set()


def _start(common: Common) -> None:
    """Start the cluster, unless some of its nodes run."""
    if compose_file(common).exists():
        with open_project(common) as (engine, project), contextlib.suppress(CommandFailed):
            running_nodes(engine, project)
            return
    say("There is no cluster here. Starting one.")
    up(common, ClusterOptions())


def _write(common: Common, votes: VoteWatcher, session: str, text: str) -> dict[str, Any]:
    """Append a message; its round, its place in the file, and the row of that round.

    Raises: CommandFailed.
    """
    since = time.time()
    done = command.run_verb(
        common, ["send", "--json", "--timeout", "15", *(["--session", session] if session else []), "--", text]
    )
    answers = list(json_objects(done.stdout.splitlines()))
    if answers and answers[0].get("ok"):
        number, offset = answers[0].get("round"), answers[0].get("offset")
        return {"round": number, "offset": offset, "rows": votes.rows_of_message(number, text, since) if number else []}
    why = answers[0].get("error") if answers else done.stderr.strip().partition("\n")[0].rstrip(".")
    raise CommandFailed(f"Not written: {why or 'no node answered'}.", "")


def _page(project: ComposeProject, engine: Engine, hub: Hub) -> str:
    chronicle, lanes = hub.chronicle, [f"node {node.id}" for node in project.nodes]
    empty = Timeline(lanes, len(lanes), began=chronicle.picture.began or time.time())
    data = run_data(empty, project.name) | {
        "path": str(from_here(project.output)),
        "end": chronicle.end,
        "rounds": list(chronicle.rows),
        "between": chronicle.between,
        "violations": hub.latest["violations"],
        "proof": hub.latest["proof"],
        "live": {"lessons": offered(), "engine": engine.name, "isForeign": project.links is not None},
    }
    return page_with(data)
