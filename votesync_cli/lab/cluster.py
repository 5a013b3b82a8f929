"""`Cluster`: a cluster in a `with` block, for programs and tests. Its methods are the commands of the command line.

with Cluster(nodes=5) as cluster:
    with cluster.load(clients=5, messages=200):
        cluster.kill("leader")
        cluster.start("all")
    assert not cluster.verify().failed
"""

from __future__ import annotations

import contextlib
import io
import logging
import os
import secrets
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import count, islice
from pathlib import Path
from types import TracebackType
from typing import Any

from node_runtime import platform
from node_runtime.protocol.config import Address, LoadConfig, order_nodes_for_client, parse_peers
from votesync_cli.advice import ProjectFlags, advise_for, format_command_line, quote_word
from votesync_cli.chaos.inject import FaultDone
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project.compose.sources import DEFAULT_FILE
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.cluster.project.spec import project_name
from votesync_cli.commands.down import down
from votesync_cli.commands.options import ClusterOptions
from votesync_cli.commands.ps import ps
from votesync_cli.commands.send import send
from votesync_cli.commands.status import status
from votesync_cli.commands.tail import tail
from votesync_cli.commands.up import up
from votesync_cli.commands.verify import verify
from votesync_cli.errors import CommandFailed, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.lab.load import Load
from votesync_cli.operations.faults import heal_faults, start_fault
from votesync_cli.operations.services import apply_action
from votesync_cli.progress import redirect_progress
from votesync_cli.result import Said
from votesync_cli.verify.verdict import Report

Node = int | str  # an id, a service, or a role such as leader, follower, writer, minority, majority, all

__tracebackhide__ = True  # pytest shows the line of the test, not of this module
PROGRESS = logging.getLogger("votesync")  # what the command line prints on stderr


class _TerminalBuffer(io.StringIO):
    """A buffer that claims to be a terminal, so that output is laid out for the terminal's width."""

    def isatty(self) -> bool:
        return True


