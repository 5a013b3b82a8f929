"""`Cluster`: a cluster in a `with` block, for programs and tests. Its methods do what the commands of the same names do.

with Cluster(nodes=5) as cluster:
    with cluster.load(clients=5, messages=200):
        cluster.kill("leader")
        cluster.start("all")
    assert cluster.verify().verdict == "PASS"
"""

import contextlib
import io
import logging
import math
import os
import secrets
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from itertools import count, islice
from pathlib import Path
from types import TracebackType
from typing import Any, Literal, Unpack

from node_runtime import platform
from node_runtime.errors import ConfigError
from node_runtime.permissions import make_private
from node_runtime.protocol.config import Address, LoadConfig, order_nodes_for_client
from node_runtime.state_paths import StatePaths
from votesync_cli.chaos.inject import FaultDone
from votesync_cli.cluster.engines.context import open_project, read_project, read_project_or_empty
from votesync_cli.cluster.project.compose.sources import DEFAULT_FILE
from votesync_cli.cluster.project.key_directory import remove_keys
from votesync_cli.cluster.project.project_files import HISTORY_DIR, chown_to_invoking_user
from votesync_cli.cluster.project.spec import project_name
from votesync_cli.commands.options import ClusterOptions
from votesync_cli.errors import UsageError, VotesyncError
from votesync_cli.evidence.reading.locate import find_evidence_source, open_vote_source
from votesync_cli.evidence.votelog.stream import Selection
from votesync_cli.global_options import GlobalOptions
from votesync_cli.lab.cluster_settings import ClusterSettings
from votesync_cli.lab.load import Load
from votesync_cli.lab.unused_source import warn_of_unused_source
from votesync_cli.operations.client_access import find_client_addresses, read_client_credentials
from votesync_cli.operations.faults import heal_faults, start_fault
from votesync_cli.operations.inspection import list_services, query_cluster
from votesync_cli.operations.remove import remove_project
from votesync_cli.operations.rows import (
    Acknowledgement,
    ServiceRow,
    StatusRow,
    build_service_row,
    build_status_row,
    sort_services,
)
from votesync_cli.operations.sending.lines import send_text
from votesync_cli.operations.services import apply_action
from votesync_cli.operations.up.steps import start_cluster
from votesync_cli.operations.verification import verify_run
from votesync_cli.output.advice import ProjectFlags, advise_for, format_command_line, quote_word
from votesync_cli.output.progress import redirect_progress
from votesync_cli.result import Said
from votesync_cli.support.programs import start_program
from votesync_cli.verify.verdict import Report
from votesync_cli.views.start_summary import summarize_start
from votesync_cli.views.tail.options import DisplayOptions
from votesync_cli.views.tail.show import show_votes

Node = int | str
"""The id of a node, the name of its service, or a role: `leader`, `follower`, `writer`, `minority`, `majority` or `all`."""

__tracebackhide__ = True  # pytest shows the line of the test, not of this module
PROGRESS = logging.getLogger("votesync")
"""The logger that gets what the command line prints on stderr: warnings at the level WARNING, and all else at INFO."""
_MAX_ROUND_DIGITS = 12


class _TerminalBuffer(io.StringIO):
    """A buffer that claims to be a terminal, so that output is laid out for the terminal's width."""

    def isatty(self) -> bool:
        return True


