"""Small projects for the local engine, with a few lines of Python as services instead of nodes."""

import contextlib
import os
import signal
import sys
from dataclasses import replace

import psutil

from tests.ports import RESERVED
from votesync_cli.engines.local.processes import marked
from votesync_cli.project.project_files import make_directory, user_of
from votesync_cli.project.services import ComposeProject, Healthcheck, Mount, Service

# Announces its start, then waits forever; on SIGTERM it prints a last word and exits with 0.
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
    made = service(f"cluster_sync_{id + 1}", code, directory, id=id, role="node", **variables)
    return replace(made, ports=ports, healthcheck=Healthcheck(("true",), start_period=0.0) if sick else None)


def project(directory, *services, name="toy"):
    """A project of these services."""
    return ComposeProject(name, directory, directory / "compose.yml", services)


def start_all(engine, made):
    """What `up` does, without waiting for anything."""
    engine.prepare(made)
    for one in made.services:
        for mount in one.volumes:
            make_directory(mount.source, user_of(one))
        engine.create(made, one)
    engine.close()


def remove_all(engine, made):
    """What `down` does."""
    for seen in engine.observe(made):
        engine.remove(made, seen.service)
    engine.teardown(made)


def seen(engine, made, name="cluster_sync_1"):
    """One service as the engine finds it."""
    return next(one for one in engine.observe(made) if one.service == name)


def pid_of(engine, made, name="cluster_sync_1"):
    """The process of a service, which has to have one."""
    pid = seen(engine, made, name).pid
    assert pid is not None
    return pid


def is_alive(pid):
    """Whether a process with this pid runs (one that waits to be reaped does not)."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    return False


def sweep(directory):
    """Stop everything that a test left running under a directory, and report it."""
    left = marked(f"{directory}/")
    for one in left:
        os.kill(one.pid, signal.SIGKILL)
    assert left == [], "nothing may be left running"


def log_of(made, name):
    """What a service has written so far."""
    path = made.state_dir / "local" / made.name / f"{name}.log"
    return path.read_text() if path.exists() else ""


def file_of(made):
    """The engine's state file."""
    return made.state_dir / "local" / made.name / "state.json"
