"""Small projects for the local engine, with a few lines of Python as services instead of nodes."""

import contextlib
import os
import signal
import sys
from dataclasses import replace

import psutil

from tests.support.ports import RESERVED
from votesync_cli.cluster.engines.local.processes import inspect_process
from votesync_cli.cluster.project.project_files import make_directory, service_user
from votesync_cli.cluster.project.services import ComposeProject, Healthcheck, Mount, Service

# Announces its start, then waits forever; on SIGTERM it prints "bye" and exits with 0.
WAITER = """
import os, signal, sys
signal.signal(signal.SIGTERM, lambda *_: (print("bye", flush=True), os._exit(0)))
print("up", os.getpid(), flush=True)
while True:
    signal.pause()
"""


def service(name, code, directory, *, id=0, role="client", **variables):
    """A service whose process is `python -c code`."""
    return Service(
        name=name,
        role=role,
        id=id,
        image="none",
        command=(sys.executable, "-c", code),  # `python` may be a shim that needs its working directory
        environment={"ID": str(id), "SHARED_DIR": "/shared", "DATA_DIR": "/data", **variables},
        volumes=(
            Mount(directory / "shared_data", "/shared"),
            Mount(directory / ".votesync" / "data" / name, "/data"),
        ),
    )


def node(directory, id, code=WAITER, *, ports=(), sick=False, **variables):
    """A service that looks like a node; `sick` gives it a health check that fails immediately."""
    variables = {"PORT": str(RESERVED[id]), "CLUSTER_PORT": str(RESERVED[25 + id]), **variables}
    base = service(f"cluster_sync_{id + 1}", code, directory, id=id, role="node", **variables)
    return replace(base, ports=ports, healthcheck=Healthcheck(("true",), start_period=0.0) if sick else None)


def project(directory, *services, name="toy"):
    """A project of these services."""
    return ComposeProject(name, directory, directory / "compose.yml", services)


def start_all(engine, project):
    """Start all services as `up` does, without waiting for them."""
    engine.prepare(project)
    for service in project.services:
        for mount in service.volumes:
            make_directory(mount.source, service_user(service))
        engine.create(project, service)
    engine.close()


def remove_all(engine, project):
    """Remove all services as `down` does."""
    for observed in engine.observe(project):
        engine.remove(project, observed.service)
    engine.teardown(project)


def seen(engine, project, name="cluster_sync_1"):
    """Return one service as the engine observes it."""
    return next(observed for observed in engine.observe(project) if observed.service == name)


def pid_of(engine, project, name="cluster_sync_1"):
    """Return the pid of a service, which must be running."""
    pid = seen(engine, project, name).pid
    assert pid is not None
    return pid


def is_alive(pid):
    """Whether a process with this pid runs (one that waits to be reaped does not)."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    return False


def sweep(directory):
    """Stop everything that a test left running under a directory, and report it."""
    marked = filter(None, map(inspect_process, psutil.pids()))
    left = [process for process in marked if process.marker.startswith(f"{directory}/")]
    for process in left:
        os.kill(process.pid, signal.SIGKILL)
    assert left == [], "nothing may be left running"


def log_of(project, name):
    """Return a service's log so far."""
    path = project.state_dir / "local" / project.name / f"{name}.log"
    return path.read_text() if path.exists() else ""


def file_of(project):
    """The engine's state file."""
    return project.state_dir / "local" / project.name / "state.json"
