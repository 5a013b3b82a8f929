"""Says what is still running after Ctrl-C has ended a command."""

import contextlib
import sys
import threading

from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import ACTIVE_STATES
from votesync_cli.cluster.engines.context import compose_file_path, read_project
from votesync_cli.errors import VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress, redirect_progress
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log

_ANSWER_SECONDS = 2.0  # an engine that hangs may be the reason for Ctrl-C


def report_interruption(global_options: GlobalOptions) -> None:
    """Print how many of the project's services are left, or how to find that out. Without a project, print nothing."""
    with suppress_and_log(VotesyncError, OSError):  # the command has to end as interrupted
        if compose_file_path(global_options).exists():
            counts: list[str] = []
            thread = threading.Thread(target=lambda: counts.extend(_count_active_services(global_options)), daemon=True)
            thread.start()
            thread.join(_ANSWER_SECONDS)
            state = f"To see what is still running, run {format_command('ps')}."
            if counts:
                state = f"Still running until {format_command('down')}: {' and '.join(counts)}."
            start = "\n" if sys.stderr.isatty() else ""  # below the "^C" that a terminal echoes
            print_progress(f"{start}Interrupted. {state}")


def _count_active_services(global_options: GlobalOptions) -> list[str]:
    """Return texts such as "3 nodes", as far as that is known. A swarm is not asked, since ssh may want a passphrase."""
    roles = []
    # The command has printed the notes. A package that Ctrl-C has left half imported cannot be imported again.
    with suppress_and_log(VotesyncError, OSError, ImportError, AttributeError), redirect_progress(lambda _: None):
        project = read_project(global_options)
        name = selection.recorded_engine(project)
        if name is not None and name not in selection.REMOTE_ENGINES:
            with contextlib.closing(selection.select(name, project)) as engine:
                roles = [service.role for service in engine.observe(project) if service.live_state in ACTIVE_STATES]
    return [plural(roles.count(role), role) for role in ("node", "client") if role in roles]
