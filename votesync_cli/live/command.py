"""`votesync live`: the cluster of this directory, or a recorded run, as a page in the browser."""

import contextlib
import json
import os
import secrets
import socket
import sys
import time
import webbrowser
from functools import partial
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import typer

from votesync_cli.cluster.engines.context import compose_file_path, open_project
from votesync_cli.commands.options import ClusterOptions, RunOption
from votesync_cli.commands.up import up
from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.finders import open_run_evidence
from votesync_cli.evidence.reading.locate import find_evidence_source, find_test_run
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.guard import Guard
from votesync_cli.live.run_page import LivePage, RunPage
from votesync_cli.live.server import build_page_app
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import TimedAction
from votesync_cli.views.timeline.building import render_whole_run
lazy from votesync_cli.live import network

DEFAULT_PORT = 8765
PORTS_TO_TRY = 20  # if the first ports are in use

ShareOption = Annotated[bool, typer.Option("--share", help="Let other devices in this network watch, and write messages.")]
PortOption = Annotated[
    int | None, typer.Option("--port", metavar="PORT", min=1, max=65535, help=f"Default: {DEFAULT_PORT}, or the next free one.")
]
AddressOption = Annotated[
    str | None,
    typer.Option("--address", metavar="HOST[:PORT]", help="Share the page under this address; default: the Wi-Fi address."),
]
OpenOption = Annotated[bool, typer.Option("--open/--no-open", help="Open the page in the browser.")]


def live(
    global_options: GlobalOptions,
    share: ShareOption = False,
    run: RunOption = None,
    port: PortOption = None,
    open_: OpenOption = True,
    address: AddressOption = None,
) -> int:
    """Watch the cluster in the browser, in slow motion, and click on it to break things.

    Without a cluster, it starts votesync's own, or shows the last run of a hand-written project. Ctrl-C closes the page.

    Examples:
      votesync live                 the cluster of this directory
      votesync live --share         students follow on their phones
      votesync live --run latest    a recorded run
    """
    is_shared = share or address is not None
    server_socket = network.listen("0.0.0.0" if is_shared else "127.0.0.1", port, DEFAULT_PORT, PORTS_TO_TRY)
    bound_port = server_socket.getsockname()[1]
    with server_socket, contextlib.ExitStack() as stack:
        guest_url = None
        if is_shared:
            guest_url = network.build_guest_url(address or network.choose_address(network.list_adapters()), bound_port)
        guard = Guard(_list_host_names(guest_url), secrets.token_urlsafe(12), is_shared, time.monotonic)
        own_url = f"http://127.0.0.1:{bound_port}{guard.path}"
        if run := run or find_test_run(global_options) or _find_run_or_start(global_options):
            text = render_recorded_page(global_options, run)
            app = build_page_app(guard, lambda: text)
            on_exit = None
        else:
            app = page = LivePage(partial(RunPage, global_options, guard, network.build_invitation(guest_url)))
            on_exit = stack.callback(page.close)
            own_url += f"#key={guard.key}"
        _announce(global_options, own_url, guest_url, f"http://127.0.0.1:{bound_port}{guard.ticket_path}" if open_ else "")
        network.serve_page(app, server_socket, on_exit)
    return 0


def _list_host_names(guest_url: str | None) -> frozenset[str]:
    """Return the names under which the page answers."""
    if guest_url is None:
        return frozenset({"localhost"})
    machine = socket.gethostname().lower()
    return frozenset({"localhost", machine, f"{machine}.local", urlsplit(guest_url).hostname or machine})


def render_recorded_page(global_options: GlobalOptions, run: Path) -> str:
    """Return the page of a recorded run. Raises: VotesyncError."""
    with open_run_evidence(global_options, find_evidence_source(global_options, run)) as case:
        reader = RunReader(case)
        return "".join(render_whole_run(reader, reader.index_votes(), reader.evidence.read_result()))


def _announce(global_options: GlobalOptions, own_url: str, guest_url: str | None, browser_url: str) -> None:
    """Print the URLs, and open `browser_url`, if there is one and a display."""
    if global_options.json:
        sys.stdout.write(json.dumps({"url": own_url, "guests": guest_url}) + "\n")
    else:
        sys.stdout.write(f"Watch and act:  {own_url}\n")
        if guest_url:
            sys.stdout.write(f"Guests watch:   {guest_url}\n")
    sys.stdout.flush()
    has_screen = sys.platform in ("win32", "darwin") or "DISPLAY" in os.environ or "WAYLAND_DISPLAY" in os.environ
    if browser_url and has_screen and not global_options.json:
        browser = TimedAction("program browser")
        is_open = webbrowser.open(browser_url)
        browser.log_outcome("started" if is_open else "not found")
    print_progress("Press Ctrl-C to close the page. That stops no node.")


def _find_run_or_start(global_options: GlobalOptions) -> Path | None:
    """Start a generated project that has no services. Of a hand-written one, whose start changes its file, return the run."""
    if compose_file_path(global_options).exists():
        with open_project(global_options) as (engine, project):
            if engine.observe(project):  # to start services that have ended would change the run that the user looks at
                return None
        if project.node_kind.is_hand_written:
            if isinstance(run := find_evidence_source(global_options, None), Path):
                return run
            hint = f"Run {format_command('test')} or {format_command('up')} first."
            raise Inconclusive("This project does not run, and has no recorded run to show.", hint)
    print_progress("There is no cluster here. Starting one.")
    up(global_options, ClusterOptions())
    return None
