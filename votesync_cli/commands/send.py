"""`votesync send`: append lines, from arguments or standard input, through a node; each is written exactly once.

Lines of standard input are sent as they come, so that a person at the keyboard and `tail -f some.log | votesync send` see
each answer at once.
"""

import contextlib
import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from node_runtime.client.places import CLUSTER_ENV_VAR
from node_runtime.load.sender import SendJob, new_session_name
from node_runtime.protocol.blocks import is_session
from node_runtime.protocol.layout import STATE_DIR_NAME
from node_runtime.protocol.messages import MAX_TIME
from votesync_cli.cluster.engines.context import compose_file_path, open_project, read_project, warn_of_project_above
from votesync_cli.commands import completions
from votesync_cli.commands.options import timeout_option
from votesync_cli.errors import UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.sending.account import RepeatedOptions, SendAccount
from votesync_cli.operations.sending.input_lines import open_input_lines
from votesync_cli.operations.sending.lines import send_lines
from votesync_cli.operations.sending.routes import ProjectRoute, open_access_route, open_named_route
from votesync_cli.operations.sending.stop_signals import StopRequest
from votesync_cli.result import CommandResult
from votesync_cli.support.debug_log import log_suppressed_error

LinesArgument = Annotated[
    list[str] | None, typer.Argument(metavar="[LINE]...", help="Lines to append; omit them or use - to read standard input.")
]
NodeOption = Annotated[
    str | None,
    typer.Option(
        "--node",
        metavar="NODE",
        help="Node to send through: an id, a service name or a role; default: the first node.",
        autocompletion=completions.nodes,
    ),
]
SessionOption = Annotated[
    str | None, typer.Option("--session", metavar="NAME", help="Session to continue; default: a new one.")
]
NumberOption = Annotated[
    int | None,
    typer.Option(
        "--number",
        metavar="N",
        min=1,
        help="Number of the first line in its session.",
    ),
]
TimeOption = Annotated[
    int | None,
    typer.Option("--time", metavar="MICROSECONDS", min=0, max=MAX_TIME, help="Unix time of the first line; default: now."),
]
AccessOption = Annotated[
    Path | None,
    typer.Option("--access", metavar="FILE", help="Send over the network, with a file from `votesync access`.", readable=False),
]
EncodingOption = Annotated[
    str | None,
    typer.Option(
        "--encoding", metavar="NAME", help="Encoding of standard input; default: UTF-8, or UTF-16 if it has that BOM."
    ),
]
FailoverOption = Annotated[bool, typer.Option("--failover/--no-failover", help="Try other nodes if one does not answer.")]
TimeoutOption = Annotated[float, timeout_option("How long to wait for an acknowledgement.")]


def send(
    global_options: GlobalOptions,
    lines: LinesArgument = None,
    node: NodeOption = None,
    session: SessionOption = None,
    number: NumberOption = None,
    time: TimeOption = None,
    failover: FailoverOption = True,
    access: AccessOption = None,
    encoding: EncodingOption = None,
    timeout: TimeoutOption = 30.0,
) -> Iterator[CommandResult]:
    """Append lines to the shared file and wait until they are written. The exit code is 1 if any line is not acknowledged.

    To send from outside a project, set $VOTESYNC to the project's directory, its compose file, an access file, or the nodes'
    addresses (HOST:PORT,HOST:PORT). Inside a project, the variable is ignored.

    After Ctrl-C, SIGTERM or SIGHUP, `send` stops reading its input, but still sends the lines that it has already read.

    With --session, --number and --time, you can repeat a command safely: lines that are already in the file are not written
    again.

    Examples:
      votesync send "a line" "another"
      votesync send "- milk" "- eggs"       lines may start with a dash
      votesync send --node 2 < notes.txt    a file, through node 2
      votesync send                         lines as you type them
      votesync send --encoding cp1252 < old.csv    a file from Windows
      votesync send --session job --number 7 --time 0 done    safe to repeat
      votesync send --access team.votesync "from any machine"
    """
    if session is not None and not is_session(session):
        raise UsageError(f"--session cannot be {session!r}.", "It must be 1 to 64 letters, digits, _ . : and -.")
    if number is not None and session is None:
        raise UsageError("--number needs --session.", "Lines are numbered within a session.")
    job = SendJob(session or new_session_name(), number, timeout, is_new=session is None)
    stop = StopRequest()
    with stop.listening(), contextlib.ExitStack() as stack:
        with stop.interruptible():
            if access is not None:
                route = open_access_route(access, node, job, failover=failover)
            elif os.environ.get(CLUSTER_ENV_VAR) and not _has_project(global_options):
                route = open_named_route(os.environ[CLUSTER_ENV_VAR], node, job, failover=failover)
            else:
                warn_of_project_above(global_options)
                reopen = partial(open_project, global_options)
                engine, project = stack.enter_context(reopen())
                route = ProjectRoute(engine, project, node, job, failover=failover, reopen=reopen)
        stack.callback(route.close)
        source = open_input_lines(lines, encoding, stop)
        yield from send_lines(route, source, SendAccount(job, RepeatedOptions(access, encoding, time)), stop)


def _has_project(global_options: GlobalOptions) -> bool:
    """Return whether the options name a project, or the current directory belongs to one of votesync."""
    if global_options.file is not None or global_options.project is not None:
        return True
    try:
        read_project(global_options)
    except UsageError:  # the compose file is missing, another program's, or damaged
        log_suppressed_error()
        file = compose_file_path(global_options)
        return file.exists() and file.with_name(STATE_DIR_NAME).exists()
    return True