class _OperationScope:
    """Adapts the operations of a `with` block to a program: progress is logged, and an error shows its hint as a note.

    This is a class because `contextlib.contextmanager` would restore the traceback that `__exit__` removes.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._global_options = cluster._global_options
        self._warn = PROGRESS.warning if cluster._shows_warnings else PROGRESS.info
        self._stack = contextlib.ExitStack()

    def __enter__(self) -> GlobalOptions:
        self._stack.enter_context(redirect_progress(PROGRESS.info, self._warn))
        self._stack.enter_context(advise_for(self._global_options.project_flags))
        return self._global_options

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._stack.close()
        if isinstance(error, VotesyncError):
            error.add_note(error.hint)
            raise error.with_traceback(None) from None  # the message explains the error, so hide the frames of votesync


def _parse_last_rounds(last: object) -> int | None:
    """Return the number of rounds that an argument of `Cluster.tail` asks for, or None for all.

    Raises: UsageError.
    """
    text = str(int(last)) if isinstance(last, int | float) and math.isfinite(last) else str(last)
    if text == "all":
        return None
    if not (text.isascii() and text.isdigit() and len(text) <= _MAX_ROUND_DIGITS):
        raise UsageError(f"last cannot be {last!r}.", 'It must be a number of rounds, or "all".')
    return int(text)


class Cluster:
    """A cluster that starts with the `with` block and is removed at its end.

    Besides the errors that it lists, each method raises `EnvironmentFault` for a problem of the machine, such as a Docker
    Engine that does not answer. The errors of `votesync_cli.errors` all derive from `VotesyncError`.

    Args:
        nodes: The number of nodes, from 1 to 64.
        node: The command of a custom node (docs/reference/node-contract.md). By default, votesync's own node runs.
        engine: What runs the nodes: `local` for processes, `docker` for containers, or another value of `--engine`.
        directory: Where the shared file and the evidence are kept. The default is a temporary directory, which is kept only if
            the block raises an exception.
        options: Further settings, such as `writer="winner"` or `election_min_ms=200`. `ClusterSettings` lists them.

    Attributes:
        directory: The absolute path of the project's directory.

    Raises:
        TypeError: A keyword is unknown. The values of the settings are checked when the cluster starts.
    """

    _shows_warnings = True

    def __init__(
        self,
        nodes: int = 5,
        node: str | None = None,
        *,
        engine: str = "local",
        directory: Path | str | None = None,
        **options: Unpack[ClusterSettings],
    ) -> None:
        self._guard: subprocess.Popen[bytes] | None = None
        self._loads: list[Load] = []
        self._is_temporary = directory is None
        self.directory = Path(directory or f"{tempfile.gettempdir()}/votesync-{secrets.token_hex(4)}").resolve()
        compose_file = self.directory / DEFAULT_FILE
        self._global_options = GlobalOptions(project_name(None, {}, self.directory.name), compose_file, engine, no_color=True)
        defaults: dict[str, Any] = {"clients": 0}
        if not compose_file.exists():
            defaults["rate"] = 0.0  # full speed: the default rate is slowed down for people who watch
            defaults["tls"] = False  # tests connect with plain sockets
        self._options = ClusterOptions(nodes=nodes, node=node, **{**defaults, **options})

    def __enter__(self) -> Cluster:
        self.up()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        failed = isinstance(error, Exception)
        self.close(keep=True if failed else None)
        if error is not None and failed:
            verify_line = format_command_line("verify", ProjectFlags())
            error.add_note(f"The run is kept: cd {quote_word(self.directory)} && {verify_line}")

    def up(self) -> Said:
        """Start the cluster, or the parts of it that are down, and wait until it is ready. The `with` block calls this method.

        Returns:
            The summary of `votesync up`. Its attribute `facts` is a mapping with keys such as `leader`, `nodes` and `output`.

        Raises:
            UsageError: A setting has an invalid value.
            CommandFailed: A service could not be started.
            CheckFailed: So many journals in the directory are incomplete that the nodes cannot repair them.
            TimedOut: The cluster did not become ready in time.
        """
        return self._start_cluster()

    def _prepare_directory(self) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        if self._is_temporary:  # every user can look into the directory above it
            chown_to_invoking_user(self.directory)
            make_private(self.directory)

    def _start_cluster(self, *, wait: bool = True) -> Said:
        is_new = self._guard is None
        try:
            self._prepare_directory()
            self._guard = self._guard or self._start_guard()
            with _OperationScope(self) as options:
                started = start_cluster(options, self._options, wait=wait)
                summary = summarize_start(started)
        except BaseException:
            if is_new:  # `start_cluster` has rolled its changes back
                self._remove_temporary_directory()
                self._release_guard()
            raise
        if self._shows_warnings:
            warn_of_unused_source(started.project)
        return summary

    def close(self, *, keep: bool | None = None) -> None:
        """Stop the clients of `load`, and remove the cluster. The end of the `with` block calls this method.

        Args:
            keep: Whether to record the run for `votesync runs`. If it is False, a temporary directory is removed too. By
                default, the run is kept if the cluster was given a `directory`.
        """
        if keep is None:
            keep = not self._is_temporary
        for load in self._loads:  # or else its clients would find the next cluster that gets these ports
            load.stop()
        with _OperationScope(self) as options:
            remove_project(options, read_project_or_empty(options), record=keep)
        if not keep:
            self._remove_temporary_directory()
        self._release_guard()

    # --- messages ---

    def send(self, text: str, node: Node | None = None, *, failover: bool = True, timeout: float = 30.0) -> Acknowledgement:
        """Append a message in a new session, and wait until it is in the file.

        Args:
            text: The message. If the text has several lines, each line becomes a message.
            node: The id, service name or role of the node to send through. If several nodes have the role, or if no node is
                given, the first one that runs is used.
            failover: Whether to try the other nodes if that node does not answer.
            timeout: How many seconds to wait for an acknowledgement.

        Returns:
            The acknowledgement of the first line.

        Raises:
            TypeError: The text is None, `bytes`, or another iterable such as a list.
            UsageError: There is no such node.
            CommandFailed: No suitable node is running, a line is invalid, or a line was not acknowledged in time. In the last
                case, the line may still be written.
            Interrupted: The user pressed Ctrl-C while the message was being sent.
        """
        given: object = text  # a number or a path has an obvious text, but Python's notation of anything else is a mistake
        if given is None or (isinstance(given, Iterable) and not isinstance(given, str)):
            raise TypeError(f"The text of a message must be a str, not {type(text).__name__}.")
        name = None if node is None else str(node)
        with _OperationScope(self) as options:
            return send_text(options, text, name, failover=failover, timeout=timeout)

    def load(
        self,
        clients: int = 5,
        messages: int | None = 50,
        *,
        in_flight: int = 1,
        rate: float = 0.0,
        text: str = "{seq}",
        timeout: float = 60.0,
    ) -> Load:
        """Prepare clients that send in the background while a `with cluster.load():` block runs.

        Each client first connects to a different node, and tries the others if that node does not answer.

        Args:
            clients: The number of clients.
            messages: How many messages each client sends. With None, the clients send until the block ends.
            in_flight: How many messages of a client may be unacknowledged at a time.
            rate: How many messages each client sends per second; 0 means no limit.
            text: The text of each message. `{seq}` is replaced by the number of the message.
            timeout: How many seconds to wait for the last acknowledgements at the end of the block.

        Returns:
            The clients, which start when their `with` block is entered.

        Raises:
            ConfigError: No node has an address that this machine can reach.
        """
        peers = self.peers
        with _OperationScope(self) as options, open_project(options) as (engine, project):
            credentials = read_client_credentials(engine, project, project.nodes[0])
        settings: dict[str, Any] = {
            "messages": messages,
            "rate": rate,
            "in_flight": in_flight,
            "text": text,
            "shared_dir": str(project.shared_dir),
            "cluster": project.cluster,
        }
        used_ids: set[int] = set()
        for earlier in self._loads:
            if not earlier.is_over:
                used_ids.update(client.id for client in earlier.clients)
        free_ids = islice((number for number in count() if number not in used_ids), clients)
        configs = [LoadConfig(number, order_nodes_for_client(number, peers), str(number), **settings) for number in free_ids]
        load = Load(configs, timeout, credentials)
        self._loads.append(load)
        return load

    # --- faults ---

    def kill(self, *which: Node) -> list[int]:
        """Kill nodes with SIGKILL.

        Args:
            which: The ids, service names or roles of the nodes, such as `0` or `"leader"`.

        Returns:
            The ids of the nodes that were killed.

        Raises:
            UsageError: There is no such node.
            CommandFailed: No node has the role, or the node is already down.
        """
        return self._apply_action("kill", which)

    def stop(self, *which: Node) -> list[int]:
        """Stop nodes with SIGTERM. A leader first hands its leadership over.

        Args:
            which: The ids, service names or roles of the nodes, such as `0` or `"leader"`.

        Returns:
            The ids of the nodes, including those that were already down.

        Raises:
            UsageError: There is no such node.
            CommandFailed: No node has the role.
        """
        return self._apply_action("stop", which)

    def start(self, *which: Node) -> list[int]:
        """Start nodes that were stopped or killed.

        Args:
            which: The ids, service names or roles of the nodes, such as `0` or `"leader"`.

        Returns:
            The ids of the nodes, including those that were already running.

        Raises:
            UsageError: There is no such node.
            CommandFailed: No node has the role, the node is paused, or it exits at once.
        """
        return self._apply_action("start", which)

    def restart(self, *which: Node) -> list[int]:
        """Stop nodes and start them again.

        Args:
            which: The ids, service names or roles of the nodes, such as `0` or `"leader"`.

        Returns:
            The ids of the nodes that were restarted.

        Raises:
            UsageError: There is no such node.
            CommandFailed: No node has the role, the node is paused, or it exits at once.
        """
        return self._apply_action("restart", which)

    def pause(self, *which: Node) -> list[int]:
        """Suspend nodes. Their connections stay open, but they answer nothing.

        Args:
            which: The ids, service names or roles of the nodes, such as `0` or `"leader"`.

        Returns:
            The ids of the nodes, including those that were already paused.

        Raises:
            UsageError: There is no such node.
            CommandFailed: No node has the role, or the node is down.
        """
        return self._apply_action("pause", which)

    def unpause(self, *which: Node) -> list[int]:
        """Resume paused nodes.

        Args:
            which: The ids, service names or roles of the nodes, such as `0` or `"leader"`.

        Returns:
            The ids of the nodes, including those that were not paused.

        Raises:
            UsageError: There is no such node.
            CommandFailed: No node has the role, or the node is down.
        """
        return self._apply_action("unpause", which)

    def fault(self, words: str, *, seconds: float | None = None, seed: int | None = None) -> FaultDone:
        """Inject a fault, and return without waiting for its end.

        Args:
            words: The arguments of `votesync fault`, such as `partition 0,1/2,3,4`, `delay leader 80ms` or `drop 10%`.
            seconds: After how many seconds the fault heals. By default, it lasts until `heal` is called.
            seed: A number that makes the fault's random choices repeatable.

        Returns:
            Which nodes have the fault, and which nodes were not reached.

        Raises:
            UsageError: The words describe no fault.
            CommandFailed: The cluster allows no faults, or a node refuses this one.
        """
        with _OperationScope(self) as options:
            return start_fault(options, shlex.split(words), seconds, seed)

    def heal(self, *kinds: str) -> FaultDone:
        """Heal faults. It is not an error if there are none.

        Args:
            kinds: The kinds of faults to heal, such as `partition` or `delay`. By default, all faults are healed.

        Returns:
            Which nodes were reached, and whether there was anything to heal.

        Raises:
            UsageError: A kind is unknown.
        """
        with _OperationScope(self) as options:
            return heal_faults(options, kinds)

    # --- inspection ---

    @property
    def addresses(self) -> dict[int, str]:
        """The `host:port` at which each node accepts clients, by the id of the node."""
        return {row["id"]: row["client_address"] for row in self.ps() if row["role"] == "node" and row["client_address"]}

    @property
    def peers(self) -> dict[int, Address]:
        """Like `addresses`, but as `Address` objects for votesync's own clients."""
        with _OperationScope(self) as options:
            peers = find_client_addresses(list_services(options).services)
        if not peers:
            raise ConfigError("NODES", "", "at least one address; start the nodes, or publish their ports with publish=5100")
        return peers

    def ps(self) -> list[ServiceRow]:
        """Ask the engine which services exist.

        Returns:
            A row for each service. The nodes come first, in the order of their ids.
        """
        with _OperationScope(self) as options:
            found = list_services(options)
        return [build_service_row(found.project, found.engine, service) for service in sort_services(found.services)]

    @property
    def output(self) -> Path:
        """The shared file; if each node has a copy of it, the most complete one."""
        return read_project(self._global_options).output

    @property
    def history(self) -> Path:
        """The directory for the histories of clients (docs/reference/file-formats.md), which `verify` reads."""
        return read_project(self._global_options).shared_dir / HISTORY_DIR

    def status(self) -> list[StatusRow]:
        """Ask each node for its role, its term and its progress.

        Returns:
            A row for each node. In the row of a node that does not answer, `reachable` is False.

        Raises:
            UsageError: The directory has no project, because the cluster was never started.
            CommandFailed: The cluster was removed.
        """
        with _OperationScope(self) as options:
            found = query_cluster(options)
        return [build_status_row(found.project.name, node) for node in found.nodes]

    def tail(self, last: int | Literal["all"] = 20) -> str:
        """Describe the votes on the last rounds.

        Args:
            last: How many rounds to show, or `all`.

        Returns:
            The text that `votesync tail --no-follow` prints on this terminal, without colors.

        Raises:
            UsageError: `last` is neither a number of rounds nor `all`.
        """
        with _OperationScope(self) as options, contextlib.redirect_stdout(_TerminalBuffer()) as printed:
            count = _parse_last_rounds(last)
            with open_vote_source(options, None) as source:
                show_votes(source, DisplayOptions(options, Selection(), count, follow=False, dense=None, last_lines=count))
        return printed.getvalue()

    def verify(self) -> Report:
        """Check the shared file against all evidence: the histories, the vote logs and the journals.

        Returns:
            What `votesync verify` prints. Its `verdict` is PASS, FAIL or INCONCLUSIVE, and its `conclusion` says why. Neither
            a broken rule nor a missing file raises an error.

        Raises:
            OSError: The file cannot be read, for example because the cluster was never started.
        """
        with _OperationScope(self) as options:
            return verify_run(options, find_evidence_source(options, None, needs_votes=False))

    # --- helpers ---

    def _apply_action(self, action: str, which: Iterable[Node], *, check: bool = True) -> list[int]:
        with _OperationScope(self) as options:
            results = apply_action(options, action, [str(node) for node in which], check=check)
            return [int(result.facts["id"]) for result in results]

    def _start_guard(self) -> subprocess.Popen[bytes]:
        """Start a process that removes the cluster if this process dies without doing so.

        The guard reads one line from a pipe. If the pipe closes before a line arrives, it runs `votesync down`.
        """
        if platform.IS_POSIX:
            guard = ["/bin/sh", "-c", 'read -r _ || exec "$@"', "votesync"]
        else:
            guard = [sys.executable, "-c", "import subprocess, sys; sys.stdin.readline() or subprocess.run(sys.argv[1:])"]
        options = [f"--file={self._global_options.file}", f"--engine={self._global_options.engine}"]
        python_path = platform.python_path(os.environ.get("PYTHONPATH", ""))
        return start_program(
            [*guard, sys.executable, "-P", "-m", "votesync_cli", *options, "down"],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={**os.environ, "PYTHONPATH": python_path, "COMPOSE_PROJECT_NAME": ""},
            start_new_session=True,
        )

    def _release_guard(self) -> None:
        """Let the guard process exit without removing anything."""
        if self._guard is not None:
            self._guard.communicate(b"\n")
            self._guard = None

    def _remove_temporary_directory(self) -> None:
        if self._is_temporary:
            remove_keys(StatePaths.of(self.directory))
            shutil.rmtree(self.directory, ignore_errors=True)
