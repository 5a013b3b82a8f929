"""The node process: reads the environment, opens the files, runs the driver and returns an exit code.

Exit codes: 0 stopped by a signal; 2 invalid environment variable; 4 a problem with the host, such as a port in use or a failing
disk; 1 any other error that makes it unsafe or pointless to continue. One line on stderr gives the reason.
"""

import asyncio
import errno
import gc
import traceback
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from node_runtime.clock import Clock
from node_runtime.core.members import is_uninvited
from node_runtime.disk.faulty import FaultyDisks
from node_runtime.errors import NodeError
from node_runtime.first_members import choose_first_members
from node_runtime.identity import keep_identity
from node_runtime.log_writer import LogWriter
from node_runtime.node import Node
from node_runtime.output_lock import lock_output
from node_runtime.protocol.config import KEPT_LOG_FILE, Address, NodeConfig
from node_runtime.refusal import RefusingNode
from node_runtime.shutdown import watch_for_shutdown
from node_runtime.startup import open_node
from node_runtime.supervisor.bounded_log import bound_logs_in_background
from node_runtime.text_log import TextLog

STDOUT = 1
STDERR = 2
# Queued messages are not garbage. Running the collector 70 times less often makes a message a sixth cheaper.
# So a reference cycle may stay for hours, and must not hold a buffer or a socket (invariant 121).
GC_THRESHOLDS = 50_000, 20, 50


class PortUnavailableError(NodeError):
    """A port of this node is not available."""

    exit_code = 4


def main(env: Mapping[str, str]) -> int:
    """Run a node until SIGTERM or SIGINT, or until it cannot continue."""
    try:
        config = NodeConfig.from_env(env)
        bound_logs_in_background(env)
        if config.text_logs:
            bound_logs_in_background({**env, "LOG_DIR": config.data_dir, "LOG_PATTERN": KEPT_LOG_FILE})
        return run(config)
    except NodeError as error:
        _write_stderr(f"votesync node: {error}\n")
        return error.exit_code
    except Exception as error:  # noqa: BLE001 - a bug ends the process with one line and a code (invariants 54 and 56)
        _write_stderr(f"{traceback.format_exc()}votesync node: internal error: {type(error).__name__}: {error}\n")
        return 1


def _write_stderr(text: str) -> None:
    """Write to stderr with a timeout, so that a blocked pipe cannot keep the process from exiting."""
    writer = LogWriter(STDERR)
    writer.write(text.encode(errors="replace"))
    writer.close()


def run(config: NodeConfig) -> int:
    """Open the journal and the shared file, then run the event loop until the node stops."""
    if not lock_output(config.shared_dir, config.cluster, config.node):
        return _refuse_file(config)
    config = choose_first_members(_add_identity(config))
    clock = Clock()
    disks = FaultyDisks()
    core, journal, file = open_node(config, disks.journal, clock.ticks, shared=disks.shared)
    output = LogWriter(STDOUT)
    text_log = TextLog(f"{config.data_dir}/{KEPT_LOG_FILE}", output.write) if config.text_logs else None
    if config.node not in config.peers and core.state.identity.is_new and is_uninvited(core.state):
        _write_stderr(
            f"votesync node: PEERS does not list node {config.node}, so it waits until the cluster adds it. If it is one of the"
            " first nodes, stop it and list it in PEERS.\n"
        )
    _warn_of_other_port(config)
    node = Node(config, core, journal, file, clock, (text_log or output).write, disks)
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    try:
        with asyncio.Runner(loop_factory=loop_factory()) as runner:
            return runner.run(_serve(config, node))
    finally:
        if text_log is not None:
            text_log.close()
        output.close()


def _add_identity(config: NodeConfig) -> NodeConfig:
    """Return the configuration with the identity that the nodes have recorded, if they have a directory in common."""
    if config.has_copy and config.marks_dir is None:
        return config
    markers = Path(config.marker_dir).parent
    try:
        return replace(config, cluster_id=keep_identity(markers, config.cluster_id))
    except OSError as error:  # the node can still vote, and a client that expects an identity refuses a node without one
        _write_stderr(f"votesync node: cannot record the cluster's identity in {markers}: {error.strerror}.\n")
        return config


def _warn_of_other_port(config: NodeConfig) -> None:
    """Say so if the other nodes look for this one on a port on which it does not listen. A proxy may make that right."""
    listed = (config.addresses or config.peers).get(config.node)
    port = config.peer_address.port
    if listed is not None and listed.port != port:
        _write_stderr(
            f"votesync node: CLUSTER_PORT is {port}, but PEERS says that this node is at {listed}. Unless that port is"
            f" forwarded, the other nodes cannot reach it: set CLUSTER_PORT to {listed.port}.\n"
        )


def _refuse_file(config: NodeConfig) -> int:
    """Answer only that another cluster has the file, until the process is stopped."""
    node = RefusingNode(config)
    _write_stderr(f"votesync node: {node.outage_reason()}.\n")
    return asyncio.run(_serve(config, node))


async def _serve(config: NodeConfig, node: Node | RefusingNode) -> int:
    shutdown = watch_for_shutdown()
    reason = "stopped by a signal"
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(1))
    await loop.run_in_executor(None, int)  # start the fsync thread now: the system may be out of threads later
    try:
        await _open_ports(config, node)
        await shutdown
    except BaseException as error:
        reason = f"{type(error).__name__}: {error}"
        raise
    finally:
        await node.close(reason)
    return 0


async def _open_ports(config: NodeConfig, node: Node | RefusingNode) -> None:
    try:
        await node.start()
    except OSError as error:
        raise PortUnavailableError(_describe_port_error(config, error)) from error


def _describe_port_error(config: NodeConfig, error: OSError) -> str:
    ports: dict[str, Address] = {"PORT": config.client_address, "CLUSTER_PORT": config.peer_address}
    if error.errno == errno.EADDRINUSE:
        taken = [f"{name}={address.port}" for name, address in ports.items() if str(address.port) in str(error)]
        return f"port already in use: {' '.join(taken) or error}. Choose another, or stop the process that uses it."
    return f"cannot open a port: {error}. Check BIND, PORT, CLUSTER_PORT and DATA_DIR."


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop]:
    """Return the function that creates the event loop: uvloop's if it is installed, else asyncio's."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop
    factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    return factory