class Cluster:
    """A cluster that starts with the `with` block and is removed at its end. Errors are those of `votesync_cli.errors`.

    `node` is the command of a custom node (docs/reference/node-contract.md). `options` are other options of `votesync up`, such
    as `writer="winner"` or `election_min_ms=200`. The shared file and the evidence are kept in `directory`. Without one, they
    are in a temporary directory, which is kept only if the block raises an exception.
    """

    def __init__(
        self,
        nodes: int = 5,
        node: str | None = None,
        *,
        engine: str = "local",
        directory: Path | str | None = None,
        **options: Any,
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
        self._options = ClusterOptions(nodes=nodes, node=node, **(defaults | options))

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
        """Start the cluster, or the parts of it that are down, and wait until it is ready."""
        return self._start_cluster()

    def _prepare_directory(self) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)

    def _start_cluster(self, **arguments: Any) -> Said:
        is_new = self._guard is None
        try:
            self._prepare_directory()
            self._guard = self._guard or self._start_guard()
            started: Said = self._call(up, self._options, **arguments)
        except BaseException:
            if is_new:  # `up` has rolled its changes back
                self._remove_temporary_directory()
                self._release_guard()
            raise
        return started

    def close(self, *, keep: bool | None = None) -> None:
        """Remove the cluster.

        With `keep`, the run is recorded (`votesync runs`). Without it, a temporary directory is removed too. The
        default is to keep the run if a directory was given.
        """
        if keep is None:
            keep = not self._is_temporary
        for load in self._loads:  # or else its clients would find the next cluster that gets these ports
            load.stop()
        self._call(down, keep=keep)
        if not keep:
            self._remove_temporary_directory()
        self._release_guard()

    # --- messages ---

    def send(self, text: str, node: Node | None = None, *, failover: bool = True, timeout: float = 30.0) -> Mapping[str, Any]:
        """Append a line, through `node` if given. Return the acknowledgement: `session`, `seq`, `round`, `offset`.

        Raises: CommandFailed if there is none within `timeout` seconds.
        """
        name = None if node is None else str(node)
        (answer,) = self._call(send, [text], node=name, failover=failover, timeout=timeout)
        if answer.exit_code:
            raise CommandFailed(answer.errors[0], "See `status()`.")
        acknowledgement: Mapping[str, Any] = answer.rows[0]
        return acknowledgement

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
        """Return clients for a `with` block. Each sends `messages` messages, or with None until the block ends.

        `rate` is in messages per second and client (0: no limit), and `in_flight` is how many may be
        unacknowledged. Each client starts at a different node and fails over to the others. `timeout` is how many
        seconds to wait for the last acknowledgements after the block.
        """
        project = read_project(self._global_options)
        peers = self.peers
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
        load = Load(configs, timeout)
        self._loads.append(load)
        return load

    # --- faults ---

    def kill(self, *which: Node) -> list[int]:
        """Kill nodes with SIGKILL. Return their ids, as the methods below do."""
        return self._apply_action("kill", which)

    def stop(self, *which: Node) -> list[int]:
        """Stop nodes with SIGTERM."""
        return self._apply_action("stop", which)

    def start(self, *which: Node) -> list[int]:
        """Start nodes that were stopped or killed."""
        return self._apply_action("start", which)

    def restart(self, *which: Node) -> list[int]:
        """Stop nodes and start them again."""
        return self._apply_action("restart", which)

    def pause(self, *which: Node) -> list[int]:
        """Suspend nodes."""
        return self._apply_action("pause", which)

    def unpause(self, *which: Node) -> list[int]:
        """Resume paused nodes."""
        return self._apply_action("unpause", which)

    def fault(self, words: str, *, seconds: float | None = None, seed: int | None = None) -> FaultDone:
        """Inject a fault in the syntax of `votesync fault`: `partition 0,1/2,3,4`, `delay leader 80ms`, `drop 10%`.

        It is healed after `seconds`; `seed` repeats the same random choices.
        """
        done: FaultDone = self._call(start_fault, shlex.split(words), seconds, seed)
        return done

    def heal(self, *kinds: str) -> FaultDone:
        """Heal all faults, or only some kinds of them."""
        done: FaultDone = self._call(heal_faults, kinds)
        return done

    # --- inspection ---

    @property
    def addresses(self) -> dict[int, str]:
        """Where each node accepts clients: its id -> `host:port`."""
        return {row["id"]: row["client_address"] for row in self.ps() if row["role"] == "node" and row["client_address"]}

    @property
    def peers(self) -> dict[int, Address]:
        """Like `addresses`, but as `Address` objects for votesync's own clients."""
        return parse_peers("NODES", ",".join(f"{node}={address}" for node, address in self.addresses.items()))

    def ps(self) -> list[Mapping[str, Any]]:
        """Return the services: their `role`, `id`, `state`, `client_address`, `pid`, …"""
        return list(self._call(ps).rows)

    @property
    def output(self) -> Path:
        """The shared file; if each node has a copy of it, the most complete one."""
        return read_project(self._global_options).output

    @property
    def history(self) -> Path:
        """The directory for the histories of clients (docs/reference/file-formats.md), which `verify` reads."""
        return read_project(self._global_options).shared_dir / HISTORY_DIR

    def status(self) -> list[Mapping[str, Any]]:
        """Return what each node reports: its `role`, `term`, `leader`, `decided` rounds, …"""
        return list(self._call(status).rows)

    def tail(self, last: int = 20) -> str:
        """Return the votes on the last rounds, as `votesync tail` prints them on this terminal."""
        with contextlib.redirect_stdout(_TerminalBuffer()) as printed:
            self._call(tail, follow=False, last=str(last))
        return printed.getvalue()

    def verify(self) -> Report:
        """Check the shared file against all evidence."""
        report: Report = self._call(verify)
        return report

    # --- running commands ---

    def _call(self, command: Callable[..., Any], *args: Any, **options: Any) -> Any:
        """Call a command's function and return its result. An iterator of results becomes a list."""
        try:
            with redirect_progress(PROGRESS.info), advise_for(self._global_options.project_flags):
                outcome = command(self._global_options, *args, **options)
                return list(outcome) if isinstance(outcome, Iterator) else outcome
        except VotesyncError as error:
            error.add_note(error.hint)
            raise error.with_traceback(None) from None  # the message says it all; hide our frames

    def _apply_action(self, command: str, which: Iterable[Node]) -> list[int]:
        return [int(result.facts["id"]) for result in self._call(apply_action, command, [str(node) for node in which])]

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
        return subprocess.Popen(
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
            shutil.rmtree(self.directory, ignore_errors=True)
