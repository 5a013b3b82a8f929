"""The page of a running cluster. One `RunPage` has all that the server knows about a run, and a new run gets a new one."""

import contextlib
import threading
import time
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from starlette.types import Receive, Scope, Send

from node_runtime.errors import ConfigError
from node_runtime.protocol.config import read_tunables, scale_timeouts
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.following import OBSERVE_SECONDS, VIEWER_NICENESS
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live import page_actions, runner
from votesync_cli.live.checker import FileChecker
from votesync_cli.live.guard import Guard
from votesync_cli.live.hub import EventHub
from votesync_cli.live.lesson import LESSONS, LessonRunner
from votesync_cli.live.messages import MessageSender
from votesync_cli.live.server import LiveHandlers, PageActions, build_page_app
from votesync_cli.live.watch import ClusterWatcher, LogFacts
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.views.timeline.building import read_earlier_messages, render_page_data


class RunPage:
    """Follows and checks one run, and has the `app` that shows it. Raises: VotesyncError."""

    def __init__(self, global_options: GlobalOptions, guard: Guard, invitation: Mapping[str, Any], facts: LogFacts) -> None:
        self.hub = EventHub()
        with contextlib.ExitStack() as stack:
            engine, project = stack.enter_context(open_project(global_options))
            self.watcher = watcher = ClusterWatcher(global_options, engine, project, self.hub, facts)
            self._engine_stack = stack.pop_all()
        self._lessons = LessonRunner(global_options, watcher, self.hub)
        send_message = MessageSender(global_options, watcher, self.hub).send
        actions = PageActions(
            partial(page_actions.run_action, global_options), send_message, self._lessons.control, watcher.read_whole_round
        )
        handlers = LiveHandlers(guard, self.hub, actions, invitation)
        self.app = build_page_app(guard, partial(render_live_page, engine, watcher, self.hub), handlers)
        run_verify = partial(
            runner.run_votesync,
            global_options,
            ["verify", "--json", "--for-page"],
            nice=2 * VIEWER_NICENESS,
            should_cancel=lambda: watcher.is_busy() or watcher.stopped.is_set(),
        )
        watcher.start()
        FileChecker(run_verify, watcher, self.hub).start()

    def close(self, *, has_next_run: bool) -> None:
        """End the streams of the viewers and the lesson. If there is a next run, the viewers load its page."""
        self.watcher.stopped.set()
        self.hub.close("reload" if has_next_run else "gone")
        with self._engine_stack:
            self._lessons.close(starts_nodes=not has_next_run)  # `up` starts those of a new run


class LivePage:
    """The ASGI application that shows the current run. `open_page` may raise VotesyncError, and so may the constructor."""

    def __init__(self, open_page: Callable[[LogFacts], RunPage]) -> None:
        self._open_page = open_page
        self._page = open_page(LogFacts())
        self._closed = threading.Event()
        self._lock = threading.Lock()
        threading.Thread(target=self._follow_runs, name="runs", daemon=True).start()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request."""
        await self._page.app(scope, receive, send)

    def close(self) -> None:
        """Close the page of the current run. Further calls do nothing."""
        with self._lock:
            if not self._closed.is_set():
                self._closed.set()
                self._page.close(has_next_run=False)

    def _follow_runs(self) -> None:
        while self._page.watcher.stopped.wait():
            old = self._page
            try:
                with self._lock:
                    if self._closed.is_set():
                        return
                    self._page = self._open_page(old.watcher.next_facts)
                    old.close(has_next_run=True)
            except VotesyncError as error:  # somebody may be editing the compose file
                old.hub.publish("problem", f"A new run has begun, which the page cannot show yet. {error.message}")
                self._closed.wait(OBSERVE_SECONDS)


def render_live_page(engine: Engine, watcher: ClusterWatcher, hub: EventHub) -> str:
    """Return the page with all that the watcher has read so far."""
    cursor = hub.cursor  # read first: the page ignores updates that it gets twice, but it must not miss any
    project = watcher.project
    feed = watcher.feed
    lessons = [(name, lesson.summary) for name, lesson in LESSONS.items()]
    data = feed.builder.describe(feed.diagram, project.name) | watcher.describe_axis()
    live = {"lessons": lessons, "engine": engine.name, "isForeign": not project.node_kind.is_built_in, "cursor": cursor}
    live |= {"openedAt": time.time(), "timing": _read_timing(project), "offersFaults": project.node_kind.has_admin_socket}
    live |= {"hasClients": bool(project.clients), "takesMessages": project.takes_requests and project.node_protocol != "text"}
    rows = list(feed.rows.values())
    data |= {
        "path": str(relative_to_cwd(project.output)),
        "services": dict(NodeNames.of_project(project).services),
        "rounds": rows,
        "earlier": [] if feed.exchanges else read_earlier_messages(project.output, rows),
        "proof": None,
        "notes": [*data["notes"], *watcher.notes],
        "live": live,
    }
    return render_page_data(data)


def _read_timing(project: ComposeProject) -> dict[str, float] | None:
    """Return the configured heartbeat interval; None if the nodes may have another."""
    if not project.node_kind.is_built_in:
        return None
    try:
        tunables = read_tunables(project.nodes[0].environment)
    except ConfigError:  # the compose file was edited after the nodes had started
        log_suppressed_error()
        return None
    return {"heartbeatMs": scale_timeouts(tunables, len(project.nodes)).heartbeat_ms}
